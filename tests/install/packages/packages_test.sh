#!/usr/bin/env bash
# Builds the Debian packages, and runs tests/install/packages/try in an empty container of this release and of Debian 13.
# Checks the size of the shipped agent, too.
#
# check: long root preset=package packages=mmdebstrap,slirp4netns
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
given=$(mktemp -d)
trap 'rm -rf "$given"' EXIT

commands_of docs/guides/install.md "Build the packages" | bash -e
code_bytes=$(size build/package/bin/dunlin-agent | awk 'NR == 2 { print $1 }')
echo "The agent has $code_bytes bytes of code."
((code_bytes <= 12000000)) || fail "that is over 12 MB, so move what only a gateway needs"
cp -r --parents build/packages/*.deb docs/guides/install.md tests/install/packages tests/support/shell.sh "$given"
for release in $({ sed -n 's/^VERSION_CODENAME=//p' /etc/os-release && echo trixie; } | sort -u); do
  tests/install/debian/boot "$release" "$given" tests/install/packages/try
done
