"""Public headers as pages of Markdown: one page a header, one heading for each call or type, with its contract.

A header that has a page in docs/c-library/reference gets that page's entries instead of its comments: see entries.py."""
import re
from pathlib import Path

from sources import ROOT

HEADERS = ROOT / 'include/celadon'
CONTRACT = re.compile(r'(Owns|Waits|Errors): +(.*)')
ABOUT = re.compile(r'.{25,}?(?:[.](?= |$)|$)')  # the first sentence, and the next if that is but a word
SECTION = re.compile(r'--- (.*?) -{3,}$')
NAMES = re.compile(r'^CEL_API [^;(]*?(?P<call>cel_\w+)(?=[(\[;])|^typedef [^;{]*?\(\*(?P<callback>cel_\w+)\)'
                   r'|^(?:typedef [^;{(]*|(?:typedef .*)?} )(?P<type>cel_\w+);|^#define (?P<macro>\w+)', re.MULTILINE)
WORD = re.compile(r'<celadon/(\w+)\.h>|(`[^`]+`)|(\*?\w*_\w+(?:\.\w+)*(?:\(\))?…?|\*\w+)|([*<\[\]])')  # a header, a quote, a name, what Markdown would take for its own


def names(code):
    """The calls, types and macros that `code` declares, calls first; of an enum without a name its first constant."""
    found = [m[m.lastgroup] + '()' * (m.lastgroup == 'call') for m in NAMES.finditer(code)]
    return sorted(dict.fromkeys(found), key=lambda name: not name.endswith('()')) or re.findall(r'^(?: {8}|enum { )(CEL_\w+)', code, re.MULTILINE)[:1]


def chunks(text):
    """(comment, code) of each part between blank lines; either may be empty."""
    text = text.split('*/', 1)[1] if text.startswith('/* SPDX') else text
    for part in re.split(r'\n\n(?![ }])', re.sub(r'(?ms)^(/\*.*?\*/)', lambda m: m[1].replace('\n\n', '\n *\n'), text)):
        code = [line for line in part.strip('\n').split('\n')
                if not re.match(r'#(ifndef|include|endif|if|else)|#define CELADON_\w+_H$|CEL_(BEGIN|END|AUTO_WITH)', line)]
        comment = ''
        if code and code[0].startswith('/*'):
            end = next(i for i, line in enumerate(code) if line.endswith('*/'))
            comment = '\n'.join(code[:end + 1])
            code = code[end + 1:]
        yield comment_text(comment), '\n'.join(code).strip('\n')


def comment_text(comment):
    lines = comment.removeprefix('/*').removesuffix('*/').split('\n')
    return '\n'.join(re.sub(r'^ \* ?', '', line).rstrip() for line in lines).strip()


def introduction(header):
    """What a header says about itself, behind its licence."""
    return comment_text(re.match(r'/\*.*?\*/', header, re.DOTALL)[0]).split('\n', 2)[2]


def declaration(code):
    """Without the mark of what is exported, by whose width the lines that follow were indented."""
    return re.sub(r'^CEL_API ([^;]*;)', lambda match: match[1].replace('\n' + ' ' * 16, '\n' + ' ' * 8), code, flags=re.MULTILINE)


def label(name):
    """What links to a name lead to; Sphinx does not tell CEL_NONE from cel_none."""
    name = name.removesuffix('()')
    return name if name.islower() else f'macro-{name.lower()}'


class Reference:
    """All headers; knows where each name is explained."""

    def __init__(self):
        order = re.findall(r'<celadon/(\w+)\.h>', (HEADERS / 'celadon.h').read_text())
        self.headers = {name: (HEADERS / f'{name}.h').read_text() for name in order}
        self.known = {name.removesuffix('()') for text in self.headers.values() for _, code in chunks(text) for name in names(code)}

    def code(self, word):
        """A word of C as Markdown, with a link to where it is explained."""
        name = word.removesuffix('()')
        return f'[`{word}`]({label(name)})' if name in self.known else f'`{word}`'

    def prose(self, text, here=None):
        """The text of a comment as Markdown; `here` is the name that it explains."""
        def word(match):
            header, quote, name, other = match.groups()
            if header:
                return f'[`{match[0]}`]({header if header in self.headers else "index"}.md)'
            if other:
                return f'\\{other}'
            name = name or quote.strip('`')
            return f'`{name}`' if name.removesuffix('()') == here else self.code(name)

        return WORD.sub(word, text)

    def comment(self, text, here=None):
        """Prose, examples (indented by four) and the contract, whose lines go on indented."""
        out, field, example = [], False, []
        for line in [*text.split('\n'), None]:
            if line is not None and (line.startswith('    ') or not line and example) and not field:
                example.append(line[4:])
                continue
            if example:
                out += ['```c', *'\n'.join(example).strip('\n').split('\n'), '```', '']
                example = []
            if line is None:
                break
            match = CONTRACT.match(line)
            if match:
                out += ['' if not field else None, f'- *{match[1]}:* {self.prose(match[2], here)}']
                field = True
            else:
                field = field and line.startswith(' ')
                out.append(('  ' if field else '') + self.prose(line.strip(), here))
        return '\n'.join(line for line in out if line is not None).strip()

    def entry(self, comment, code, level='###'):
        found, out = names(code), []
        if found:
            out += [*(f'({label(name)})=' for name in found), f'{level} ' + ', '.join(f'`{name}`' for name in found), '']
        if code:
            out += ['```c', declaration(code), '```', '']
        if comment:
            out += [self.comment(comment, found[0].removesuffix('()') if found else None), '']
        return '\n'.join(out)

    def page(self, header):
        text = self.headers[header]
        out = [f'# {header}.h', '', self.comment(introduction(text)), '']
        level = '##'
        for comment, code in chunks(text):
            section = SECTION.match(comment.split('\n')[0])
            if section:
                level = '###'
                out += [f'## {section[1]}', '']
                comment = comment.partition('\n')[2].strip()
            out.append(self.entry(comment, code, level))
        return '\n'.join(out)

    def index(self, described):
        """A list of the headers that are not `described` yet, and the table of contents."""
        rows = []
        for header, text in self.headers.items():
            about = re.split(r'\n\n|:\n {4}', introduction(text))[0].replace('\n', ' ')
            if header not in described:
                rows.append(f'- [{header}.h]({header}.md): {self.prose(ABOUT.match(about)[0])}')
        return '\n'.join(['', '## Other headers', '', *rows, '', '```{toctree}', ':hidden:', *self.headers, '```', ''])
