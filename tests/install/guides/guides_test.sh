#!/usr/bin/env bash
# usage: tests/install/guides/guides_test.sh [PAGE...]
# Follows README.md and the pages of docs/guides side by side, with the Debian packages of ./package.
# CONTRIBUTING.md says how to write a page.
#
# check: long root preset=package
# check:   packages=systemd,libnss-systemd,sudo,iproute2,procps,make,nodejs,openssl,tzdata
# check:   packages=postgresql,clickhouse-server,prometheus,influxdb,influxdb-client,python3-pandas,python3-requests
# check:   packages=dropbear-bin,openssh-client,openssh-sftp-server,haproxy,certbot,pebble
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
[[ $EUID -eq 0 ]] || skip "only root can run machines in namespaces"
./package
export packages=$PWD/build/packages
[[ $# -gt 0 ]] || set -- README.md docs/README.md docs/guides/*.md tests/install/guides/*.md

# These pages need more than installed packages, so other tests run them.
declare -A elsewhere=(
  [docs/guides/flashing.md]=tests/install/firmware
  [docs/guides/install.md]=tests/install/packages
  [docs/guides/platforms.md]=tests/install/portable_test.sh
)

# Checks that each link to a heading finds it. A unit test checks the links to files.
check_anchors() {
  local file anchor
  while IFS='#' read -r file anchor; do
    grep -qxF "$anchor" <(sed -nE '/^#+ /{ s///; s/[^[:alnum:] _-]//g; y/ /-/; s/.*/\L&/p }' "$(dirname "$1")/${file:-${1##*/}}") ||
      fail "$1 links to $file#$anchor, which does not exist"
  done < <(grep -oP '\]\(\K[^):]*#[^)]+' "$1")
}

pages=()
for page in "$@"; do
  check_anchors "$page"
  [[ $page != docs/* || $page == docs/README.md ]] || grep -qF "](${page#docs/})" docs/README.md ||
    fail "docs/README.md does not list $page"
  if [[ -n ${elsewhere[$page]:-} ]]; then
    grep -rqF "$page" "${elsewhere[$page]}" || fail "${elsewhere[$page]} does not read $page"
    echo "left to ${elsewhere[$page]}: $page"
  else
    pages+=("$page")
  fi
done

# Pages mostly wait for timers, so more of them run than there are cores.
printf '%s\n' "${pages[@]}" | xargs -r -n 1 -P $((4 * $(nproc))) \
  unshare --mount --net --pid --fork --kill-child --mount-proc tests/install/guides/follow
