# SPDX-License-Identifier: Apache-2.0
"""The oslo.messaging driver, and the helpers of services that use oslo.messaging.

This folder may import _runtime and _common. `import celadon` loads this file and locks.py, so
neither file imports oslo.messaging.
"""
