"""Steals each credential of one fleet in turn, and checks that nobody else is harmed.

thieves.py has the thieves and their attacks. `DUNLIN_ATTACKS=take_a_name` plays only the named
attacks of the chosen thieves, such as `-k "quick-Device"`.
"""
# A harmed fleet would fail all later tests, so -x stops at the first failure.
# check: medium packages=python3-cryptography -- -x -m "not long"
# check: long packages=python3-cryptography -- -x -m long
import os

import pytest

from tests.system.hostile.honest import Fleet
from tests.system.hostile.thieves import THIEVES

CHOSEN_ATTACKS = os.environ.get("DUNLIN_ATTACKS", "").split()
SLOW_ATTACKS = {"exhaust_memory", "hold_query_slots", "fill_the_disk", "exhaust_names",
                "crowd_the_list_of_alerts"}


@pytest.fixture(scope="module", params=["quick", pytest.param("all", marks=pytest.mark.long)])
def variant(request):
    return request.param


@pytest.fixture(scope="module")
def fleet(variant):
    """Each variant gets a new fleet, because a thief's name cannot be used twice."""
    with Fleet() as made:
        made.begin()
        yield made


@pytest.mark.parametrize("name", THIEVES)
def test_a_thief_harms_nobody_else(fleet, variant, name):
    thief = THIEVES[name](fleet)
    attacks = {attack.__name__: attack for attack in thief.attacks}
    left_out = SLOW_ATTACKS if variant == "quick" else set()
    for attack in CHOSEN_ATTACKS or [each for each in attacks if each not in left_out]:
        print(f"{attack}, after a peak of {fleet.peak_bytes // 10**6} MB")
        with fleet.working():
            attacks[attack](fleet, thief)
        fleet.bring_news()
        fleet.eventually(fleet.check_readings, fleet.grafana)
    fleet.check_all()
    thief.recover(fleet)


def test_the_honest_nodes_keep_everything_through_a_crash(fleet):
    for node in [*fleet.gateways, fleet.pond]:
        node.kill()
        node.start()
    fleet.bring_news()
    fleet.check_all()
