switch_file = 'switch_' + host_machine.cpu_family() + '.S'

sources += files('capture.c', 'channel.c', 'clock.c', 'ctx.c', 'dump.c', 'executor.c',
                 'fiber.c', 'fork.c', 'future.c', 'guardian.c', 'log.c', 'loop.c', 'main.c', 'offload.c',
                 'overflow.c', 'periodic.c', 'poller.c', 'process.c', 'rate.c', 'roll.c', 'run.c',
                 'runtime.c', 'scope.c', 'signal.c', 'snapshot.c', 'stack.c', 'stop_signals.c', 'sync.c',
                 'symbols.c', 'task.c', 'timer.c', 'waiters.c', 'watchdog.c', switch_file)
unit_tests += files('aioeventlet_test.c', 'capture_test.c', 'channel_test.c', 'condition_test.c', 'ctx_test.c',
                    'dump_test.c', 'event_test.c', 'executor_server_test.c', 'executor_test.c', 'fiber_test.c',
                    'future_test.c', 'guardian_test.c', 'log_test.c', 'loop_test.c', 'misuse_test.c', 'mutex_test.c',
                    'offload_test.c', 'periodic_test.c', 'poller_test.c', 'process_test.c', 'rate_test.c',
                    'rt_random_test.c', 'run_test.c', 'runtime_test.c', 'select_test.c', 'semaphore_test.c',
                    'signal_test.c', 'silent_mistakes_test.c', 'stack_test.c', 'stats_test.c', 'symbols_test.c', 'sync_random_test.c',
                    'sync_stress_test.c', 'task_test.c', 'timer_test.c', 'watchdog_test.c')
