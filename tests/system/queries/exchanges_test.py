"""Tests `dunlin reading exchange`. counters.test has the rules, and marks on each route."""
# check: short
import json
import time

import pytest

from tests.support.rig import Node, Refused, same

HOUR = 3600 * 10**6
DAY = 24 * HOUR


def test_the_owner_marks_an_exchange_and_takes_it_back(rig):
    gate = Node(rig, "gateway", "gate").start()
    start = (int(time.time()) * 10**6 // DAY - 3) * DAY

    def write(series, values, first=0):
        gate.write("".join(f"{series} kwh={value} {start + hour * HOUR}\n" for hour, value in enumerate(values, first)))

    def used(stream, wanted):
        sql = f"SELECT kwh FROM {stream}('all', 'increase') ORDER BY place"
        rig.eventually(lambda: same("increase", [row[0] for row in gate.sql(sql)], wanted))

    # The dropout is the largest step, but no exchange. The jump of 50 could be consumption.
    write("meter", [800, 801, 0, 0, 804, 805, 855, 856])
    write("meter,place=barn", [100, 101, 102, 103, 104, 105, 125, 126])
    write("meter,place=shed", [9000, 9001, 9002, 9003, 19003, 19004, 19005], 30)
    used("meter", [56, 26, 5])
    gate.dunlin("formula", "add", "doubled", "meter.kwh * 2")
    same("computed", gate.sql("SELECT value FROM doubled('all', 'increase') ORDER BY place"), [[112], [52], [10]])
    command = ("reading", "exchange", "meter", "kwh", "--to", start + DAY)
    shown = json.loads(gate.dunlin(*command, "--dry-run", "--json"))
    same("step", (shown["old_value"], shown["new_value"], shown["after"]), (805, 855, start + 6 * HOUR))
    used("meter", [56, 26, 5])

    gate.dunlin(*command, "--yes")
    shown = json.loads(gate.dunlin(*command, "--dry-run", "--json"))
    same("next step", (shown["old_value"], shown["new_value"]), (105, 125))
    gate.dunlin("reading", "exchange", "meter", "kwh", "--tag", "place=shed", "--consumption", "--yes")
    used("meter", [6, 26, 10005])
    write("meter", [857, 858], 8)
    gate.dunlin("stream", "rename", "meter", "energy", "--yes")
    used("energy", [8, 26, 10005])

    gate.dunlin("reading", "exchange", "energy", "kwh", "--undo", "--yes")
    used("energy", [58, 26, 5])
    asked = {"stream": "energy", "field": "kwh", "from": start, "to": start + DAY}
    for change, status in [({"action": "undo"}, 404), ({"field": "kw"}, 400), ({"to": start}, 400),
                           ({"tags": {"plaec": ["barn"]}}, 400), ({"devices": ["nobody"]}, 404)]:
        with pytest.raises(Refused) as refused:
            gate.ask("/v1/exchanges", asked | change)
        same(change, refused.value.status, status)
