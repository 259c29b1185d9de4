#!/usr/bin/env bash
# Adds machines of Debian 12 and 13 with the one line, and updates them from the desk: with a good release, one that
# crashes, and through power cuts. No reading may get lost. Then tries a reboot, a hijacked agent, and the line again.
#
# check: long root preset=package packages=mmdebstrap,slirp4netns
set -Eeuo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
# The script starts again beside the server's container, where `inside` runs a command.
if [[ -z ${DUNLIN_CONTAINER:-} ]]; then
  grep -qx VERSION_CODENAME=bookworm /etc/os-release || skip "packages for both releases are built on Debian 12"
  [[ ${1:-} == --built ]] || ./package
  exec tests/install/debian/boot trixie build/packages --beside "$PWD/tests/install/packages/updates_test.sh"
fi
work=$(mktemp -d)
mkdir "$work/nothing"
declare -A machines
devices=(archive bookworm trixie)
trap 'echo "failed in line $LINENO" >&2' ERR
finish() {
  [[ $? == 0 ]] || for each in "${!machines[@]}"; do on "$each" journalctl --no-pager -n 12 -o cat -u 'dunlin-*' || true; done
  pkill -P $$ || true
  rm -f "$work/keep" && wait && rm -rf "$work"
}
trap finish EXIT

quietly() { "$@" &>"$work/said" || { cat "$work/said" && fail "$*"; }; }
said() { grep -qF "$1" "$work/said" || { cat "$work/said" && fail "this is not said: $1"; }; }
ok() { printf '%4d s  ok: %s\n' "$SECONDS" "$1"; }
on() { DUNLIN_CONTAINER=$(init_of "${machines[$1]}") inside "${@:2}"; }  # DEVICE COMMAND...
sql() { inside dunlin sql --format csv "$1" | tail -n +2 | tr -d '\r'; }
patiently() {
  for _ in {1..240}; do if "$@" &>"$work/said"; then return; else sleep 0.5; fi; done
  cat "$work/said" && inside dunlin rollout list ${rollout:+"$rollout"}
  fail "$*"
}
runs() { inside dunlin device list "$1" -o csv | grep ",up,.*,$2,"; }  # DEVICE VERSION
all_run() { for each in "${devices[@]}"; do patiently runs "$each" "$1"; done; }
count_in() { [[ $(inside dunlin rollout list "$rollout" -o csv | grep -c ",$1,") == "$2" ]]; }  # STATE COUNT
has_reported() { [[ -n $(sql "SELECT 1 FROM \"stream_@reports\" WHERE device = '$1' AND $2") ]]; }
cut_power() { for each; do kill -KILL "$(init_of "${machines[$each]}")"; done; }

# add_device NAME RELEASE boots a machine with a logger that notes each reading that the agent has accepted.
add_device() {
  touch "$work/keep"
  # shellcheck disable=SC2016  # the inner shells expand the variables
  tests/install/debian/boot "$2" "$work/nothing" --beside \
    sh -c 'echo "$DUNLIN_MACHINE" >"$0/$1"; while [ -e "$0/keep" ]; do sleep 1; done' "$work" "$1" &>"$work/$1.log" &
  patiently test -s "$work/$1"
  machines[$1]=$(<"$work/$1")
  on "$1" tee /etc/systemd/system/logger.service >/dev/null <<'END'
[Service]
ExecStart=sh -c 'while sleep 0.5; do n=$$(date +%%s%%3N); dunlin reading append ticks n=$$n && echo $$n >>/var/ticks; done'
[Install]
WantedBy=multi-user.target
END
  quietly on "$1" sh -ec "$(inside dunlin fleet token --install) --name $1; systemctl enable --now logger"
}

