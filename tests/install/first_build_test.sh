#!/usr/bin/env bash
# Runs ./quickstart in a fresh clone, and prints how long that takes.
#
# check: long targets=
set -euo pipefail
rm -rf build/first-build
git clone -q . build/first-build
time env -u DUNLIN_BIN -u DUNLIN_TRUST_CLOCK build/first-build/quickstart --no-install </dev/null
