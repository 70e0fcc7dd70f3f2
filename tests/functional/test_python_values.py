# SPDX-License-Identifier: Apache-2.0
"""Unusual Python values arrive as json.dumps() writes them, are converted as documented, or raise an exception."""

import asyncio
import collections
import datetime
import decimal
import enum
import http
import json
import os
import random
import struct
import sys
import types
import uuid
import weakref

import pytest

from test_python_aio import aio, celadon, in_a_loop

REFUSALS = TypeError, ValueError, RuntimeError
CONVERSIONS = {datetime.datetime(2030, 1, 2): '2030-01-02T00:00:00.000000', uuid.UUID(int=0): '00000000-0000-0000-0000-000000000000', frozenset([7]): [7]}
Pair = collections.namedtuple('Pair', 'first rest')


class Text(str):
    """As a key, this differs from an equal str."""
    __hash__ = object.__hash__


KEYS = 'a', 'b', 'größe', '1', 1, 2.5, None, Text('a'), http.HTTPStatus.OK
LEAVES = *KEYS, *CONVERSIONS, False, 2**70, '\0'


def subclass(base, stored, **methods):
    return type('Subclass', (base,), methods)(stored)


class Values:
    """The same seed gives the same value, because reading a value may change it."""

    def __init__(self, seed):
        self._rng = random.Random(seed)
        self._kept = []  # json's own encoder borrows the items of a list
        self._lists = [[]]

    def make(self, depth=3):
        rng = self._rng
        if depth == 0 or rng.random() < 0.2:
            return rng.choice(LEAVES)
        items = [self.make(depth - 1) for _ in range(rng.randrange(4))]
        pairs = [(rng.choice(KEYS), item) for item in items]
        sequence, cycle = rng.choice([list, tuple]), []
        cycle.append(cycle)
        self._lists.append(items)
        ordinary = [items, tuple(items), dict(pairs), collections.OrderedDict(pairs), collections.defaultdict(list, pairs), Pair(1, items)]
        misleading = [subclass(sequence, [], __len__=lambda _: len(items), __iter__=lambda _: iter(items)),
                      subclass(sequence, items, __len__=lambda _: 1000),
                      subclass(sequence, items, __len__=lambda _: int('no length')),
                      subclass(sequence, [cycle], __iter__=lambda _: iter(items)),
                      subclass(dict, {'hidden': cycle}, items=lambda _: list(pairs))]
        changing = [subclass(sequence, items, __len__=lambda _: self._change() or len(items)),
                    subclass(sequence, items, __iter__=lambda _: self._change() or iter(items)),
                    subclass(dict, pairs, items=lambda _: self._change() or list(pairs))]
        refused = [cycle, types.MappingProxyType(dict(pairs)), collections.UserList(items), weakref.proxy(misleading[-1])]
        self._kept.append([ordinary, misleading, changing, refused])
        return rng.choice(3 * ordinary + 2 * misleading + 2 * changing + refused)

    def _change(self):
        """Empty a list of the value, or turn the list into a cycle."""
        changed = self._rng.choice(self._lists)
        changed[:] = self._rng.choice([[], [changed]])


def refuse_equal_keys(pairs):
    if len(dict(pairs)) < len(pairs):
        raise ValueError('an entry would be lost')
    return dict(pairs)


def convert(value):
    if type(value) not in map(type, CONVERSIONS):
        raise TypeError('the manual promises no conversion')
    return CONVERSIONS[value]


@in_a_loop
async def test_random_subclasses_proxies_cycles_and_changing_values_arrive_as_json_or_raise(rng):
    class Endpoint:
        async def echo(self, ctxt, value):
            return value

    async def publish(value):
        await link.publish('values', value)
        return (await events.get()).payload

    async def notify(value):
        await link.notifier('shop').info({}, 'value', value)
        return (await events.get()).payload

    async def call(value):
        return await link.client('values-rpc').call({}, 'echo', value=value)

    events, link, outcomes = asyncio.Queue(), aio.connect(f'memory://{uuid.uuid4()}'), set()
    async with link, link.worker(events.put, queue='values'), link.worker(events.put, pool='pool'), link.server('values-rpc', 's', [Endpoint()]):
        for _ in range(300):
            seed, send = rng.getrandbits(32), rng.choice([publish, notify, call])
            reference, sent = Values(seed), Values(seed)
            try:
                expected = json.loads(json.dumps(reference.make(), default=convert))
            except REFUSALS:
                expected = 'refused'
            try:
                arrived = await send(sent.make())
            except REFUSALS:
                arrived, again = 'refused', Values(seed)
                with pytest.raises(REFUSALS):  # a refusal needs a reason
                    json.loads(json.dumps(again.make(), default=convert), object_pairs_hook=refuse_equal_keys)
            assert arrived in (expected, 'refused'), seed
            outcomes.add(arrived == 'refused')
    assert outcomes == {True, False}


