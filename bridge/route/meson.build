bridge_sources += files('admission.c', 'attempt.c', 'batch.c', 'blocking.c', 'broker.c', 'consumer_control.c', 'dead_letter.c', 'delivery.c', 'due_queue.c', 'fan_out.c',
                        'feedback.c', 'fleet.c', 'from_binding.c', 'from_notifications.c', 'from_queue.c', 'from_rpc.c', 'history_store.c', 'isolation.c',
                        'journal.c', 'lifecycle.c', 'self_limits.c', 'meter.c', 'needs.c', 'opening.c', 'order.c', 'backlog_queue.c', 'park.c',
                        'message_properties.c', 'queue_type.c', 'response_queue.c', 'retry.c', 'settle.c', 'source.c')
unit_tests += files('attempt_test.c', 'batch_test.c', 'broker_test.c', 'circuit_test.c', 'delivery_test.c', 'fan_out_test.c',
                    'blocking_test.c', 'history_store_test.c', 'isolation_test.c', 'journal_test.c', 'meter_test.c', 'opening_test.c', 'order_test.c', 'backlog_queue_test.c', 'park_test.c',
                    'retry_test.c', 'settle_test.c',
                    'source_test.c')
