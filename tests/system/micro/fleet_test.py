#!/usr/bin/python3 -Bu
"""Runs agent/micro against `dunlin server`, and checks what the fleet's other features make of it."""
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

from tests.system.micro.device import BOOL, DECIMAL, INTEGER, REAL, TAG, TEXT, Device, Server

from tests.support.rig import Failure, Rig, expect, same

AIR = {"air": [("room", TAG), ("t", DECIMAL, 2), ("n", INTEGER), ("noise", INTEGER)]}
TWO_WEEKS = 14 * 1440  # minutes
chance = random.Random(65)
devices = {}


class Thermometer(Device):
    """Remembers its readings in `rows`. A lost or deleted one becomes None."""

    def __init__(self, name, *arguments, sleeps=True, **options):
        super().__init__(server, name, dict(AIR), *arguments, sleeps=sleeps, **options)
        self.rows, self.visited, devices[name] = [], 0, self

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
        shows(self.select("room, t, n"), [row for row in self.rows if row])


def becomes(what, find, wanted):
    def check():
        for device in devices.values():
            device.work()
        same(what, find(), wanted)
    rig.eventually(check)


def shows(query, wanted):
    becomes(query, lambda: server.sql(query), wanted)


def has_problems(*wanted):
    """Leaves out `times_uncertain`, which comes with a delay and has its own check."""
    def find():
        problems = json.loads(rig.run("dunlin", "status", "--json", "--config", server.config).stdout)
        return sorted(each["code"] for each in problems["problems"] + problems["notices"]
                      if each["code"] != "times_uncertain")
    becomes("problems", find, sorted(wanted))


def in_files(stream, *columns):
    files = (server.dir / f"gateway/sinks/archive/files/stream_{stream}").glob("*.csv")
    return sorted([row.get(each) or "" for each in columns] for file in files
                  for row in csv.DictReader(file.read_text().splitlines()))


def metric(name, device):
    with server.open("/metrics") as answer:
        pattern = rf'^dunlin_{name}{{.*(?:{device.id}|"{device.name}").*}} (\S+)$'
        return [float(each) for each in re.findall(pattern, answer.read().decode(), re.M)]


def alerts():
    return sorted((each["device"], each["tags"]) for each in server.records("/v1/alerts"))


def at_authority(*arguments):
    return rig.dunlin(*arguments, "--dir", server.dir / "authority")


def tagged_readings_show_by_every_route():
    for t in 20.25, -3.5, 21.75, -4.5:
        pond.measure(t=t, seconds=60)
    pond.visit()
    pond.check()
    shows("SELECT room, t, n FROM air('latest') ORDER BY n", pond.rows[2:])
    shows("SELECT room, t FROM air('all') ORDER BY t", [["Küche", -4], ["hall", 21]])
    query = urllib.parse.urlencode({"db": "home", "q": "SELECT mean(t) FROM air WHERE room = 'hall'"})
    same("InfluxQL", server.ask(f"/query?{query}")["results"][0]["series"][0]["values"][0][1], 21)
    becomes("the sink", lambda: in_files("air", "room", "t", "n"),
            sorted(list(map(str, row)) for row in pond.rows))
    expect([""] not in in_files("air", "time"), "the sink has a reading without a time")
    becomes("lag", lambda: metric("node_lag_seconds", pond), [0])
    has_problems()


def a_boot_without_any_contact_gets_estimated_times():
    shed = Thermometer("shed")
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
    shows(shed.select("round((now() - time) / 3600e6)"), [[3], [3], [3], [2], [1], [0]])
    expect("approximate" in str(server.ask("/v1/sql", {"sql": shed.select("time")})), "the estimates have no warning")
    preview = server.dunlin("retention", "set", "air", "--raw", "5400s", "--dry-run")
    same("old readings", preview.splitlines()[1].split()[-3], "4")
    has_problems()