def test_a_list_like_the_errors_of_a_django_form_is_encoded_with_its_items():
    class ErrorList(collections.UserList, list):
        pass

    assert aio.Message({'count': ErrorList(['Enter a whole number.'])}).payload == {'count': ['Enter a whole number.']}


def test_equal_keys_are_refused_in_subclasses_and_at_any_depth():
    deep = {1: 0, '1': 0}
    for _ in range(150):
        deep = [deep]
    for value in deep, {'1': 0, Text('1'): 0}, subclass(dict, {'a': 0}, items=lambda _: [(1, 0), ('1', 0)]):
        with pytest.raises(ValueError, match='two of its keys become "1"'):
            aio.Message(value)


@pytest.mark.skipif(sys.version_info >= (3, 12), reason='None is immortal')
def test_the_extension_counts_its_references_to_none():
    """tools/test-pythons runs this test on the oldest Python, with an extension that is built with the newest headers."""
    calls, before = 10_000, sys.getrefcount(None)
    results = [celadon._core.check_url('memory://') for _ in range(calls)]
    assert results[0] is None and sys.getrefcount(None) - before > calls / 2


# --- The extension's JSON writer, and the payload's parser ---

class Colour(str, enum.Enum):
    RED = 'rot "ü"'


class Real(float):
    def __repr__(self):
        return 'no number'


RARE = {1: 0}, {Text('a'): 0}, Pair(1, 2), collections.OrderedDict(a=1), 2**63, -2**63 - 1, float('inf'), float('nan'), '\ud800', {'\udc00': 0}
SPECIAL = None, True, False, 0, -0.0, 1e16, 5e-324, 2**63 - 1, -2**63, http.HTTPStatus.OK, Colour.RED, Real(0.1), decimal.Decimal('1.10'), *CONVERSIONS
ALPHABETS = (0, 0x80), (0x20, 0x7f), (0x20, 0x7f), (0x80, 0xd800), (0xe000, 0x110000)


def random_string(rng):
    """Its runs of one alphabet end at any offset of the vectors that the library scans."""
    runs = [(rng.choice(ALPHABETS), rng.choice([1, 1, rng.randrange(70)])) for _ in range(rng.randrange(4))]
    return ''.join(chr(rng.randrange(*alphabet)) for alphabet, length in runs for _ in range(length))


def random_value(rng, depth=4):
    kind = rng.randrange(7 if depth else 4)
    if kind == 0:
        return random_string(rng)
    if kind == 1:
        return rng.choice([-1, 1]) * rng.getrandbits(rng.randrange(1, 64))
    if kind == 2:
        return struct.unpack('>d', struct.pack('>Q', rng.randrange(0x7ff << 52)))[0] * rng.choice([-1, 1])
    if kind == 3:
        return rng.choice(SPECIAL)
    items = [random_value(rng, depth - 1) for _ in range(rng.randrange(5))]
    return items if kind == 4 else tuple(items) if kind == 5 else {random_string(rng): item for item in items}


def test_the_json_writer_equals_json_dumps_and_leaves_only_rare_values_to_python(rng):
    messages = celadon._common.messages
    for _ in range(2000):
        value = random_value(rng)
        assert celadon._core.write_json(value, messages._simplify) == json.dumps(value, default=messages._simplify)
    for rare in RARE:
        value = [random_value(rng), {'rare': rare}]
        assert celadon._core.write_json(value, messages._simplify) is None
        assert messages.dumps(value) == json.dumps(value, default=messages._simplify)


def test_the_json_writer_keeps_no_reference_after_a_success_a_rare_value_or_an_error():
    def simplify(value):
        if value is Ellipsis:
            raise OSError
        return shared

    shared = [str(uuid.uuid4())]
    counts = sys.getrefcount(shared), sys.getrefcount(shared[0])
    assert celadon._core.write_json([{shared[0]: shared}, object()], simplify)
    assert celadon._core.write_json([shared, object(), 2**70], simplify) is None
    with pytest.raises(OSError):
        celadon._core.write_json([shared, object(), ...], simplify)
    after = sys.getrefcount(shared), sys.getrefcount(shared[0])
    assert after == counts


