#!/usr/bin/env bash
# Checks the syntax of the product with g++, which builds the release. It uses no precompiled headers,
# so it also finds missing includes.
#
# check: long targets=
set -euo pipefail
source tests/lint/compile_commands.sh
compile_commands g++ | jq -r '.[] | "\(.command) -fsyntax-only"' | nice xargs -d '\n' -n 1 -P "$(nproc)" sh -c
