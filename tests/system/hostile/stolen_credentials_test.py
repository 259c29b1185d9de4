#!/usr/bin/python3 -Bu
"""Steals each credential of one fleet in turn, and checks that nobody else is harmed.

usage: tests/system/hostile/run [--short | THIEF[.ATTACK]...]    thieves.py has the names
"""
import sys
import time
from pathlib import Path


from tests.system.hostile.honest import Fleet
from tests.system.hostile.thieves import THIEVES

BEGAN = time.monotonic()
SHORT = sys.argv[1:] == ["--short"]
SLOW_ATTACKS = {"exhaust_memory", "hold_query_slots", "fill_the_disk", "exhaust_names",
                "crowd_the_list_of_alerts"}


def say(text):
    print(f"{time.monotonic() - BEGAN:4.0f} s {fleet.peak_bytes // 10**6:4} MB  {text}")


def play(name, *chosen):
    say(name)
    thief = THIEVES[name](fleet)
    attacks = {attack.__name__: attack for attack in thief.attacks}
    for attack in chosen or attacks:
        if SHORT and attack in SLOW_ATTACKS:
            continue
        say(f"{name}.{attack}")
        with fleet.working():
            attacks[attack](fleet, thief)
        fleet.bring_news()
        fleet.eventually(fleet.check_readings, fleet.grafana)
    fleet.check_all()
    say(f"recovering from {name}")
    thief.recover(fleet)


with Fleet() as fleet:
    fleet.begin()
    for argument in THIEVES if SHORT else sys.argv[1:] or THIEVES:
        play(*argument.split("."))
    say("restarting all honest nodes")
    for node in [*fleet.gateways, fleet.pond]:
        node.kill()
        node.start()
    fleet.bring_news()
    fleet.check_all()
    say(f"{len(fleet.readings['pond'])} readings and {len(fleet.alarms)} alerts match the model")
