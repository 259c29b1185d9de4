"""Runs agent/micro against `dunlin server`, and checks what the fleet's other features make of it."""
# check: long targets=shipped,test-micro packages=python3-paho-mqtt
import contextlib
import csv
import json
import random
import re
import shutil
import sqlite3
import time
import types
import urllib.parse

from tests.support.rig import Failure, expect, same
from tests.system.micro.device import BOOL, DECIMAL, INTEGER, REAL, TAG, TEXT, Device

AIR = {"air": [("room", TAG), ("t", DECIMAL, 2), ("n", INTEGER), ("noise", INTEGER)]}
TWO_WEEKS = 14 * 1440  # minutes
chance = random.Random(65)


class Thermometer(Device):
    """Remembers its readings in `rows`. A lost or deleted one becomes None."""

    def __init__(self, fleet, name, *arguments, sleeps=True, **options):
        super().__init__(fleet.server, name, dict(AIR), *arguments, sleeps=sleeps, **options)
        self.fleet, self.rows, self.visited = fleet, [], 0
        fleet.devices[name] = self

    def measure(self, count=1, t=None, seconds=0):
        for _ in range(count):
            n = len(self.rows)
            self.rows.append([["hall", "Küche"][n % 2], t or chance.randint(-500, 2500) / 100, n])
            self.append("air", *self.rows[-1], chance.getrandbits(32))
            self.advance(seconds)

    def visit(self):
        if not self.client:  # a gateway tells a device the time only once a second; spare the retry
            time.sleep(max(0, self.visited + 1 - time.monotonic()))
        self.deliver()
        self.visited = time.monotonic()
        if self.sleeps:
            self.sleep(0)

    def select(self, columns):
        return f"SELECT {columns} FROM air WHERE device = '{self.name}' ORDER BY n"

    def check(self):
        self.fleet.shows(self.select("room, t, n"), [row for row in self.rows if row])


class Fleet:
    """A server and its thermometers, which go on working while the test waits."""

    def __init__(self, server):
        self.rig, self.server, self.devices = server.rig, server, {}

    def becomes(self, what, find, wanted):
        def check():
            for device in self.devices.values():
                device.work()
            same(what, find(), wanted)
        self.rig.eventually(check)

    def shows(self, query, wanted):
        self.becomes(query, lambda: self.server.sql(query), wanted)

    def has_problems(self, *wanted):
        """Leaves out `times_uncertain`, which comes with a delay and has its own check."""
        def find():
            problems = json.loads(self.rig.run("dunlin", "status", "--json", "--config", self.server.config).stdout)
            return sorted(each["code"] for each in problems["problems"] + problems["notices"]
                          if each["code"] != "times_uncertain")
        self.becomes("problems", find, sorted(wanted))


def in_files(server, stream, *columns):
    files = (server.dir / f"gateway/sinks/archive/files/stream_{stream}").glob("*.csv")
    return sorted([row.get(each) or "" for each in columns] for file in files
                  for row in csv.DictReader(file.read_text().splitlines()))


def metric(server, name, device):
    with server.open("/metrics") as answer:
        pattern = rf'^dunlin_{name}{{.*(?:{device.id}|"{device.name}").*}} (\S+)$'
        return [float(each) for each in re.findall(pattern, answer.read().decode(), re.M)]


def alerts(server):
    return sorted((each["device"], each["tags"]) for each in server.records("/v1/alerts"))


def at_authority(server, *arguments):
    return server.rig.dunlin(*arguments, "--dir", server.dir / "authority")


