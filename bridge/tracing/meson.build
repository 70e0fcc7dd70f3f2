bridge_sources += files('collector.c', 'exporter.c', 'span.c')
unit_tests += files('exporter_test.c', 'span_test.c')
