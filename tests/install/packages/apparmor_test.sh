#!/usr/bin/env bash
# Runs the packaged server on Debian 13 in QEMU, because a container has no AppArmor of its own. The profile for
# mosquitto allows no more than that of Ubuntu 26.04.
#
# check: long root preset=package packages=e2fsprogs,mmdebstrap,qemu-system-x86
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
source tests/support/shell.sh
source tests/install/debian/root.sh
export PATH=$PATH:/usr/sbin
./package
system=$debian_cache/trixie-apparmor/root
make_debian trixie "$system" --include=systemd-sysv,dbus,apparmor,linux-image-cloud-amd64,mosquitto,libcurl4t64,libpq5,procps
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

in_machine() {
  cat >/etc/apparmor.d/mosquitto <<'END'
abi <abi/4.0>,
include <tunables/global>
profile mosquitto /usr/sbin/mosquitto {
  include <abstractions/base>
  include <abstractions/nameservice-strict>
  include <abstractions/hosts_access>
  capability setgid setuid,
  network inet stream,
  network inet6 stream,
  /usr/sbin/mosquitto mr,
  /etc/mosquitto/* r,
  include if exists <local/mosquitto>
}
END
  printf '/etc/mine r,' >/etc/apparmor.d/local/mosquitto
  apparmor_parser --replace /etc/apparmor.d/mosquitto
  echo "127.0.0.1 localhost" >/etc/hosts
  dpkg -i /srv/*.deb
  dunlin server --host localhost
  prints "mosquitto (enforce)" cat "/proc/$(systemctl show --value -p MainPID dunlin-broker)/attr/current"
  dunlin join "$(dunlin fleet token)" --name pond
  echo "ok: a device joins through the confined broker"

  DUNLIN_HTTP__LISTEN=127.0.0.1:0 dunlin server --dir /srv/other --host localhost --https-port 7444 --broker-port 8884 >/tmp/other &
  until_true grep "The server is ready" /tmp/other
  kill $!
  echo "ok: the rule also serves a server with --dir"

  /usr/lib/dunlin/apparmor-rule remove
  prints '/etc/mine r,' cat /etc/apparmor.d/local/mosquitto
  until_true sh -c 'dunlin server 2>&1 | grep "AppArmor has denied"'
  advice=$({ dunlin doctor || true; } | grep -A 1 "AppArmor has denied.*/broker/" | grep -oP 'sudo \K[^`]+' | sort -u)
  $advice
  until_true dunlin doctor
  echo "ok: the doctor names a denial, and its advice helps"
  echo "all has passed"
}

cp -a "$system" "$work/root"
cp build/packages/dunlin*_amd64.deb "$work/root/srv"
{ declare -f fail until_true prints in_machine && echo 'set -euo pipefail; in_machine'; } >"$work/root/srv/test"
cat >"$work/root/etc/systemd/system/test.service" <<'END'
[Unit]
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
ExecStart=bash /srv/test
StandardOutput=append:/dev/ttyS0
END
mke2fs -q -t ext4 -d "$work/root" "$work/disk" 2G
timeout 30m qemu-system-x86_64 -m 1024 -display none -nic none -no-reboot -serial stdio -drive "file=$work/disk,format=raw,if=virtio" \
  -kernel "$system/vmlinuz" -initrd "$system/initrd.img" \
  -append "root=/dev/vda rw quiet panic=1 console=ttyS0 systemd.unit=test.service" </dev/null | tee "$work/log"
grep -q "all has passed" "$work/log" || fail "see above"