@pytest.mark.parametrize('encoding', ['utf-8', 'utf-8-sig', 'utf-16', 'utf-16-le', 'utf-32-be'])
def test_a_payload_equals_json_loads(rng, encoding):
    margins = '', '', '', ' ', '\r\n\t', '\x0c', '\0', '1', ']', '\xa0'
    for _ in range(200):
        text = json.dumps(random_value(rng, 2), default=str, ensure_ascii=rng.random() < 0.5)
        body = (rng.choice(margins) + text + rng.choice(margins)).encode(encoding)
        try:
            expected = json.loads(body)
        except ValueError:
            with pytest.raises(aio.Reject):
                aio.Message(body).payload
        else:
            assert aio.Message(body).payload == expected


def random_number(rng):
    """Its digits end on either side of the reader's limits for an exact division, an integer and a double."""
    def digits():
        return ''.join(rng.choices('0123456789', k=rng.choice([1, 2, rng.randrange(1, 22), rng.randrange(1, 330)])))

    exponent = rng.choice('eE') + rng.choice(['', '+', '-']) + str(rng.choice([rng.randrange(100), rng.randrange(400)]))
    return rng.choice(['', '-']) + str(int(digits())) + rng.choice(['', '.' + digits(), '.' + digits()]) + rng.choice(['', '', exponent])


def damage(rng, body):
    at = rng.randrange(len(body))
    piece = rng.choice([b'', rng.randbytes(1), rng.randbytes(3), b'\\u%04X' % rng.randrange(0xd7f0, 0xe010), b'\\u0000', *b'" \\ , : ] } . - 0 e NaN'.split()])
    return body[:at] + piece + body[at + rng.randrange(2):]


def outcome(loads, text):
    """Unlike ==, repr() compares the types, the order of the keys, and the sign of a zero."""
    try:
        return repr(loads(text))
    except ValueError as error:
        return type(error), str(error)


def test_the_json_reader_reads_usual_texts_itself_and_equals_json_loads_also_for_damaged_texts(rng):
    for _ in range(1500):
        value = json.loads(json.dumps([random_value(rng, 3)], default=str))
        text = json.dumps(value, ensure_ascii=rng.random() < 0.5, indent=rng.choice([None, None, 1, '\t']))
        if '\\u0000' not in text:  # which is rare in a key
            assert repr(celadon._core.read_json(text)) == repr(celadon._core.read_json(text.encode())) == repr(value)
        for other in text, damage(rng, text.encode()), damage(rng, text.encode()), random_number(rng), f'[{random_number(rng)}]':
            assert outcome(celadon._common.messages.loads, other) == outcome(json.loads, other), other


def test_the_json_reader_judges_utf_8_as_python_does():
    for first in range(0x7f, 0x100):
        for second in 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0:
            for rest in b'', b'\x80', b'\xc0', b'\xbf\xbf':
                body = b'"%c%c%bab"' % (first, second, rest)
                assert outcome(celadon._common.messages.loads, body) == outcome(json.loads, body), body


def test_the_json_reader_leaves_rare_texts_to_python():
    for text in '[NaN]', '[-Infinity]', '[1e999]', f'[{2**63}]', '["\\ud800"]', '["\ud800"]', '{"\\u0000": 1}', '[' * 101 + ']' * 101, b'\xef\xbb\xbf[]':
        assert celadon._core.read_json(text) is None
        assert repr(celadon._common.messages.loads(text)) == repr(json.loads(text))
    assert celadon._core.read_json('[' * 100 + ']' * 100)
    assert celadon._core.read_json('{"a": [1], "b": "\\u0000", "a": {}}') == {'a': {}, 'b': '\0'}


def test_the_json_reader_confuses_no_keys_that_differ_in_one_character_or_in_their_length():
    keys = ['k' * length for length in range(70)] + [f'{"k" * before}{letter}{"k" * after}' for before in range(34) for after in range(34) for letter in 'xyü']
    value = {key: number for number, key in enumerate(keys)}
    for _ in range(2):  # the second text finds some keys in the cache
        assert celadon._core.read_json(json.dumps(value, ensure_ascii=False)) == value


def test_the_json_reader_keeps_no_memory_after_a_success_or_an_error():
    def read(numbers):
        for number in numbers:
            text = f'{{"key {number}": [1.5, "ü\\n", 1000, {{"{"long" * 20}": []}}], "key {number}": [[]]'
            assert celadon._core.read_json(text + '}') and celadon._core.read_json(text) is None

    read(range(20_000))  # fills the cache of keys
    before = sys.getallocatedblocks()
    read(range(20_000, 25_000))
    assert sys.getallocatedblocks() - before < 500


def test_a_generated_message_id_is_a_uuid_of_version_4(monkeypatch, rng):
    for _ in range(200):
        entropy = rng.randbytes(16)
        with monkeypatch.context() as patch:
            patch.setattr(os, 'urandom', lambda _: entropy)
            assert celadon._common.messages.new_id() == str(uuid.UUID(bytes=entropy, version=4))
