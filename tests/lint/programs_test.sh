#!/usr/bin/env bash
# Builds the programs that only long tests and benchmarks use, so that none of them rots unseen.
#
# check: medium targets=all,fuzz_targets packages=libclang-rt-NN-dev
set -euo pipefail
for program in engine_tests firmware_tests; do "$DUNLIN_BIN/$program" --gtest_list_tests | grep -c .; done
"$DUNLIN_BIN/dunlin-bench-micro" --benchmark_list_tests | grep -c .
"$DUNLIN_BIN/dunlin-sim" scenario list | grep -c .
