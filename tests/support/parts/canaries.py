# SPDX-License-Identifier: Apache-2.0
"""Canaries are invented secrets. A test plants them in its input, and searches the output for a piece of any canary."""

import base64
import html
import random
import re
import string
from collections.abc import Iterator, Sequence
from urllib.parse import quote, unquote_plus

from .sandbox import Sandbox

ALPHANUMERIC = string.ascii_letters + string.digits
ALPHABETS = {'hex': '0123456789abcdef', 'base64': ALPHANUMERIC + '+/', 'password manager': ALPHANUMERIC + '!@#$%^&*',
             'punctuation': ALPHANUMERIC + string.punctuation, 'non-ASCII': ALPHANUMERIC + 'äöüßéñ€ждя密码🔑'}
KINDS = *ALPHABETS, 'passphrase'


def _decode_base64(text: str) -> str:
    """The encoded data can begin at any character of a word."""
    words = (word[start:] for word in re.findall(r'[A-Za-z0-9+/]{16,}', text) for start in range(4))
    return ' '.join(base64.b64decode(word + 'A' * (-len(word) % 4)).decode(errors='ignore') for word in words)


def _decode_backslashes(text: str) -> str:
    text = re.sub(r'\\u([0-9a-fA-F]{4})|\\(\W)', lambda escape: escape[2] or chr(int(escape[1], 16)), text)
    return text.encode('utf-16', 'surrogatepass').decode('utf-16', 'ignore')


def readings(text: str) -> set[str]:
    """The text, and the results of removing one or two layers of encoding."""
    texts = {text}
    for _ in range(2):
        texts |= {decode(known) for known in texts for decode in (unquote_plus, html.unescape, _decode_backslashes, _decode_base64)}
    return texts


def _pieces(text: str, length: int) -> Iterator[str]:
    return (text[start:start + length] for start in range(len(text) - length + 1))


class Canaries:
    """`leaks` has one line of output for each canary that search() has found."""
    PIECE, LOWERCASE_PIECE = 7, 10  # shorter pieces occur by chance, lowercase pieces even in ids and timestamps

    def __init__(self, sandbox: Sandbox, seed: str) -> None:
        self.random = random.Random(seed)
        self.leaks: dict[str, str] = {}
        self._sandbox = sandbox
        self._canary_of_piece: dict[str, str] = {}
        self._searched_lines: set[str] = set()

    def invent(self, kind: str) -> str:
        if kind == 'passphrase':
            return ' '.join(''.join(self.random.choices(string.ascii_lowercase, k=6)) for _ in range(4))
        return ''.join(self.random.choices(ALPHABETS[kind], k=32 if kind in ('hex', 'base64') else 20))

    def plant(self, template: str, secret: str) -> str:
        """Replace <secret>, its percent-encoded form <encoded>, and <name>, which names a variable and a file with the secret."""
        length = self.LOWERCASE_PIECE if secret == secret.lower() else self.PIECE
        self._canary_of_piece.update(dict.fromkeys(_pieces(secret, length), f'{secret} in {template}'))
        name, encoded = f'CANARY_{len(self._sandbox.environment)}', quote(secret, safe='')
        if '<name>' in template:
            self._sandbox.environment.update({name: secret, f'{name}_ENCODED': encoded})
            (self._sandbox.folder / name).write_text(f'{secret}\n', encoding='utf-8')
        return template.replace('<name>', name).replace('<encoded>', encoded).replace('<secret>', secret)

    def fill(self, templates: Sequence[str], times: int = 2, kinds: Sequence[str] = KINDS) -> list[str]:
        """Each template with canaries of `times` different kinds."""
        return [self.plant(template, self.invent(kind)) for template in templates for kind in self.random.sample(kinds, times)]

    def find(self, text: str) -> set[str]:
        pieces = (piece for reading in readings(text) for length in (self.PIECE, self.LOWERCASE_PIECE) for piece in _pieces(reading, length))
        return {self._canary_of_piece[piece] for piece in self._canary_of_piece.keys() & pieces}

    def search(self, output: str) -> None:
        assert output, 'an empty output proves nothing'
        for line in set(output.split('\n')) - self._searched_lines:
            self._searched_lines.add(line)
            self.leaks.update(dict.fromkeys(self.find(line), line))
