# SPDX-License-Identifier: Apache-2.0
"""The project and its only application."""
