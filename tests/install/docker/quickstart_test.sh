#!/usr/bin/env bash
# Runs ./quickstart on a system that seems too old, with and without Docker.
#
# check: long root targets=
# check:   packages=arch-test,iproute2,iptables,mmdebstrap,runc,slirp4netns,util-linux
set -euo pipefail
# shellcheck source=tests/install/docker/engine.sh
source "$(dirname "${BASH_SOURCE[0]}")/engine.sh"
trap clean_up EXIT
trap 'exit 130' INT TERM HUP
prepare_machine
check_out
mkdir "$work/old"
printf '#!/bin/sh\necho glibc 2.31\n' >"$work/old/getconf"
chmod +x "$work/old/getconf"

said=$(PATH=$work/old:$PATH "$checkout/quickstart" 2>&1) && fail "it ran without an engine"
[[ $said == *"Docker does not answer"* && $said != *$'\n'* ]] || fail "that is not one sentence: $said"

start_engine
import_base
PATH=$work/old:$PATH "$checkout/quickstart" --keep-running &>"$work/quickstart.log" &
quickstart=$!
runs_or_has_ended() { grep -q 'Ctrl-C stops' "$work/quickstart.log" || ! kill -0 $quickstart; }
until_true 3600 runs_or_has_ended
link=$(grep '^http:.*#token=' "$work/quickstart.log")
[[ $(curl -fsS -H "Authorization: Bearer ${link#*#token=}" "${link%#*}v1/status" | jq .reporting) == 5 ]] ||
  fail "the console does not show the fleet: $(tail -n 30 "$work/quickstart.log")"
kill $quickstart
wait $quickstart || fail "$(tail -n 30 "$work/quickstart.log")"
grep -E '^ +lost +0$' "$work/quickstart.log"
[[ -z $(docker ps -aq --filter name=dunlin-quickstart) ]] || fail "the container is left"
step passed
