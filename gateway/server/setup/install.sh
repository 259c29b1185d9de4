#!/bin/sh
# usage: sh install.sh URL TOKEN [OPTION...]
# Installs or upgrades Dunlin from the server at URL, and runs `dunlin join TOKEN OPTION...`. It changes the system
# only after it has verified the downloads. `dunlin server offer` fills in their checksums. BusyBox is enough to run it.
set -eu
checksums='@CHECKSUMS@'
export PATH="$PATH:/usr/sbin:/sbin"
umask 022

fail() { echo "$*" >&2 && exit 1; }
refuse() { fail "$* Nothing was installed."; }
has() { command -v "$1" >/dev/null; }

# offered PACKAGE ENDING prints the name of such a file of the server, or fails.
offered() { echo "$checksums" | grep -o " $1_[^_]*_$2\$" | cut -c 2- | grep .; }

rank() { echo "${1%%[!0-9.]*}" | { IFS=. read -r a b c _ && echo $(((${a:-0} * 1000 + ${b:-0}) * 1000 + ${c:-0})); }; }

# is_upgrade VERSION FILE succeeds if the file's name has a higher version.
is_upgrade() {
  new=${2#*_} new=${new%_*}
  [ "$(rank "$new")" -le "$(rank "$1")" ] || return 0
  [ "$(rank "$new")" = "$(rank "$1")" ] || echo "This device keeps version $1 installed, which is newer than the server's $new."
  return 1
}

# download FILE goes on where a bad link has stopped it.
download() {
  echo "Downloading $1"
  for pause in 0 1 2 5 10 20 30; do
    sleep $pause
    if has curl; then
      curl -fsS -C - --speed-time 120 -o "$work/$1" "$url/$1"
    elif has wget; then
      wget -c -O "$work/$1" "$url/$1"
    else
      /usr/lib/apt/apt-helper download-file "$url/$1" "$work/$1"
    fi >"$work/log" 2>&1 || continue
    echo "$checksums" | grep -qxF "$(cd "$work" && sha256sum "$1")" || refuse "The download $1 has a wrong checksum."
    return
  done
  tail -n 3 "$work/log" >&2
  refuse "The download of $url/$1 has failed."
}

apt_get() { DEBIAN_FRONTEND=noninteractive apt-get -qy -o DPkg::Lock::Timeout=600 "$@" </dev/null >"$work/log" 2>&1; }

# Fails if the packages are not offered, or do not fit. That is so before Debian 12, and where apt cannot get
# their dependencies.
install_packages() {
  has apt-get && cli=$(offered dunlin "$debian.deb") && agent=$(offered dunlin-agent "$debian.deb") || return 1
  download "$cli"
  download "$agent"
  echo "Installing the packages"
  set -- install --no-remove "$work/$cli" "$work/$agent"
  apt_get update || true
  if ! apt_get --download-only -o Debug::NoLocking=true "$@"; then
    echo "apt cannot install the packages here: $(grep -m 1 -e Depends: -e '^E:' "$work/log")"
    return 1
  fi
  apt_get "$@" || fail "$(tail -n 15 "$work/log")"
}

upgrade_packages() {
  agent=$(offered dunlin-agent "$debian.deb") && is_upgrade "$1" "$agent" || return 0
  install_packages || refuse "The device keeps version $1. Upgrade all its packages of Dunlin at once with apt."
}

offered_archive() { offered dunlin-agent "$architecture.tar.gz" || offered dunlin-agent "$debian.tar.gz"; }

unpack_archive() {
  download "$archive"
  echo "Installing into /opt/dunlin"
  { mkdir -p "$unpacked" && tar -xzf "$work/$archive" -C "$unpacked"; } || refuse "/opt must be writable, and have 40 MB free."
  "$unpacked/dunlin/bin/dunlin-agent" version >/dev/null || refuse "The agent does not run on this system."
  sync
}

install_archive() {
  archive=$(offered_archive) ||
    refuse "The server offers nothing for this $architecture system. Give it the files of \`./package $architecture\`" \
      "with \`dunlin server offer\`, and get a new line."
  [ ! -e /opt/dunlin ] || refuse "/opt/dunlin is in the way."
  unpack_archive
  mv "$unpacked/dunlin" /opt
}

# Fills the slot that does not run, as a rollout does. The init or `dunlin join` starts the stopped agent again.
upgrade_archive() {
  archive=$(offered_archive) && is_upgrade "$(cat /opt/dunlin/current/version)" "$archive" || return 0
  unpack_archive
  [ ! -e /opt/dunlin/trial ] || refuse "A rollout is updating this device; try again in ten minutes."
  if [ "$(readlink /opt/dunlin/current)" = a ]; then slot=b; else slot=a; fi
  rm -rf /opt/dunlin/$slot /opt/dunlin/current.new
  mv "$unpacked/dunlin/a" /opt/dunlin/$slot
  ln -s $slot /opt/dunlin/current.new
  sync
  mv -T /opt/dunlin/current.new /opt/dunlin/current 2>/dev/null || ln -sfn $slot /opt/dunlin/current
  sync
  top=$(readlink -f /opt/dunlin)
  grep -ls "$top/[ab]/lib/dunlin/dunlin-agent" /proc/[0-9]*/maps | cut -d / -f 3 | while read -r pid; do
    kill "$pid" || true
    for _ in $(seq 30); do ! grep -qs "$top/" "/proc/$pid/maps" || sleep 1; done
    ! grep -qs "$top/" "/proc/$pid/maps" || kill -KILL "$pid"
  done
}

# Does for the archive what the packages do for themselves. Keeps files that exist.
set_up_archive() {
  for folder in /usr/local/bin /usr/bin /bin; do
    case :$PATH: in *:$folder:*) has dunlin || ln -sf "$bin/dunlin" "$bin/dunlin-agent" $folder/ 2>/dev/null || true ;; esac
  done
  mkdir -p /etc/dunlin/agent.d
  # On OpenWrt, /var does not survive a reboot.
  [ -e /etc/dunlin/agent.toml ] ||
    sed 's|/var/lib/dunlin-agent|/opt/dunlin-data|' /opt/dunlin/current/share/dunlin/agent.example.toml >/etc/dunlin/agent.toml
  [ -d /run/systemd/system ] && [ ! -e /etc/systemd/system/dunlin-agent.service ] || return 0
  # The archive updates itself in /opt, which the sandbox of the packages' unit would forbid.
  cat >/etc/systemd/system/dunlin-agent.service <<END
[Unit]
Description=Dunlin agent: keeps and replicates this device's readings
After=network.target
StartLimitIntervalSec=0

[Service]
ExecStart=$run
ExecReload=/bin/sh -c 'kill -HUP \$MAINPID'
Restart=always
RestartSec=2s
WatchdogSec=60s
NoNewPrivileges=yes
ProtectSystem=full
ProtectHome=read-only

[Install]
WantedBy=multi-user.target
END
  systemctl daemon-reload
}

