#!/usr/bin/env bash
# Checks the product with clang-tidy.
#
# check: long targets= packages=clang-tidy
set -euo pipefail
source tests/lint/compile_commands.sh
compile_commands clang++ | jq -r '.[].file' | sort -u |
  xargs -d '\n' -n 1 -P "$(nproc)" clang-tidy -p build/clang++ --quiet --config-file=.clang-tidy
