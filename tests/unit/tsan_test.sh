#!/usr/bin/env bash
# Runs the short tests of these folders with ThreadSanitizer.
#
# check: medium background targets= packages=llvm-NN,libclang-rt-NN-dev -- tests/unit/library
# check:   tests/unit/common/api tests/unit/common/base tests/unit/common/daemon tests/unit/common/feature
# check:   tests/unit/common/http tests/unit/common/node tests/unit/common/tables/service
# check: long targets= packages=llvm-NN,libclang-rt-NN-dev -- tests/unit/agent tests/unit/gateway
# check:   tests/unit/common/inputs
set -euo pipefail
export TSAN_OPTIONS="halt_on_error=1:second_deadlock_stack=1:suppressions=$PWD/tests/support/tsan.supp"
nice -n 19 ./check --preset tsan --short --build "$@"
exec ./check --preset tsan --short "$@"
