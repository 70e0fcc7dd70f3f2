-- SPDX-License-Identifier: Apache-2.0
-- The records of bench/task-records: ten days of 20 tasks in two queues. Of each 100 records, one has failed, and one is delayed.
-- The oldest record is the only record of the task loads.tasks.rare.
INSERT INTO celadon_record (id, queue, task, body, status, run, attempts, enqueued_at, due_at, changed_at, started_at, attempted_at, error, history, result)
SELECT md5(n::text)::uuid, CASE WHEN n % 7 = 0 THEN 'shop.default' ELSE 'shop.jobs' END, task,
       format('{"task":"%s","args":[%s,"customer-%s@example.org"],"kwargs":{"language":"en"},"enqueued_at":%s,"run_after":null}',
              task, n, n, to_json(to_timestamp(at))),
       status, 1, (status <> 'READY')::int, at, CASE WHEN status = 'READY' THEN at + 30 * 86400 ELSE at END, at, started_at, started_at,
       CASE WHEN status = 'FAILED' THEN '"OSError(''the server is down'')"' ELSE '' END,
       CASE WHEN status = 'READY' THEN '' ELSE format(E'{"at": %s, "worker": "host:1"}\n', at) END ||
       CASE WHEN status = 'FAILED' THEN format(E'{"at": %s, "error": "builtins.OSError", "traceback": "%s"}\n', at, repeat('  File tasks.py, line 1, in work\n', 30))
            ELSE '' END,
       CASE WHEN status = 'SUCCESSFUL' THEN '{"value": null}' ELSE '' END
FROM generate_series(1, :records) n,
     LATERAL (SELECT extract(epoch FROM now())::float8 - 10 * 86400 * (1 - n::float8 / :records) AS at,
                     CASE WHEN n = 1 THEN 'loads.tasks.rare' ELSE 'loads.tasks.work_' || n / 3 % 20 END AS task,
                     CASE n % 100 WHEN 50 THEN 'FAILED' WHEN 75 THEN 'READY' ELSE 'SUCCESSFUL' END AS status) AS record,
     LATERAL (SELECT CASE WHEN status <> 'READY' THEN at END AS started_at) AS start;
ANALYZE celadon_record;
