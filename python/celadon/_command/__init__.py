# SPDX-License-Identifier: Apache-2.0
"""The command `celadon worker`: its flags, its application, its log and its probes.

This folder may import _children, _worker, _frameworks, _aio, _runtime and _common.
"""
