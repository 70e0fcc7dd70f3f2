# SPDX-License-Identifier: Apache-2.0
"""The command line of `celadon worker`.

cli/worker.c describes the same flags for the help, the man page and the completion.
`make reference` copies that help to help.txt."""
from __future__ import annotations

import dataclasses
import os
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NoReturn

from celadon._common.checks import SHORT_STRING_BYTES_MAX
from celadon._common.masking import HiddenText
from celadon._worker.options import (
    CATCH_UP_MAX,
    DELAY_S_MAX,
    DELAY_S_MIN,
    KEYS_MAX,
    PAUSE_S_MAX,
    PREFETCH_MAX,
    TIMEOUT_S_MAX,
    Schedule,
    Source,
)

FAILED, DENIED, USAGE, INTERRUPTED = 1, 3, 64, 130  # the exit statuses, as for the other commands
CONCURRENCY = 4  # the default of Bus.worker()
LOG_LEVELS = 'debug', 'info', 'warning', 'error'
UNIT_SECONDS = {'ms': 0.001, 's': 1, 'm': 60, 'h': 60 * 60, 'd': 24 * 60 * 60}
DURATION_PART = r'(\d+\.?\d*|\.\d+)(ms|s|m|h|d)'


class StartRefused(Exception):
    """A mistake in the application's setup, whose text needs no traceback."""


def fail(status: int, problem: object) -> NoReturn:
    hint = ' (celadon worker --help)' if status == USAGE else ''
    print(f'celadon worker: {problem}{hint}', file=sys.stderr)
    sys.exit(status)


def quote(word: str) -> str:
    """A word of the command line, for one line of an error. The word may be a misplaced URL."""
    masked = re.sub(r'(?s)(://).+|^[^:]*:(?!//).*@.*', r'\1***', word)
    return '"' + repr(masked[:100])[1:-1] + '"'


def suggest(word: str, known: Sequence[str]) -> str:
    import difflib  # only for an error

    return ''.join(f'; did you mean "{m}"?' for m in difflib.get_close_matches(word, known, 1, 0.7))


# --- Values. Each reader raises a ValueError that says what is expected.


def read_name(text: str) -> str:
    if not text.isprintable() or not 0 < len(text.encode()) <= SHORT_STRING_BYTES_MAX:
        raise ValueError(
            f'a name of 1 to {SHORT_STRING_BYTES_MAX} bytes, without control characters'
        )
    if '://' in text:
        raise ValueError("a name; the broker's URL belongs behind --url")
    return text


def read_queue(text: str) -> str:
    if ',' in text:
        raise ValueError('one name; for several queues, name a function that yields workers')
    return read_name(text)


def read_key(text: str) -> str:
    if ',' in text:
        raise ValueError('one value; repeat the flag for further values')
    if text.endswith('.py') and os.path.exists(text):
        raise ValueError("a key; the shell has expanded a wildcard, so quote it: 'order.*'")
    return text and read_name(text)  # a direct exchange can have the empty key


def read_topic(text: str) -> str:
    return read_name(read_key(text))


def read_import(text: str) -> str:
    if not re.fullmatch(r'\w[-\w]*(\.[-\w]+)*(?<!\.py):\w+(\.\w+)*', text):
        raise ValueError('MODULE:NAME; for handle() in shop/jobs.py, write shop.jobs:handle')
    return text


def read_count(text: str) -> int:
    if not re.fullmatch('[0-9]{1,5}', text) or not 1 <= int(text) <= PREFETCH_MAX:
        raise ValueError(f'a whole number from 1 to {PREFETCH_MAX}')
    return int(text)


def read_catch_up(text: str) -> int:
    if not re.fullmatch('[0-9]{1,4}', text) or not 1 <= int(text) <= CATCH_UP_MAX:
        raise ValueError(f'a whole number from 1 to {CATCH_UP_MAX}')
    return int(text)


def read_attempts(text: str) -> int:
    if not re.fullmatch('[0-9]{1,18}', text) or int(text) < 1:
        raise ValueError('a whole number above 0; omit the flag for no limit')
    return int(text)


def _parse_seconds(text: str) -> float:
    """Negative for a text that is not a duration."""
    text += 's' if re.fullmatch(r'[\d.]+', text) else ''
    if re.sub(DURATION_PART, '', text) or not text:
        return -1
    parts = re.findall(DURATION_PART, text)
    seconds = round(sum(float(number) * UNIT_SECONDS[unit] for number, unit in parts), 3)
    return int(seconds) if seconds.is_integer() else seconds