def tagged_readings_show_by_every_route(fleet, server, pond):
    for t in 20.25, -3.5, 21.75, -4.5:
        pond.measure(t=t, seconds=60)
    pond.visit()
    pond.check()
    fleet.shows("SELECT room, t, n FROM air('latest') ORDER BY n", pond.rows[2:])
    fleet.shows("SELECT room, t FROM air('all') ORDER BY t", [["Küche", -4], ["hall", 21]])
    query = urllib.parse.urlencode({"db": "home", "q": "SELECT mean(t) FROM air WHERE room = 'hall'"})
    same("InfluxQL", server.ask(f"/query?{query}")["results"][0]["series"][0]["values"][0][1], 21)
    fleet.becomes("the sink", lambda: in_files(server, "air", "room", "t", "n"),
                  sorted(list(map(str, row)) for row in pond.rows))
    expect([""] not in in_files(server, "air", "time"), "the sink has a reading without a time")
    fleet.becomes("lag", lambda: metric(server, "node_lag_seconds", pond), [0])
    fleet.has_problems()


def a_boot_without_any_contact_gets_estimated_times(fleet, server):
    shed = Thermometer(fleet, "shed")
    shed.measure(2, seconds=60)
    shed.boot()
    for _ in range(3):
        shed.measure()
        shed.sleep(3600)
    shed.visit()
    shed.measure()  # only the flash knows the time
    shed.boot()
    shed.visit()
    shed.check()
    # The first two readings come from a boot that never knew the time.
    fleet.shows(shed.select("round((now() - time) / 3600e6)"), [[3], [3], [3], [2], [1], [0]])
    expect("approximate" in str(server.ask("/v1/sql", {"sql": shed.select("time")})), "the estimates have no warning")
    preview = server.dunlin("retention", "set", "air", "--raw", "5400s", "--dry-run")
    same("old readings", preview.splitlines()[1].split()[-3], "4")
    fleet.has_problems()


def a_clock_that_has_drifted_in_sleep_is_no_problem(fleet):
    shed = fleet.devices["shed"]
    shed.sleep(30)
    shed.measure()
    shed.visit()
    expect(shed.status().utc_ms / 1000 < time.time() + 20, "the clock is still ahead")
    fleet.has_problems()


def a_rule_of_the_gateway_fires_and_a_correction_ends_it(fleet, server):
    server.dunlin("rule", "add", "hot", "air.t > 100")
    for device in fleet.devices.values():
        device.measure(t=120.5)
        device.visit()
    fleet.becomes("alerts", lambda: alerts(server), [("pond", '{"room":"hall"}'), ("shed", '{"room":"hall"}')])
    server.dunlin("reading", "delete", "air", "--where", "t > 100", "--yes")
    for device in fleet.devices.values():
        device.rows[-1] = None
        device.check()
    fleet.becomes("alerts", lambda: alerts(server), [])
    fleet.has_problems()


def rules_and_corrections_suit_a_device_that_always_measures_before_it_knows_the_time(fleet, server):
    timer = Thermometer(fleet, "timer")
    for t, wanted in (20, []), (130, [("timer", '{"room":"Küche"}')]), (20, []):
        timer.boot()
        timer.measure(t=20)
        timer.measure(t=t)
        timer.drops = t > 100 and "/inbox/"  # the first query for the time
        timer.visit()
        timer.check()
        fleet.becomes("alerts", lambda: alerts(server), wanted)
    fleet.shows(timer.select("count(time)"), [[6]])
    same("problems", server.problems("rule_problem"), [])


def a_firmware_drops_reorders_and_retypes_fields(fleet, server, pond):
    first = [("n", INTEGER), ("a", DECIMAL, 1), ("b", INTEGER), ("open", BOOL), ("site", TEXT)]
    second = [("site", TAG), ("b", REAL), ("a", DECIMAL, 3), ("n", INTEGER)]
    for fields, *values in ([first, 1, 1.5, 2, True, "x"], [second, "y", 2.5, 1.125, 2],
                            [[("a", INTEGER), ("n", INTEGER)], 7, 3], [first, 4, None, 5, False, "z"]):
        pond.streams["soil"] = fields
        pond.sleep(0.01)
        pond.append("soil", *values)
    pond.visit()
    check_soil(fleet)
    fleet.becomes("the sink", lambda: in_files(server, "soil", "n", "a", "b", "site"),
                  [["1", "1.5", "2", "x"], ["2", "1.125", "2.5", "y"], ["3", "7", "", ""], ["4", "", "5", "z"]])


