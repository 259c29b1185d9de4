#!/usr/bin/env bash
# usage: tests/fuzz/fuzz_test.sh SECONDS [TARGET...]
# Runs each fuzz target for SECONDS, two at a time, after `./check --build tests/fuzz/fuzz_test.sh`.
# Failing inputs go to build/asan/crashes, and the corpus is in build/asan/corpus.
#
# check: long preset=asan targets=fuzz_targets packages=llvm-NN,libclang-rt-NN-dev -- 20
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 2
[[ ${1:-} =~ ^[1-9][0-9]*$ ]] || { sed -n 2,4p "${BASH_SOURCE[0]}" >&2; exit 2; }
export seconds=$1 at=build/asan
shift
targets=("$@")
if [[ ${#targets[@]} -eq 0 ]]; then
  for target in tests/fuzz/*_fuzz.cc; do targets+=("$(basename "$target" _fuzz.cc)"); done
fi
# Short stack traces of allocations make runs twice as fast. The unit tests check for leaks.
export ASAN_OPTIONS=detect_leaks=0:malloc_context_size=2:quarantine_size_mb=16

# Runs one target. If it fails, prints the end of its log and a command that repeats the failure.
fuzz_one() {
  local target=$1 program=$at/bin/fuzz-$1 began=$EPOCHSECONDS crashes found=()
  local log=$at/fuzz-$1.log
  crashes=$(mktemp -d "$at/crashes/$target.XXXXXX") || return
  mkdir -p "$at/corpus/$target"
  "$program" -max_total_time="$seconds" -timeout=20 -rss_limit_mb=1024 -detect_leaks=0 \
    -print_final_stats=1 \
    -artifact_prefix="$crashes/" "$at/corpus/$target" "$at/seeds/$target" >"$log" 2>&1
  local status=$?
  found=("$crashes"/*)
  if [[ $status -eq 0 && ! -e ${found[0]} ]]; then
    rmdir "$crashes"
    printf '%-14s ok %9s runs %4d s\n' "$target" \
      "$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")" $((EPOCHSECONDS - began))
    return 0
  fi
  { grep -v '^#' "$log" | tail -n 60
    echo "FAILED: $target; replay with: $program ${found[0]}"; } >&2
  return 1
}
export -f fuzz_one

mkdir -p "$at/crashes" && "$at/bin/fuzz-seeds" "$at/seeds" || exit 1
printf '%s\n' "${targets[@]}" | xargs -P 2 -I {} bash -c 'fuzz_one {}'
