"""Updates docs/reference/configuration.md and the console's forms from the code that reads the keys.

usage: python3 -m tests.system.settings.reference

A comment <!-- SECTION...: SOURCE... --> precedes each table of keys. For a new key, add the row
"| `key` | meaning |" and run this program, which fills in the type, the default and the range.
A default in plain words is written by hand. It stays only where the code has no constant one.

The program also writes the forms of "Add a sensor" (forms.py). It needs no build.
reference_test.py fails if it would change something.
"""
import functools
import math
import re
import sys
from pathlib import Path

from tests.system.settings import forms

ROOT = Path(__file__).resolve().parents[3]
PAGE = ROOT / "docs/reference/configuration.md"
HEADER = "| key | type and range | default | meaning |\n|---|---|---|---|\n"
# The functions of config::Table, and the types that they read.
TYPES = {"path": "path", "choice": "text", "text": "text", "required_text": "text",
         "integer": "integer", "real": "number", "boolean": "boolean", "duration": "duration",
         "size": "size", "texts": "list", "text_or_texts": "text or list",
         "scalars": "value or list", "table": "table"}
# Functions that pass a key on to config::Table, and the call that each stands for.
WRAPPERS = {r"\bstream_key\(table,": '.text("stream",',
            r"\binterval_key\(table,": '.duration("interval",',
            r"\binterval_in\(table, ": ".duration(",
            r"\bdecimal_key\(keys, ": ".real(",
            r"\b(?:condition_key|read_rate)\(\w+, (\"\w+\")[^)]*": r".text(\1",
            r"\bread_patterns\(table, (\"\w+\")[^)]*": r".text_or_texts(\1",
            r"secret_in\(table, key\)\} : [^)]*": '.path("url_file") .text_or_texts("url"',
            r"\bsecret_in\(table, ": ".path("}
UNITS = {"duration": {"h": 3600 * 10**6, "min": 60 * 10**6, "s": 10**6, "ms": 1000, "us": 1},
         "size": {"MiB": 1 << 20, "KiB": 1 << 10, "B": 1}}
CHRONO = {"hours": "h", "minutes": "min", "seconds": "s", "milliseconds": "ms"}


@functools.cache
def all_sources():
    return [file for each in ("agent", "common", "gateway") for file in (ROOT / each).rglob("*.*")]


def source(name):
    """Returns the file whose path ends with `name` as one line, with its wrappers expanded."""
    files = [file for file in all_sources() if str(file).endswith("/" + name)]
    if len(files) != 1:
        raise ValueError(f"{PAGE.name} names {name}, which matches {len(files)} files")
    code = " ".join(re.sub(r"(?m)(^|\s)//.*", "", files[0].read_text()).split()).replace("( ", "(")
    for pattern, call in WRAPPERS.items():
        code = re.sub(pattern, call, code)
    lambdas = r"auto (\w+) = \[&\]\(const char\* key, [^)]*fallback\) [^;]*table(\.\w+\()([^;]*)"
    for wrapper, call, rest in re.findall(lambdas, code):
        bounds = "".join(", " + each for each in arguments(rest)[2:])
        code = re.sub(rf'\b{wrapper}\(("[^)]*)', rf"{call}\1{bounds}", code)
    return code


def arguments(code):
    """Splits the code after an opening parenthesis into the arguments of that call."""
    found, depth = [""], 0
    for token in re.findall(r'"[^"]*"|.', code):
        depth += (token in "({") - (token in ")}")
        if depth < 0:
            break
        if token == "," and depth == 0:
            found.append("")
        else:
            found[-1] += token
    return [each.strip() for each in found]


def constant(expression, code, function=""):
    """Returns a C++ expression as a value of TOML, or "" unless it is a constant."""
    text = expression.replace("'", "")
    if match := re.fullmatch(r"std::chrono::(\w+)\((\d+)\)", text):
        return f'"{match[2]}{CHRONO[match[1]]}"'
    if re.fullmatch(r"\d+[mu]?s", text):
        return "0" if text[0] == "0" else f'"{text}"'
    text = re.sub(r"1 << (\d+)", lambda shift: str(1 << int(shift[1])), text)
    if function in UNITS and re.fullmatch(r"[1-9][\d *]*", text):
        number = math.prod(map(int, text.split("*")))
        return next(f'"{number // size}{unit}"' for unit, size in UNITS[function].items()
                    if number % size == 0)
    if re.fullmatch(r'"[^"]+"|true|false|-?\d[\d.e-]*', text):
        return "" if text.endswith("e300") else text
    if name := re.fullmatch(r"(?:\w+\.|(?=k[A-Z]))(\w+)", text):
        if value := re.search(rf"\w {name[1]}(?: = |\{{)([^;}}]*)", code):
            return constant(value[1], "", function)
    return ""


