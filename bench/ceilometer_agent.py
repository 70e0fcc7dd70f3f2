# SPDX-License-Identifier: Apache-2.0
"""One worker of Ceilometer's notification agent, whose event pipeline has the HTTP publisher.

usage: ceilometer_agent.py FOLDER TRANSPORT_URL EXCHANGE TOPIC API_URL

The worker runs without the agent's supervising process. It prints the CPU seconds of its start, and ends on SIGTERM."""
import os
import signal
import sys
import time
from pathlib import Path

from ceilometer import notification, service

SETTINGS = '''
[DEFAULT]
transport_url = {transport_url}
use_stderr = true
event_pipeline_cfg_file = {pipeline}
[notification]
pipelines = event
batch_size = 100
batch_timeout = 1
notification_control_exchanges = {exchange}
[oslo_messaging_notifications]
topics = {topic}
'''

PIPELINE = '''
sources: [{{name: all, events: ["*"], sinks: [api]}}]
sinks: [{{name: api, publishers: ["{api_url}"]}}]
'''


def main(folder: str, transport_url: str, exchange: str, topic: str, api_url: str) -> None:
    settings, pipeline = Path(folder, 'ceilometer.conf'), Path(folder, 'event_pipeline.yaml')
    settings.write_text(SETTINGS.format(transport_url=transport_url, pipeline=pipeline, exchange=exchange, topic=topic))
    pipeline.write_text(PIPELINE.format(api_url=api_url))
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    worker = notification.NotificationService(0, service.prepare_service(['ceilometer'], [str(settings)]))
    worker.run()
    print(time.process_time(), flush=True)
    signal.sigwait({signal.SIGTERM})
    worker.terminate()
    os._exit(0)  # as the agent's workers do


main(*sys.argv[1:])
