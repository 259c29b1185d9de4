"""Checks that tests.txt names a test for each command that the status advises."""
# check: medium targets=
import re
from collections import Counter
from pathlib import Path

from tests.support.rig import ROOT, same
from tests.system.advice.remedies_test import INQUIRIES

TOKEN = re.compile(r"""//.*|R"(\w*)\([\s\S]*?\)\1"|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\])'|Errc::|;""")


def advised_commands():
    """Yields the file and name of each command in the sources of problems, except in errors."""
    for folder in "agent", "common", "gateway":
        for file in [*(ROOT / folder).rglob("*.cc"), *(ROOT / folder).rglob("*.h")]:
            source, texts, is_error = file.read_text(), "", False
            if not re.search(r"Problem|problems(?!/)|obstacle", source):
                continue
            for token in (found[0] for found in TOKEN.finditer(source)):
                is_error = token == "Errc::" or (is_error and token != ";")
                if token[0] == '"' and not is_error:
                    texts += token[1:-1]
            for command in re.findall(r"`(?:sudo )?dunlin[ -]([a-z]+(?: [a-z]+)?)", texts):
                yield f"{file.relative_to(ROOT)} {command}", command


def test_each_advised_command_names_a_test():
    lines = Path(__file__).with_name("tests.txt").read_text().splitlines()
    rows = [line.split(": ") for line in lines if line and not line.startswith("#")]
    listed = Counter(place for place, _ in rows)
    advised = Counter(place for place, command in advised_commands() if command not in INQUIRIES)
    same("advice that tests/system/advice/tests.txt lacks", sorted(advised - listed), [])
    same("listed advice that no source has", sorted(listed - advised), [])
    tests = {"-"}
    for file in (ROOT / "tests").rglob("*_test.*"):
        if file.suffix in (".cc", ".py"):
            tests.update(re.findall(r"^(?:def (?:test_)?|TEST\w*\(\w+,\s*)(\w+)", file.read_text(), re.M))
    same("listed tests that do not exist", [name for _, name in rows if name not in tests], [])
