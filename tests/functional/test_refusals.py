# SPDX-License-Identifier: Apache-2.0
"""What RabbitMQ refuses, through the program `refusal_probe`: what it does is in refusal_probe.c."""

import os
import re
import subprocess

from parts import PATIENCE_S, program


def probe(verb, url):
    done = subprocess.run([os.path.join(os.path.dirname(program()), 'tests', 'refusal_probe'), verb, url],
                          capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines(), done.stderr


def test_only_the_queues_that_the_broker_refuses_fail(newest_bus):
    """Each refusal closes the connection on which the others are declared."""
    (why, outcomes), log = probe('declare', newest_bus.url())
    assert 'durable' in why and why.endswith('refusal of 1')
    assert outcomes.split() == ['CEL_OK=15', 'CEL_ENACK=5']
    assert log.count('TRANSPORT-DOWN') == 1  # then whatever looks alike is tried on a connection of its own


def test_only_the_message_that_is_too_large_fails(newest_bus):
    """Its refusal closes the channel on which the others are published. A slow disk can leave the 50 earlier messages without a confirm."""
    newest_bus.bind_queue('q', durable=True)
    (*_, why, outcomes), _ = probe('large', newest_bus.url())
    assert '17000000 bytes' in why and '16777216' in why
    counts = {name: int(count) for name, count in re.findall(r'(\w+)=(\d+)', outcomes)}
    unconfirmed = counts.pop('CEL_EUNKNOWN', 0)
    assert unconfirmed <= 50 and counts == {'CEL_OK': 99 - unconfirmed, 'CEL_ETOOBIG': 1}
    assert newest_bus.queue('q').ready == 99


def test_who_calls_is_told_that_the_reply_is_too_large(newest_bus):
    (why,), _ = probe('reply', newest_bus.url(rabbit_quorum_queue='true', rabbit_transient_quorum_queue='true'))
    assert why.startswith('CEL_EREMOTE') and 'the result cannot be sent' in why


def test_a_message_that_was_held_for_too_long_comes_again(newest_bus):
    """The broker takes it back and ends the consumer, whose tag it keeps in use."""
    with newest_bus.channel() as channel:
        channel.queue_declare('q', durable=True, auto_delete=False, arguments={'x-queue-type': 'quorum'})
    newest_bus.publish('a', 'b', exchange='', key='q')
    broker = newest_bus.broker
    timeout = broker.evaluate('element(2, application:get_env(rabbit, consumer_timeout))')
    broker.evaluate('application:set_env(rabbit, consumer_timeout, 2000)')
    try:
        lines, log = probe('held', newest_bus.url())
    finally:
        broker.evaluate(f'application:set_env(rabbit, consumer_timeout, {timeout})')
    assert [lines[0], *lines[-2:]] == ['a CEL_ECLOSED', 'a CEL_OK', 'b CEL_OK']
    assert 'TRANSPORT-DOWN' not in log


def test_the_exclusive_queue_of_another_connection_is_busy(bus):
    with bus.channel() as channel:
        channel.queue_declare('q', exclusive=True)
        assert probe('inspect', bus.url())[0] == ['CEL_EBUSY']
