#!/usr/bin/env bash
# Checks the syntax of the product with the system's g++, which builds what ships, and with GCC 16 or
# later, which developers have. Warnings are errors.
#
# check: medium background targets=
set -euo pipefail
source tests/support/shell.sh

# check_unit BUILD COMMAND checks one library. Most include the JSON library, so that alone is
# precompiled. Our own headers are not, so a missing include of one is an error here.
# shellcheck disable=SC2317  # xargs calls it
check_unit() {
  local json=""
  ! sh -c "$2 -M" | grep nlohmann/json.hpp >/dev/null || json="-include $1/json.h"
  sh -c "$2 $json -fsyntax-only --param ggc-min-heapsize=2000000"
}
export -f check_unit

check_with() {
  local build commands
  build=$PWD/build/gcc-$("$1" -dumpversion)
  cmake --fresh -B "$build" -G Ninja -DCMAKE_CXX_COMPILER="$1" -DDUNLIN_TESTS=OFF -DDUNLIN_WERROR=ON >/dev/null
  cmake --build "$build" --target console_files >/dev/null
  commands=$(jq -r '.[].command | sub(" -o [^ ]+ -c "; " ")' "$build/compile_commands.json")
  echo '#include <nlohmann/json.hpp>' >"$build/json.h"
  sh -c "$(grep /dunlin_telemetry.dir/ <<<"$commands" | sed 's/ [^ ]*$//') -x c++-header $build/json.h"
  nice -n 19 xargs -d '\n' -n 1 -P "$(nproc)" bash -c 'check_unit "$@"' bash "$build" <<<"$commands"
  echo "$("$1" --version | sed -n 1p) accepts $(wc -l <<<"$commands") units"
}

check_with /usr/bin/g++
for compiler in /usr/bin/g++ $(compgen -c g++- | grep -xE 'g\+\+-[0-9]+' | sort -Vr) g++; do
  (($("$compiler" -dumpversion | cut -d . -f 1) >= 16)) || continue
  [[ $compiler == /usr/bin/g++ ]] || check_with "$compiler"
  exit
done
skip "this system has no GCC 16"