def read_timeout(text: str) -> float:
    if not 0 < (seconds := _parse_seconds(text)) <= TIMEOUT_S_MAX:
        raise ValueError('a time from 1ms to 24h, such as 20 (seconds), 500ms or 10m')
    return seconds


def read_pause(text: str) -> float:
    if not 0 <= (seconds := _parse_seconds(text)) <= PAUSE_S_MAX:
        raise ValueError(f'a time from 0 to {PAUSE_S_MAX}s, such as 2 (seconds) or 500ms')
    return seconds


def read_backoff(text: str) -> list[float]:
    delays = [_parse_seconds(delay.strip()) for delay in text.split(',')]
    if not all(DELAY_S_MIN <= delay <= DELAY_S_MAX for delay in delays):
        raise ValueError('times from 1s to 24h, with commas between them, such as 10s,1m,1h')
    return delays


def read_address(text: str) -> tuple[str, int]:
    parts = re.fullmatch(r'(?:\[([\w:.%]+)\]|([-\w.]+)):([0-9]{1,5})', text, re.ASCII)
    if not parts or int(parts[3]) > 65535:
        raise ValueError('HOST:PORT, such as 0.0.0.0:8000 or [::1]:8000')
    return parts[1] or parts[2], int(parts[3])


def read_size(text: str) -> int:
    if not (parts := re.fullmatch(r'([1-9][0-9]{0,6})([MG])i?B?', text)):
        raise ValueError('a size such as 500M or 2G')
    return int(parts[1]) << {'M': 20, 'G': 30}[parts[2]]


def read_log_level(text: str) -> str:
    level = 'warning' if text.lower() == 'warn' else text.lower()
    if level not in LOG_LEVELS:
        raise ValueError(f'one of {", ".join(LOG_LEVELS)}')
    return level.upper()


# --- Flags

READERS: dict[str, Callable[[str], Any]] = {
    '--url': HiddenText,
    '--queue': read_queue,
    '--exchange': read_name,
    '--keys': read_key,
    '--schedule': read_name,
    '--timezone': read_name,
    '--catch-up': read_catch_up,
    '--concurrency': read_count,
    '--prefetch': read_count,
    '--timeout': read_timeout,
    '--max-attempts': read_attempts,
    '--backoff': read_backoff,
    '--failure-pause': read_pause,
    '--around': read_import,
    '--pool': read_queue,
    '--topics': read_topic,
    '--serializer': read_import,
    '--http': read_address,
    '--log-level': read_log_level,
    '--max-memory': read_size,
}
SWITCHES = (
    '--quorum',
    '--no-quorum',
    '--no-declare',
    '--declare-exchange',
    '--retry-queue',
    '--no-retry-queue',
    '--processes',
)
LISTS = '--keys', '--around', '--topics'
# the other flags are options of Bus.worker()
OWN_FLAGS = '--url', '--http', '--log-level', '--processes', '--max-memory'
NEEDS = (  # a flag, and another flag that must accompany it
    ('--keys', '--queue'),
    ('--keys', '--exchange'),
    ('--no-declare', '--queue'),
    ('--no-quorum', '--queue'),
    ('--declare-exchange', '--keys'),
    ('--schedule', '--queue'),
    ('--timezone', '--schedule'),
    ('--catch-up', '--schedule'),
    ('--topics', '--pool'),
    ('--serializer', '--pool'),
)
CONFLICTS = (
    ('--queue', '--pool'),
    ('--quorum', '--no-quorum'),
    ('--retry-queue', '--no-retry-queue'),
    ('--schedule', '--concurrency'),
    ('--schedule', '--prefetch'),
    ('--schedule', '--keys'),
    ('--schedule', '--no-quorum'),
)


@dataclasses.dataclass(frozen=True)
class CommandLine:
    target: str  # MODULE:FUNCTION
    flags: dict[str, Any]  # only the flags that were given

    @property
    def worker_flags(self) -> list[str]:
        return [flag for flag in self.flags if flag not in OWN_FLAGS]

    def make_options(self) -> dict[str, Any]:
        """The arguments of Bus.worker(), which has the defaults."""
        return {
            flag[2:].removeprefix('no-').replace('-', '_'): self.flags[flag]
            for flag in self.worker_flags
        }


