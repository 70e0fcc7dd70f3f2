# SPDX-License-Identifier: Apache-2.0
"""Makes the past slots of a running schedule overdue, so that a test need not wait for a slot."""

import json


def rewind_schedule(bus, queue, until_s):
    """The state with the highest version wins."""
    bus.publish(json.dumps({'version': 1_000_000, 'until': int(until_s)}).encode(), exchange='', key=f'{queue}.clock')