def a_clock_that_has_drifted_in_sleep_is_no_problem():
    shed = devices["shed"]
    shed.sleep(30)
    shed.measure()
    shed.visit()
    expect(shed.status().utc_ms / 1000 < time.time() + 20, "the clock is still ahead")
    has_problems()


def a_rule_of_the_gateway_fires_and_a_correction_ends_it():
    server.dunlin("rule", "add", "hot", "air.t > 100")
    for device in devices.values():
        device.measure(t=120.5)
        device.visit()
    becomes("alerts", alerts, [("pond", '{"room":"hall"}'), ("shed", '{"room":"hall"}')])
    server.dunlin("reading", "delete", "air", "--where", "t > 100", "--yes")
    for device in devices.values():
        device.rows[-1] = None
        device.check()
    becomes("alerts", alerts, [])
    has_problems()


def rules_and_corrections_suit_a_device_that_always_measures_before_it_knows_the_time():
    timer = Thermometer("timer")
    for t, wanted in (20, []), (130, [("timer", '{"room":"Küche"}')]), (20, []):
        timer.boot()
        timer.measure(t=20)
        timer.measure(t=t)
        timer.drops = t > 100 and "/inbox/"  # the first query for the time
        timer.visit()
        timer.check()
        becomes("alerts", alerts, wanted)
    shows(timer.select("count(time)"), [[6]])
    same("problems", server.problems("rule_problem"), [])


def a_firmware_drops_reorders_and_retypes_fields():
    first = [("n", INTEGER), ("a", DECIMAL, 1), ("b", INTEGER), ("open", BOOL), ("site", TEXT)]
    second = [("site", TAG), ("b", REAL), ("a", DECIMAL, 3), ("n", INTEGER)]
    for fields, *values in ([first, 1, 1.5, 2, True, "x"], [second, "y", 2.5, 1.125, 2],
                            [[("a", INTEGER), ("n", INTEGER)], 7, 3], [first, 4, None, 5, False, "z"]):
        pond.streams["soil"] = fields
        pond.sleep(0.01)
        pond.append("soil", *values)
    pond.visit()
    check_soil()
    becomes("the sink", lambda: in_files("soil", "n", "a", "b", "site"),
            [["1", "1.5", "2", "x"], ["2", "1.125", "2.5", "y"], ["3", "7", "", ""], ["4", "", "5", "z"]])


def check_soil():
    shows("SELECT a, b, open, site FROM soil ORDER BY n",
          [[1.5, 2, 1, "x"], [1.125, 2.5, None, "y"], [7, None, None, None], [None, 5, 0, "z"]])


def two_weeks_of_backlog_arrive_once():
    pond.boot()
    first, pushes = len(pond.rows), pond.published["live"]
    pond.measure(TWO_WEEKS, seconds=60)
    pond.visit()
    pond.check()
    expect(pond.published["live"] - pushes < TWO_WEEKS / 40, "it has sent segments again")
    shows(pond.select("round((now() - min(time)) / 3600e6)"), [[14 * 24]])
    becomes("the sink", lambda: sorted(int(n) for name, n, at in in_files("air", "name", "n", "time")
                                       if name == "pond" and at and int(n) >= first),
            list(range(first, first + TWO_WEEKS)))
    has_problems()


def pushes_go_on_after_the_gateway_has_truncated_the_log():
    def is_truncated():
        file = f"file:{server.dir}/gateway/log.db?mode=ro"
        with contextlib.closing(sqlite3.connect(file, uri=True)) as db:
            return db.execute("SELECT sum(readings) < max(last) FROM segments JOIN logs l ON log = l.id"
                              f" WHERE track = 1 AND node = x'{pond.id}'").fetchone()[0]
    becomes("truncated", is_truncated, True)
    pushes = pond.published["live"]
    pond.boot()
    pond.visit()
    pond.measure()
    pond.visit()
    same("pushes", pond.published["live"] - pushes, 1)
    pond.check()
    check_soil()
    shows("SELECT sum(n) FROM air('1d', 'sum') WHERE device = 'pond'",
          [[sum(row[2] for row in pond.rows if row)]])


