# SPDX-License-Identifier: Apache-2.0
"""Messages and RPC with asyncio.

This folder has the events, listeners, clients, servers and publishers of celadon.aio. It may import
_runtime and _common.
"""
