#!/usr/bin/env bash
# Builds images for arm64 from cross-built programs, with the usual Dockerfile. Then runs a server
# and an agent in QEMU's user emulation.
#
# check: long root targets=
# check:   packages=arch-test,iproute2,iptables,mmdebstrap,qemu-user-static,runc,slirp4netns,util-linux
set -euo pipefail
[[ -n ${DUNLIN_OUTER_NETWORK:-} ]] || packaging/tree arm64
# shellcheck source=tests/install/docker/engine.sh
source "$(dirname "${BASH_SOURCE[0]}")/engine.sh"
# shellcheck disable=SC2034  # engine.sh reads it
architecture=arm64
export DOCKER_DEFAULT_PLATFORM=linux/arm64
unset DUNLIN_DOCKER_DATA  # its base image is for this machine
source "$root/tests/install/debian/root.sh"

images() {
  local each
  check_out
  prebuilt
  import_base
  for each in server agent; do
    docker build -q -f "$checkout/docker/Dockerfile" --target "$each" -t "dunlin-$each" \
      --build-arg BINARIES=prebuilt "$checkout" >/dev/null
    [[ $(docker run --rm "dunlin-$each" dpkg --print-architecture) == arm64 ]] || fail "dunlin-$each is not for arm64"
  done
  adds_at_most dunlin-server 60
  adds_at_most dunlin-agent 35
}

is_ready() { [[ $(docker logs server) == *'The server is ready.'* ]]; }
readings() { [[ $(docker exec server dunlin sql 'SELECT DISTINCT device FROM host') == *greenhouse* ]]; }

trap clean_up EXIT
trap 'exit 130' INT TERM HUP
emulate arm64
prepare_machine
start_engine
images
docker run -d --name server --read-only dunlin-server >/dev/null
until_true 120 is_ready || fail "the server did not start"
docker run -d --name greenhouse --hostname greenhouse --read-only \
  -e DUNLIN_TOKEN="$(docker exec server dunlin fleet token)" dunlin-agent >/dev/null
until_true 120 readings || fail "the gateway has no readings of the agent"
step "the gateway has readings of the agent"
docker stop -t 30 greenhouse server >/dev/null
[[ $(docker inspect -f '{{.State.ExitCode}}' server greenhouse) == $'0\n0' ]] || fail "a program ended with an error"
step "both containers stopped with code 0"