start_with_procd() {
  cat >/etc/init.d/dunlin-agent <<END
#!/bin/sh /etc/rc.common
USE_PROCD=1
START=95
STOP=10

start_service() {
  procd_open_instance
  procd_set_param command $run
  procd_set_param respawn 3600 5 0  # restarts the agent after 5 s, and never gives up
  procd_set_param term_timeout 30
  procd_set_param stderr 1
  procd_close_instance
}

reload_service() { procd_send_signal dunlin-agent; }
END
  chmod 755 /etc/init.d/dunlin-agent
  /etc/init.d/dunlin-agent enable
  /etc/init.d/dunlin-agent start
}

start_with_inittab() {
  entry=:  # BusyBox has no run levels
  ! grep -q '^[^#]*:initdefault:' /etc/inittab || entry=dun:2345
  grep -q '^[^#]*dunlin-agent run' /etc/inittab ||
    printf '\n%s\n' "$entry:respawn:$run 2>&1 | logger -t dunlin-agent" >>/etc/inittab
  kill -HUP 1
}

join_fleet() { DUNLIN_TOKEN=$token "$bin/dunlin" join "$@"; }

join_without_systemd() {
  if [ "$(cat /proc/1/comm)" = procd ]; then
    start=start_with_procd
  elif [ "$(cat /proc/1/comm)" = init ] && [ -f /etc/inittab ]; then
    start=start_with_inittab
  else
    join_fleet --dir /etc/dunlin "$@"
    echo "The agent runs, but this system has no known init. Run this at each boot: $run"
    return
  fi
  join_fleet --no-start "$@" >/dev/null
  $start
  tries=0
  until "$bin/dunlin-agent" healthcheck --config /etc/dunlin/agent.toml >/dev/null 2>&1; do
    [ $((tries += 1)) -lt 60 ] || fail "The agent does not start; try \`dunlin doctor\`."
    sleep 1
  done
  "$bin/dunlin" join --dir /etc/dunlin  # waits for the first reading
}

case $(uname -s)/$(uname -m) in
  Linux/x86_64) architecture=amd64 ;;
  Linux/aarch64) architecture=arm64 ;;
  Linux/armv[78]l) architecture=armhf ;;
  *) refuse "Dunlin needs Linux on x86-64, 64-bit ARM or ARMv7, but this is $(uname -s) on $(uname -m)." ;;
esac
debian=$(dpkg --print-architecture 2>/dev/null) || debian=$architecture  # a Pi may run armhf on a 64-bit kernel
url=$1 token=$2
shift 2
if [ "$(id -u)" != 0 ]; then
  has sudo || refuse "Run this line as root."
  # sudo would log secrets among its arguments and variables.
  printf '%s\n' "$token" "${http_proxy:-}" "${https_proxy:-${HTTPS_PROXY:-}}" "${no_proxy:-}" | sudo sh "$0" "$url" - "$@"
  exit
elif [ "$token" = - ]; then
  read -r token && read -r http_proxy && read -r https_proxy && read -r no_proxy
  export http_proxy https_proxy no_proxy
fi
work=$(mktemp -d) unpacked=/opt/dunlin.unpacked
trap 'rm -rf "$work" "$unpacked"' EXIT
trap 'exit 1' HUP INT TERM
cd /

if [ -x /opt/dunlin/current/bin/dunlin ]; then
  upgrade_archive
elif ! has dunlin-agent; then
  install_packages || install_archive
elif installed=$(dpkg-query -s dunlin-agent 2>/dev/null | sed -n 's/^Version: //p' | grep .); then
  upgrade_packages "$installed"
fi
if [ -x /opt/dunlin/current/bin/dunlin ]; then bin=/opt/dunlin/bin; else bin=$(dirname "$(command -v dunlin-agent)"); fi
run="$bin/dunlin-agent run --config /etc/dunlin/agent.toml"
[ "$bin" != /opt/dunlin/bin ] || set_up_archive
if [ -d /run/systemd/system ]; then join_fleet "$@"; else join_without_systemd "$@"; fi
