#!/usr/bin/env bash
# Tests what `cmake --install` installs: the library, the systemd units and the example configurations.
#
# check: long preset=release packages=systemd,prometheus
set -euo pipefail
source tests/support/shell.sh
to=$(mktemp -d)
trap 'rm -rf "$to"' EXIT
DESTDIR=$to cmake --install "$DUNLIN_BIN/.." >"$to/install.log"
tests/install/packages/library "$to/usr/local"

echo secret >"$to/password"
for role in agent gateway; do
  file=$(find "$to" -name "$role.example.toml" -print -quit)
  program=$(find "$to" -name "dunlin-$role" -type f -print -quit)
  [[ -n $file && -x $program ]] || fail "the $role or its example is not installed"
  "$program" check --config "$file"
  # The settings that stand there as comments are right, too. `ca_file` needs TLS.
  sed '/^#\[group]/,/^$/d; s/^#\([a-z["]\)/\1/' "$file" >"$to/all.toml"
  DUNLIN_BROKER__URL=mqtts://localhost DUNLIN_BROKER__PASSWORD_FILE=$to/password "$program" check --config "$to/all.toml"
  echo "ok: ${file#"$to"}"
done

# A group excludes the settings of a fleet.
"$DUNLIN_BIN/dunlin" group create "$to/group.key" >/dev/null
sed '/^\[broker]/,/^$/d; /^#\[group]/,/^$/s/^#//' "$(find "$to" -name agent.example.toml -print -quit)" >"$to/peer.toml"
DUNLIN_GROUP__KEY_FILE=$to/group.key "$DUNLIN_BIN/dunlin-agent" check --config "$to/peer.toml"
echo "ok: the example makes a peer"

# systemd-analyze succeeds on unknown keys, so its output counts. It wants the programs in place.
while IFS= read -r -d '' file; do
  sed -i "s/%i/agent/g; /^Exec[^ ]*dunlin/s|/|$to/|" "$file"
  said=$(systemd-analyze verify --man=no --recursive-errors=no "$file" 2>&1) || true
  [[ -z $said ]] || fail "$said"
  echo "ok: ${file#"$to"}"
done < <(find "$to" -name 'dunlin-*.service' -print0)
promtool check config "$(find "$to" -name prometheus.example.yml)"