# make_release VERSION [SCRIPT] makes a folder of that name on the server. A script replaces the agent.
make_release() {
  local from=$work/from to=/proc/$DUNLIN_CONTAINER/root/srv/given/$1 each
  mkdir "$from" "$to"
  for each in dunlin dunlin-agent; do dpkg-deb -R build/packages/"$each"_*.deb "$from/$each.deb"; done
  tar -xzf build/packages/*.tar.gz -C "$from"
  sed -i "s/$version\x00/$1\x00/g" "$from"/*.deb/usr/bin/* "$from"/dunlin/a/lib/dunlin/dunlin*
  sed -i "s/$version/$1/" "$from"/*.deb/DEBIAN/control "$from/dunlin/a/version"
  [[ -z ${2:-} ]] || printf '#!/bin/sh\n%s\n' "$2" | tee "$from"/{dunlin-agent.deb/usr,dunlin/a}/bin/dunlin-agent >/dev/null
  for each in "$from"/*.deb; do dpkg-deb -Znone -b "$each" "$to" >/dev/null; done
  tar -c -C "$from" dunlin | gzip -1 >"$to/dunlin-agent_$1_$architecture.tar.gz"
  rm -r "$from"
}
roll_out() {  # VERSION OPTION...
  quietly inside dunlin rollout start "$1" --fleet --from first "${@:2}"
  rollout=$(sed -n 's/^rollout //p' "$work/said")
}

version=$(dpkg-deb -f build/packages/dunlin_*.deb Version) architecture=$(dpkg --print-architecture)
next() { echo "${version%.*}.$((${version##*.} + $1))"; }
# shellcheck disable=SC2016  # the inner shell makes the token
quietly inside sh -ec 'apt-get update && apt-get install -y ./dunlin_*.deb ./dunlin-agent_*.deb ./dunlin-gateway_*.deb
  mkdir first && cp dunlin_* dunlin-agent_* first && dunlin server && dunlin server offer first/*.tar.gz
  dunlin join "$(dunlin fleet token)" --dir /srv/by-hand --name by-hand'
add_device archive bookworm
quietly inside dunlin server offer first
add_device bookworm bookworm
add_device trixie trixie
all_run "$version"
ok "the line adds an archive, and the packages on Debian 12 and 13"

make_release "$(next 1)"
roll_out "$(next 1)" --healthy-for 3s
said "The rollout skips by-hand"
patiently count_in kept 3
all_run "$(next 1)"
count_in skipped 1
ok "one rollout updates all of them, and names the device that cannot update"

make_release "$(next 2)" 'kill -SEGV $$'
roll_out "$(next 2)" --first 100% --failures 99%
patiently count_in failed 3
all_run "$(next 1)"
patiently inside dunlin status
ok "they return from a release that crashes, and the stopped rollout leaves no problem"

make_release "$(next 3)"
for moment in "-d slots/a/bin -a ! -L slots/a" "-e slots/trial"; do
  roll_out "$(next 3)" --first 100% --failures 100% --healthy-for 1h --rollback-after 2h
  for each in bookworm trixie; do
    root=/proc/$(init_of "${machines[$each]}")/root/var/lib/private/dunlin-agent
    (cd "$root" && timeout 200 sh -c "until [ $moment ]; do sleep 0.01; done" && cut_power "$each") &
    cuts+=($!)
  done
  wait "${cuts[@]}" && cuts=()
  for each in "${devices[@]}"; do patiently runs "$each" "$(next 3)"; done
  cut_power "${devices[@]}"
  on_server=$(inside pidof dunlin-gateway mosquitto) && inside sh -c "kill -KILL $on_server"
  patiently count_in failed 3
  all_run "$(next 1)"
done
roll_out "$(next 3)" --first 100% --healthy-for 3s
patiently count_in kept 3
all_run "$(next 3)"
for each in "${devices[@]}"; do has_reported "$each" "subject = 'unclean_shutdown'"; done
ok "power cuts during the installation and the trial leave working agents, which take the next rollout"

quietly inside dunlin command run archive,bookworm,trixie reboot --timeout 3m
for each in "${devices[@]}"; do patiently has_reported "$each" "subject = 'rebooted'"; done
all_run "$(next 3)"
! inside dunlin command run by-hand reboot &>"$work/said" || fail "an agent without a service reboots its machine"
said "may not reboot"
ok "the desk reboots them, and they keep their version"

# The rest touches the devices.
echo 'intervall = 1' | on trixie tee /etc/dunlin/agent.d/typo.toml >/dev/null
! on trixie systemctl reload dunlin-agent 2>/dev/null || fail "a reload hides a wrong configuration"
on trixie sh -ec 'rm /etc/dunlin/agent.d/typo.toml; systemctl reload dunlin-agent'
# shellcheck disable=SC2016  # the inner shell expands the variable
on trixie sh -ec 'printf "#!/bin/sh\ntouch /var/lib/dunlin-agent/hijacked\n" >/tmp/evil; chmod +x /tmp/evil
  for each in /var/lib/dunlin-agent/slots/current/bin/*; do cp --remove-destination /tmp/evil "$each"; done
  chmod -R a-w /var/lib/dunlin-agent/slots
  systemctl reload dunlin-agent; systemctl restart dunlin-agent; test ! -e /var/lib/dunlin-agent/hijacked'
patiently runs trixie "$version"
patiently count_in failed 1
ok "nobody runs a slot that was changed, and the package takes its place"

rerun() { quietly on "$1" sh -ec "$(inside dunlin fleet token --install)"; }
quietly inside dunlin rollout stop "$rollout"
quietly inside dunlin server offer "$(next 1)"
for each in "${devices[@]}"; do rerun "$each"; done
patiently runs trixie "$(next 1)"
for each in archive bookworm; do patiently runs "$each" "$(next 3)"; done
make_release "$(next 4)"
quietly inside dunlin server offer "$(next 4)"
for each in "${devices[@]}"; do rerun "$each"; done
all_run "$(next 4)"
quietly inside dunlin server offer first
for each in "${devices[@]}"; do rerun "$each" && said "keeps version $(next 4)"; done
ok "the line upgrades and never downgrades, and a newer package wins over a slot"

has_all() { sql "SELECT CAST(n AS INTEGER) FROM ticks WHERE device = '$1'" | sort >"$work/stored" && ! sort "$work/accepted" | comm -23 - "$work/stored" | grep .; }
for each in "${devices[@]}"; do
  on "$each" sh -c 'systemctl stop logger; cat /var/ticks' >"$work/accepted"
  [[ $(wc -l <"$work/accepted") -gt 20 ]]
  patiently has_all "$each"
  prints "" uniq -d "$work/stored"
  prints 1 sql "SELECT count(DISTINCT node) FROM ticks WHERE device = '$each'"
done
ok "each device has kept its identity, and the server has each of its readings once"
