"""Opens the folders of each release's group (see make.py), works on with them, and adds a new peer."""
# check: medium packages=xz-utils
import subprocess
import time

import dunlin
import pytest

from tests.support.rig import same
from tests.system.compatibility.fixture import (
    CHORE, GROUP_KEY, HALVES_OF_THE_DAY, HERE, JOINED_READINGS, RAIN, air, answers, has_not_complained, open_script,
    same_board, write)
from tests.system.group.peer import Peer

GROUPS = sorted(HERE.glob("group-*.txz"))


def has_data(peer, readings, fuses):
    answers(peer, f"SELECT device, {', '.join(readings[0])} FROM air ORDER BY time",
            [["pond", *each.values()] for each in readings])
    answers(peer, "SELECT device, level FROM water", [["script", 1.25]])
    answers(peer, "SELECT * FROM stock", [["fuse", fuses]])
    same("value", peer.dunlin("kv", "get", "valve"), "open")


def has_formulas_and_rules(house):
    total = sum(each["mm"] for each in RAIN)
    answers(house, "SELECT mm FROM rain('all')", [[total]])  # an amount
    answers(house, "SELECT value FROM litres('all')", [[2 * total]])
    same("rules", {each["rule"]: each["condition"] for each in house.records("/v1/rules")
                   if each["rule"] in HALVES_OF_THE_DAY}, HALVES_OF_THE_DAY)
    house.write("door open=1")
    house.rig.eventually(lambda: same("alerts", [each["rule"] for each in house.records("/v1/alerts")],
                                      ["morning" if time.gmtime().tm_hour < 12 else "evening"]))


def test_a_release_has_left_a_group():
    assert GROUPS


@pytest.mark.parametrize("path", GROUPS, ids=lambda path: path.stem)
def test_the_group_of_a_release_stays_usable(rig, path):
    rig.enter_context(same_board())
    subprocess.run(["tar", "-xf", path], cwd=rig.folder, check=True)
    pond, house = Peer(rig, "pond"), Peer(rig, "house", "gateway")

    # Each one first works alone, so that no other peer can repair what it has failed to read.
    has_data(house.start(GROUP_KEY), JOINED_READINGS, fuses=10)
    has_formulas_and_rules(house)
    house.stop()
    has_data(pond.start(GROUP_KEY), air(range(100)), fuses=9)
    write(pond, "air", air(range(100, 150)))
    pond.stop()
    with open_script(rig) as script:
        same("document", script.documents("chores")["gate"], CHORE)
        script.documents("chores").patch("gate", done=True)
        script.execute("UPDATE stock SET amount = amount + 100")

    with open_script(rig):
        for peer in [each.start(GROUP_KEY) for each in (pond, house, Peer(rig, "new"))]:
            has_data(peer, air(range(150)), fuses=109)
    with dunlin.connect(rig.folder / "new") as new:
        same("document", new.documents("chores")["gate"], {**CHORE, "done": True})
    has_not_complained(rig)