def type_of(key, function, bounds, code):
    if function == "choice" and bounds[0].startswith("{"):
        return ", ".join(f"`{each}`" for each in re.findall(r'"(.*?)"', bounds[0]))
    limits = [TYPES[function]]
    stated = rf'(?:add_error|reject)\("{key}", "(?:should|must) be (?:from |between |(?=at ))([^"]*\d[^"]*)"\)'
    if match := re.search(stated, code):
        limits.append(match[1].split(";")[0].replace(" and ", " to "))
    elif len(bounds) == 2 and (low := constant(bounds[0], code)):
        high = constant(bounds[1], code)
        limits.append(f"{low} to {high}" if high else f"from {low}")
    return ", ".join(limits)


def calls_in(code, key=r"\w+"):
    """Yields the variable, the function and the arguments of each call that reads a key."""
    for function in TYPES:
        for call in re.finditer(rf'\.{function}\((?="{key}"[,)])', code):
            variable = re.search(r"\w*$", code[call.start() - 20:call.start()])[0]
            yield variable, function, arguments(code[call.end():call.end() + 300])


def row(section, code, key, words, meaning, errors):
    """Returns the function that reads a key, and the key's cells for type and default."""
    calls = list(calls_in(code, key))
    calls = [call for call in calls if call[0] == section] or calls
    if not calls or not meaning:
        raise ValueError(f"{section}.{key} has no meaning, or the sources of its table do not read it")
    variable, function, (_, *rest) = calls[0]
    default = constant(rest[0], code, function) if rest else ""
    # The fallback need not apply if the code asks whether the key is present.
    if words and (default in ("", "-1") or f'has("{key}")' in code):
        default = words
    elif default:
        default = f"`{default}`"
    elif any(call[1] == "required_text" for call in calls):
        default = "required"
    elif rest and rest[0] != '""':
        errors.append(f"{section}.{key}: say in words what the default {rest[0]} is")
    # Sections in one file may have keys of the same name.
    if variable and any(call[0] != variable for call in calls_in(code, key)):
        code = re.sub(rf"\b(?!{variable}\.)\w+\.(add_error|reject)", "", code)
    return function, type_of(key, function, rest[1:], code), default


def generate():
    """Returns the text that each generated file should have, and the errors that need a person."""
    errors, read, described, listed = [], set(), set(), set()
    input_keys = []  # of forms.Key

    def table(match):
        """Returns the new text of a table, and notes its keys."""
        sections, files = match[1].split(), {name: source(name) for name in match[2].split()}
        read.update((name, given[0].strip('"')) for name, code in files.items()
                    for _, function, given in calls_in(code) if function != "table"
                    and given[0] != '"stream"')  # one row serves all inputs
        text = f"<!-- {match[1]}: {match[2]} -->\n\n{HEADER}"
        heading = re.findall(r"(?m)^#+ (.*)", match.string[:match.start()])[-1]
        for line in re.findall(r"(?m)^\| `.*", match[3]):
            key, *middle, meaning = (cell.strip() for cell in line.strip("|").split("|"))
            key, words = key.strip("`"), "".join(middle[-1:])
            described.update((name, key) for name in files)
            listed.update(f"{section}.{key}".lstrip(".") for section in sections)
            function, kind, default = row(sections[0], " ".join(files.values()), key,
                                          "" if "`" in words else words, meaning, errors)
            text += f"| `{key}` | {kind} | {default} | {meaning} |\n"
            input_keys.extend(forms.Key(heading, section, key, function, kind, default, meaning)
                              for section in sections if section.split(".")[0] == "input")
        return text

    new = re.sub(r"<!-- ([\w. ]+): (.*) -->\n+((?:\|.*\n)+)", table, PAGE.read_text())
    # keys_test.py checks that this file has exactly the keys that the programs accept.
    accepted = {key for line in Path(__file__).with_name("tests.txt").read_text().splitlines()
                if not line.startswith("#") for key in line.split()[1:]}
    errors += [f"{key} has no row" for key in sorted(accepted - listed)]
    errors += [f"no program accepts {key}" for key in sorted(listed - accepted)]
    errors += [f"{name} reads {key}, which its tables lack" for name, key in sorted(read - described)]
    errors = [f"{PAGE.name}: {error}" for error in errors]
    return {PAGE: new, forms.OUTPUT: forms.describe(input_keys, errors)}, errors


def main():
    texts, errors = generate()
    for file, text in texts.items():
        if text != file.read_text():
            file.write_text(text)
    return "\n".join(errors) or 0


if __name__ == "__main__":
    sys.exit(main())