def check_soil(fleet):
    fleet.shows("SELECT a, b, open, site FROM soil ORDER BY n",
                [[1.5, 2, 1, "x"], [1.125, 2.5, None, "y"], [7, None, None, None], [None, 5, 0, "z"]])


def two_weeks_of_backlog_arrive_once(fleet, server, pond):
    pond.boot()
    first, pushes = len(pond.rows), pond.published["live"]
    pond.measure(TWO_WEEKS, seconds=60)
    pond.visit()
    pond.check()
    expect(pond.published["live"] - pushes < TWO_WEEKS / 40, "it has sent segments again")
    fleet.shows(pond.select("round((now() - min(time)) / 3600e6)"), [[14 * 24]])
    fleet.becomes("the sink", lambda: sorted(int(n) for name, n, at in in_files(server, "air", "name", "n", "time")
                                             if name == "pond" and at and int(n) >= first),
                  list(range(first, first + TWO_WEEKS)))
    fleet.has_problems()


def pushes_go_on_after_the_gateway_has_truncated_the_log(fleet, server, pond):
    def is_truncated():
        file = f"file:{server.dir}/gateway/log.db?mode=ro"
        with contextlib.closing(sqlite3.connect(file, uri=True)) as db:
            return db.execute("SELECT sum(readings) < max(last) FROM segments JOIN logs l ON log = l.id"
                              f" WHERE track = 1 AND node = x'{pond.id}'").fetchone()[0]
    fleet.becomes("truncated", is_truncated, True)
    pushes = pond.published["live"]
    pond.boot()
    pond.visit()
    pond.measure()
    pond.visit()
    same("pushes", pond.published["live"] - pushes, 1)
    pond.check()
    check_soil(fleet)
    fleet.shows("SELECT sum(n) FROM air('1d', 'sum') WHERE device = 'pond'",
                [[sum(row[2] for row in pond.rows if row)]])


def overflow(device):
    first, lost = len(device.rows), device.status().lost
    device.measure(3000, seconds=0.001)
    device.visit()
    count = device.status().lost - lost
    expect(0 < count < 3000, f"{count} readings are lost")
    device.rows[first:first + count] = [None] * count


def check_losses(fleet, server, device):
    device.check()
    lost = device.rows.count(None)
    completeness = lambda: server.ask(f"/v1/completeness?device={device.name}")
    fleet.becomes("lost, behind", lambda: list(map(completeness().get, ["lost_readings", "behind"])), [lost, 0])
    fleet.becomes("awaited readings", lambda: completeness()["may_change_from_us"], None)
    fleet.becomes("the metric", lambda: metric(server, "node_lost_entries", device), [lost])
    fleet.becomes("the status", lambda: re.findall(r"(\d+) readings", str(server.problems("lost"))), [str(lost)])


def two_overflows_count_exactly(fleet, server):
    tiny = Thermometer(fleet, "tiny", flash_bytes=32768)
    for _ in range(2):
        overflow(tiny)
        check_losses(fleet, server, tiny)
    fleet.has_problems("lost")


def a_deletion_spares_later_readings_without_a_time(fleet, server):
    lamp = Device(server, "lamp", {"light": [("n", INTEGER)]}, sleeps=True)
    lamp.hears_time = False
    lamp.append("light", 0)
    lamp.deliver()
    for boots in 2, 70:  # more boots than the index of a segment lists
        server.dunlin("sql", "DELETE FROM light")
        fleet.shows("SELECT n FROM light", [])
        for n in range(boots):
            lamp.boot()
            lamp.append("light", n)
        lamp.boot()
        lamp.deliver()
        fleet.shows("SELECT time FROM light ORDER BY time", [[None]] * boots)
    fleet.becomes("no time", lambda: [each["name"] for each in server.problems("times_uncertain")], ["lamp"])
    server.dunlin("sql", "DELETE FROM light WHERE time IS NULL")
    fleet.shows("SELECT n FROM light", [])
    lamp.disconnect()


