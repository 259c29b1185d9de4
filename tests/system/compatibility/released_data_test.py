"""Opens a copy of each release's data (see make.py), and works on with it.

All expectations follow from the inputs. If this test fails, fix the programs.
"""
# check: medium packages=xz-utils,openssl
import re
import shutil
import subprocess
import sys

import pytest

from tests.support.rig import ROOT, Client, expect, same
from tests.system.compatibility.fixture import (
    DASHBOARD, FLOW, HERE, IN_BACKLOG, IN_HEAD, METER, NOISE, PASSWORD, WIDE, Fleet, air, answers,
    has_not_complained, minute, noise, write)

RELEASES = sorted(path.name.removesuffix(".tar.xz") for path in HERE.glob("*.tar.xz"))
ADDED = range(IN_BACKLOG.stop, IN_BACKLOG.stop + 100)


def has_readings(node, stream, device, readings):
    answers(node, f"SELECT device, {', '.join(readings[0])} FROM {stream} ORDER BY time",
            [[device, *each.values()] for each in readings])


def has_data_of_pond(node, readings, fuses, first_in_cellar):
    has_readings(node, "air", "pond", air(range(readings)))
    answers(node, "SELECT n FROM air('latest') ORDER BY n", [[readings - n] for n in (3, 2, 1)])
    has_readings(node, "cellar", "pond", [{**each, "t": each["t"] + 100 * (each["room"] == "r1")}
                                          for each in air(range(first_in_cellar, 25))])
    lost = sum(log["lost_readings"] for log in node.rig.gate.knows(node.rig.pond)["logs"])
    expect(lost > 0, "the gateway knows of no loss")
    has_readings(node, "noise", "pond", noise(NOISE[lost:]))
    answers(node, "SELECT * FROM stock", [["fuse", fuses]])
    answers(node, "SELECT name, fahrenheit, hex(plan) FROM rooms", [["hall", 68, "00FF"]])
    same("value", node.dunlin("kv", "get", "config/interval"), "10s")


def has_history(node, point):
    has_readings(node, "soil", "shed", air(range(50)))
    answers(node, "SELECT _db, time, a, b, c FROM point", [["home", minute(0), *point]])
    answers(node, "SELECT tags ->> 'room', field, value FROM samples WHERE stream = 'wide'"
            " AND value IS NOT NULL ORDER BY value",
            [[room, *field] for room in WIDE for field in WIDE[room].items()])
    hours = {minute(n): [each["n"] for each in METER[n:n + 60]] for n in range(0, len(METER), 60)}
    answers(node, "SELECT time, count, min, max, sum, last FROM series('meter', 'n', '1h')"
            " ORDER BY time", [[at, 60, min(n), max(n), sum(n), n[-1]] for at, n in hours.items()])
    answers(node, "SELECT n FROM meter('all')", [[METER[-1]["n"] - METER[0]["n"]]])  # a counter
    answers(node, "SELECT n FROM flow('all', 'sum')", [[sum(each["n"] for each in FLOW)]])
    answers(node, "SELECT id, dashboard, position, kind, title, query, wide FROM fleet_dashboards",
            [DASHBOARD])


def gate_is_as_saved(fleet):
    gate = fleet.gate
    has_data_of_pond(gate, IN_HEAD.stop, fuses=9, first_in_cellar=5)
    has_history(gate, point=[1, 2, 3])
    expired = gate.ask("/v1/sql", {"sql": "SELECT n FROM meter"})
    same("expired readings", (expired["rows"], expired["completeness"]["expired"]), ([], True))
    same("revoked", [each["name"] for each in gate.ask("/v1/nodes")["nodes"] if each["revoked"]],
         ["shed"])
    fleet.eventually(fleet.has_alerts, [("gate", 5), ("pond", 5)])
    same("channel", gate.ask("/v1/channels/ops")["type"], "webhook")
    same("timeline", [each["subject"] for each in gate.records("/v1/timeline?kind=user")], ["ada"])

    stranger = Client(gate.port)
    token = stranger.ask("/v1/sign-in", {"name": "ada", "password": PASSWORD})["token"]
    session = stranger.ask("/v1/session", headers={"Authorization": f"Bearer {token}"})
    same("role", session["role"], "operator")
    clients = (fleet.client("read"), fleet.client("write"), stranger)
    same("access", [each.status_of("/v1/fields") for each in clients], [200, 403, 401])


def has_new_data(node):
    has_data_of_pond(node, ADDED.stop, fuses=107, first_in_cellar=0)
    answers(node, "SELECT floor FROM rooms", [[1]])
    answers(node, "SELECT n FROM level ORDER BY time", [[10], [20]])
    if node.role == "gateway":
        has_history(node, point=[4, 2, 3])
        has_readings(node, "tide", "island", air(range(50)))


