# shellcheck shell=bash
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
