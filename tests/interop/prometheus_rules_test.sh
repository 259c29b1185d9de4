#!/usr/bin/env bash
# Checks the alert rules with promtool, and tests when they fire.
#
# check: medium targets= packages=prometheus
set -euo pipefail
promtool check rules docker/prometheus/rules/*.yml
promtool test rules docker/prometheus/tests/*_test.yml
