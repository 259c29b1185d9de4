"""Tests which files count as new."""
# check: short targets=
import shutil

import pytest

from tests.lint.linters import give_up
from tests.lint.new_files import NoHistory, new_files


def text(word):
    return "".join(f"{word} {n}\n" for n in range(20))


@pytest.fixture
def repository(scratch):
    scratch.commit({"old": text("old"), ".gitignore": "ignored\n"})
    return scratch


def test_committed_staged_and_untracked_files_are_new(repository):
    repository.commit({"committed": text("a"), "gone": text("b"), "old": text("changed")})
    repository.write({"staged": text("c"), "a folder/größe": text("d"), "ignored": text("e")})
    repository.git("add", "staged")
    (repository.root / "gone").unlink()
    status = repository.git("status", "--porcelain")
    assert repository.new() == ["a folder/größe", "committed", "staged"]
    assert repository.git("status", "--porcelain") == status


def test_an_old_file_stays_old_through_moves_and_rewrites(repository):
    repository.git("mv", "old", "committed")
    repository.commit()
    repository.commit({"committed": text("rewritten")})
    assert repository.new() == []
    repository.git("mv", "committed", "staged")
    assert repository.new() == []
    (repository.root / "staged").rename(repository.root / "untracked")
    assert repository.new() == []


def test_a_file_that_a_merged_branch_has_moved_and_rewritten_stays_old(repository):
    repository.git("switch", "--quiet", "--create", "branch")
    repository.git("mv", "old", "moved")
    repository.commit()
    repository.commit({"moved": text("rewritten")})
    repository.git("switch", "--quiet", "main")
    repository.commit({"new": text("new")})
    repository.git("merge", "--quiet", "--no-edit", "branch")
    assert repository.new() == ["new"]


def test_a_new_file_stays_new_when_it_moves_to_the_place_of_an_old_one(repository):
    repository.git("rm", "--quiet", "old")
    repository.commit({"new": text("something else")})
    repository.git("mv", "new", "old")
    repository.commit()
    assert repository.new() == ["old"]


def test_a_shallow_clone_and_an_archive_have_no_history(repository):
    repository.commit({"new": text("new")})
    repository.git("clone", "--quiet", "--depth=1", repository.root.as_uri(), "clone")
    with pytest.raises(NoHistory):
        new_files(repository.root / "clone", repository.base)
    shutil.rmtree(repository.root / ".git")
    with pytest.raises(NoHistory):
        repository.new()


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip), ("true", pytest.fail)], ids=["skips", "fails in CI"])
def test_a_linter_that_cannot_run(monkeypatch, ci, outcome):
    monkeypatch.setenv("CI", ci)
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception)) as raised:
        give_up("no history")
    assert raised.type is outcome.Exception
