# SPDX-License-Identifier: Apache-2.0
# The README's first commands, on GitHub's runners. .ci/run runs the complete test suite.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    name: make test
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: debian:12
      options: --init --privileged --shm-size=2g # tests create namespaces, and keep files in /dev/shm
    env:
      LANG: C.UTF-8
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests read the commits of earlier releases
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make test

  compose:
    name: Docker Compose
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Run the README's commands
        run: |
          commands=$(sed -n '/^\$ docker compose up/,/^```/s/^\$ //p' README.md)
          bash -exc "${commands:?README.md has no Compose commands}"
      - name: Wait for the API's line that the README shows
        timeout-minutes: 1
        run: |
          line=$(sed -n 's/^api-1 *| //p' README.md)
          test -n "$line"
          until docker compose logs api | grep --fixed-strings "$line"; do sleep 1; done
      - if: failure()
        run: docker compose logs
