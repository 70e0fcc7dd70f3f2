# SPDX-License-Identifier: Apache-2.0
# Lets the bridge reach your machine as host.docker.internal, with Docker Engine on Linux:
#
#     docker compose -f compose.yaml -f examples/compose/host-api.yaml up --wait
#
# This setting is not in compose.yaml, because Podman 4.3 rejects `host-gateway`.
services:
  bridge:
    extra_hosts: ["host.docker.internal:host-gateway"]
