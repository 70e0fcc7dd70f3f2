# SPDX-License-Identifier: Apache-2.0
"""Queue workers: the attempts and retries of Bus.worker(), and Service.

This folder may import _frameworks, _aio, _runtime and _common.
"""
