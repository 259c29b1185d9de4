"""Runs one fleet with all features through rounds of random faults, and compares it with a model.

The seed chooses faults, victims and values. It does not fix the timing of the processes.
"""

import argparse
import os
import pathlib
import random
import shlex
import shutil
import subprocess
import sys
import time
import traceback

from tests.system.soak.checks import Checks
from tests.system.soak.faults import Faults
from tests.system.soak.fleet import Fleet
from tests.system.soak.model import STREAMS, Model
from tests.system.soak.people import People
from tests.system.soak.resources import Resources
from tests.system.soak.support import ROOT, eventually, expect, rig, say
from tests.system.soak.workload import Workload


def parse_options():
    def folder(text):
        return pathlib.Path(text).absolute()
    parser = argparse.ArgumentParser(prog="tests/system/soak/run", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--minutes", type=float, default=0, help="begin rounds for this long")
    parser.add_argument("--short", action="store_true", help="leave out the slow faults")
    parser.add_argument("--programs", type=folder, default=ROOT / "build/release/bin")
    parser.add_argument("--previous", type=folder, help="programs of the previous release")
    parser.add_argument("--hold", action="store_true", help="keep a failed fleet for nsenter")
    return parser.parse_args()


def soak(options):
    began = time.monotonic()
    fleet, model = Fleet(options.programs, options.previous), Model()
    workload, people = Workload(model, options.seed), People(fleet, model, options.seed)
    checks = Checks(fleet, workload)
    faults = Faults(fleet, workload, people, checks, options.seed)

    fleet.start()
    people.set_up()
    for node in fleet.nodes:
        if node is not fleet.metered:
            eventually(checks.has_tables, node)
        workload.attach(node)
    with fleet.metered.sensors:
        for _ in range(3):  # more than the budget pays for in half a day
            workload.sensors[fleet.metered].post("flow", 800)
            eventually(fleet.desk.dunlin, "command", "run", "metered", "flush")
    for stream in STREAMS:
        eventually(fleet.desk.sql, f"SELECT n FROM {stream} LIMIT 1")
        eventually(lambda: expect(model.correctable(stream), f"{stream} has no readings"))
    people.roll_out()
    resources = [Resources(node, model) for node in (fleet.desk, fleet.steady)]

    while True:
        deck = faults.deck(options.short)
        if time.monotonic() - began >= options.minutes * 60 / 3:
            deck[:0] = [(faults.upgrade, "old")] * len(faults.victims("old"))
        while deck:
            faults.play(deck)
        checks.everything()
        for each in resources:
            each.check()
        if time.monotonic() - began >= options.minutes * 60 and not faults.victims("old"):
            break
    with workload.paused(*fleet.running()):
        for gateway in fleet.running("gateway"):
            eventually(checks.clean_status, gateway)
    expect(checks.withheld, "the metered agent has withheld no readings")
    say(f"ok: seed {options.seed}, {faults.counts.total()} faults: {dict(faults.counts)}")


def main():
    options = parse_options()
    replay = shlex.join(["tests/system/soak/run", *sys.argv[1:]])
    if "--seed" not in replay:
        replay += f" --seed {options.seed}"
    say(replay)
    work = rig.folder
    os.umask(0o022)
    work.mkdir()
    os.chdir(work)
    try:
        soak(options)
    except Exception as error:
        traceback.print_exc()
        kept = ROOT / f"build/soak/{options.seed}"
        shutil.rmtree(kept, ignore_errors=True)
        kept.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "-a", "--sparse=always", work, kept], stderr=subprocess.DEVNULL)
        print(f"FAILED: {error}\nThe logs and data are in {kept}. To replay: {replay}")
        while options.hold:
            time.sleep(60)  # keeps the failed fleet running for inspection
        os._exit(1)
    os._exit(0)  # the threads and servers end with the namespace


main()
