# SPDX-License-Identifier: Apache-2.0
"""A ledger over pairs of route options. tests/functional/test_bridge_option_pairs.py runs it."""
