sources += files('assert.c', 'base64.c', 'buf.c', 'error.c', 'glob.c', 'json.c', 'json_values.c', 'memory_limit.c', 'random.c', 'seen.c', 'uuid.c', 'version.c', 'wall_clock.c')
unit_tests += files('buf_test.c', 'digits_test.c', 'error_test.c', 'glob_test.c', 'json_cost_test.c', 'json_test.c', 'memory_limit_test.c', 'plain_test.c', 'random_test.c', 'seen_test.c', 'version_test.c')
