# SPDX-License-Identifier: Apache-2.0
# RabbitMQ, the bridge and a small API, for trying Celadon. The password is public, so ports are published on this host only.
#
#     docker compose up --build --wait
#     curl -H 'Content-Type: application/json' -d '{"order": 17}' http://127.0.0.1:8090/orders
#     docker compose logs api
#
# The API's log shows the order. The bridge's status page is http://127.0.0.1:9180/.
# docs/operations/running-as-a-service.md shows how to deliver to an API on your own machine.
services:
  rabbitmq:
    image: rabbitmq:4.3 # RabbitMQ cannot downgrade its data: if you already run 4.4, keep that version
    hostname: rabbitmq
    environment:
      RABBITMQ_DEFAULT_USER: celadon
      RABBITMQ_DEFAULT_PASS: celadon

  api:
    image: python:3-slim
    init: true
    command: [python3, -u, /example/api.py]
    volumes: ["./examples/compose:/example:ro,z"]

  bridge:
    build: .
    depends_on: [rabbitmq, api] # the bridge itself waits until they accept connections
    volumes: ["./examples/compose:/etc/celadon:ro,z"]
    ports: ["127.0.0.1:8090:8090", "127.0.0.1:9180:9180"]
    stop_grace_period: 40s # longer than `drain`
    healthcheck: # for --wait
      test: [CMD, celadon, top, --ready]
      interval: 5s
      start_period: 2m
