# shellcheck shell=bash
# Starts and stops Debian's Docker engine for a test, without a registry. The scripts in this folder
# source this file. To use images for another processor, set `architecture` before import_base.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
base=debian:bookworm-slim
architecture=$(dpkg --print-architecture)
export PATH=/usr/bin:/usr/sbin:/sbin:$PATH LC_ALL=C.UTF-8

work=$(mktemp -d "${TMPDIR:-/tmp}/dunlin-docker.XXXXXX")
export DOCKER_HOST=unix://$work/docker.sock
# shellcheck disable=SC2034  # the scripts that source this file read it
checkout=$work/checkout

step() { printf '%4d s  %s\n' "$SECONDS" "$*"; }
fail() {
  printf '%4d s  FAILED: %s\n' "$SECONDS" "$*" >&2
  exit 1
}

# until_true SECONDS COMMAND...: repeats the command until it succeeds. Fails after this time.
until_true() {
  local deadline=$((SECONDS + $1))
  shift
  until "$@" 2>/dev/null; do
    ((SECONDS < deadline)) || return 1
    sleep 0.5
  done
}

# ---- the engine ----

# The engine gets a bridge of its own, so that it leaves this machine's docker0 alone.
start_engine() {
  ip link add "dunlin$$" type bridge
  bridge=dunlin$$
  ip address add 198.18.73.1/24 dev "$bridge"
  dockerd --data-root "$work/data" --exec-root "$work/exec" -H "$DOCKER_HOST" --pidfile "$work/dockerd.pid" \
    --iptables=false --ip6tables=false --ip-forward=false --bridge="$bridge" </dev/null &>"$work/dockerd.log" &
  engine=$!
  until_true 60 docker info >/dev/null || { tail "$work/dockerd.log" >&2 && fail "the Docker engine did not start"; }
}

# clean_up [CODE]: stops the engine and ends the script.
clean_up() {
  local code=${1:-$?}
  trap '' INT TERM HUP
  if [[ -n ${engine:-} ]]; then
    docker ps -aq | xargs -r docker rm -f >/dev/null || true
    docker network prune -f >/dev/null || true  # removes the bridges that it made on this machine
    kill "$engine" || true
    wait "$engine" || true
    umount "$work"/exec/netns/* 2>/dev/null || true
  fi
  [[ -z ${bridge:-} ]] || ip link delete "$bridge"
  rm -rf "$work"
  exit "$code"
}

# ---- images ----

import_base() {
  local tar=$root/build/docker/bookworm-slim-$architecture.tar
  if [[ ! -f $tar ]]; then
    mkdir -p "$(dirname "$tar")"
    mmdebstrap --quiet --variant=minbase --architectures="$architecture" --dpkgopt='path-exclude=/usr/share/doc/*' \
      --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
      bookworm "${tar%.tar}.part.tar" && mv "${tar%.tar}.part.tar" "$tar"
  fi
  docker import --platform "linux/$architecture" -c 'CMD ["bash"]' "$tar" "$base" >/dev/null
}

# build CONTEXT TARGET TAG [OPTION...]: builds an image like compose. Uses the host's network,
# because the others lead nowhere.
build() {
  docker build -q --network host -f "$1/docker/Dockerfile" --target "$2" -t "dunlin-$2:$3" \
    --build-arg BASE="$base" "${@:4}" "$1" >/dev/null
}

size_of() { docker image inspect -f '{{.Size}}' "$1"; }
label_of() { docker image inspect -f "{{index .Config.Labels \"org.opencontainers.image.$2\"}}" "$1"; }
adds_at_most() {  # IMAGE MEGABYTES: checks the size of the image without its base
  local added=$(($(size_of "$1") - $(size_of "$base")))
  step "$1 has $((added / 1000)) kB more than its base"
  ((added <= $2 * 1000000)) || fail "more than $2 MB"
}
