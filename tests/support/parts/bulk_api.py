# SPDX-License-Identifier: Apache-2.0
"""An API that inserts the orders of each request in one transaction."""

import json
import threading


class BulkApi:
    """For `Api.respond`. A request with a known order gets 409, and stores nothing.

    `after_commit` is a list of functions. After a commit, the first function is removed from the list, and returns the response."""

    def __init__(self):
        self.stored = set()
        self.after_commit = []
        self._lock = threading.Lock()

    def __call__(self, request):
        rows = [json.loads(line) for line in request.body.splitlines()]
        ids = {row.get('order_id') or row['paid'] for row in rows}  # the transform of "Common tasks" renames the id
        with self._lock:
            if ids & self.stored or len(ids) < len(rows):
                return 409
            self.stored = self.stored | ids  # a new set, because tests read the set without the lock
            respond = self.after_commit.pop(0) if self.after_commit else None
        return respond() if respond else (200, {'body': '{"ok": true}'})
