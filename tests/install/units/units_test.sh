#!/usr/bin/env bash
# Installs Dunlin without packages, as docs/guides/install.md says, in a container with this machine's files.
# Runs the systemd units there, with secrets that only root can read.
#
# check: long root preset=release packages=systemd,libnss-systemd
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
given=$(mktemp -d)
trap 'rm -rf "$given"' EXIT

# CMake needs the checkout, so its commands run here. The other commands run in the container.
commands=$(commands_of docs/guides/install.md "Install without packages" | sed 's/^sudo //')
grep ^cmake <<<"$commands" | DESTDIR=$given bash -e >/dev/null
grep -v ^cmake <<<"$commands" >"$given/commands"
cp --parents tests/install/units/try tests/support/shell.sh "$given"
tests/install/debian/boot host "$given" tests/install/units/try
