"""The checkouts on which the linters for new files run."""
import os
import shutil

import pytest

from tests.lint.linters import Checkout, Scratch, give_up
from tests.lint.new_files import RELEASE, NoHistory, new_files
from tests.support.rig import ROOT


@pytest.fixture
def checkout():
    """Dunlin's own checkout, if it has its history."""
    try:
        new_files(ROOT)
    except NoHistory as error:
        give_up(str(error))
    return Checkout(ROOT, RELEASE)


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    """A repository without commits, with the settings of our linters."""
    # A hook of Git sets variables that would lead to Dunlin's own repository.
    for name in [name for name in os.environ if name.startswith("GIT_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    made = Scratch(tmp_path.resolve(), base=None)
    made.git("init", "--quiet", "--initial-branch=main")
    for name in ".clang-tidy", ".oxlintrc.json", "pyproject.toml":
        shutil.copy(ROOT / name, tmp_path)
    return made
