"""Tests peers whose clocks nothing has confirmed."""
# check: short targets=shipped,test-kernel packages=faketime
import time

from tests.support.machine import Machine
from tests.support.rig import same
from tests.system.group.peer import Peer, make_key


def test_peers_without_a_clock_work_and_take_the_time_from_the_first_that_has_one(rig):
    key = make_key(rig)
    began = time.time()
    a, b = (Peer(rig, name).start(key, **Machine(rig, name, ahead=days * 86400).environment)
            for name, days in (("a", -300), ("b", -20)))
    a.put("valve", "open")
    b.awaits("SELECT value FROM kv", [["open"]])
    b.put("valve", "closed")
    a.awaits("SELECT value FROM kv", [["closed"]])
    a.put("valve", "open again")
    a.write("air t=1")
    b.awaits("SELECT (SELECT value FROM kv), count(*) FROM air", [["open again", 1]])
    assert a.problems("clock_unconfirmed")

    laptop = Peer(rig, "laptop").start(key, DUNLIN_TRUST_CLOCK="1")
    for peer in (a, b, laptop):
        peer.awaits(f"SELECT count(*) FROM air WHERE time BETWEEN {began - 5}e6 AND {time.time() + 5}e6", [[1]])
    rig.eventually(lambda: same("the notices", a.problems("clock_unconfirmed"), []))
