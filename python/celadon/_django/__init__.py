# SPDX-License-Identifier: Apache-2.0
"""The backend for Django's tasks, behind celadon.django.

options.py, message.py and postponing.py need no Django. This folder may import _worker, _aio,
_runtime and _common.
"""
