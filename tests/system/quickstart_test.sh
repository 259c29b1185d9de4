#!/usr/bin/env bash
# Runs ./quickstart without a terminal. Checks its story, and its console through the printed link.
#
# check: medium
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source tests/support/shell.sh
work=$(mktemp -d)
env -u DUNLIN_TRUST_CLOCK ./quickstart --no-install </dev/null &>"$work/output" &
quickstart=$!
trap 'kill -CONT $quickstart 2>/dev/null && kill $quickstart; wait; cat "$work/output"; rm -rf "$work"' EXIT

await_line() {
  until grep -q "$1" "$work/output"; do
    kill -0 $quickstart 2>/dev/null || fail "it ended before it said: $1"
    sleep 0.1
  done
}
ask() { curl -fsS --noproxy '*' -H "Authorization: Bearer ${link#*#token=}" "$console$1" "${@:2}"; }
expect() { [[ $(ask "$1" | jq -c "$2") == "$3" ]] || fail "$2 is not $3 in $(ask "$1")"; }
expect_rows() {
  local rows
  rows=$(ask v1/sql -d "$(jq -n --arg sql "$1" '{$sql}')" | jq -c .rows)
  [[ $rows == "$2" ]] || fail "$1 gives $rows"
}

# Pause the script during the outage, so that it cannot end while we look. Its fleet runs on.
await_line 'metrics show it'
kill -STOP $quickstart
link=$(grep '^http:' "$work/output")
console=${link%#*}
expect v1/session '[.signed_in, .may_admin]' '[true,true]'
expect v1/status '[.devices, (.problems + .notices | map(select(.name != "van" or .code != "offline")))]' '[5,[]]'
expect v1/rules '[.. | strings | select(. == "too-warm")] | unique' '["too-warm"]'
expect_rows "SELECT DISTINCT dashboard FROM fleet_dashboards" '[["Farm (made-up readings)"]]'
expect_rows "SELECT tags ->> 'source', count(DISTINCT device), min(time) < now() - hours(23) FROM samples
  WHERE stream NOT LIKE '@%' AND stream <> 'thermal' GROUP BY 1" '[["made-up",4,1],["measured",1,0]]'
kill -CONT $quickstart

wait $quickstart || fail "its exit code is $?"
story='loses its network.*"away"\} is 1.*records on.*returns.*newest reading comes first.*gap is closed'
count='appended +([1-9][0-9]{4}) .*arrived +\1 .*lost +0 +doubled +0 .*--keep-running'
xargs -d '\n' <"$work/output" | grep -qE "$story.*$count" || fail "the story or the count differs"
! grep -q $'\033' "$work/output" || fail "it draws without a terminal"
! curl -s --noproxy '*' "$console" >/dev/null || fail "the gateway still runs"
