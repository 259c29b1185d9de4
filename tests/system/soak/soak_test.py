"""Runs one fleet with all features through rounds of random faults, and compares it with a model.

The seed chooses faults, victims and values. It does not fix the timing of the processes.

DUNLIN_SEED      replays the faults of a seed
DUNLIN_MINUTES   lets the long test begin rounds for so long, instead of 15 minutes
DUNLIN_HOLD=1    keeps a failed fleet running, for nsenter
"""
# check: medium root targets=shipped,dunlin-updater packages=postgresql,clickhouse-server,python3-influxdb,faketime,iproute2,util-linux -- -s -m "not long"
# check: long root preset=release targets=shipped,dunlin-updater packages=postgresql,clickhouse-server,python3-influxdb,faketime,iproute2,util-linux -- -s -m long
import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import time

import pytest

from tests.support.rig import BIN, ROOT, Rig
from tests.system.soak.checks import Checks
from tests.system.soak.faults import Faults
from tests.system.soak.fleet import Fleet
from tests.system.soak.model import STREAMS, Model
from tests.system.soak.people import People
from tests.system.soak.resources import Resources
from tests.system.soak.support import TIMEOUT_SECONDS, eventually, expect, run, say
from tests.system.soak.workload import Workload

pytestmark = pytest.mark.isolated


@pytest.fixture
def rig(monkeypatch):
    """Works in memory, in a /dev/shm that ends with the test's namespaces."""
    folder = pathlib.Path("/dev/shm/soak")
    run("mount", "-t", "tmpfs", "soak", folder.parent)
    os.umask(0o022)
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setattr("tests.support.rig.TIMEOUT_SECONDS", TIMEOUT_SECONDS)
    with Rig(folder=folder) as made:
        yield made


def soak(rig, seed, minutes=0, short=False, previous=None):
    """`short` leaves out the slow faults. `previous` has the programs of the previous release."""
    began = time.monotonic()
    fleet, model = Fleet(rig, previous), Model()
    workload, people = Workload(model, seed), People(fleet, model, seed)
    checks = Checks(fleet, workload)
    faults = Faults(fleet, workload, people, checks, seed)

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
        deck = faults.deck(short)
        if time.monotonic() - began >= minutes * 60 / 3:
            deck[:0] = [(faults.upgrade, "old")] * len(faults.victims("old"))
        while deck:
            faults.play(deck)
        checks.everything()
        for each in resources:
            each.check()
        if time.monotonic() - began >= minutes * 60 and not faults.victims("old"):
            break
    with workload.paused(*fleet.running()):
        for gateway in fleet.running("gateway"):
            eventually(checks.clean_status, gateway)
    expect(checks.withheld, "the metered agent has withheld no readings")
    say(f"ok: seed {seed}, {faults.counts.total()} faults: {dict(faults.counts)}")


@contextlib.contextmanager
def keeping_a_failure(rig, seed):
    say(f"DUNLIN_SEED={seed}")
    try:
        yield
    except Exception as error:
        kept = ROOT / f"build/soak/{seed}"
        shutil.rmtree(kept, ignore_errors=True)
        kept.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "-a", "--sparse=always", rig.folder, kept], stderr=subprocess.DEVNULL)
        # mutations_test.sh looks for this line.
        print(f"FAILED: {error}\nThe logs and data are in {kept}. To replay, set DUNLIN_SEED={seed}.")
        while os.environ.get("DUNLIN_HOLD"):
            time.sleep(60)  # keeps the failed fleet running for inspection
        raise


def test_the_fleet_matches_its_model_after_one_round_of_quick_faults(rig):
    seed = int(os.environ.get("DUNLIN_SEED", 1))
    with keeping_a_failure(rig, seed):
        soak(rig, seed, short=True)


@pytest.mark.long
def test_the_fleet_matches_its_model_through_all_faults_and_an_upgrade(rig):
    subprocess.run([ROOT / "tests/system/compatibility/build", BIN], check=True)
    seed = int(os.environ.get("DUNLIN_SEED", random.randrange(10**6)))
    with keeping_a_failure(rig, seed):
        soak(rig, seed, float(os.environ.get("DUNLIN_MINUTES", 15)),
             previous=ROOT / "build/compatibility/previous")
