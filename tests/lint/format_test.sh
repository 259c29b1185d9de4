#!/usr/bin/env bash
# Checks the layout of all sources with clang-format 22, and prints the warnings of ./style.
#
# check: medium targets= packages=clang-format-22
set -euo pipefail
source tests/support/shell.sh
command -v clang-format-22 >/dev/null || skip "clang-format-22 is missing, and other versions format differently"
find agent cli cmake common examples firmware-profiles gateway tests \( -name '*.h' -o -name '*.cc' -o -name '*.c' \) -print0 |
  xargs -0 clang-format-22 --dry-run -Werror
tests/lint/style
