"""Lists the places in this checkout that name a command which `dunlin` does not have.

It takes the commands from docs/reference/commands.md, so it needs no build.
"""
# check: short targets=
import os
import re
from pathlib import Path

from tests.support.rig import ROOT

COMMANDS = {tuple(name.split()) for name in re.findall(
    r"^#+ dunlin (.*)", (ROOT / "docs/reference/commands.md").read_text(), re.M)}
NOUNS = {command[:-1] for command in COMMANDS} - {("server",)}  # `server` needs no verb
FOLDERS = "agent cli common docker docs examples firmware-profiles gateway packaging tests".split()
# These files name former or mistyped commands on purpose.
EXEMPT = {"CHANGELOG.md", "tests/system/integration/help_test.cc"}
# Prefixes of signed messages and of credentials, and a word that a test completes.
NO_COMMANDS = {("desired", "state"), ("micro",), ("release",), ("stat",)}

WORD = r"[a-z][a-z-]*(?![\w=/-]|\.\w)"
# A space may fall on the end of a line of C++ or JavaScript, or of `code` in a paragraph.
SPACE = r"""(?: (?:["'](?: \+)?\n\s*["'])?|\n[ /#]*(?=[a-z][^`\n]*`(?!\w)))"""
AS_TEXT = re.compile(rf'dunlin"?((?:{SPACE}{WORD}){{1,3}})')
AS_LIST = re.compile(rf"""dunlin(?:\(\s*\{{?|"\)?, \{{?|, )((?:["']{WORD}["'],?\s*){{1,3}})""")
# After these, the word names the program, and not a user, folder or package.
TEXT_START = re.compile(r"""(^\s*|[`"']|\W\(|\\n|[;|&:$!{] |bin\}?/|BINDIR@/|"""
                        r"""\b(sudo|run|[Uu]se|do|then|if|inside|server|until_true) )$""")
LIST_START = re.compile(r"""([ .>(]|(run|program)\("|/ "|\}/)$""")


def files():
    """Yields paths that are relative to the working directory."""
    yield from (path for path in Path().iterdir() if path.is_file())
    for top in FOLDERS:
        for folder, folders, names in os.walk(top):
            folders[:] = set(folders) - {"node_modules", "build", "__pycache__"}
            yield from (Path(folder, name) for name in names)


def exists(words):
    return all(words[:i + 1] in COMMANDS for i in range(len(words)) if words[:i] in NOUNS)


def mistakes(path):
    text = path.read_text(errors="replace")
    if "\0" in text:
        return
    for pattern, start in (AS_TEXT, TEXT_START), (AS_LIST, LIST_START):
        for found in pattern.finditer(text):
            words = tuple(re.findall(WORD, found[1]))
            before = text[text.rfind("\n", 0, found.start()) + 1:found.start()]
            if not exists(words) and words not in NO_COMMANDS and start.search(before):
                line = text.count("\n", 0, found.start()) + 1
                yield f"{path}:{line}: there is no command \"{' '.join(words)}\""


def test_documents_messages_and_scripts_name_only_commands_that_exist(monkeypatch):
    monkeypatch.chdir(ROOT)
    found = [mistake for path in sorted(files()) if path.is_file() and str(path) not in EXEMPT
             for mistake in mistakes(path)]
    assert not found, "\n".join(found)
