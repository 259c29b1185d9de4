#!/usr/bin/env bash
# Builds the Debian packages, and runs tests/install/packages/try in an empty container of this release and of Debian 13.
#
# check: long root preset=package packages=mmdebstrap,slirp4netns
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
given=$(mktemp -d)
trap 'rm -rf "$given"' EXIT

commands_of docs/guides/install.md "Build the packages" | bash -e
cp -r --parents build/packages/*.deb docs/guides/install.md tests/install/packages tests/support/shell.sh "$given"
for release in $({ sed -n 's/^VERSION_CODENAME=//p' /etc/os-release && echo trixie; } | sort -u); do
  tests/install/debian/boot "$release" "$given" tests/install/packages/try
done
