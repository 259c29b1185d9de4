"""Lives through an ordinary week in a home and a fleet, with default settings.

Two freezers get warm and one sensor dies for a while. The phone must get exactly these alerts.
Nothing else in this week needs a person. So each evening every status must be empty, and every
answer must be right, complete and without a warning. The test lists all false alarms before it fails.

The readings carry the times of the past week, and time passes as it does. So a problem must end
with its cause, and cannot just grow old.
"""
# check: medium targets=shipped,test-micro,test-kernel packages=python3-paho-mqtt,procps,faketime
import collections
import csv
import json
import os
import random
import signal
import socket
import subprocess
import time
from urllib.parse import urlencode

from tests.system.micro.device import DECIMAL, Device
from tests.support.machine import Machine
from tests.support.rig import Client, Node, Server, expect, same

HOUR, DAY = 3600, 86400
MONDAY = (int(time.time()) // DAY - 7) * DAY
PATIENCE_SECONDS = 30  # for a problem to end, after all readings have arrived

# The inputs of a machine without thermal zones, whose programs print a line and end.
INPUTS = """
[[input]]
type = "thermal"
sys = "{folder}/sys"
[[input]]
type = "exec"
id = "once"
stream = "once"
command = ["echo", '{{"level": 3}}']
[[input]]
type = "exec"
id = "polled"
stream = "polled"
command = ["echo", '{{"level": 3}}']
interval = "10s"
[[input]]
type = "exec"
id = "freezers"
format = "line_protocol"
command = ["cat", "{folder}/freezers-{site}"]
interval = "1s"
"""


def hours_of(day):
    return range(MONDAY + day * DAY, MONDAY + (day + 1) * DAY, HOUR)


def temperature(at):
    return 15 + at // HOUR % 23 / 2


class Site:
    """A gateway, and the readings that its stream `air` must have."""

    def __init__(self, gateway):
        self.rig, self.gateway, self.nodes = gateway.rig, gateway, {gateway.name: gateway}
        self.times = collections.defaultdict(list)  # by the room that the sensor sends
        self.renamed = {}
        self.has_expired = False
        self.freezers, self.true_alerts = {}, []
        self.set_freezers(left=-20, worn=-20, doomed=-20)
        url, self.messages = self.rig.receiver()
        gateway.ask("/v1/channels/phone", {"type": "webhook", "url": url, "group_wait": "0s"}, method="PUT")

    def set_freezers(self, **temperatures):
        """None lets a sensor fall silent."""
        self.freezers |= temperatures
        draft = self.rig.folder / "draft"
        draft.write_text("".join(f"cold,unit={unit} t={t}\n" for unit, t in self.freezers.items() if t is not None))
        draft.rename(self.rig.folder / f"freezers-{type(self).__name__.lower()}")

    def has_alerts(self, *further):
        self.true_alerts += further
        self.rig.eventually(lambda: same(f"the alerts of {self.gateway.name}", sorted(
            f"{each['rule']} {each['state']} {each['tags'].get('unit', each['text'])}"
            for body in map(json.loads, self.messages) for each in body.get("alerts", [body])), sorted(self.true_alerts)))

    def rename_and_replace_freezers(self):
        self.gateway.dunlin("stream", "rename", "cold", "--tag", "unit=left", "cellar", "--yes")
        self.set_freezers(worn=None, spare=-20)
        (device,), = self.gateway.sql("SELECT DISTINCT device FROM cold")
        sensor, history = ({"stream": "cold", "device": device, "tags": {"unit": unit}} for unit in ("spare", "worn"))
        self.rig.eventually(self.gateway.ask, "/v1/sensors/attach", {"sensor": sensor, "history": history})
        self.gateway.dunlin("stream", "rename", "cold", "--field", "t", "celsius", "--yes")

    def measure(self, room, times):
        self.times[room] += times
        return [(at, room, temperature(at)) for at in times]

    def write_with_units(self, client, room, day):
        client.ask("/v1/readings", {
            "stream": "air", "columns": ["time", "room", "temperature"], "tags": ["room"], "precision": "s",
            "units": {"temperature": "Cel"}, "rows": self.measure(room, hours_of(day))})

    def write_without_units(self, client, room, day):
        client.write("\n".join(f"air,room={room} temperature={value} {at}000000"
                               for at, _, value in self.measure(room, hours_of(day))))

    def import_last_month(self):
        rows = self.measure("attic", range(MONDAY - 30 * DAY, MONDAY, HOUR))
        (self.rig.folder / "air.csv").write_text("time,room,temperature\n" + "".join(
            f"{time.strftime('%F %T', time.gmtime(at))},{room},{value}\n" for at, room, value in rows))
        self.gateway.dunlin("reading", "import", "air.csv", "--tag", "room", "--yes")

    def write_a_plug(self):
        """Writes two days on which a plug drew 100 W on average, and was on for half the time."""
        self.gateway.write("\n".join(
            f'plug watts={100 + random.Random(at // 120).randrange(900) * (at % 120 - 30) / 300:.1f},'
            f'state="{("on", "off")[at // 1200 % 2]}" {at}000000' for at in range(MONDAY - 2 * DAY, MONDAY, 60)))

    def let_the_plug_expire(self):
        def size():
            return next(each["raw_bytes"] + each["rollup_bytes"]
                        for each in self.gateway.records("/v1/streams") if each["stream"] == "plug")

        def preview():
            freed = self.gateway.ask("/v1/retention", {"streams": "plug", "raw": "1s", "dry_run": True})["rows"][0][-1]
            expect(freed > 0, "the plug is not compacted yet")
            return freed, size()
        freed, before = self.rig.eventually(preview)
        self.gateway.dunlin("retention", "set", "plug", "--raw", "1s", "--yes")
        self.rig.eventually(lambda: same("raw readings", self.gateway.sql("SELECT count(*) FROM plug"), [[0]]))
        expect(0.8 < (before - size()) / freed < 1.25, f"{before} bytes became {size()}, not {freed} fewer")
        self.has_expired = True

    def notes_of_the_plug(self):
        yield note_of_sql(self.gateway, "SELECT state FROM plug('latest')", [["off"]])
        yield note_of_sql(self.gateway, "SELECT count(*), round(min(watts)) FROM plug('1h')", [[48, 100]])
        yield note_of_sql(self.gateway, "SELECT sum(state) FROM plug('1d', 'duration(on)', 'Asia/Kolkata')", [[DAY]])
        query = f"SELECT integral(watts, 1h) FROM plug WHERE time < {MONDAY}s GROUP BY time(1d)"
        result, = self.gateway.ask("/query?" + urlencode({"db": "dunlin", "q": query}))["results"]
        same(f"InfluxQL's {result}", [round(row[1], -1) for row in result["series"][0]["values"]], [2400, 2400])
        yield f"InfluxQL's {query}", result.get("messages")
        query = f"SELECT last(state) FROM plug WHERE time < {MONDAY}s GROUP BY time(5m) fill(previous)"
        result, = self.gateway.ask("/query?" + urlencode({"db": "dunlin", "q": query}))["results"]
        same(query, [row[1] for row in result["series"][0]["values"]].count("on"), DAY // 300)
        yield f"InfluxQL's {query}", result.get("messages")

    def rename(self, old, new):
        self.gateway.dunlin("stream", "rename", "air", "--tag", f"room={old}", new, "--yes")
        self.renamed[old] = new

    def notes(self):
        """Checks the answers by each route. Yields each question with its answer's note, or None."""
        rows = sorted((self.renamed.get(room, room), at, temperature(at))
                      for room, times in self.times.items() for at in times)
        days = collections.Counter()
        for _, at, value in rows:
            days[at // DAY] += value
        for query, wanted in {
                "SELECT room, temperature FROM air ORDER BY room, time": [[room, value] for room, _, value in rows],
                "SELECT count(*), sum(temperature) FROM air": [[len(rows), days.total()]],
                "SELECT DISTINCT level FROM once": [[3]],
                "SELECT DISTINCT level FROM polled": [[3]],
                "SELECT count(*) > 0 FROM host": [[1]]}.items():
            yield note_of_sql(self.gateway, query, wanted)

        chart = "/v1/series?stream=air&fields=temperature&bucket=1d&group_by=&values="
        answer = self.gateway.ask(chart + "sum")
        same("the daily sums", [row[answer["columns"].index("sum")] for row in answer["rows"]],
             [days[day] for day in sorted(days)])
        yield chart + "sum", note_of(answer)
        yield chart + "auto", note_of(self.gateway.ask(chart + "auto"))

        query = "SELECT sum(temperature) FROM air"
        result, = self.gateway.ask("/query?" + urlencode({"db": "dunlin", "q": query}))["results"]
        same(f"InfluxQL's {result}", [each["values"][0][1] for each in result.get("series", [])], [days.total()])
        yield f"InfluxQL's {query}", result.get("messages")

        export = self.rig.run("dunlin", "reading", "export", "air", "--config", self.gateway.config)
        same("the export", sorted((row["room"], float(row["temperature"]))
                                  for row in csv.DictReader(export.stdout.splitlines())),
             sorted((room, value) for room, _, value in rows))
        yield "the export", export.stderr
        if self.has_expired:
            yield from self.notes_of_the_plug()


def note_of(answer):
    """Only an answer that is incomplete or has a warning says anything about its completeness."""
    return (completeness := answer.get("completeness")) and (completeness["note"] or completeness)


def note_of_sql(node, query, wanted):
    answer = node.ask("/v1/sql", {"sql": query})
    same(query, answer["rows"], wanted)
    return query, note_of(answer)


class Home(Site):
    """A lone gateway. A sensor reaches it through the home's own broker, and two scripts by HTTP."""

    def __init__(self, rig):
        self.broker_port = rig.free_port()
        rig.start_open_broker(self.broker_port)
        super().__init__(Node(rig, "gateway", "home", f"""
            backup.folder = "{rig.folder}/nightly"
            [[input]]
            type = "host"
            [[input]]
            type = "mqtt"
            url = "mqtt://127.0.0.1:{self.broker_port}"
            topics = ["air/{{room}}", "bell"]
            time = "time"
            """ + INPUTS.format(folder=rig.folder, site="home")).start())
        self.script, self.logger = (
            Client(self.gateway.port, {"Authorization": "Bearer " + self.gateway.dunlin("token", "add", name, "--write")})
            for name in ("script", "logger"))

    def restart_broker(self):
        self.rig.stop("broker")
        self.rig.start_open_broker(self.broker_port)

    def publish(self, topic, messages):
        subprocess.run(["mosquitto_pub", "-p", str(self.broker_port), "-q", "1", "-t", topic, "-l"],
                       input="\n".join(map(json.dumps, messages)), text=True, check=True)

    def hears_the_bell(self, day):
        self.publish("bell", [{"time": int(time.time()), "ring": day}])
        same("the bell", self.gateway.sql("SELECT max(ring) FROM bell"), [[day]])

    def live(self, day):
        self.rig.eventually(self.hears_the_bell, day)
        self.publish("air/kitchn", [{"time": at, "temperature": value}
                                    for at, _, value in self.measure("kitchn", hours_of(day))])
        self.write_with_units(self.logger, "hall", day)
        self.write_without_units(self.script, "cellar", day)


class Fleet(Site):
    """A server with two agents and a microcontroller."""

    def __init__(self, rig):
        super().__init__(Server(rig).start())
        (rig.folder / "pond/agent.d").mkdir(parents=True)
        (rig.folder / "pond/agent.d/inputs.toml").write_text(INPUTS.format(folder=rig.folder, site="fleet"))
        for name in "pond", "van":
            rig.dunlin("join", self.gateway.token, "--name", name, "--dir", name, "--no-start")
            self.nodes[name] = Client(f"{rig.folder}/{name}/agent/dunlin.sock")
            self.start(name)
        self.board = Device(self.gateway, "board", {"soil": [("moisture", DECIMAL, 1)]})
        self.board_readings = 0

    def start(self, name, **environment):
        self.rig.start_node("agent", name, f"{name}/agent.toml", **environment)
        self.rig.eventually(self.nodes[name].ask, "/v1/status")

    def restart_broker(self):
        """Ends the broker, which the server then starts again."""
        def brokers():
            return subprocess.run(["pgrep", "-P", str(self.gateway.process.pid), "mosquitto"],
                                  capture_output=True).stdout.split()
        old, = brokers()
        os.kill(int(old), signal.SIGTERM)
        self.rig.eventually(lambda: expect(set(brokers()) - {old}, "no new broker"))

    def live(self, day):
        self.write_with_units(self.nodes["pond"], "shore", day)
        self.write_without_units(self.nodes["van"], "frigde", day)
        self.board.append("soil", 30.5)
        self.board_readings += 1
        self.board.deliver()

    def notes(self):
        self.board.work()
        yield from super().notes()
        wanted = [[sum(map(temperature, self.times["shore"]))]]
        query, note = note_of_sql(self.nodes["pond"], "SELECT sum(temperature) FROM air", wanted)
        yield f"{query} on pond", note
        yield note_of_sql(self.gateway, "SELECT count(moisture) FROM soil", [[self.board_readings]])


def all_is_set_up(rig, home, fleet):
    for site in home, fleet:
        rig.eventually(site.gateway.sql, "SELECT 1 FROM polled")
        site.gateway.dunlin("rule", "add", "full", "polled.level > 10")
        site.gateway.dunlin("rule", "add", "warm", "cold.t{unit=left, unit=worn} > -12", "--notify", "phone")
        site.gateway.dunlin("rule", "add", "silent", "cold missing for 25s", "--notify", "phone")
        site.write_a_plug()


def the_brokers_restart(rig, home, fleet):
    home.restart_broker()
    fleet.restart_broker()


def old_readings_are_imported_and_a_room_is_renamed(rig, home, fleet):
    home.import_last_month()
    home.rename("kitchn", "kitchen")
    fleet.import_last_month()
    fleet.rename("frigde", "fridge")
    home.rename_and_replace_freezers()
    fleet.rename_and_replace_freezers()
    home.let_the_plug_expire()
    fleet.let_the_plug_expire()


def an_agent_loses_power_and_the_van_is_away(rig, home, fleet):
    # The pond has no NTP, and its clock comes back six hours behind.
    rig.kill("pond")
    fleet.start("pond", **Machine(rig, "pond", -6 * HOUR).environment)
    fleet.nodes["pond"].write("water level=1")
    rig.eventually(lambda: same("the readings of the last hour", fleet.gateway.sql(
        "SELECT count(*) FROM water WHERE time > now() - hours(1)"), [[1]]))
    rig.stop("van")
    fleet.start("van", DUNLIN_BROKER__URL=f"mqtts://127.0.0.1:{rig.free_port()}")
    fleet.write_without_units(fleet.nodes["van"], "cabin", 3)
    # These alarms are deserved. They show that the test would notice others.
    rig.eventually(lambda: expect(
        any(each["name"] == "van" for each in fleet.gateway.ask("/v1/status")["problems"]), "nobody misses the van"))
    rig.eventually(lambda: expect(
        "van" in str(note_of(fleet.gateway.ask("/v1/sql", {"sql": "SELECT count(*) FROM air"}))), "no warning"))
    rig.stop("van")
    fleet.start("van")


def the_gateways_restart(rig, home, fleet):
    home.gateway.stop()
    home.gateway.start()
    fleet.gateway.stop()
    fleet.gateway.start()
    for site in home, fleet:
        site.set_freezers(left=-3, spare=-3, doomed=None)
    for site in home, fleet:
        site.has_alerts("warm firing cellar", "warm firing spare", "silent firing doomed")
        site.set_freezers(left=-20, spare=-20, doomed=-20)
        site.has_alerts("warm ok cellar", "warm ok spare", "silent ok doomed")


def strangers_knock_and_a_script_sends_a_bad_line(rig, home, fleet):
    server, authority = fleet.gateway, fleet.gateway.dir / "authority/authority.crt"
    for url in f"http://127.0.0.1:{home.gateway.port}", f"https://127.0.0.1:{server.https_port}":
        for path, *options in (["/write?db=home", "-d", "air temperature=99"], ["/wp-login.php"],
                               ["/v1/status", "-H", "Authorization: Bearer guessed"]):
            status = subprocess.check_output(["curl", "-s", "--noproxy", "*", "--cacert", authority, "-o", os.devnull,
                                              "-w", "%{http_code}", url + path, *options], text=True)
            expect(status in ("401", "403", "404"), f"{url}{path} answers {status}")

    token = rig.dunlin("fleet", "token", "--dir", server.dir)
    rig.dunlin("fleet", "token", "--dir", server.dir, "--revoke", token)
    refusal = rig.run("dunlin", "join", token, "--name", "stranger", "--dir", "stranger", "--no-start")
    expect(refusal.returncode != 0 and "token" in refusal.stderr, refusal)

    refusal = subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(server.broker_port), "--cafile", authority,
                              "-q", "1", "-t", "hello", "-n"], capture_output=True)
    expect(refusal.returncode != 0, "the broker admits a stranger")
    for port in server.broker_port, server.https_port:
        with socket.create_connection(("127.0.0.1", port)) as scanner:
            scanner.sendall(b"GET / HTTP/1.0\r\n\r\n")

    for client in home.script, fleet.nodes["van"]:
        same("the answers to three lines", [client.status_of("/write?db=meters", f"power watts={watts}")
                                            for watts in (40, "", 41)], [204, 400, 204])


def backups_are_made(rig, home, fleet):
    rig.eventually(lambda: expect(list(rig.folder.glob("nightly/*/gateway/log.db")), "no nightly backup"))
    home.gateway.dunlin("server", "backup", "home-backup")
    rig.dunlin("server", "backup", "fleet-backup", "--dir", fleet.gateway.dir)


def alarms(sites):
    """Returns the present problems and warnings by their place. Raises Failure for a wrong answer."""
    found = {}
    for site in sites:
        for question, note in site.notes():
            if note:
                found[f"in the {type(site).__name__.lower()}, the answer to {question}"] = note
        for name, node in site.nodes.items():
            for each in node.ask("/v1/status")["problems"]:
                place = f"{name} has the {each['severity']} {each['code']} about {each['name']}"
                found[place] = f"{found.get(place, '')}{each['cause']} {each['advice']} "
    return found


def evening(rig, sites, false_alarms):
    """Waits for the day's readings and for quiet. Adds the alarms that stay to `false_alarms`."""
    rig.eventually(alarms, sites)
    deadline = time.monotonic() + PATIENCE_SECONDS

    def lasting():
        found = alarms(sites)
        expect(found.keys() <= false_alarms.keys() or time.monotonic() > deadline, found)
        return found
    for place, text in rig.eventually(lasting).items():
        if false_alarms.get(place) != text:
            print(f"  false alarm: {place}: {text}")
        false_alarms[place] = text


def test_an_ordinary_week_raises_no_alarm(rig):
    (rig.folder / "sys/class/thermal").mkdir(parents=True)
    for site in "home", "fleet":
        (rig.folder / f"freezers-{site}").write_text("cold,unit=left t=-20\n")
    home, fleet, false_alarms = Home(rig), Fleet(rig), {}
    for today, morning in enumerate((
            all_is_set_up, the_brokers_restart, old_readings_are_imported_and_a_room_is_renamed,
            an_agent_loses_power_and_the_van_is_away, the_gateways_restart,
            strangers_knock_and_a_script_sends_a_bad_line, backups_are_made)):
        print(f"day {today + 1}: {morning.__name__.replace('_', ' ')}")
        morning(rig, home, fleet)
        home.live(today)
        fleet.live(today)
        evening(rig, (home, fleet), false_alarms)
    expect("unknown key" not in rig.run("dunlin", "doctor", "--config", home.gateway.config).stdout, "the doctor errs")
    # What needs nobody is still on record.
    events = str(home.gateway.ask("/v1/timeline"))
    expect("writes_refused" in events and "lines_refused" in events, f"the events lack a refusal: {events}")
    expect("readings_refused" not in events, f"the broker's restart counts as a loss: {events}")
    home.has_alerts()
    fleet.has_alerts()
    assert not false_alarms, "\n".join(false_alarms)
