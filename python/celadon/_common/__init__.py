# SPDX-License-Identifier: Apache-2.0
"""Helpers that need no transport.

This folder has the log, the masking of secrets, the checks of arguments, and the encoding of
messages. It imports no other folder.
"""
