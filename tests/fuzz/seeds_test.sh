#!/usr/bin/env bash
# Gives each fuzz target its seeds once. A target that fails on them would find nothing else.
#
# check: medium targets=fuzz_targets packages=libclang-rt-NN-dev
set -euo pipefail
source tests/support/shell.sh
seeds=$(mktemp -d)
trap 'rm -rf "$seeds"' EXIT
"$DUNLIN_BIN/fuzz-seeds" "$seeds"
for source in tests/fuzz/*_fuzz.cc; do
  target=$(basename "$source" _fuzz.cc)
  said=$("$DUNLIN_BIN/fuzz-$target" -artifact_prefix="$seeds/" "$seeds/$target"/* 2>&1) || fail "$target: $said"
done
