"""Compares docs/reference/configuration.md and the console's forms with the code that reads the keys."""
# check: medium
import difflib

from tests.system.settings.reference import generate


def test_the_reference_and_the_forms_agree_with_the_code():
    texts, errors = generate()
    for file, text in texts.items():
        if changes := list(difflib.unified_diff(file.read_text().splitlines(), text.splitlines(), n=0, lineterm="")):
            errors += [f"{file.name} is stale; run python3 -m tests.system.settings.reference", *changes]
    assert not errors, "\n".join(errors)
