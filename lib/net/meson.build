sources += files('connect.c', 'fd.c', 'listener.c', 'names.c', 'pair.c', 'resolve.c', 'source.c', 'stream.c', 'tcp.c', 'tls.c', 'tls_http.c')
unit_tests += files('listener_test.c', 'names_test.c', 'stream_loops_test.c', 'stream_random_test.c', 'stream_test.c', 'tcp_test.c', 'tls_renegotiation_test.c', 'tls_test.c')
