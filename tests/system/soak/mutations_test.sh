#!/usr/bin/env bash
# shellcheck disable=SC2317  # an inner shell calls soak_with
# Breaks the product with one patch of mutations/ at a time, and shows that the short soak finds it.
# The first line of a patch is a pattern for the failure. Arguments choose patches by name.
# It works on an overlay that leaves the checkout as it is.
# check: long root preset=release targets=shipped,dunlin-updater packages=postgresql,clickhouse-server,python3-influxdb,faketime,iproute2,util-linux,patch
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

if ! unshare --net --ipc --pid --mount-proc --fork true; then
  echo "skipped: needs root and namespaces"
  exit 77
fi

soak_with() {
  mount -t tmpfs soak /run
  mkdir /run/upper /run/work
  mount -t overlay -o "lowerdir=$PWD,upperdir=/run/upper,workdir=/run/work" soak "$PWD"
  cd "$PWD"
  patch -s -p1 -F 0 <"$1"
  cmake --build build/release --target dunlin-gateway
  DUNLIN_BIN=$PWD/build/release/bin DUNLIN_SEED=1 DUNLIN_TIMEOUT=100 \
    /usr/bin/python3 -B -m pytest -s -m 'not long' tests/system/soak/soak_test.py
}
export -f soak_with

status=0
if [[ $# -gt 0 ]]; then patches=("${@/%/.patch}"); else patches=(tests/system/soak/mutations/*.patch); fi
for name in "${patches[@]##*/}"; do
  patch=tests/system/soak/mutations/$name
  # shellcheck disable=SC2016  # the inner shell expands it
  said=$(unshare --mount bash -ec 'soak_with "$0"' "$patch" 2>&1) || true
  if found=$(grep -E "^FAILED: $(head -n 1 "$patch")" <<<"$said"); then
    echo "$name is found: ${found#FAILED: }"
  else
    tail -n 20 <<<"$said"
    echo "FAILED: the soak has not found $name"
    status=1
  fi
done
exit $status
