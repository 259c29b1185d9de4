"""Compares the fleet with the model. Each check raises a Failure that names the difference."""

import collections
import csv
import datetime
import pathlib
import time

import influxdb

from tests.system.soak.model import STREAMS, TAGGED
from tests.system.soak.support import TIMEOUT_SECONDS, Unavailable, eventually, expect, say

HOUR_US = 3600 * 10**6
# Notices that rightly outlast their cause.
LASTING_NOTICES = {"sending_summaries", "budget_low", "purged", "forked", "readings_refused",
                   "tables_merged"}
# The workload rewrites these points, and ClickHouse keeps a row for each write.
REWRITTEN = ("The sink clickhouse may keep earlier values of points that were written again, "
             'as in the stream "power".')


def same(what, found, wanted):
    """Compares rows in any order. Values count as texts, because some sources have no types."""
    def counted(rows):
        return collections.Counter(" ".join(str(v).removesuffix(".0") for v in row) for row in rows)
    found, wanted = counted(found), counted(wanted)
    missing, surplus = sorted((wanted - found).elements()), sorted((found - wanted).elements())
    expect(found == wanted, f"{what}: {len(missing)} rows are missing {missing[:4]}, "
                            f"and {len(surplus)} are too many {surplus[:4]}")


def room_of(stream):
    return "room" if stream in TAGGED else "''"


def rows_of(readings):
    return [(r.node.device, r.time_us, r.room, r.n, r.v) for r in readings]