def a_reading_without_a_time_never_outranks_later_ones(fleet, server):
    server.dunlin("rule", "add", "full", "tank.level > 50")
    wanted = []
    for later in "anchored", "dated", "undated":
        tank = Device(server, later, {"tank": [("side", TAG), ("level", INTEGER)]}, sleeps=True)
        tank.hears_time = later != "undated"
        tank.append("tank", "once", 99)
        for levels in [(20, 99)] * 600 + [None, (99, 20)]:  # several rounds, newest first
            if levels:
                tank.append("tank", "rises", levels[0])
                tank.append("tank", "falls", levels[1])
                continue
            tank.boot()
            if later == "dated":
                tank.set_time(time.time() - 30)
        tank.advance(30)
        if later == "undated":
            tank.boot()
        tank.deliver()
        tank.disconnect()
        wanted += [(later, '{"side":"once"}'), (later, '{"side":"rises"}')]
        fleet.becomes("alerts", lambda: alerts(server), wanted)


def answers_by_time_have_a_note_while_anchors_are_missing(fleet, server):
    mill = Device(server, "mill", {"flour": [("n", INTEGER)]}, sleeps=True)
    for hours in 9, 8, 0:
        mill.boot()
        mill.append("flour", hours)
        mill.set_time(time.time() - 3600 * hours)
    query = f"SELECT count(*) FROM flour WHERE time < {int(time.time() - 7200) * 10**6}"
    has_note = lambda: "mill is behind" in server.rig.run("dunlin", "sql", query, "--config", server.config).stderr
    mill.connect()
    publish = mill.client.publish
    anchor = bytes([0x86, 8, 2, 0x60])  # of the second boot
    mill.client.publish = lambda topic, payload, *rest: (
        types.SimpleNamespace(rc=0) if anchor in payload else publish(topic, payload, *rest))
    mill.work_until("one gap", lambda: [(0, 4, 4)] == [
        (each["track"], each["first"], each["last"])
        for each in server.ask("/v1/gaps")["gaps"] if each["name"] == "mill"])
    mill.sleep(0)
    fleet.shows(query, [[1]])
    fleet.becomes("the note", has_note, True)
    mill.deliver()
    mill.disconnect()
    fleet.shows(query, [[2]])
    fleet.becomes("the note", has_note, False)


def restart_server(server, pond):
    server.start()
    pond.disconnect()
    pond.visit()


def a_restarted_server_remembers_losses_and_sleepers(fleet, server, pond):
    server.stop()
    pond.measure()
    restart_server(server, pond)
    pond.check()
    check_losses(fleet, server, fleet.devices["tiny"])
    fleet.has_problems("lost")


def devices_refill_a_restored_server(fleet, server, pond):
    server.rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    tiny = fleet.devices["tiny"]
    overflow(tiny)
    tiny.measure(300)  # overwrites acknowledged readings that the backup lacks
    tiny.visit()
    pond.boot()
    pond.measure(100)
    pond.visit()
    server.stop()
    shutil.rmtree(server.dir)
    server.rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    restart_server(server, pond)
    for device in fleet.devices.values():
        device.visit()
    fleet.becomes("gaps, and whether they are small",
                  lambda: [(each["name"], each["last"] - each["first"] < 600)
                           for each in server.ask("/v1/gaps")["gaps"]], [("tiny", True)])
    gap = server.ask("/v1/gaps")["gaps"][0]
    for entry in range(gap["first"], gap["last"] + 1):
        tiny.rows[entry - 1] = None
    for device in fleet.devices.values():
        device.check()
    answer = server.ask("/v1/completeness?device=tiny")
    same("lost, behind", [answer["lost_readings"], answer["behind"]], [tiny.status().lost, 1])


