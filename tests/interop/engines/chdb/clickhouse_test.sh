#!/usr/bin/env bash
# Runs the tests that need only one server of ClickHouse with a current version:
# tests/interop/engines/chdb/clickhouse_test.sh ENGINE_TESTS FOLDER. Installs chDB into that folder.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
mkdir -p "$2"
to=$(cd "$2" && pwd)
cp "$here"/{package.json,package-lock.json,.npmrc,server.mjs} "$to"
# The lock file has only the library for x86-64, which `npm ci` refuses.
(cd "$to" && npm install --loglevel=error --no-audit --no-fund)
# These need a cluster, two statements at once, the files of a server, or its users.
others='ClickHouse.Two*:*Shard*:*Replica*:*ARestore*:*DuringADeletion:*WhatACrashHasLeft:*WrongPassword*'
DUNLIN_CHDB=$to/server.mjs "$1" --gtest_brief=1 --gtest_filter="*ClickHouse*-$others"
