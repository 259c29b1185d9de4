"""Makes the data of the dialog "Add a sensor", for reference.py.

The code gives each key's type and default, the reference its meaning, and forms.toml the rest.
gateway/console/input_kinds.ts describes the result.
"""
import json
import re
import tomllib
from collections import namedtuple
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
INPUTS = ROOT / "common/inputs"
OUTPUT = ROOT / "gateway/console/input_forms.json"
# A row of the reference, with the function of config::Table that reads the key.
Key = namedtuple("Key", "heading section name function type default meaning")
CONTROLS = {"integer": "integer", "real": "number", "boolean": "switch", "table": "pairs",
            "texts": "list", "text_or_texts": "list", "scalars": "list"}
KEY_WORDS = {"label", "help", "example", "suggest", "options", "offer", "secret", "hex", "columns",
             "row", "keys", "only_if", "unless", "required", "shared"}
KIND_WORDS = {"title", "about", "group", "name", "start", "keys", "more", "help", "example",
              "closed", "machine_streams"}


def found(pattern, file):
    return re.search(pattern, (INPUTS / file).read_text(), re.S)[1]


def facts_of(key):
    """Returns what the code and the reference say about a key."""
    facts = {"name": key.name, "section": key.section, "range": key.type,
             "control": CONTROLS.get(key.function, "text"),
             "meaning": re.sub(r"\[(.*?)\]\(.*?\)", r"\1", key.meaning)}
    if key.default.startswith("`"):
        facts["default"] = tomllib.loads(f"value = {key.default.strip('`')}")["value"]
    elif key.default == "required":
        facts["required"] = True
    elif key.default:
        facts["default_text"] = key.default
    if key.function == "choice":  # the meaning lists the choices that the code computes
        facts["choices"] = re.findall(r"`(.*?)`", key.type) or re.findall(r"`(.*?)`", key.meaning)
    if key.section == "input" and f'"{key.name}"' in found(r"kAdministratorKeys\[\] = (.*?);",
                                                           "../fleet/input_settings.h"):
        facts["admin"] = True
    if "field definition" in key.meaning:
        facts["defines_field"] = True
    return facts


def accepted():
    """Returns each ("type", NAME) and ("preset", NAME) that the programs accept."""
    types = found(r"set\(types(.*?)\)", "CMakeLists.txt").split()
    types += re.findall(r'\{(?:\.type = )?"(\w+)"', found(r"kChips\[\] = (.*?\}\});", "hardware/chips.cc"))
    types.append(found(r'kType\W*"(\w+)"', "hardware/chips.h"))
    presets = {file.stem for file in INPUTS.glob("presets/*.toml")}
    presets.remove(found(r'kSharedPresetFile = "(\w+)"', "settings/presets.cc"))
    return {*(("type", name) for name in types), *(("preset", name) for name in presets)}


def describe(input_keys, errors):
    """Returns the text of OUTPUT, and appends to `errors` what is wrong with forms.toml."""
    written = tomllib.loads((INPUTS / "forms.toml").read_text())

    def refuse(what, names):
        errors.extend(f"forms.toml: {what} {name}" for name in sorted(names))

    keys = {}
    for key in input_keys:
        table = key.section.split(".")[1] if "." in key.section else key.heading
        shared = written["keys"]["inputs"].get(key.name, {}) if key.section == "input" else {}
        keys[f"{table.lower().replace(' ', '_')}.{key.name}"] = facts_of(key) | shared
    for table, entries in written["keys"].items():
        for name, words in entries.items():
            path = f"{table}.{name}"
            refuse(f"{path} has the unknown word", words.keys() - KEY_WORDS)
            if "row" in words:
                keys[path] = {"name": name, "control": "rows"}
            if path not in keys:
                refuse("the reference lacks", [path])
            facts = keys.setdefault(path, {})
            refuse(f"{path} lacks the choice",
                   words.get("options", {}).keys() - set(facts.get("choices", [])))
            facts.update(words)

    kinds, covered = written["kind"], set()
    for kind in kinds:
        start, title = kind["start"], kind["title"]
        refuse(f"{title} has the unknown word", kind.keys() - KIND_WORDS)
        paths = [*kind["keys"], *(each for path in kind["keys"]
                                  for each in keys.get(path, {}).get("keys", []))]
        refuse(f"{title} needs a label for", [p for p in paths if "label" not in keys.get(p, {})])
        names = [path.split(".")[1] for path in kind["keys"]]
        refuse(f"{title} does not show", {*kind.get("help", {}), *kind.get("example", {})} - {*names})
        kind["is"] = {key: start.pop(key) for key in ("type", "preset") if key in start}
        covered.update(kind["is"].items())
        if "inputs.stream" in kind["keys"] and not kind.get("closed"):  # its default is the type
            kind.setdefault("example", {})["stream"] = kind["is"]["type"]
        if "preset" in kind["is"]:
            preset = tomllib.loads((INPUTS / f"presets/{kind['is']['preset']}.toml").read_text())
            kind["defaults"] = {name: preset[name] for name in names if name in preset}
        tables = [*(path.split(".")[0] for path in paths), *kind.get("more", []), *written["more"]]
        kind["more"] = list(dict.fromkeys(tables))
        refuse("the reference lacks the table", {*tables} - {path.split(".")[0] for path in keys})
    refuse("no [[kind]] has the", (" ".join(each) for each in accepted() - covered))
    refuse("no program accepts the", (" ".join(each) for each in covered - accepted()))

    # One line for each key and kind keeps the differences between versions short.
    def dump(value):
        return json.dumps(value, ensure_ascii=False)

    return "\n".join([
        '{"generated": "by python3 -m tests.system.settings.reference",',
        f'"field_types": {dump(written["field_types"])},',
        '"keys": {', ",\n".join(f"{dump(path)}: {dump(key)}" for path, key in keys.items()), "},",
        '"kinds": [', ",\n".join(map(dump, kinds)), "]}", ""])
