"""Lists the files that were added after release 0.5.0. The linters check these, and no others.

usage: python3 tests/lint/new_files.py

An old file stays old when it moves, if Git sees the rename. So move it and rewrite it in two steps.
"""
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

RELEASE = "94d7bfd95413c06ded45ffd7f796fb6555dbaadb"
CHANGES = ("--name-status", "-z", "--find-renames", "-l0", "--diff-filter=DR")


class NoHistory(Exception):
    """The checkout lacks the commits since the base, as an archive or a shallow clone does."""


def git(root: Path, *arguments: str, stdin: str = "", index: Path | None = None) -> str:
    environment = {**os.environ, "GIT_INDEX_FILE": str(index)} if index else None
    return subprocess.run(["git", *arguments], cwd=root, env=environment, input=stdin, text=True,
                          stdout=subprocess.PIPE, check=True).stdout


def follow(old: set[str], changes: str) -> None:
    """Applies the deletions and renames that Git has printed with the options CHANGES."""
    fields = iter(changes.split("\0")[:-1])
    for status in fields:
        source = next(fields)
        target = next(fields) if status.startswith("R") else None
        if source in old:
            old.remove(source)
            if target:
                old.add(target)


def new_files(root: Path, base: str = RELEASE) -> list[str]:
    """Returns sorted paths, relative to `root`. Untracked files count, unless Git ignores them."""
    try:
        git(root, "merge-base", "--is-ancestor", base, "HEAD")
    except (OSError, subprocess.CalledProcessError) as error:
        raise NoHistory(f"only a clone with the commits since {base[:8]} tells which files are new; "
                        "try `git fetch --unshallow`") from error
    old = set(git(root, "ls-tree", "-r", "-z", "--name-only", base).split("\0"))
    commits = git(root, "rev-list", "--reverse", "--topo-order", "--no-merges", f"{base}..HEAD")
    follow(old, git(root, "diff-tree", "--stdin", "-r", "--no-commit-id", *CHANGES, stdin=commits))
    follow(old, git(root, "diff-index", "--cached", *CHANGES, "HEAD"))
    with tempfile.TemporaryDirectory() as folder:
        # Git sees a move to an untracked path only if the index knows that path.
        index = Path(folder, "index")
        shutil.copy2(root / git(root, "rev-parse", "--git-path", "index").strip(), index)
        git(root, "add", "--intent-to-add", "--ignore-removal", ".", index=index)
        follow(old, git(root, "diff-files", *CHANGES, index=index))
        present = set(git(root, "ls-files", "-z", index=index).split("\0"))
    return sorted(path for path in present - old if (root / path).is_file())


if __name__ == "__main__":
    try:
        print(*new_files(Path(__file__).resolve().parents[2]), sep="\n")
    except NoHistory as error:
        sys.exit(str(error))