class Checks:
    def __init__(self, fleet, workload):
        self.fleet, self.workload = fleet, workload
        self.model, self.desk = workload.model, fleet.desk
        self.withheld = 0  # readings that were first compared as summaries
        self.woken = 0

    def everything(self):
        """Pauses the sensors, and waits until each view of the fleet agrees with the model."""
        members = [node for node in self.fleet.nodes if not node.retired]
        with self.workload.paused(*members):
            self.fetch_withheld()
            for node in members:
                eventually(self.delivered, node)
            for stream in STREAMS:
                self.settle_doubts(self.desk, stream)
                readings = list(self.model.corrected(stream))
                for gateway in self.fleet.running("gateway"):
                    for view in (self.sql, self.influxql, self.export, self.summaries):
                        eventually(view, gateway, stream, readings)
                for output in self.fleet.outputs:
                    eventually(self.sink, output, stream, readings)
            for check in (self.tables, self.alerts, self.settings, self.rollout):
                eventually(check)
            for gateway in self.fleet.running("gateway"):
                # A sink shows an error for two minutes. Only the end of the run waits for that.
                # The previous release has other codes, so its gateway is checked after its upgrade.
                if not gateway.old:
                    eventually(self.clean_status, gateway, {"sink_problem"})
                eventually(self.console, gateway)
        say(f"all agree on {len(self.model.readings)} readings, {len(self.model.notes)} rows, "
            f"{len(self.model.corrections)} corrections and {len(self.model.firing())} alerts")

    def settle_doubts(self, node, stream):
        """Lets one node say which writes without an answer count. All views must then agree."""
        answer = eventually(node.ask, "/v1/sql?original=true", {"sql": f"SELECT n FROM {stream}"})
        self.model.settle(stream, {row[0] for row in answer["rows"]})

    def delivered(self, node):
        """Checks that the desk has all entries that a node has written."""
        def logs(asked):
            return {(each["node"], log["epoch"], log["track"]): log
                    for each in asked.ask("/v1/nodes")["nodes"] if each["node"] == node.id
                    for log in each["logs"]}
        if node is not self.fleet.metered:
            written, arrived = logs(node), logs(self.desk)
            for key, log in written.items():
                expect(arrived.get(key, {}).get("complete", 0) >= log["head"],
                       f"{node.name} has {log}, but the desk has {arrived.get(key)}")

    def wake_metered(self):
        """Makes the metered agent connect with an alarm, if it waits for its next send."""
        metered = self.fleet.metered
        if time.monotonic() > self.woken + 20:
            metered.ask("/v1/readings", {"stream": "door", "columns": ["open"], "rows": [[1]]})
            self.woken = time.monotonic()
        self.problem(self.desk, "offline", metered, False)
        metered.ask("/readyz")

    def fetch_withheld(self):
        """Compares the totals while readings are withheld, and then fetches these."""
        self.settle_doubts(self.fleet.metered, "flow")
        values = [reading.v for reading in self.model.corrected("flow")]
        eventually(self.wake_metered)
        eventually(self.desk.dunlin, "command", "run", "metered", "flush")
        query = "SELECT sum(count), sum(sum), min(min), max(max) FROM series('flow', 'v', '1h')"
        for gateway in self.fleet.running("gateway"):
            eventually(lambda: same(f"totals of flow on {gateway.name}", gateway.sql(query),
                                    [(len(values), sum(values), min(values), max(values))]))
        withheld = len(values) - self.desk.sql("SELECT count(*) FROM flow")[0][0]
        if withheld:
            self.withheld += withheld
            self.desk.dunlin("reading", "fetch", "metered", "--from", "2d", "--yes", "--exceed-budget",
                             f"--timeout={TIMEOUT_SECONDS}s")

    def sql(self, gateway, stream, readings):
        found = gateway.sql(f"SELECT device, time, {room_of(stream)}, n, v FROM {stream}")
        same(f"SQL of {stream} on {gateway.name}", found, rows_of(readings))

    def influxql(self, gateway, stream, readings):
        client = influxdb.InfluxDBClient("127.0.0.1", gateway.port, database="home")
        try:
            answer = client.query(f"SELECT n, v FROM {stream} GROUP BY room", epoch="u")
        except influxdb.exceptions.InfluxDBServerError as error:
            raise Unavailable(f"InfluxQL on {gateway.name}: {error}") from None
        finally:
            client.close()
        found = [(point["time"], tags["room"], point["n"], point["v"])
                 for (_, tags), points in answer.items() for point in points]
        same(f"InfluxQL of {stream} on {gateway.name}", found, [r[1:] for r in rows_of(readings)])

    def export(self, gateway, stream, readings):
        def microseconds(text):
            moment = datetime.datetime.fromisoformat(text).replace(tzinfo=None)
            return (moment - datetime.datetime(1970, 1, 1)) // datetime.timedelta(microseconds=1)
        found = [(row["name"], microseconds(row["time"]), row.get("room", ""), row["n"], row["v"])
                 for row in csv.DictReader(gateway.dunlin("reading", "export", stream).splitlines())]
        same(f"export of {stream} on {gateway.name}", found, rows_of(readings))

    def summaries(self, gateway, stream, readings):
        hours = collections.defaultdict(list)
        for r in readings:
            hours[r.node.device, r.time_us - r.time_us % HOUR_US, r.room].append(r.v)
        found = gateway.sql(f"""SELECT device, time, ifnull(tags ->> 'room', ''), count, sum, min, max
                                FROM series('{stream}', 'v', '1h')""")
        same(f"summaries of {stream} on {gateway.name}", found,
             [(*key, len(v), sum(v), min(v), max(v)) for key, v in hours.items()])

    def sink(self, output, stream, readings):
        query = f"SELECT name, {output.time}, {room_of(stream)}, n, v FROM dunlin.stream_{stream}"
        same(f"{stream} in {output.name}", output.sql(output.points if stream == "power" else query),
             [(r.node.name, r.time_us, r.room, r.n, r.v) for r in readings])

    def catches_up(self, output):
        """Waits until an output has what the desk has now, while the sensors go on."""
        wanted = {int(n) for (n,) in eventually(self.desk.sql, "SELECT n FROM air")}

        def has_all():
            wanted.intersection_update(int(n) for (n,) in self.desk.sql("SELECT n FROM air"))
            missing = wanted - {int(n) for (n,) in output.sql("SELECT n FROM dunlin.stream_air")}
            expect(not missing, f"air in {output.name}: {len(missing)} rows are missing")
        eventually(has_all)

    def has_tables(self, node):
        expect(node.sql("SELECT * FROM totals"), f"{node.name} lacks the tables")
        node.sql("SELECT * FROM notes")

    def tables(self):
        for table, (columns, rows) in self.model.tables().items():
            for node in self.fleet.running():
                if node is not self.fleet.metered:
                    same(f"{table} on {node.name}", node.sql(f"SELECT {columns} FROM {table}"), rows)
            for output in self.fleet.outputs:
                found = output.sql(f"SELECT {columns} FROM dunlin.table_{table}")
                same(f"{table} in {output.name}", found, rows)

    def alerts(self):
        for gateway in self.fleet.running("gateway"):
            if "north" in gateway.cells:
                found = [(row["rule"], row["device"]) for row in gateway.records("/v1/alerts")]
                same(f"alerts on {gateway.name}", found, self.model.firing())
        devices = {node.id: node.device for node in self.fleet.nodes}
        states = {(message["rule"], message["node"]): message["state"]
                  for message in list(self.fleet.webhook.messages.values())}
        found = [(rule, devices[node]) for (rule, node), last in states.items() if last == "firing"]
        same("alerts at the webhook", found, self.model.firing())
        for rule, node in states:
            expect(self.model.episodes[rule, devices[node]],
                   f"the webhook got a false alert {rule} of {devices[node]}")

    def settings(self):
        found = [(row["device"], row["key"], row["reported"], row["state"])
                 for row in self.desk.records("/v1/settings?scope=cell:north")]
        same("settings", found, [(node.device, key, value, "applied")
                                 for node in self.fleet.running("agent") if node.cells == "north"
                                 for key, value in self.model.settings.items()])

    def rollout(self):
        rollouts = self.desk.records("/v1/rollouts")
        expect(all(row["state"] == "finished" and row["kept"] == 1 for row in rollouts), rollouts)
        release = pathlib.Path("dunlin/current/name").read_text()
        expect(release == self.model.release, f"the portable agent has the release {release}")

    def problem(self, asked, code, subject, wanted):
        """Checks whether the status of a node names a problem of a node or an output."""
        problems = [each for each in asked.ask("/v1/status")["problems"] if each["code"] == code]
        if subject in self.fleet.outputs:
            found = any(subject.name in each["cause"] for each in problems)
        else:
            found = any(each["node"] == subject.id for each in problems)
        expect(found == wanted, f"the status of {asked.name} {'lacks' if wanted else 'still has'} "
                                f"{code} of {subject.name}")

    def condition(self, node, wanted):
        found = [row[4] for row in self.desk.ask("/v1/status")["nodes"] if row[0] == node.id]
        expect(found == [wanted], f"the status calls {node.name} {found} instead of {wanted}")

    def clean_status(self, gateway, ignored=frozenset()):
        alarmed = {device for _, device in self.model.firing()}
        refused = {f'The device "{node.name}" is refused. It is revoked.'
                   for node in self.fleet.nodes if node.retired}
        crashing = {node.id for node in self.fleet.nodes if node.kills_in_a_row >= 3}
        status = gateway.ask("/v1/status")
        for problem in status["problems"] + status["notices"]:
            expect(problem["code"] in ignored
                   or (problem["code"] in LASTING_NOTICES and problem["severity"] == "notice")
                   or problem["cause"] == REWRITTEN
                   or "metered: the device sends only summaries" in problem["cause"]
                   or (problem["code"] == "device_refused" and problem["cause"] in refused)
                   or (problem["code"] == "crashing" and problem["node"] in crashing)
                   or (problem["code"] == "rule_firing" and problem["name"] in alarmed),
                   f"the status of {gateway.name} has {problem}")
        gaps = gateway.ask("/v1/gaps")["gaps"]
        expect(not gaps, f"{gateway.name} has the gaps {gaps}")

    def console(self, gateway):
        console = self.workload.consoles[gateway]
        same(f"the console of {gateway.name}", console.conditions.items(),
             [(row[0], row[4]) for row in gateway.ask("/v1/status")["nodes"]])
        expect(console.charts, f"the console of {gateway.name} has loaded no chart")
