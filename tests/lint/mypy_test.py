"""Checks the types of the new Python files outside tests/. pyproject.toml has the settings."""
# check: medium targets= packages=mypy
import os

from tests.lint.linters import require

MYPY = "/usr/bin/mypy"


def complaints(checkout):
    require(MYPY)
    files = [path for path in checkout.new(".py", ".pyi") if not path.startswith("tests/")]
    return checkout.complaints([MYPY, f"--cache-dir={os.devnull}"], files)


def test_new_files_pass(checkout):
    found = complaints(checkout)
    assert not found, found


def test_missing_types_count_only_in_a_new_file_of_the_product(scratch):
    untyped = "def twice(n):\n    return 2 * n\n"
    scratch.commit({"library/python/dunlin/__init__.py": "", "library/python/dunlin/old.py": untyped})
    scratch.write({"library/python/dunlin/new.py": "from dunlin import old\n" + untyped, "tests/new_test.py": untyped})
    errors = [line for line in complaints(scratch).splitlines() if ": error: " in line]
    assert len(errors) == 1, errors
    assert errors[0].startswith("library/python/dunlin/new.py:2:") and errors[0].endswith("[no-untyped-def]")
