#!/usr/bin/env bash
# Breaks the product on purpose, with one patch of mutations/ at a time, and shows that a fixed set of runs
# of dunlin-sim detects it. Works on a copy in build/mutations. Arguments name the patches to try.
# `--apply` only checks that all patches still apply.
#
# check: short targets= packages=patch -- --apply
# check: long targets= packages=patch
set -uo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd) || exit 2
root=$(cd "$here/../.." && pwd) || exit 2

applies() { patch -s -p1 -F 0 --dry-run <"$here/mutations/$1.patch" >/dev/null; }

if [[ ${1:-} == --apply ]]; then
  cd "$root" || exit 2
  rotten=0
  for patch in "$here"/mutations/*.patch; do
    name=$(basename "$patch" .patch)
    applies "$name" || { echo "$name: does not apply any more" && rotten=1; }
  done
  exit "$rotten"
fi

# The runs that detect the mutations, fastest first.
runs=(
  "scenario power_failures" "scenario cards --seed 64" "scenario forged_segments"
  "scenario hostile_member" "scenario small_disks" "scenario wrong_clocks" "run --seed 3"
  "scenario lag_and_peers --seeds 4"
  "scenario gateway_gone" "scenario tables_last_write_wins" "scenario tables_handed_on"
  "scenario tables_revoked" "scenario tables_like_sqlite" "scenario tables_in_chaos"
  "scenario cards --seeds 4" "scenario tables_restored" "scenario tables_migrated --seeds 3"
  "scenario tables_handed_on --seeds 8"
)
# Try many seeds, because two clones write the same sequence number at once only by chance.
for seed in {1..30}; do runs+=("scenario copied_database --seed $seed"); done

copy=$root/build/mutations
mkdir -p "$copy" && cd "$copy" || exit 2
rm -rf tests/simulation/scenarios  # a deleted file would still be found there
while IFS= read -r -d '' file; do  # only what differs, so that little is built
  cmp -s "$root/$file" "$file" || install -D "$root/$file" "$file" || exit 2
done < <(git -C "$root" ls-files -z)

build() {
  cmake --build build --target dunlin-sim >build.log 2>&1 || { tail -n 20 build.log; return 1; }
}

# Prints the first run that reports a problem, or nothing.
find_violation() {
  local run said
  for run in "${runs[@]}"; do
    # shellcheck disable=SC2086  # a run is words
    said=$(timeout 300 build/bin/dunlin-sim $run 2>&1) && continue
    printf '%s: %s\n' "$run" "$(grep -m 1 '^  ' <<<"$said" || tail -n 1 <<<"$said")"
    return
  done
}

cmake --preset edit -B build -DDUNLIN_CORE_FLAGS=-O1 >/dev/null && build || exit 2
found=$(find_violation)
[[ -z $found ]] || { echo "without any mutation: $found"; exit 1; }

survivors=0
if [[ $# -gt 0 ]]; then patches=("${@/%/.patch}"); else patches=("$here"/mutations/*.patch); fi
for patch in "${patches[@]##*/}"; do
  name=${patch%.patch}
  applies "$name" || { echo "$name: does not apply any more" && exit 1; }
  patch -s -p1 -F 0 <"$here/mutations/$patch" || exit 2
  build || exit 1
  found=$(find_violation)
  printf '%-22s %s\n' "$name" "${found:-SURVIVED}"
  [[ -n $found ]] || survivors=$((survivors + 1))
  patch -s -R -p1 -F 0 <"$here/mutations/$patch" || exit 2
done
exit $((survivors > 0))
