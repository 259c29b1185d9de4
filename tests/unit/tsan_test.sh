#!/usr/bin/env bash
# Runs the unit tests of code with threads with ThreadSanitizer.
#
# check: long targets= packages=llvm-NN,libclang-rt-NN-dev DUNLIN_SEEDS=2
export TSAN_OPTIONS="halt_on_error=1:second_deadlock_stack=1:suppressions=$PWD/tests/support/tsan.supp"
exec ./check --preset tsan --short --medium tests/unit -- -E '\.sh'
