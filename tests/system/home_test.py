"""Tests the changes of states, the names that sources declare, and copies of histories."""
# check: short
import time

import pytest

from tests.support.rig import Node, Refused, expect, same

SECOND = 1_000_000
MINUTE, HOUR, DAY = 60 * SECOND, 3600 * SECOND, 86400 * SECOND
START = (int(time.time()) * SECOND // DAY - 30) * DAY


def roll_up(rig, gateway):
    """Replaces all readings of the gateway with rollups."""
    pack = gateway.data.with_suffix(".pack")
    gateway.stop()
    gateway.configure('http.anonymous_writes = true\n[[track]]\nname = "samples"\nmax_bytes = 1\n')
    gateway.start(DUNLIN_TEST_PACK_FILE=str(pack))
    pack.touch()
    rig.eventually(lambda: expect(not pack.exists(), "the gateway has not packed"))


def attach(gateway, device="gateway", **history):
    return gateway.ask("/v1/sensors/attach", {
        "sensor": {"stream": "z", "device": device, "tags": {"sensor": "a"}},
        "history": {"stream": "old", "device": device, "tags": history}, "fields": {"value": "t"}})


def test_changes_are_exact_also_after_retention(rig, gateway):
    def changes(first, last):
        rows = gateway.records(f"/v1/series?stream=door&values=changes&bucket=1ms&from={START + first}&to={START + last}")
        return [(row["time"] and (row["time"] - START) / MINUTE, row["value"], round(row["seconds"] / 60)) for row in rows]

    minutes = [(0, False), (70, False), (75, True), (77, True), (80, False), (200, True), (600, False)]
    minutes += [(720 + n, n % 2 == 0) for n in range(40)]
    gateway.write("".join(f"door open={str(value).lower()} {START + at * MINUTE}\n" for at, value in minutes))
    wanted = [(200, 1, 100), (80, 0, 120), (75, 1, 5), (None, 0, 45)]
    for expired in False, True:
        if expired:
            roll_up(rig, gateway)
        assert changes(30 * MINUTE, 5 * HOUR) == wanted
        assert changes(78 * MINUTE, 90 * MINUTE) == [(80, 0, 10), (None, 1, 2)]
        assert changes(6 * HOUR, 7 * HOUR) == [(None, 1, 60)]
    # The rollups keep only a few changes of a busy hour, and the list marks the others as unknown.
    busy = changes(11 * HOUR, 14 * HOUR)
    assert (busy[0], busy[-2][:2], busy[-1]) == ((759, 0, 81), (720, None), (None, 0, 60))


def test_only_the_newest_changes_are_listed(gateway):
    gateway.write("".join(f"door,n={n % 2} open={n // 2 % 2}i {START + n * SECOND}\n" for n in range(5000)))
    rows = gateway.records("/v1/series?stream=door&values=changes")
    assert [row["time"] for row in rows] == [START + n * SECOND for n in range(4999, 3999, -1)]


def test_a_declared_name_shows_until_a_person_sets_one(rig, gateway):
    def names():
        return [(row["label"], row["room"]) for row in gateway.records("/v1/metadata")]

    def alert_begins(text):
        assert [row["summary"][:len(text)] for row in gateway.records("/v1/alerts?rule=warm")] == [text]

    sensor = {"stream": "z", "device": "gateway", "tags": {"sensor": "0x12"}}
    gateway.ask("/v1/rules/warm", {"condition": "*.t > -12", "scope": "fleet"}, method="PUT")
    gateway.ask("/v1/metadata", {**sensor, "room": "Cellar"})
    gateway.write('z,sensor=0x12 t=-3,friendly_name="Freezer"')
    assert names() == [("Freezer", "Cellar")]
    rig.eventually(alert_begins, "Freezer (Cellar)")
    gateway.ask("/v1/metadata", {"stream": "z", "tags": {"sensor": "0x12"}, "label": "Ice"})
    assert names() == [("Ice", None), (None, "Cellar")]
    rig.eventually(alert_begins, "Ice (Cellar)")


def test_a_copy_is_made_once_and_never_of_rollups(rig, gateway):
    gateway.write("".join(f"old,id=x value={n} {START + 30 * MINUTE + n * 10 * SECOND}\n" for n in range(12_000)))
    gateway.write(f"old,id=y value=1 {START - DAY}\nz,sensor=a t=0.5 {START + 9 * DAY}")
    made = attach(gateway, id="x")
    assert made["readings"] == 12_000
    assert gateway.sql("SELECT count(*), sum(t) FROM z") == [[12_001, sum(range(12_000)) + 0.5]]
    gateway.ask("/v1/corrections/undo", {"id": made["id"]})
    assert gateway.sql("SELECT count(*) FROM z") == [[1]]
    attach(gateway, id="x")
    with pytest.raises(Refused, match="must begin before"):
        attach(gateway, id="x")
    roll_up(rig, gateway)
    with pytest.raises(Refused, match="rolled up"):
        attach(gateway, id="y")
    gateway.write(f"old,id=again value=0 {START + 30 * MINUTE}")
    with pytest.raises(Refused, match="must begin before"):
        attach(gateway, id="again")


def test_a_copy_is_only_for_the_gateways_own_sensors(rig):
    port = rig.free_port()
    rig.start_open_broker(port)
    settings = f'broker.url = "mqtt://127.0.0.1:{port}"\nhttp.anonymous_writes = true\n'
    gateway, agent = (Node(rig, role, role, settings).start() for role in ("gateway", "agent"))
    agent.write(f"old,id=x value=1 {START}\nz,sensor=a t=2 {START + DAY}")
    rig.eventually(lambda: same("readings", gateway.sql("SELECT count(*) FROM samples WHERE stream IN ('old', 'z')"), [[2]]))
    with pytest.raises(Refused, match="only agent can write"):
        attach(gateway, "agent", id="x")
