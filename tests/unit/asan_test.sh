#!/usr/bin/env bash
# Runs the short tests of these folders with AddressSanitizer and UBSan.
#
# check: long targets= packages=llvm-NN,libclang-rt-NN-dev -- tests/unit tests/simulation
export DUNLIN_SEEDS=${DUNLIN_SEEDS:-2} RC_PARAMS="seed=1 max_success=20"
export ASAN_OPTIONS=detect_stack_use_after_return=1 UBSAN_OPTIONS=print_stacktrace=1
exec nice ./check --preset asan --short "$@"
