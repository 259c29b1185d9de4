#!/usr/bin/env bash
# Checks the generated dashboards against the types that Grafana publishes.
# Works in build/grafana. Error messages name the line in the dashboard's JSON plus two.
#
# check: long targets=
set -euo pipefail
tests/support/require node
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
to=build/grafana
mkdir -p "$to"
cp "$here"/package.json "$here"/package-lock.json "$here"/.npmrc "$here"/types.ts "$to"
cd "$to"
npm ci --loglevel=error --no-audit --no-fund
compile() { npx --no-install tsc --noEmit --strict --skipLibCheck --module nodenext --moduleResolution nodenext --target es2022 "$@"; }

# typed JSON NAME: writes NAME.ts with the dashboard as an object literal, so that TypeScript also rejects
# unknown keys.
typed() { { printf "import type { Ours } from './types.js';\nexport const dashboard: Ours =\n" && cat "$1"; } >"$2.ts"; }

names=()
for file in "$here"/../../../docker/grafana/dashboards/*.json; do
  name=$(basename "$file" .json)
  typed "$file" "$name"
  names+=("$name.ts")
done
compile "${names[@]}"

# broken SED_COMMAND: changes a dashboard and expects an error.
broken() {
  sed "$1" "$here/../../../docker/grafana/dashboards/fleet.json" >broken.json
  ! cmp -s broken.json "$here/../../../docker/grafana/dashboards/fleet.json" || { echo "this command changes nothing: $1"; return 1; }
  typed broken.json broken
  if compile broken.ts >broken.log; then echo "no error after: $1"; return 1; fi
}
broken 's/"drawStyle": "line"/"drawStyle": "lines"/'
broken 's/"graphMode": "none"/"graphMood": "none"/'
broken 's/"type": "stat"/"type": "status"/'
broken 's/"collapsed": false/"collapsed": "no"/'
broken 's/"refId": "A"/"refid": "A"/'
broken 's/"schemaVersion": [0-9]*,//'
echo "${#names[@]} dashboards match Grafana's types"
