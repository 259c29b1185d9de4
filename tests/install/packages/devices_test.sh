#!/usr/bin/env bash
# usage: tests/install/packages/devices_test.sh [ARCHITECTURE...]
# Runs the packaged server on Debian 13, and adds empty Debian systems with the line of docs/guides/platforms.md.
# Devices of another architecture run in QEMU's user emulation. The default is this machine's and arm64.
#
# check: long root preset=package packages=arch-test,mmdebstrap,qemu-user-static,slirp4netns
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
source tests/install/debian/root.sh
# The script starts again beside the server's container, where `inside` runs a command.
if [[ -z ${DUNLIN_CONTAINER:-} ]]; then
  grep -qx VERSION_CODENAME=bookworm /etc/os-release || skip "packages for both releases are built on Debian 12"
  [[ $# -gt 0 ]] || set -- "$(dpkg --print-architecture)" arm64
  ./package
  for architecture; do
    ./package "$architecture"
    tests/install/debian/boot trixie build/packages --beside "$PWD/tests/install/packages/devices_test.sh" "$architecture"
  done
  exit
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/nothing"

quietly() { "$@" &>"$work/said" || { cat "$work/said" && fail "$*"; }; }
said() { grep -qF "$1" "$work/said" || { cat "$work/said" && fail "the line does not say: $1"; }; }
new_line() { inside dunlin fleet token --install; }
has_arrived() {  # DEVICE CLAIM
  prints 1 inside dunlin sql --format csv "SELECT count(*) > 0 FROM host WHERE device = '$1'"
  echo "ok: $2"
}

# with_systemd RELEASE SCRIPT and without_init RELEASE ARCHITECTURE SCRIPT run a script on a new device.
with_systemd() { quietly tests/install/debian/boot "$1" build/packages sh -ec "$2"; }
without_init() {
  local lower=$debian_cache/$1-$2/root
  make_debian "$1" "$lower" --architectures="$2"
  # shellcheck disable=SC2016  # the inner shell expands the variables
  quietly nsenter --target "$DUNLIN_CONTAINER" --net unshare --mount --pid --kill-child bash -ec '
    mount -t tmpfs tmpfs "$0" && cd "$0" && mkdir upper work root
    mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
    mount -t proc proc root/proc && mount --rbind /dev root/dev
    echo "nameserver 10.0.2.3" >root/etc/resolv.conf
    exec chroot root env -i PATH=/usr/bin:/bin sh -ec "$2"' "$work/nothing" "$lower" "$3"
}
# is_refused TEXT runs a new line, which must say this and leave no trace.
is_refused() {
  local files='find /etc /opt /usr /var /tmp /root -print -type f -printf "%s %T@\n" | sort | md5sum'
  without_init bookworm "$native" "before=\$($files); if $(new_line); then exit 1; fi; [ \"\$($files)\" = \"\$before\" ]"
  said "$1"
  echo "ok: a device stays unchanged after: $1"
}
serves_requests='dunlin reading append air temperature=21.5'

# No device can resolve the server's name, so the line must try its address.
quietly inside sh -ec 'hostname gate.invalid && apt-get update && apt-get install -y ./dunlin_*.deb ./dunlin-gateway_*.deb
  dunlin server'
echo "ok: the packaged server runs on Debian 13"

native=$(dpkg --print-architecture)
if [[ ${1:-$native} != "$native" ]]; then
  emulate "$1"
  quietly inside dunlin server offer .
  without_init trixie "$1" "$(new_line) --name pi; dpkg -s dunlin-agent; $serves_requests"
  has_arrived pi "the line installs the packages for $1 on Debian 13"
  exit
fi

quietly inside sh -ec 'cp ./*.tar.gz /tmp/dunlin-agent_1_armhf.tar.gz && dunlin server offer /tmp'
is_refused "The server offers nothing for this $native system."

quietly inside sh -c 'dunlin server offer ./*.tar.gz'
with_systemd trixie "apt-get update; apt-get install -y wget; $(new_line) --name barn; $serves_requests
  systemctl is-enabled dunlin-agent; systemctl reload dunlin-agent; runuser -u nobody -- test ! -r /opt/dunlin-data/log.db
  if apt-get install -y ./dunlin_*.deb ./dunlin-agent_*.deb; then exit 1; fi
  $(commands_of docs/guides/platforms.md "Remove the archive")
  apt-get install -y ./dunlin_*.deb ./dunlin-agent_*.deb; $(new_line) | grep 'barn is a member'
  hash -r; dunlin sql 'SELECT * FROM air' | grep 21.5"
said "First remove that archive"
has_arrived barn "without packages, the line makes the archive a service of systemd, and packages can follow"

quietly inside sh -ec 'dunlin server offer . && echo | tee -a /var/lib/dunlin-offer/dunlin-agent_*.deb'
is_refused "has a wrong checksum."

quietly inside dunlin server offer .
for release in bookworm trixie; do
  with_systemd $release "useradd ada; echo 'ada ALL=NOPASSWD: ALL' >/etc/sudoers.d/ada
    runuser -u ada -- $(new_line) --name $release
    systemctl stop dunlin-agent; rm /var/lib/dunlin-agent  # only a link
    runuser -u ada -- $(new_line)
    journalctl -t sudo | grep COMMAND | grep -v agent
    dpkg -s dunlin-agent; systemctl is-enabled dunlin-agent; $serves_requests"
  has_arrived $release "the line installs the packages on $release through sudo, and may be repeated"
done

without_init bookworm "$native" "rm /etc/apt/sources.list; $(new_line) --name offline; $serves_requests"
said "Run this at each boot: /opt/dunlin/bin/dunlin-agent run"
has_arrived offline "a container whose apt gets no dependencies takes the archive"
