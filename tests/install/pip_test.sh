#!/usr/bin/env bash
# Installs the Python package into a new virtual environment, as docs/guides/python.md says, and runs the five lines of
# README.md without and with pandas. Then runs the package's tests there, because the others use Debian's Python.
#
# check: long preset=release targets=shipped,example-logger,example-logger-c packages=iproute2,python3-venv
# shellcheck disable=SC2016  # the backticks are Markdown
set -euo pipefail
source tests/support/shell.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$PWD
ln -s "$root" "$work/dunlin"
install=$(sed -n '/^```sh check=tests.install.pip_test.sh/,/^```$/{/```/!p}' docs/guides/python.md)
program=$(echo "import dunlin; KEY = dunlin.make_group_key()" && sed -n '/^```python/,/^```$/{/```/!p}' README.md)
cd "$work"
unset PYTHONPATH
bash -ec "$install"
rm dunlin

prints "[(21.5,)]" venv/bin/python -c "${program%print(*}print(db.query('SELECT temperature FROM air').fetchall())"
echo "ok: the package works without pandas"
venv/bin/pip install --quiet pandas pytest
venv/bin/python -c "$program" | grep -E "kitchen.*21\.5|21\.5.*kitchen" || fail "the program of the README shows no reading"
echo "ok: the five lines print a DataFrame"
cd "$root"
"$work/venv/bin/python" -m pytest tests/system/library
