#!/usr/bin/env bash
# Checks all scripts with bash -n and shellcheck.
#
# check: medium targets= packages=shellcheck
set -euo pipefail
mapfile -t scripts < <(find . \( -name build -type d -o -name .git -o -name node_modules \) -prune -o -type f -print0 |
  xargs -0 grep -IlE '^(#!/usr/bin/env bash|# shellcheck shell=bash)')
scripts+=(packaging/{preinst,postinst,prerm,postrm,apparmor-rule})
for script in "${scripts[@]}"; do bash -n "$script"; done
shellcheck -x "${scripts[@]}"
# BusyBox runs these.
shellcheck -x -s dash firmware-profiles/base/initrd/init firmware-profiles/base/root/usr/lib/dunlin/* tests/bench/image/* \
  packaging/archive/{dunlin-agent,start} gateway/server/setup/install.sh
