# SPDX-License-Identifier: Apache-2.0
"""What shells complete, each in a terminal, by the script that `celadon completion` prints for it."""

import os
import pathlib

import pytest

from parts import bridge_config, program, route
from parts.terminal import Terminal

PROMPT = '% '
SHELLS = {
    'bash': (['bash', '--norc', '--noprofile', '-i'], f"PS1='{PROMPT}'; bind 'set bell-style none'; source <(celadon completion bash)"),
    'zsh': (['zsh', '-f', '-i'], f"PROMPT='%{PROMPT}'; autoload -U compinit; compinit -u -D; source <(celadon completion zsh)"),
    'fish': (['fish', '--no-config', '-i'], f"function fish_prompt; echo -n '{PROMPT}'; end; celadon completion fish | source"),
}


@pytest.mark.parametrize('shell', [shell if shell == 'bash' else pytest.param(shell, marks=pytest.mark.long) for shell in SHELLS])
def test_a_shell_completes_verbs_flags_values_and_routes(shell, tmp_path):
    (tmp_path / 'bridge.yaml').write_text(bridge_config('rabbit://', route('http://127.0.0.1:1/', name='instances')))
    argv, setup = SHELLS[shell]
    path = f'{pathlib.Path(program()).parent}:{os.environ["PATH"]}'
    environment = {'PATH': path, 'HOME': str(tmp_path), 'PWD': str(tmp_path), 'fish_features': 'no-keyboard-protocols'}  # which pyte does not know
    with Terminal(argv, environment=environment) as terminal:
        terminal.type(f'cd {tmp_path}; {setup}; clear; echo re""ady\r')
        terminal.wait_for('^ready')
        for typed, completed in (('celadon bri', 'bridge'), ('rep', 'replay'), ('bri', 'bridge.yaml'), ('--rou', '--route'),
                                 ('ins', 'instances'), ('--reason=too', '--reason=too_large')):
            terminal.type(f'{typed}\t')
            terminal.wait_for(f'% celadon .*{completed} ?$')
