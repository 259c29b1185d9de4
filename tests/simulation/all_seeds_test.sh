#!/usr/bin/env bash
# Runs each simulation with all its seeds, and those of microcontrollers with 24.
#
# check: long targets=simulation_tests
set -euo pipefail
seq 0 $(($(nproc) - 1)) | GTEST_TOTAL_SHARDS=$(nproc) xargs -P 0 -I {} env GTEST_SHARD_INDEX={} "$DUNLIN_BIN/simulation_tests"
DUNLIN_SEEDS=24 "$DUNLIN_BIN/simulation_tests" --gtest_filter='*/micro_*'
