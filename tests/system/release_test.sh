#!/usr/bin/env bash
# Builds the shipped programs and the benchmarks with g++, and runs the integration tests with them.
#
# check: long preset=release targets=shipped,dunlin-bench,dunlin-bench-micro,dunlin-sim
exec ./check --preset release tests/system/integration
