"""Checks the new Python files with Ruff, which Debian lacks. pyproject.toml has the settings."""
# check: medium targets= packages=python3-venv
import sys

from tests.lint.linters import install


def complaints(checkout):
    folder = install("ruff", ["requirements.txt"], [sys.executable, "-m", "venv", "."],
                     ["bin/pip", "install", "--quiet", "--requirement", "requirements.txt"])
    return checkout.complaints([folder / "bin/ruff", "check", "--no-cache"], checkout.new(".py", ".pyi"))


def test_new_files_pass(checkout):
    found = complaints(checkout)
    assert not found, found


def test_a_fault_counts_only_in_a_new_file(scratch):
    scratch.commit({"old.py": "print(unknown)\n"})
    assert not complaints(scratch)
    scratch.write({"tests/new_test.py": "print(unknown)\n"})
    found = complaints(scratch)
    assert "F821" in found and "new_test.py" in found and "old.py" not in found
