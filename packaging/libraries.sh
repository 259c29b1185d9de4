# shellcheck shell=bash
# Finds the shared libraries of $architecture and their Debian packages. They are those of this machine, or of
# the sysroot for another processor. Callers run in the top folder of the checkout.
triplet=$(dpkg-architecture -A "${architecture:?}" -q DEB_TARGET_MULTIARCH)
sysroot=$PWD/build/sysroot/$architecture
[[ $architecture != "$(dpkg --print-architecture)" ]] || sysroot=""

# needed_below FOLDER prints the libraries that the files below a folder load directly.
needed_below() {
  { find "$1" -type f -exec readelf -d {} + 2>/dev/null || true; } | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p' | sort -u
}

path_of() {  # LIBRARY
  local path=$sysroot/usr/lib/$triplet/$1
  [[ -f $path ]] || path=$sysroot/lib/$triplet/$1
  echo "$path"
}
ask_dpkg() { dpkg-query --admindir="$sysroot/var/lib/dpkg" "$@"; }
package_of() { ask_dpkg -S "*/lib/$triplet/$1" | sed -n 's/^\([^ ]*\): .*/\1/p' | sort -u; }  # LIBRARY

# add_licence PACKAGE FOLDER copies a package's copyright file, and notes its source in the file SOURCES.
add_licence() {
  install -D -m 644 "$sysroot/usr/share/doc/${1%:*}/copyright" "$2/${1%:*}"
  # shellcheck disable=SC2016  # dpkg-query expands the fields
  ask_dpkg -W -f '${Package} ${source:Package} ${source:Version}\n' "$1" >>"$2/SOURCES"
  sort -u -o "$2/SOURCES" "$2/SOURCES"
}

# bundle_libraries FOLDER PREFIX SKIP copies each library that a file below FOLDER needs, directly or through
# another, into PREFIX/lib/dunlin, which is below FOLDER. Leaves out those that match the regular expression SKIP.
bundle_libraries() {
  local library package added=""
  for library in $(needed_below "$1"); do
    [[ ! $library =~ $3 && ! -e $2/lib/dunlin/$library ]] || continue
    install -m 644 "$(path_of "$library")" "$2/lib/dunlin/$library"
    package=$(package_of "$library")
    add_licence "$package" "$2/share/doc/dunlin/licences"
    added=yes
  done
  [[ -z $added ]] || bundle_libraries "$@"
}