def overflow(device):
    first, lost = len(device.rows), device.status().lost
    device.measure(3000, seconds=0.001)
    device.visit()
    count = device.status().lost - lost
    expect(0 < count < 3000, f"{count} readings are lost")
    device.rows[first:first + count] = [None] * count


def check_losses(device):
    device.check()
    lost = device.rows.count(None)
    completeness = lambda: server.ask(f"/v1/completeness?device={device.name}")
    becomes("lost, behind", lambda: list(map(completeness().get, ["lost_readings", "behind"])), [lost, 0])
    becomes("awaited readings", lambda: completeness()["may_change_from_us"], None)
    becomes("the metric", lambda: metric("node_lost_entries", device), [lost])
    becomes("the status", lambda: re.findall(r"(\d+) readings", str(server.problems("lost"))), [str(lost)])


def two_overflows_count_exactly():
    tiny = Thermometer("tiny", flash_bytes=32768)
    for _ in range(2):
        overflow(tiny)
        check_losses(tiny)
    has_problems("lost")


def a_deletion_spares_later_readings_without_a_time():
    lamp = Device(server, "lamp", {"light": [("n", INTEGER)]}, sleeps=True)
    lamp.hears_time = False
    lamp.append("light", 0)
    lamp.deliver()
    for boots in 2, 70:  # more boots than the index of a segment lists
        server.dunlin("sql", "DELETE FROM light")
        shows("SELECT n FROM light", [])
        for n in range(boots):
            lamp.boot()
            lamp.append("light", n)
        lamp.boot()
        lamp.deliver()
        shows("SELECT time FROM light ORDER BY time", [[None]] * boots)
    becomes("no time", lambda: [each["name"] for each in server.problems("times_uncertain")], ["lamp"])
    server.dunlin("sql", "DELETE FROM light WHERE time IS NULL")
    shows("SELECT n FROM light", [])
    lamp.disconnect()


def a_reading_without_a_time_never_outranks_later_ones():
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
        becomes("alerts", alerts, wanted)


def answers_by_time_have_a_note_while_anchors_are_missing():
    mill = Device(server, "mill", {"flour": [("n", INTEGER)]}, sleeps=True)
    for hours in 9, 8, 0:
        mill.boot()
        mill.append("flour", hours)
        mill.set_time(time.time() - 3600 * hours)
    query = f"SELECT count(*) FROM flour WHERE time < {int(time.time() - 7200) * 10**6}"
    has_note = lambda: "mill is behind" in rig.run("dunlin", "sql", query, "--config", server.config).stderr
    mill.connect()
    publish = mill.client.publish
    anchor = bytes([0x86, 8, 2, 0x60])  # of the second boot
    mill.client.publish = lambda topic, payload, *rest: (
        types.SimpleNamespace(rc=0) if anchor in payload else publish(topic, payload, *rest))
    mill.work_until("one gap", lambda: [(0, 4, 4)] == [
        (each["track"], each["first"], each["last"])
        for each in server.ask("/v1/gaps")["gaps"] if each["name"] == "mill"])
    mill.sleep(0)
    shows(query, [[1]])
    becomes("the note", has_note, True)
    mill.deliver()
    mill.disconnect()
    shows(query, [[2]])
    becomes("the note", has_note, False)


def restart_server():
    server.start()
    pond.disconnect()
    pond.visit()


def a_restarted_server_remembers_losses_and_sleepers():
    server.stop()
    pond.measure()
    restart_server()
    pond.check()
    check_losses(devices["tiny"])
    has_problems("lost")


