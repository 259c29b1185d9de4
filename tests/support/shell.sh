# shellcheck shell=bash
# Functions for the tests that are shell scripts.

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

skip() {
  echo "skipped: $*"
  exit 77
}

# until_true COMMAND... repeats the command until it succeeds. After 90 s it fails with the last output.
until_true() {
  local deadline=$((SECONDS + 90))
  while ((SECONDS < deadline)); do
    "$@" &>/dev/null && return 0
    sleep 0.2
  done
  "$@" || fail "timeout: $*"
}

# prints TEXT COMMAND... succeeds if the command succeeds and its last line is TEXT.
prints() {
  local said
  said=$("${@:2}") && said=${said//$'\r'/} && [[ ${said##*$'\n'} == "$1" ]] && return 0
  echo "expected \"$1\", but got \"$said\" from: ${*:2}" >&2
  return 1
}

# commands_of GUIDE [HEADING] prints the sh blocks of a Markdown file, or those of one section.
commands_of() {
  awk -v wanted="${2:-}" '
    /^```/ { shell = $0 == "```sh"; next }
    /^## / { heading = substr($0, 4) }
    shell && (wanted == "" || heading == wanted) { print; found = 1 }
    END { exit !found }' "$1" || fail "$1 has no commands under \"${2:-}\""
}
