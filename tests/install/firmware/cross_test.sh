#!/usr/bin/env bash
# usage: tests/install/firmware/cross_test.sh [ARCHITECTURE]
# Runs the tests that depend on the processor with the programs of ./package ARCHITECTURE, in QEMU's user
# emulation. The integration tests and the gateway come from build/release.
#
# check: long preset=release targets=shipped,integration_tests
# check:   packages=faketime,mmdebstrap,mtools,openssl,qemu-user-static,zstd
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
if [[ $# -eq 0 ]]; then
  for each in arm64 armhf; do "$0" $each; done
  exit
fi
architecture=$1
build=$root/build/package-$architecture

# A cross build has only the unit tests that tests/register.cmake chooses. These do not work in QEMU.
units_skipped=(
  "LineUdpTest.CountsDatagramsThatTheKernelDrops=QEMU does not support SO_RXQ_OVFL, the kernel's count"
  "ExecInputTest.AProgramThatIsNotThereIsAnError=QEMU replaces vfork by fork, so the parent does not see that exec failed"
  "GpioLine.RefusesAFileThatIsNotAChip=QEMU does not support the ioctls of GPIO lines"
)
# These tests exchange readings, tables and certificates with programs for this machine's processor.
integration='ConvergeTest.*:Service.Says*:Kill.ReadingsSurviveKillingAll*:Membership.ARevokedNode*:Series.*:SharedTables.*'

work=$(mktemp -d "${TMPDIR:-/tmp}/dunlin-cross.XXXXXX")
trap 'jobs -p | xargs -r kill 2>/dev/null; rm -rf "$work"' EXIT
step() { printf '%4d s  %s: %s\n' "$SECONDS" "$architecture" "$*"; }

emulator() { sed -n 's/^CMAKE_CROSSCOMPILING_EMULATOR:[A-Z]*=//p' "$build/CMakeCache.txt" | tr ';' ' '; }

# emulate PROGRAM...: makes scripts of the same names that run the programs in QEMU.
emulate() {
  local program
  for program in "$@"; do
    # shellcheck disable=SC2016  # an agent restarts through this script
    printf '#!/bin/sh\nexport DUNLIN_LAUNCHER="$0"\nexec %s %s/bin/%s "$@"\n' "$(emulator)" "$build" "$program" >"$work/$program"
    chmod +x "$work/$program"
  done
}

# without FILTER=REASON...: logs the reasons, and prints a filter for all other tests.
without() {
  local each filter=""
  for each in "$@"; do
    echo "skipped: ${each%%=*}: ${each#*=}" >&2
    filter+=${filter:+:}${each%%=*}
  done
  echo "*${filter:+-$filter}"
}

# in_two_shards PROGRAM FILTER: runs tests in two parallel processes.
in_two_shards() {
  local shard shards=() status=0 log=$build/${1##*/}
  for shard in 0 1; do
    GTEST_TOTAL_SHARDS=2 GTEST_SHARD_INDEX=$shard "$1" --gtest_filter="$2" &>"$log.$shard.log" &
    shards+=($!)
  done
  for shard in 0 1; do
    wait "${shards[shard]}" || status=1
    grep -Ev '^(\[ RUN      \]|\[       OK \]|\[-+\]|$)' "$log.$shard.log"
  done
  ((status == 0)) || echo "FAILED: see $log.*.log"
  return "$status"
}

"$root/packaging/tree" "$architecture"
cmake "$build" -DDUNLIN_TESTS=ON >/dev/null
cmake --build "$build" --target test-appender core_tests thread_tests unit_tests
emulate dunlin-agent dunlin test-appender
ln -s "$root/build/release/bin/dunlin-gateway" "$work"  # shells of tests look for it beside dunlin
# The broker runs on this machine's processor, so its configuration must name the native plugin.
sed -i "1a [ \"\$1 \$2\" != 'fleet init' ] || exec $root/build/release/bin/dunlin \"\$@\"" "$work/dunlin"
step built
status=0
DUNLIN_TEST_PROGRAMS=$work in_two_shards "$root/build/release/bin/integration_tests" "$integration" || status=1
step "integration tests ran"
GTEST_FILTER=$(without "${units_skipped[@]}") ctest --test-dir "$build" -R '^tests/unit/' -L '^short$' -j 2 \
  --no-tests=error --no-label-summary --output-on-failure || status=1
step "unit tests ran"
exit "$status"