def nodes_read_their_data_without_a_broker(fleet):
    gate, pond, pump = fleet.gate, fleet.pond, fleet.pump
    gate.start(DUNLIN_TEST_PACK_FILE="pack")
    has_data_of_pond(pond.start(), IN_BACKLOG.stop, fuses=7, first_in_cellar=5)
    has_readings(pump.start(), "flow", "pump", FLOW)
    gate_is_as_saved(fleet)
    fleet.add_level(2)  # the input goes on where it was, and a managed setting scales its values
    answers(pond, "SELECT n FROM level ORDER BY time", [[10], [20]])
    expect(re.search("revoked.*shed", fleet.dunlin("fleet", "show")), "the authority forgot shed")


def nodes_write_on(fleet):
    gate, pond, pump = fleet.gate, fleet.pond, fleet.pump
    write(pond, "air", air(ADDED))
    fleet.client("write").ask("/write?db=home&precision=us", f"point a=4 {minute(0)}")
    gate.sql("UPDATE stock SET amount = amount + 100")
    fleet.migrate({"003_floor.sql": "ALTER TABLE rooms ADD COLUMN floor INTEGER DEFAULT 1"})
    [deletion] = [each for each in gate.records("/v1/corrections") if "n < 5" in str(each)]
    gate.dunlin("correction", "undo", deletion["id"])
    gate.dunlin("node", "import", "island.dunlin")
    fleet.dunlin("device", "add", "spare", "--gateway")
    for node in (gate, pond, pump):
        fleet.stop_cleanly(node)


def nodes_replicate_also_to_a_new_gateway(fleet):
    gate, pond = fleet.gate, fleet.pond
    fleet.connect()
    gate.start(DUNLIN_TEST_PACK_FILE="pack")
    spare = fleet.node("gateway", "spare").start()
    for node in (pond.start(), gate, spare):
        has_new_data(node)
    fleet.eventually(fleet.has_filed, ADDED.stop)
    fleet.eventually(fleet.has_alerts, [("gate", 5), ("pond", 5)])
    for node in (gate, pond):
        node.write("freezer t=-20")
    fleet.eventually(fleet.has_alerts, [])
    spare.kill()


def nodes_keep_everything_after_compaction_and_a_crash(fleet):
    gate, pond = fleet.gate, fleet.pond
    fleet.compact()
    fleet.kill("broker")
    for node in (gate, pond):
        node.kill()
        has_new_data(node.start())
    fleet.has_filed(ADDED.stop)


def the_snapshot_can_be_restored(fleet):
    gate = fleet.gate
    gate.kill()
    shutil.rmtree(gate.data)
    gate.dunlin("snapshot", "restore", "snapshot")
    gate.start()
    gate_is_as_saved(fleet)
    fleet.eventually(fleet.has_filed, IN_HEAD.stop)  # a sink without its progress would skip them


def a_renewal_gives_the_gateway_a_certificate_for_browsers(fleet):
    fleet.dunlin("device", "renew", "gate.bundle", "--host", "localhost")
    subprocess.run("openssl verify -x509_strict -purpose sslserver -verify_hostname gateway.dunlin.invalid"
                   " -attime 1 -CAfile pond/fleet.crt gate.bundle".split(), cwd=fleet.folder, check=True)


def newer_tables_stay_intact(fleet):
    """After a crash, only the write-ahead log may show that a newer release has used the file."""
    gate = fleet.gate
    gate.kill()
    crash = "import os, sqlite3; db = sqlite3.connect('tables.db');" \
            " db.execute('PRAGMA user_version = 9999'); os._exit(0)"
    subprocess.run([sys.executable, "-c", crash], cwd=gate.data, check=True)
    before = (gate.data / "tables.db-wal").read_bytes()
    gate.start()
    fleet.eventually(lambda: expect(gate.problems("tables_behind"), "the status is silent"))
    expect((gate.data / "tables.db-wal").read_bytes() == before, "tables.db has changed")


@pytest.fixture
def fleet(release):
    with Fleet() as made:
        subprocess.run(["tar", "-xf", HERE / f"{release}.tar.xz", "-C", made.folder], check=True)
        yield made


def test_each_release_of_the_changelog_has_left_its_data():
    released = re.findall(r"^## ([\d.]+)$", (ROOT / "CHANGELOG.md").read_text(), re.M)
    assert released
    assert set(released) <= set(RELEASES)


@pytest.mark.parametrize("release", RELEASES)
def test_the_data_of_a_release_stays_usable(fleet):
    for step in (nodes_read_their_data_without_a_broker, nodes_write_on,
                 nodes_replicate_also_to_a_new_gateway,
                 nodes_keep_everything_after_compaction_and_a_crash,
                 the_snapshot_can_be_restored, newer_tables_stay_intact,
                 a_renewal_gives_the_gateway_a_certificate_for_browsers):
        print(step.__name__)
        step(fleet)
        has_not_complained(fleet)