def renewed_credentials_continue_the_log(fleet, server):
    barn = Thermometer(fleet, "barn", "--days", 5)
    barn.measure()
    barn.visit()
    fleet.has_problems("lost", "certificate_expiring")
    barn.measure()
    at_authority(server, "device", "renew", barn.file)
    barn.visit()  # with the former credentials; it reads the new ones when it wakes
    barn.measure()
    barn.visit()
    barn.check()
    fleet.shows(barn.select("count(DISTINCT epoch)"), [[1]])
    fleet.has_problems("lost")


def a_rollout_skips_a_board_and_another_board_replaces_it(fleet, server):
    old, new = Thermometer(fleet, "well"), Thermometer(fleet, "spare")
    for device in old, new:
        device.measure()
        device.visit()
    for name in "node_disk_free_bytes", "node_bytes_written_total", "node_link_used_bytes":
        same(name, metric(server, name, old), [])
    rollout = server.ask("/v1/rollouts", {"scope": "fleet", "manifest": "0" * 64})["id"]
    same("states", {each["state"] for each in server.records(f"/v1/rollouts?id={rollout}")}, {"skipped"})
    same("waiting", server.records("/v1/rollouts")[0]["waiting"], 0)
    server.dunlin("device", "replace", "well", "spare")
    fleet.shows(old.select("count(*)"), [[2]])
    same("shared names", server.problems("name_shared"), [])


def a_revocation_keeps_the_readings_and_ends_the_connection(fleet, server):
    for name in "pond", "tiny":
        at_authority(server, "device", "revoke", name)
        device = fleet.devices[name]
        node = f"/v1/nodes?node={device.id}"
        fleet.becomes("revoked", lambda: server.ask(node)["nodes"][0]["revoked"], True)
        fleet.becomes("the connection", lambda: device.client, None)
        with contextlib.suppress(Failure):
            device.dial()
            raise RuntimeError(f"the broker accepts {name}")
        device.check()
    same("problems", server.problems("revocation_incomplete"), [])


def test_microcontrollers_work_with_each_feature_of_a_fleet(server):
    server.stop()
    with server.config.open("a") as config:
        config.write('[[sink]]\nname = "archive"\ntype = "files"\ncompression = "none"\n')
        config.write('[storage]\nmax_bytes = "6MiB"\n')  # shortens the tail of each log
    server.start()
    fleet = Fleet(server)
    pond = Thermometer(fleet, "pond", sleeps=False)
    tagged_readings_show_by_every_route(fleet, server, pond)
    a_boot_without_any_contact_gets_estimated_times(fleet, server)
    a_rule_of_the_gateway_fires_and_a_correction_ends_it(fleet, server)
    rules_and_corrections_suit_a_device_that_always_measures_before_it_knows_the_time(fleet, server)
    a_clock_that_has_drifted_in_sleep_is_no_problem(fleet)
    a_firmware_drops_reorders_and_retypes_fields(fleet, server, pond)
    two_weeks_of_backlog_arrive_once(fleet, server, pond)
    pushes_go_on_after_the_gateway_has_truncated_the_log(fleet, server, pond)
    two_overflows_count_exactly(fleet, server)
    a_restarted_server_remembers_losses_and_sleepers(fleet, server, pond)
    devices_refill_a_restored_server(fleet, server, pond)
    renewed_credentials_continue_the_log(fleet, server)
    a_rollout_skips_a_board_and_another_board_replaces_it(fleet, server)
    a_deletion_spares_later_readings_without_a_time(fleet, server)
    a_reading_without_a_time_never_outranks_later_ones(fleet, server)
    answers_by_time_have_a_note_while_anchors_are_missing(fleet, server)
    a_revocation_keeps_the_readings_and_ends_the_connection(fleet, server)
