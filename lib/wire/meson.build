sources += files('amqp_frame.c', 'body.c', 'compress.c', 'content.c', 'copy.c', 'death.c', 'envelope.c', 'explain.c', 'failure.c', 'headers.c', 'headers_json.c', 'json_read.c',
                 'json_write.c', 'members.c', 'notification.c', 'policy.c', 'reply.c', 'request.c', 'topic.c', 'url.c', 'url_options.c', 'version.c')
unit_tests += files('amqp_frame_test.c', 'compress_test.c', 'content_test.c', 'copy_test.c', 'death_test.c', 'decompress_test.c', 'envelope_test.c', 'expiration_test.c', 'failure_test.c', 'headers_json_test.c', 'headers_test.c',
                    'json_write_test.c', 'notification_test.c', 'reply_test.c', 'request_test.c', 'text_test.c', 'topic_test.c', 'url_test.c',
                    'version_test.c')
