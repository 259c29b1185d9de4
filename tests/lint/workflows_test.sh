#!/usr/bin/env bash
# Checks .github/workflows with actionlint.
#
# check: medium targets= packages=conda:actionlint
set -euo pipefail
source tests/support/shell.sh
command -v actionlint >/dev/null || skip "actionlint is not installed; Debian lacks it, and conda-forge has it"
actionlint .github/workflows/*.yml
