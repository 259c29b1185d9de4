# shellcheck shell=bash
# shellcheck disable=SC2034
debian_cache=${XDG_CACHE_HOME:-$HOME/.cache}/dunlin

# emulate arm64|armhf makes the kernel run such programs in QEMU, as the package qemu-user-static does at a boot.
# A chroot needs no copy of QEMU.
emulate() {
  local -A emulator=([arm64]=qemu-aarch64 [armhf]=qemu-arm)
  local binfmt=/proc/sys/fs/binfmt_misc
  [[ -e $binfmt/register ]] || mount -t binfmt_misc none $binfmt
  [[ -e $binfmt/${emulator[$1]} ]] || cat "/usr/lib/binfmt.d/${emulator[$1]}.conf" >$binfmt/register
}

# make_debian RELEASE FOLDER [OPTION...] installs a minimal Debian into the folder, unless it is
# there already. Passes the options to mmdebstrap.
make_debian() (
  local release=$1 folder=$2
  shift 2
  mkdir -p "${folder%/*}"
  exec 8>"$folder.lock"
  flock 8
  [[ ! -x $folder/bin/bash ]] || return 0
  attempt() { rm -rf "$folder.new" && mmdebstrap --quiet --variant=minbase "$@" "$release" "$folder.new"; }
  # shellcheck disable=SC2016  # the hook expands $1
  attempt "$@" || attempt "$@" '--setup-hook=sed -i /security/d "$1/etc/apt/sources.list"' || return
  mv "$folder.new" "$folder"
)
