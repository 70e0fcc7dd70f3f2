# SPDX-License-Identifier: Apache-2.0
"""The child processes in which `celadon worker` runs attempts.

This folder may import _worker, _frameworks, _aio, _runtime and _common.
"""
