bridge_sources += files('checks.c', 'fingerprint.c', 'redact.c', 'report.c', 'schema.c', 'values.c', 'yaml.c')
unit_tests += files('fingerprint_test.c', 'schema_test.c', 'yaml_test.c')
