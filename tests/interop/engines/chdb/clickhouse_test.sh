#!/usr/bin/env bash
# Runs the tests that need only one server of ClickHouse with a current version: chDB, which
# this script installs into build/chdb.
#
# check: long preset=release targets=engine_tests packages=postgresql
set -euo pipefail
tests/support/require node
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
to=$PWD/build/chdb
mkdir -p "$to"
cp "$here"/{package.json,package-lock.json,.npmrc,server.mjs} "$to"
# The lock file has only the library for x86-64, which `npm ci` refuses.
(cd "$to" && npm install --loglevel=error --no-audit --no-fund)
# These need a cluster, two statements at once, the files of a server, or its users.
others='ClickHouse.Two*:*Shard*:*Replica*:*ARestore*:*DuringADeletion:*WhatACrashHasLeft:*WrongPassword*'
DUNLIN_CHDB=$to/server.mjs "$DUNLIN_BIN/engine_tests" --gtest_brief=1 --gtest_filter="*ClickHouse*-$others"
