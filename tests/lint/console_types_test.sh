#!/usr/bin/env bash
# Checks the types of the console, which esbuild only removes.
#
# check: medium targets= packages=node-typescript
tsc -p gateway/console
