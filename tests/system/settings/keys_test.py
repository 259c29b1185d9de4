"""Asks the programs for their settings, and checks that tests.txt names a test for each of them."""
# check: medium
import functools
import re
from pathlib import Path

from tests.support.rig import ROOT, same
from tests.system.settings.helpers import errors_of

# Each of these keys makes a program ignore others, as `listen` does with `socket`.
ALTERNATIVES = ["group", "url_file", "url", "listen"]
# These inputs read their other keys only if the essential one is valid.
ESSENTIALS = ['type = "socket"\nsocket = "a"\n', 'type = "modbus"\nregister = [{}]\n']


def sources(*folders):
    return (file.read_text() for each in folders for file in (ROOT / each).rglob("*.cc"))


@functools.cache
def possible_keys():
    return {word for text in sources("agent", "common", "gateway") if "config::Table" in text
            for word in re.findall(r'[({,]\s*"([a-z][a-z0-9_]*)"[,)}]', text)}


def keys_of(rig, role, section="", heading=""):
    """Offers a program each word as a key of a section, and yields the keys that it reads.

    No key takes a date, so the errors tell the known keys, their choices and the subsections.
    """
    def offer(keys, fixed=""):
        given = re.findall(r"^\w+", fixed, re.M)
        lines = "".join(f"{key} = 2000-01-01\n" for key in keys if key not in given)
        errors = errors_of(rig, role, heading + fixed + lines)
        prefix = rf"\[+{re.escape(section)}\]+ " if section else ""
        return dict(re.findall(rf"^\S+: {prefix}(\w+): (should be .* not a date.*)", errors, re.M))

    def choices(error):
        return "".join(re.findall(r"\(one of (.*?)\)", error)).replace(",", "").split()

    words = possible_keys()
    if anything := offer(["NAME"]):  # the user chooses the keys of this section
        words = ["NAME"]
        if "a table" not in anything["NAME"]:
            yield section
            return
    variants = [f'type = "{each}"\n' for each in choices(offer(["type"]).get("type", ""))]
    if section == "input":
        formats = choices(offer(["format"], 'type = "stdin"\n')["format"])
        variants += [f'type = "stdin"\nformat = "{each}"\n' for each in formats] + ESSENTIALS
    seen = set()
    for fixed in ["", *variants * ("." not in section)]:
        found = offer(words, fixed)
        if hiding := next((key for key in ALTERNATIVES if key in found), None):
            found |= offer(words - {hiding}, fixed)
        for key in found.keys() - seen:
            seen.add(key)
            path = f"{section}.{key}".lstrip(".")
            if path == "input" and role == "gateway":
                continue  # both programs have the same inputs
            if "an array of tables" in found[key] or "a table" in found[key]:
                inner = f"[[{path}]]\n" if "an array" in found[key] else f"[{path}]\n"
                yield from set(keys_of(rig, role, path, heading + fixed + inner)) or [path]
            else:
                yield path


def test_each_setting_names_a_test(rig):
    lines = Path(__file__).with_name("tests.txt").read_text().splitlines()
    rows = [line.split() for line in lines if line and not line.startswith("#")]
    listed = {key for _, *keys in rows for key in keys}
    accepted = {key for role in ("agent", "gateway") for key in keys_of(rig, role)}
    same("settings that tests/system/settings/tests.txt lacks", sorted(accepted - listed), [])
    same("listed settings that no program reads", sorted(listed - accepted), [])
    tests = {".".join(name) for text in sources("tests")
             for name in re.findall(r"\bTEST\w*\((\w+),\s*(\w+)\)", text)}
    for file in Path(__file__).parent.glob("*_test.py"):
        tests.update(re.findall(r"^def test_(\w+)", file.read_text(), re.M))
    same("listed tests that do not exist",
         [name for name, *_ in rows if name not in tests and not (ROOT / name).is_file()], [])
