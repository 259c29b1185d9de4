"""Runs clang-tidy on many files at once.

Most of its time goes into headers, so a generated unit includes many files, also of several targets.
If a unit does not compile, as when two files use one name, the files with errors get another one.
"""
import json
import math
import os
import re
import shlex
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

PROGRAM = "clang-tidy-22"
FILES_PER_UNIT = 40  # bounds the memory, and the time that a clash of names wastes
# A diagnostic goes on with its lines of code and its notes.
DIAGNOSTIC = re.compile(r"^(?P<path>/[^:\n]+):\d+:\d+: (?P<level>warning|error): .*\n"
                        r"(?:(?!/.*: (?:warning|error): ).*\n)*", re.MULTILINE)


class Flags(NamedTuple):
    language: tuple[str, ...]  # the files of a unit agree in these
    preprocessor: tuple[str, ...]  # a unit has those of all its files


def read_flags(database: Path) -> dict[Path, Flags]:
    """Returns the flags that matter to the analysis, for each source in compile_commands.json."""
    flags = {}
    for entry in json.loads(database.read_text()):
        words = shlex.split(entry["command"].replace(" -isystem ", " -isystem"))
        flags[Path(entry["file"])] = Flags(
            tuple(word for word in words if word.startswith(("-std=", "-fno-exceptions", "-fno-rtti"))),
            tuple(word for word in words if word.startswith(("-D", "-I", "-isystem"))))
    return flags


def unit_suffix(file: Path) -> str:
    return ".c" if file.suffix == ".c" else ".cc"


def flags_of(file: Path, known: dict[Path, Flags]) -> Flags:
    """A header, or a source that CMake does not build, gets the flags of the nearest source."""
    sources = (source for source in known if unit_suffix(source) == unit_suffix(file))
    return known.get(file) or known[max(sources, key=lambda source: len(os.path.commonprefix([source, file])))]


def analyse(files: list[Path], flags: dict[Path, Flags], config: Path) -> list[str]:
    """Returns the findings of a unit that lie in the files of `flags`, and the errors of the compiler."""
    preprocessor = dict.fromkeys(word for file in files for word in flags[file].preprocessor)
    with tempfile.NamedTemporaryFile("w", suffix=unit_suffix(files[0])) as unit:
        unit.writelines(f'#include "{file}"\n' for file in files)
        unit.flush()
        command = [PROGRAM, "--quiet", f"--config-file={config}", "--header-filter=.*", unit.name,
                   "--", "-w", *flags[files[0]].language, *preprocessor]
        run = subprocess.run(["nice", "-n", "19", *command], capture_output=True, text=True, check=False)
    diagnostics = list(DIAGNOSTIC.finditer(run.stdout))
    if run.returncode == 0:
        # --line-filter would also pass a finding in an older file that has a note in a new one.
        return [found[0] for found in diagnostics if Path(found["path"]).resolve() in flags]
    errors = "".join(found[0] for found in diagnostics if found["level"] != "warning") + run.stderr
    if len(files) == 1:
        return [f"{files[0]} does not compile:\n{errors}"]
    print(f"{len(files)} files do not compile as one unit, which costs time:\n{errors}")
    apart = [file for file in files if re.search(f"^{re.escape(str(file))}:[0-9:]+ error: ", errors, re.MULTILINE)]
    if len(apart) in (0, len(files)):
        apart = files[len(files) // 2:]
    return analyse([file for file in files if file not in apart], flags, config) + analyse(apart, flags, config)


def findings(files: list[Path], database: Path, config: Path) -> list[str]:
    """Returns what clang-tidy says about these sources and headers, whose paths must be resolved."""
    known = read_flags(database)
    flags = {file: flags_of(file, known) for file in sorted(files)}
    groups: dict[tuple[str, ...], list[Path]] = {}
    for file, its in flags.items():
        groups.setdefault((unit_suffix(file), *its.language), []).append(file)
    units = []
    for group in groups.values():
        count = math.ceil(len(group) / FILES_PER_UNIT)
        units += [group[len(group) * i // count:len(group) * (i + 1) // count] for i in range(count)]
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return sorted({each for found in pool.map(lambda unit: analyse(unit, flags, config), units) for each in found})
