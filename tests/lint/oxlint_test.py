"""Checks the new TypeScript and JavaScript files with Oxlint. .oxlintrc.json has the settings.

Debian's ESLint is too old for our syntax.
"""
# check: medium targets=
import subprocess

import pytest

from tests.lint.linters import give_up, install
from tests.support.rig import ROOT

SUFFIXES = (".ts", ".js", ".cjs", ".mjs")


def complaints(checkout):
    node = subprocess.run([ROOT / "tests/support/require", "node"], capture_output=True, text=True, check=False)
    if node.returncode != 0:
        give_up(node.stdout.removeprefix("skipped: ").strip())
    folder = install("oxlint", [".npmrc", "package.json", "package-lock.json"],
                     ["npm", "ci", "--loglevel=error", "--no-audit", "--no-fund"])
    return checkout.complaints([folder / "node_modules/.bin/oxlint", "--format=unix"], checkout.new(*SUFFIXES))


def test_new_files_pass(checkout):
    found = complaints(checkout)
    assert not found, found


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_a_fault_counts_only_in_a_new_file(scratch, suffix):
    fault = "console.log(process.exitCode === NaN);\n"
    scratch.commit({f"old{suffix}": fault})
    scratch.write({f"fine{suffix}": "console.log(process.exitCode, document.title);\n"})
    assert not complaints(scratch)
    scratch.write({f"new{suffix}": fault})
    found = complaints(scratch)
    assert "use-isnan" in found and f"new{suffix}:1:" in found and f"old{suffix}" not in found


def test_an_unknown_name_counts_in_javascript(scratch):
    scratch.commit()
    scratch.write({"tests/new_test.mjs": "console.log(unknown);\n"})
    assert "no-undef" in complaints(scratch)
