# SPDX-License-Identifier: Apache-2.0
"""What a handler needs from Django, Flask, SQLAlchemy and Sentry around each attempt.

This folder may import _common.
"""
