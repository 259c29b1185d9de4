"""What the tests of the linters share."""
import os
import shutil
import subprocess

import pytest

from tests.lint.new_files import git, new_files
from tests.support.rig import ROOT


def give_up(reason):
    """Skips the test. In CI it fails, because a linter that has not run must not look like a pass."""
    if os.environ.get("CI") == "true":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def require(program):
    if not shutil.which(program):
        give_up(f"{program} is not installed")


def install(name, files, *commands):
    """Runs the commands in build/lint/NAME, beside copies of these files of tests/lint, and returns
    that folder. Does so again only after a change of the files."""
    folder = ROOT / "build/lint" / name
    texts = {file: (ROOT / "tests/lint" / file).read_text() for file in files}
    stamp = folder / "installed"
    if stamp.exists() and stamp.read_text() == repr(texts):
        return folder
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for file, text in texts.items():
        (folder / file).write_text(text)
    try:
        for command in commands:
            subprocess.run(command, cwd=folder, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        give_up(f"cannot install {name}: {error}")
    stamp.write_text(repr(texts))
    return folder


class Checkout:
    """A work tree whose files are new if they were added after the commit `base`."""

    def __init__(self, root, base):
        self.root, self.base = root, base

    def new(self, *suffixes):
        return [path for path in new_files(self.root, self.base) if not suffixes or path.endswith(suffixes)]

    def complaints(self, command, files):
        """Runs a linter in the root, and returns its output if it fails."""
        if not files:
            return ""
        run = subprocess.run([*command, *files], cwd=self.root, capture_output=True, text=True, check=False)
        return f"{run.stdout}{run.stderr}exit code {run.returncode}" if run.returncode else ""


class Scratch(Checkout):
    """A repository for one test. Its first commit is the base."""

    def git(self, *arguments):
        return git(self.root, "-c", "user.name=Test", "-c", "user.email=test@example.org", *arguments).strip()

    def write(self, files):
        for path, text in files.items():
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            (self.root / path).write_text(text)

    def commit(self, files=None):
        self.write(files or {})
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")
        self.base = self.base or self.git("rev-parse", "HEAD")
