# SPDX-License-Identifier: Apache-2.0
"""The library's transports, waiting, and the process.

This folder has the code that the driver and celadon.aio share: transports, event loops, threads,
signals and the watchdog. It may import _common.
"""
