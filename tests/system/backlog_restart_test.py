"""Tests that a gateway sends the episodes of a backlog, however soon after it the process ends."""
# check: long
import json
import time

import pytest

from tests.support.rig import Node, expect, same

MINUTE = 60 * 10**6


@pytest.mark.parametrize("flushes, end", [("true", Node.kill), ("false", Node.stop), ("false", Node.kill)],
                         ids=["noted-crash", "buffered-stop", "buffered-crash"])
def test_a_backlog_just_before_the_end_is_sent(rig, flushes, end):
    url, bodies = rig.receiver()
    gate = Node(rig, "gateway", "gate", f'[[channel]]\nname = "ops"\ntype = "webhook"\nurl = "{url}"\ngroup_wait = 0\n'
                                        '[[track]]\nname = "samples"\nflush_interval = "10m"\n').start()
    start = (int(time.time()) // 60 - 300) * MINUTE

    def hears(*wanted):
        same("the messages", sorted((each["tags"]["unit"], each["state"]) for each in map(json.loads, bodies)), list(wanted))

    gate.write(f"freezer,unit=known t=-18 {start}\nfreezer,unit=present t=-5")
    gate.dunlin("rule", "add", "warm", "freezer.t > -15", "--notify", "ops")
    gate.sql(f"UPDATE fleet_rules SET time = {start}")
    rig.eventually(hears, ("present", "firing"))
    gate.stop()
    (gate.data / "backlogs").unlink()  # it has the old reading
    gate.start()
    gate.write("freezer,unit=present t=-18")
    rig.eventually(hears, ("present", "firing"), ("present", "ok"))
    rig.eventually(lambda: same("the record", gate.sql("SELECT state FROM fleet_alerts"), [["ok"]]))

    gate.ask("/v1/readings?precision=us", "\n".join(
        f"freezer,unit={unit} t={t} {start + minute * MINUTE}"
        for unit, t, minute in [("ended", -5, 30), ("ended", -18, 31), ("known", -5, 30), ("new", -5, 30)]),
        headers={"Dunlin-Flush": flushes})
    if flushes == "true":
        file = gate.data / "backlogs"
        rig.eventually(lambda: expect(file.exists() and (start + 30 * MINUTE).to_bytes(8) in file.read_bytes(), "not noted"))
    end(gate)
    gate.start()
    rig.eventually(hears, ("ended", "ok"), ("known", "firing"), ("new", "firing"), ("present", "firing"), ("present", "ok"))
