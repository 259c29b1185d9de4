#!/usr/bin/env bash
# Builds the shipped programs and the benchmarks with g++, and runs the integration tests with them.
# Checks the size of the agent, too.
#
# check: long preset=release targets=shipped,dunlin-bench,dunlin-bench-micro,dunlin-sim
set -euo pipefail
code_bytes=$(size "$DUNLIN_BIN/dunlin-agent" | awk 'NR == 2 { print $1 }')
echo "The agent has $code_bytes bytes of code."
if [[ $(uname -m) == x86_64 ]] && ((code_bytes > 8000000)); then
  echo "That is over 8 MB. Move what only a gateway needs, or list more sources as COLD." >&2
  exit 1
fi
exec ./check --preset release tests/system/integration
