# SPDX-License-Identifier: Apache-2.0
"""Queue workers, and the command `celadon worker`.

This folder has the attempts and retries of Bus.worker(), Service, and the command with its
frameworks and probes. It may import _aio, _runtime and _common.
"""
