# Runs the same scripts as a contributor does. No forge has run this file yet; see CONTRIBUTING.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.command }} on ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: bookworm, image: "debian:bookworm", command: .ci/run}
          - {name: trixie, image: "debian:trixie", command: ./check}
          - {name: gcc-16, image: "gcc:16", command: ./check tests/lint/gcc_test.sh}
    container:
      image: ${{ matrix.image }}
      # Tests mount file systems, make namespaces, and boot systemd. Overlays
      # need a /tmp that is no overlay itself.
      options: --privileged --init --volume /dev:/dev --tmpfs /tmp:exec
    steps:
      - name: Install what a checkout needs
        run: apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          fetch-depth: 0  # the linters learn from the history which files are new
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$PWD"
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}
          path: build/*/Testing/Temporary/LastTest.log
