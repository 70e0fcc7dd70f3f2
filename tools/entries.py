#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""The pages of docs/c-library/reference, whose entries replace the comments of a public header.

An entry begins with a heading that lists the names that it documents. The line below the heading has a checksum of their comments and declarations in the
header. The checksum below the page's title covers the header's other comments.

An entry's declarations follow its checksum. Run this file to copy them from the headers into the pages. The checksums stay as they are, because a changed
header requires a review of the entry's text."""
import hashlib
import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from headers import HEADERS, chunks, declaration, introduction, label, names
from sources import ROOT

FOLDER = 'docs/c-library/reference'
HEADING = re.compile(r'^(# .*|### `.*)\n(?:<!-- header: (\w+) -->\n)?', re.MULTILINE)
HEADING_AND_DECLARATIONS = re.compile(HEADING.pattern + r'(\n```c\n(?s:.*?)^```\n)?', re.MULTILINE)


class Part(NamedTuple):
    """A declaration of a header, or several declarations with one comment."""
    names: list[str]
    comment: str
    code: str


def documented_headers() -> list[str]:
    return sorted(page.stem for page in (ROOT / FOLDER).glob('*.md') if page.stem != 'index')


def bare(name: str) -> str:
    return name.removesuffix('()')


def without_comments(code: str) -> str:
    code = re.sub(r'(?ms)^ */\*(?:(?!\*/).)*\*/\n', '', code)
    code = re.sub(r'(?s) */\*.*?\*/', '', code)
    # clang-format moves a member's name to the next line if the member has a long comment.
    return re.sub(r'(?m)^( {8}[\w ]+?)( \*)?\n {16}(?=\S)', lambda match: match[1] + (match[2] or ' '), code)


class Page:
    def __init__(self, header: str) -> None:
        source = (HEADERS / f'{header}.h').read_text()
        self.header = header
        self.path = ROOT / FOLDER / f'{header}.md'
        self.text = self.path.read_text(encoding='utf-8')
        self.parts = [Part([], introduction(source), ''), *(Part([*map(bare, names(code))], comment, code) for comment, code in chunks(source))]

    def parts_of(self, heading: str) -> list[Part]:
        """The parts that the text below a heading replaces, in the heading's order."""
        if heading.startswith('# '):
            return [part for part in self.parts if not part.names]
        return [part for name in re.findall(r'`(\w+)', heading) for part in self.parts if part.names[:1] == [name]]

    def checksum(self, heading: str) -> str:
        """Line breaks and indentation do not count."""
        words = ' '.join(f'{part.comment} {part.code}' for part in sorted(self.parts_of(heading))).replace(' * ', ' ').split()
        return hashlib.sha256(' '.join(words).encode()).hexdigest()[:8]

    def declarations(self, heading: str) -> str:
        """The code block that belongs below a heading. The page's title has no code block."""
        code = '\n\n'.join(declaration(without_comments(part.code)) for part in self.parts_of(heading) if part.names)
        return f'\n```c\n{code}\n```\n' if code else ''

    def write_declarations(self) -> None:
        self.text = HEADING_AND_DECLARATIONS.sub(lambda match: match[0].removesuffix(match[3] or '') + self.declarations(match[1]), self.text)
        self.path.write_text(self.text, encoding='utf-8')

    def problems(self) -> Iterator[str]:
        for match in HEADING_AND_DECLARATIONS.finditer(self.text):
            heading, recorded, shown = match.groups('')
            where = f'{FOLDER}/{self.header}.md:{self.text.count(chr(10), 0, match.start()) + 1}'
            declared = {name for part in self.parts_of(heading) for name in part.names}
            if differing := declared ^ set(re.findall(r'`(\w+)', heading)):
                yield f'{where}: the heading and the declarations in {self.header}.h differ in {", ".join(sorted(differing))}'
            elif recorded != self.checksum(heading):
                yield (f'{where}: {self.header}.h has changed here: correct this text, '
                       f'and write <!-- header: {self.checksum(heading)} --> below its heading')
            if shown != self.declarations(heading):
                yield f'{where}: this entry does not show the declarations of {self.header}.h: run tools/entries.py'

    def for_site(self, convert: Callable[[str], str], from_header: Callable[[str, str], str]) -> str:
        """The page with its link targets. `convert` gets the page's own Markdown, and `from_header` a comment and a declaration without an entry."""
        out, left = [], [part for part in self.parts if part.names]
        _, *pieces = HEADING.split(self.text)
        for heading, text in zip(pieces[::3], pieces[2::3]):
            parts = [part for part in self.parts_of(heading) if part.names]
            left = [part for part in left if part not in parts]
            out += [*(f'({label(name)})=' for part in parts for name in part.names), heading, convert(text)]
        if left:
            out += ['## Further declarations', '', *(from_header(part.comment, part.code) for part in left)]
        return '\n'.join(out)


if __name__ == '__main__':
    for documented in documented_headers():
        Page(documented).write_declarations()
