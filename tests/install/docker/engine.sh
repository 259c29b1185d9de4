# shellcheck shell=bash
# Starts and stops a Docker engine for a test, without a registry. The scripts in this folder source
# this file, which restarts them in a network namespace of their own. To use images for another
# processor, set `architecture` before import_base.
if [[ -z ${DUNLIN_OUTER_NETWORK:-} ]]; then
  DUNLIN_OUTER_NETWORK=/proc/$$/fd/9 exec unshare --net --mount "$0" "$@" 9</proc/self/ns/net
fi
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
base=debian:bookworm-slim
architecture=$(dpkg --print-architecture)
export PATH=/usr/bin:/usr/sbin:/sbin:$PATH LC_ALL=C.UTF-8

work=$(mktemp -d "${TMPDIR:-/tmp}/dunlin-docker.XXXXXX")
export DOCKER_HOST=unix://$work/docker.sock DOCKER_CONFIG=$work/client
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

# Unpacks Debian 13's engine, because Debian 12's lacks the containerd image store. Its programs run
# on both, except runc. Compose and Buildx come from conda-forge if micromamba is installed.
fetch_tools() {
  local debian=$root/build/docker/trixie conda=$root/build/docker/compose plugins
  if [[ ! -d $debian ]]; then
    rm -rf "$debian.part" && mkdir -p "$debian.part"
    mmdebstrap --quiet --variant=extract --include=docker.io,docker-cli,docker-buildx,docker-compose trixie "$debian.part"
    mv "$debian.part" "$debian"
  fi
  plugins=$debian/usr/libexec/docker/cli-plugins
  if [[ ! -x $conda/bin/docker-compose ]] && command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$conda" -c conda-forge docker-compose docker-buildx
  fi
  [[ ! -x $conda/bin/docker-compose ]] || plugins=$conda/bin
  mkdir -p "$work/bin" "$DOCKER_CONFIG/cli-plugins"
  ln -s "$debian"/usr/sbin/docker* "$debian"/usr/bin/{docker,docker-init,containerd*} "$work/bin"
  ln -s "$plugins"/docker-{compose,buildx} "$DOCKER_CONFIG/cli-plugins"
  PATH=$work/bin:$PATH
  [[ $plugins == "$conda/bin" ]] || return 0
  # conda-forge's Buildx reports the version 0, which Compose refuses. Report that of its package.
  rm "$DOCKER_CONFIG/cli-plugins/docker-buildx"
  install /dev/stdin "$DOCKER_CONFIG/cli-plugins/docker-buildx" <<END
#!/bin/sh
[ "\$1" = docker-cli-plugin-metadata ] || exec "$plugins/docker-buildx" "\$@"
"$plugins/docker-buildx" "\$1" | jq '.Version = "v$(jq -r .version "$conda"/conda-meta/docker-buildx-*.json)"'
END
}

# Connects the namespace to the outside, for apt. A private /run hides this machine's own engine.
prepare_machine() {
  nsenter --net="$DUNLIN_OUTER_NETWORK" unshare --mount \
    slirp4netns --configure --mtu=65520 --disable-host-loopback $$ tap0 &>"$work/network.log" &
  helpers+=($!)
  until_true 30 grep -q '^tap0.00000000' /proc/net/route || fail "$(<"$work/network.log")"
  echo 'nameserver 10.0.2.3' >"$work/resolv.conf"  # slirp4netns answers there
  mount -t tmpfs tmpfs /run
  [[ -e /etc/resolv.conf ]] || install -D /dev/null "$(realpath -m /etc/resolv.conf)"
  mount --bind "$work/resolv.conf" /etc/resolv.conf
  fetch_tools
}

start_engine() {
  echo '{"features": {"containerd-snapshotter": true}}' >"$work/daemon.json"
  dockerd --config-file "$work/daemon.json" --data-root "${DUNLIN_DOCKER_DATA:-$work/data}" \
    -H "$DOCKER_HOST" </dev/null &>>"$work/dockerd.log" &
  engine=$!
  until_true 120 docker info >/dev/null || { tail "$work/dockerd.log" >&2 && fail "the Docker engine did not start"; }
  [[ $(docker info) == *io.containerd.snapshotter* ]] || fail "the engine does not use the containerd image store"
}
stop_engine() { kill "$engine" && wait "$engine"; }

# clean_up [CODE]: stops the engine and the processes in `helpers`, and ends the script.
helpers=()
clean_up() {
  local code=${1:-$?}
  trap '' INT TERM HUP
  set +e
  kill "${helpers[@]}" 2>/dev/null
  if [[ -n ${engine:-} ]]; then
    ((code == 0)) || docker ps -aq | xargs -rn1 docker logs --tail 20 >&2
    { docker ps -aq | xargs -r docker rm -f && docker volume prune -af && docker network prune -f; } >/dev/null
    stop_engine
  fi
  until_true 30 rm -rf "$work"  # an agent writes until it has stopped
  exit "$code"
}

# ---- images ----

# Copies all files that are in git or would be added.
check_out() {
  mkdir "$checkout"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" -c --ignore-failed-read --null -T - | tar -xC "$checkout"
}

prebuilt() { (cd "$root" && cp -r --parents "build/tree/$architecture" "$checkout"); }

import_base() {
  local tar=$root/build/docker/bookworm-slim-$architecture.tar
  if [[ ! -f $tar ]]; then
    mkdir -p "$(dirname "$tar")"
    mmdebstrap --quiet --variant=minbase --architectures="$architecture" --dpkgopt='path-exclude=/usr/share/doc/*' \
      --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
      --dpkgopt='path-include=/usr/share/doc/*/copyright' bookworm "${tar%.tar}.part.tar" && mv "${tar%.tar}.part.tar" "$tar"
  fi
  docker image inspect "$base" &>/dev/null ||
    docker import --platform "linux/$architecture" -c 'CMD ["bash"]' "$tar" "$base" >/dev/null
}

size_of() { docker run --rm --network none --user root "$1" du -sxb / | cut -f1; }
adds_at_most() {  # IMAGE MEGABYTES: checks the size of the image without its base
  local added=$(($(size_of "$1") - $(size_of "$base")))
  step "$1 has $((added / 1000)) kB more than its base"
  ((added <= $2 * 1000000)) || fail "more than $2 MB"
}
