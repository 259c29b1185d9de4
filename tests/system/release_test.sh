#!/usr/bin/env bash
# Builds the programs and the benchmarks with optimisation, and runs the integration tests with them.
#
# check: long preset=release targets=shipped,dunlin-bench,dunlin-bench-micro,dunlin-sim
set -euo pipefail
exec ./check --preset release tests/system/integration
