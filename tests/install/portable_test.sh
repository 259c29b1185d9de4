#!/usr/bin/env bash
# usage: tests/install/portable_test.sh [ARCHITECTURE]
# Follows docs/guides/platforms.md on a device that is a chroot with only BusyBox. A name server and the fleet's
# server run beside it, in namespaces of their own.
#
# check: long root preset=package
# check:   packages=dnsmasq-base,iproute2,mmdebstrap,procps,qemu-user-static,util-linux
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
if [[ $# -eq 0 ]]; then
  for each in amd64 arm64 armhf; do "$0" $each; done
  exit
fi
[[ $# -gt 1 ]] || "$root/package" "$1"
architecture=$1
source "$root/tests/install/debian/root.sh"
source "$root/tests/support/shell.sh"
archive=$(find "$root/build/packages" -name "dunlin-agent_*_$architecture.tar.gz" | grep .) || fail "run ./package $architecture"
busybox=$debian_cache/busybox-$architecture
export PATH=$root/build/package/bin:$PATH:/usr/sbin

# The script starts again as the first process of a PID namespace. All other processes end with it.
if [[ $# -eq 1 ]]; then
  [[ -d $busybox ]] || make_debian bookworm "$busybox" --variant=extract --mode=chrootless --skip=check/chrootless \
    --architectures="$architecture" --include=busybox-static
  work=$(mktemp -d "${TMPDIR:-/tmp}/dunlin-portable.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  unshare --net --pid --mount-proc --kill-child "$0" "$architecture" "$work"
  exit
fi
cd "$2"

# shows CLAIM COMMAND... repeats a command until it succeeds, for at most two minutes.
shows() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" &>last.log; do
    if ((SECONDS > deadline)); then
      echo "FAILED: $architecture: $1"
      tail -n 20 ./*.log device/tmp/syslog
      exit 1
    fi
    sleep 0.5
  done
  printf '%4d s  ok: %s: %s\n' "$SECONDS" "$architecture" "$1"
}

on_device() {
  env -i PATH=/bin "$(command -v nsenter)" --pid="/proc/$device/ns/pid_for_children" \
    --root="/proc/$device/root/$PWD/device" --wd="/proc/$device/root/$PWD/device" /bin/sh -e "$@"
}
follow() { commands_of "$root/docs/guides/platforms.md" "$1" | on_device; }

at_gateway() { dunlin sql --config server/gateway.toml --format csv "$1"; }
at_agent() { on_device -c "dunlin sql --format csv \"$1\""; }
# has at_gateway|at_agent ROWS succeeds if the node has such rows.
has() { "$1" "SELECT count(*) FROM $2" | grep '^[1-9]'; }

start_fleet() {
  ip link set lo up
  dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --local=/test/ --host-record=broker.test,127.0.0.1 &>dns.log &
  chmod 755 .
  dunlin server offer "$archive" --dir server >offer.log
  dunlin server --dir server --host broker.test &>server.log &
  shows "the server prints the line" grep "^  sh -c" server.log
}

make_device() {
  local each
  mkdir -p device/{bin,dev,etc,proc,tmp}
  cp "$(find "$busybox" -path '*/bin/busybox')" device/bin
  chroot device /bin/busybox --install -s /bin
  for each in null urandom; do touch "device/dev/$each" && mount --bind {,device}"/dev/$each"; done
  echo "nameserver 127.0.0.1" >device/etc/resolv.conf
  echo "::respawn:/bin/syslogd -n -O /tmp/syslog" >device/etc/inittab
}

boot() {
  rm -f device/tmp/syslog
  env -i "$(command -v unshare)" --pid --fork --root=device --mount-proc /bin/init &>init.log &
  device=$!
  shows "the init of BusyBox runs" test -s device/tmp/syslog
}

follow_the_page() {
  on_device -c "$(grep "^  sh -c" server.log) --name shed"
  shows "readings reach the gateway through DNS and TLS" has at_gateway "stream_host WHERE device = 'shed'"
  shows "the agent is healthy and shows its readings" follow "Look at the agent"
  shows "the agent logs to syslog" grep dunlin-agent: device/tmp/syslog
}

# Cuts the power, moves the archive's folder, and leaves only links to the programs. Adds tables, an
# input that counts the loader's variables in its environment, and one with another encoding.
move_and_reboot() {
  kill -KILL "$(pgrep -P "$device")"
  wait "$device" 2>/dev/null || true
  mv device/opt/dunlin "device/other place"
  mkdir -p device/opt/dunlin/bin
  ln -s "/other place/bin/"{dunlin,dunlin-agent} device/opt/dunlin/bin
  cat >>device/etc/dunlin/agent.toml <<'END'
[[input]]
type = "exec"
command = ["sh", "-c", "env | grep -e ^LD_ -e place/lib | wc -l"]
interval = "1s"
format = "number"
stream = "child"
field = "variables"
[[input]]
type = "exec"
command = ["printf", '{"sign": "\200"}']
interval = "1s"
encoding = "windows-1252"
stream = "price"
[tables]
END
  boot
  shows "the agent starts at boot, from another folder" has at_gateway stream_child
  shows "exec inputs inherit no library path" has at_gateway "stream_child WHERE variables = 0"
  shows "the agent has the modules of iconv" has at_gateway "stream_price WHERE sign = '€'"
}

use_tables_and_socket() {
  at_gateway "CREATE TABLE places(name TEXT PRIMARY KEY)" >tables.log
  at_gateway "INSERT INTO places VALUES ('gate')" >>tables.log
  shows "a table reaches the agent" has at_agent places
  at_agent "INSERT INTO places VALUES ('shed')" >>tables.log
  shows "the agent's row reaches the gateway" has at_gateway "places WHERE name = 'shed'"
  on_device -c "dunlin reading append air temperature=21.5" >append.log
  shows "a reading from the socket reaches the gateway" has at_gateway "stream_air WHERE temperature = 21.5"
}

# A second agent on the device starts with a certificate that is due.
renew() {
  dunlin device add due --days 5 --dir server --out device/tmp/due.bundle >due.log
  printf '[node]\ndata_dir = "due"\nbundle = "due.bundle"\n' >device/tmp/due.toml
  on_device -c "dunlin-agent run --config /tmp/due.toml" &>due.log &
  shows "an agent renews its certificate by itself" grep certificate_renewed due.log
}

update() {
  tar -xzf "$archive" && echo >>dunlin/a/lib/dunlin/dunlin-agent && tar -czf next.tar.gz dunlin
  dunlin rollout start next.tar.gz shed --healthy-for 2s --config server/gateway.toml --dir server >rollout.log
  shows "the device keeps an update" test "device/other place/current" -ef "device/other place/b"
}

restart() {
  kill "$(pgrep --ns "$(pgrep -P "$device")" --nslist pid -x dunlin-agent)"
  shows "the agent ends on SIGTERM, and init restarts it" grep -z "event=started.*event=started" device/tmp/syslog
}

[[ $architecture == amd64 ]] || emulate "$architecture"
start_fleet
make_device
boot
follow_the_page
move_and_reboot
use_tables_and_socket
restart
update
renew