def _read_value(name: str, read: Callable[[str], Any], text: str) -> Any:
    try:
        return read(text)
    except ValueError as expected:
        fail(USAGE, f'{name} is {quote(text)}, expected {expected}')


def _read_flag(word: str, rest: Iterator[str]) -> tuple[str, Any]:
    """Consumes the flag's value from `rest`, unless the value follows a `=`."""
    name, equals, attached = word.partition('=')
    name = '--url' if name == '-u' else name
    if name in SWITCHES:
        if equals:
            fail(USAGE, f'{name} takes no value')
        return name, not name.startswith('--no-')
    if name not in READERS:
        shown = name if name.startswith('--') else name[:2]  # the rest can be a password
        fail(USAGE, f'unknown flag {quote(shown)}{suggest(name, [*READERS, *SWITCHES])}')
    text = attached if equals else next(rest, '--')
    if not equals and text.startswith('--'):
        fail(USAGE, f'{name} needs a value')
    return name, _read_value(name, READERS[name], text)


def _add_flag(flags: dict[str, Any], name: str, value: Any) -> None:
    if name in LISTS:
        flags.setdefault(name, []).append(value)
        return
    if name in ('--queue', '--pool') and flags.get(name, value) != value:
        fail(USAGE, f'{name} takes one name; for several, name a function that yields workers')
    if name == '--backoff' and flags.get(name, value) != value:
        fail(USAGE, f'{name} takes all delays at once, such as {name} 10s,1m,1h')
    flags[name] = value


def _check_schedule(line: CommandLine) -> None:
    flags = line.flags
    try:
        schedule = Schedule(flags['--schedule'], flags.get('--timezone'), None, line.target)
        Source(flags['--queue'], declares=True, schedule=schedule)
    except ValueError as error:
        fail(USAGE, error)


def check_worker_flags(line: CommandLine) -> None:
    """For a target that is a handler."""
    flags = line.flags
    if '--queue' not in flags and '--pool' not in flags:
        fail(USAGE, f'--queue is missing, and {line.target} is not an `async def` with `yield`')
    for flag, other in CONFLICTS:
        if flag in flags and other in flags:
            fail(USAGE, f'{flag} and {other} exclude each other; remove one flag')
    for flag, other in NEEDS:
        if flag in flags and other not in flags:
            fail(USAGE, f'{flag} needs {other}')
    if '--queue' in flags and '--exchange' in flags and '--keys' not in flags:
        fail(USAGE, "--exchange needs --keys, such as --keys 'order.*', or '#' for all messages")
    if '--schedule' in flags:
        _check_schedule(line)
    if len(flags.get('--keys', ())) > KEYS_MAX:
        fail(USAGE, f'--keys may be given at most {KEYS_MAX} times')
    concurrency = flags.get('--concurrency', CONCURRENCY)
    if flags.get('--prefetch', concurrency) < concurrency:
        fail(USAGE, f'--prefetch must be at least --concurrency, which is {concurrency}')


def _print_help() -> NoReturn:
    with open(os.path.join(os.path.dirname(__file__), 'help.txt'), 'rb') as file:
        sys.stdout.buffer.write(file.read())
    sys.exit(0)


def _mend_dashes(word: str) -> str:
    """Word processors and web pages turn two hyphens into one long dash."""
    return re.sub('^[–—]', '--', word)


def read_command_line(words: Sequence[str]) -> CommandLine:
    """`words` follow `python3 -m celadon`. Exits after the help, or after an error."""
    if '--help' in words or '-h' in words:
        _print_help()
    if list(words[:1]) != ['worker']:
        fail(USAGE, '`python3 -m celadon` has only the command `worker`')
    flags: dict[str, Any] = {}
    arguments: list[str] = []
    rest = map(_mend_dashes, words[1:])
    for word in rest:
        if word == '--':
            arguments += rest
        elif word.startswith('-'):
            _add_flag(flags, *_read_flag(word, rest))
        else:
            arguments.append(word)
    if not arguments:
        fail(USAGE, 'MODULE:FUNCTION is missing; for handle() in jobs.py, write jobs:handle')
    if len(arguments) > 1:
        fail(
            USAGE,
            f'expected one MODULE:FUNCTION, but found {" and ".join(map(quote, arguments[:2]))}; '
            "a flag takes one value, so repeat the flag, and quote wildcards and spaces: "
            "--keys 'order.*', --schedule '0 3 * * *'",
        )
    return CommandLine(_read_value('the function', read_import, arguments[0]), flags)