def devices_refill_a_restored_server():
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    tiny = devices["tiny"]
    overflow(tiny)
    tiny.measure(300)  # overwrites acknowledged readings that the backup lacks
    tiny.visit()
    pond.boot()
    pond.measure(100)
    pond.visit()
    server.stop()
    shutil.rmtree(server.dir)
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    restart_server()
    for device in devices.values():
        device.visit()
    becomes("gaps, and whether they are small",
            lambda: [(each["name"], each["last"] - each["first"] < 600)
                     for each in server.ask("/v1/gaps")["gaps"]], [("tiny", True)])
    gap = server.ask("/v1/gaps")["gaps"][0]
    for entry in range(gap["first"], gap["last"] + 1):
        tiny.rows[entry - 1] = None
    for device in devices.values():
        device.check()
    answer = server.ask("/v1/completeness?device=tiny")
    same("lost, behind", [answer["lost_readings"], answer["behind"]], [tiny.status().lost, 1])


def renewed_credentials_continue_the_log():
    barn = Thermometer("barn", "--days", 5)
    barn.measure()
    barn.visit()
    has_problems("lost", "certificate_expiring")
    barn.measure()
    at_authority("device", "renew", barn.file)
    barn.visit()  # with the former credentials; it reads the new ones when it wakes
    barn.measure()
    barn.visit()
    barn.check()
    shows(barn.select("count(DISTINCT epoch)"), [[1]])
    has_problems("lost")


def a_rollout_skips_a_board_and_another_board_replaces_it():
    old, new = Thermometer("well"), Thermometer("spare")
    for device in old, new:
        device.measure()
        device.visit()
    for name in "node_disk_free_bytes", "node_bytes_written_total", "node_link_used_bytes":
        same(name, metric(name, old), [])
    rollout = server.ask("/v1/rollouts", {"scope": "fleet", "manifest": "0" * 64})["id"]
    same("states", {each["state"] for each in server.records(f"/v1/rollouts?id={rollout}")}, {"unsupported"})
    same("waiting", server.records("/v1/rollouts")[0]["waiting"], 0)
    server.dunlin("device", "replace", "well", "spare")
    shows(old.select("count(*)"), [[2]])
    same("shared names", server.problems("name_shared"), [])


def a_revocation_keeps_the_readings_and_ends_the_connection():
    for name in "pond", "tiny":
        at_authority("device", "revoke", name)
        device = devices[name]
        node = f"/v1/nodes?node={device.id}"
        becomes("revoked", lambda: server.ask(node)["nodes"][0]["revoked"], True)
        becomes("the connection", lambda: device.client, None)
        with contextlib.suppress(Failure):
            device.dial()
            raise RuntimeError(f"the broker accepts {name}")
        device.check()
    same("problems", server.problems("revocation_incomplete"), [])


with Rig() as rig:
    server = Server(rig).start()
    server.stop()
    with server.config.open("a") as config:
        config.write('[[sink]]\nname = "archive"\ntype = "files"\ncompression = "none"\n')
        config.write('[storage]\nmax_bytes = "6MiB"\n')  # shortens the tail of each log
    server.start()
    pond = Thermometer("pond", sleeps=False)
    for step in [tagged_readings_show_by_every_route, a_boot_without_any_contact_gets_estimated_times,
                 a_rule_of_the_gateway_fires_and_a_correction_ends_it,
                 rules_and_corrections_suit_a_device_that_always_measures_before_it_knows_the_time,
                 a_clock_that_has_drifted_in_sleep_is_no_problem,
                 a_firmware_drops_reorders_and_retypes_fields, two_weeks_of_backlog_arrive_once,
                 pushes_go_on_after_the_gateway_has_truncated_the_log, two_overflows_count_exactly,
                 a_restarted_server_remembers_losses_and_sleepers, devices_refill_a_restored_server,
                 renewed_credentials_continue_the_log,
                 a_rollout_skips_a_board_and_another_board_replaces_it,
                 a_deletion_spares_later_readings_without_a_time,
                 a_reading_without_a_time_never_outranks_later_ones,
                 answers_by_time_have_a_note_while_anchors_are_missing,
                 a_revocation_keeps_the_readings_and_ends_the_connection]:
        step()
        print("ok:", step.__name__.replace("_", " "))
