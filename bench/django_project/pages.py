# SPDX-License-Identifier: Apache-2.0
"""`pages.py REPEATS PATH...` opens pages of the admin. For each page, it prints the median milliseconds, and the buffers that its queries read."""
import statistics
import sys
import time

import django
from django.contrib import admin, auth
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.urls import path

django.setup()
urlpatterns = [path('admin/', admin.site.urls)]


def open_page(client: Client, address: str) -> float:
    begun = time.monotonic()
    if (status := client.get(address).status_code) != 200:
        sys.exit(f'{address} has returned HTTP {status}')
    return (time.monotonic() - begun) * 1000


def count_buffers(statement: str) -> int:
    with connection.cursor() as cursor:
        cursor.execute(f'EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) {statement}')
        plan = cursor.fetchone()[0][0]['Plan']
    return int(plan['Shared Hit Blocks'] + plan['Shared Read Blocks'])


def main(repeats: int, addresses: list[str]) -> None:
    client = Client()
    client.force_login(auth.get_user_model().objects.create(username='operator', is_staff=True, is_superuser=True))
    for address in addresses:
        with CaptureQueriesContext(connection) as queries:
            open_page(client, address)  # also loads the templates
        statements = [query['sql'] for query in queries if 'celadon_record' in query['sql']]
        print(statistics.median(open_page(client, address) for _ in range(repeats)), sum(map(count_buffers, statements)))


main(int(sys.argv[1]), sys.argv[2:])
