"""Compares a gateway with VictoriaMetrics and InfluxDB, through their common API.

    python3 -m tests.bench.influxdb BIN_DIR [PART...] [--days N] [--minutes N]

The parts are:
home    400 entities for N days; a dashboard when fresh, after repeated batches, and after deletions
fleet   200 real agents with a week of readings; a dashboard while they send lone readings
ingest  processor time for six hours of 1,000 trucks, until the files are compacted
single  writes of one point each from 16 clients, a second
memory  peak memory with a year of 500 series, one point in N minutes, while a dashboard refreshes

Needs Debian's influxdb and victoria-metrics. All servers have their default settings. Prints JSON
lines, and exits with 1 if a figure misses its bound or if the answers of a dashboard differ.
"""
import argparse
import concurrent.futures
import contextlib
import http.client
import json
import math
import os
import random
import selectors
import socket
import statistics
import subprocess
import sys
import threading
import time
import timeit
import urllib.parse

from tests.support.rig import Client, Node, Rig, expect

missed = []


def figure(name, system, value, unit, at_most=None, at_least=None):
    line = {"figure": name, "value": round(value, 3), "unit": unit, "system": system}
    if at_most or at_least:
        line["bound"] = at_most or at_least
        if not (value <= at_most if at_most else value >= at_least):
            missed.append(f"missed: {name} of {system} is {value:g}, and its bound is {line['bound']}")
    print(json.dumps(line), flush=True)


def compare(name, values, unit, rival, **bound):
    """Prints the value of each system, and Dunlin's as a multiple of the rival's."""
    for system, value in values.items():
        figure(name, system, value, unit)
    figure(name, f"dunlin/{rival}", values["dunlin"] / values[rival], "1", **bound)


class Server(contextlib.AbstractContextManager):
    def __init__(self, name, programs, settings=""):
        self.name, self.rig = name, Rig(programs)
        self.gateway = None
        if name == "dunlin":
            self.gateway = Node(self.rig, "gateway", name, settings)
        self.port = self.gateway.port if self.gateway else self.rig.free_port()
        self.data = self.rig.folder / name
        self.start()
        if name != "victoria":
            self.query("CREATE DATABASE home")

    def rival_command(self):
        address = f"127.0.0.1:{self.port}"
        if self.name == "victoria":
            return "victoria-metrics", f"-storageDataPath={self.data}", f"-httpListenAddr={address}"
        (self.rig.folder / "influxdb.toml").write_text(
            f'reporting-enabled = false\nbind-address = "127.0.0.1:{self.rig.free_port()}"\n'
            f'[meta]\ndir = "{self.data}/meta"\n'
            f'[data]\ndir = "{self.data}/data"\nwal-dir = "{self.data}/wal"\n'
            f'[http]\nbind-address = "{address}"\n')
        return "influxd", "-config", "influxdb.toml"

    def start(self, **environment):
        no_log = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}  # it would count as written bytes
        if self.gateway:
            self.process = self.gateway.start(options=no_log, **environment).process
        else:
            self.process = self.rig.start(self.name, *self.rival_command(), options=no_log, **environment)
        self.rig.await_port(self.port)

    def stop(self):
        self.rig.stop(self.name)

    def __exit__(self, *_):
        self.rig.close()

    def request(self, method, path, body=None, as_operator=False):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 600)) as link:
            if as_operator and self.name == "dunlin":
                link.sock = socket.socket(socket.AF_UNIX)
                link.sock.connect(self.gateway.address)
            link.request(method, path, body)
            reply = link.getresponse()
            answer = reply.read()
        if reply.status >= 300:
            sys.exit(f"{self.name}: {path}: {answer}")
        return answer

    def write(self, body, precision="s"):
        self.request("POST", f"/write?db=home&precision={precision}", body)

    def ask(self, text):
        return self.request("POST", "/query?db=home&epoch=ms&q=" + urllib.parse.quote(text),
                            as_operator=text.startswith("DELETE"))

    def query(self, text):
        (result,) = json.loads(self.ask(text))["results"]
        if "error" in result:
            sys.exit(f"{self.name}: {text}: {result['error']}")
        return result.get("series", [])

    def seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as file:
            user, system = file.read().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def peak_megabytes(self):
        with open(f"/proc/{self.process.pid}/status") as file:
            return int(file.read().partition("VmHWM:")[2].split()[0]) * 1024 / 1e6

    def written_bytes(self):
        with open(f"/proc/{self.process.pid}/io") as file:
            return int(file.read().partition("write_bytes:")[2].split()[0])

    def disk_bytes(self):
        """Leaves out holes in files, and the statistics that InfluxDB keeps about itself."""
        files = [path.stat() for path in self.data.rglob("*")
                 if path.is_file() and "_internal" not in path.parts]
        return sum(min(file.st_size, file.st_blocks * 512) for file in files)

    def settle(self):
        """Waits until the server has been nearly idle for 12 s, so that its compaction counts."""
        if self.name == "victoria":
            self.request("GET", "/internal/force_flush")
        # InfluxDB gathers statistics about itself even when it is idle.
        used, idle = [], 1 if self.name == "influxdb" else 0.25
        while len(used) < 13 or used[-1] - used[-13] >= idle:
            used.append(self.seconds())
            time.sleep(1)

    def restart(self):
        """Restarts the server. InfluxDB first packs its WAL, as it would after ten idle minutes."""
        if self.name == "influxdb":
            self.stop()
            self.start(INFLUXDB_DATA_CACHE_SNAPSHOT_WRITE_COLD_DURATION="1s")
            self.settle()
        self.stop()
        self.start()


class Home:
    """Plays Home Assistant, which writes a point whenever the state of an entity changes."""

    # The number of entities, their class, their unit, the mean seconds between two changes, and
    # the decimals of a value. An entity without a unit has a measurement of its own.
    KINDS = [(12, "power", "W", 15, 1), (28, "energy", "kWh", 180, 3), (20, "voltage", "V", 200, 1),
             (70, "temperature", "°C", 400, 1), (60, "humidity", "%", 700, 0),
             (30, "illuminance", "lx", 900, 0), (80, "battery", "%", 20_000, 0),
             (100, "motion", None, 3000, 0)]

    def __init__(self, days):
        self.dice, self.end = random.Random(3), int(time.time()) // 3600 * 3600
        self.begin = self.end - days * 86400
        points = sorted(point for count, *kind in self.KINDS for n in range(count)
                        for point in self.changes(n, *kind))
        self.points = len(points)
        old = [line for at, line in points if at < self.end - 7200]
        self.batches = self.bodies(old, 5000)
        self.live = self.bodies([line for _, line in points[len(old):]], 3)
        self.spikes = self.dice.sample([line for line in old if line.startswith(b"W,")], 100)

    @staticmethod
    def bodies(lines, size):
        return [b"\n".join(lines[at:at + size]) for at in range(0, len(lines), size)]

    def changes(self, number, kind, unit, pause, decimals):
        """Yields the time and the line of each point of one entity."""
        entity, at, level = f"{kind}_{number}", self.begin, self.dice.randrange(20, 500)
        texts = f'device_class_str="{kind}",friendly_name_str="{kind.title()} in room {number}"'
        while (at := at + 1 + self.dice.expovariate(1 / pause)) < self.end:
            step = self.dice.choice((1, 1, 3, 9))  # odd, so that a binary sensor toggles
            level = abs(level + (step if kind == "energy" or self.dice.random() < 0.5 else -step))
            if unit:
                state = (f'{unit},domain=sensor,entity_id={entity} state_class_str="measurement",'
                         f"value={level / 10**decimals}")
            else:
                state = (f"binary_sensor.{entity},domain=binary_sensor,entity_id={entity} "
                         f'state="{("off", "on")[level % 2]}",value={level % 2}')
            yield at, f"{state},{texts} {int(at * 1e6)}000".encode()

    def repeat_batches(self, server):
        for body in self.batches[::20]:
            server.write(body, "ns")

    def delete_spikes(self, server):
        for line in self.spikes:
            entity, *_, at = line.decode().partition("entity_id=")[2].split()
            server.query(f"DELETE FROM W WHERE entity_id = '{entity}' AND time = {at}")

    def panels(self):
        day, week, month = (f"time >= {self.end - days * 86400}s AND time < {self.end}s"
                            for days in (1, 7, 30))
        return [
            'SHOW TAG VALUES FROM "%" WITH KEY = entity_id',
            'SELECT last(value) FROM "%" WHERE entity_id =~ /^battery/ GROUP BY entity_id',
            "SELECT last(state) FROM /^binary_sensor/",
            f"SELECT state FROM \"binary_sensor.motion_7\" WHERE {week}",
            f"SELECT value FROM W WHERE entity_id = 'power_3' AND {day}",
            f'SELECT mean(value) FROM "°C" WHERE {day} GROUP BY time(15m), entity_id fill(none)',
            f"SELECT mean(value) FROM W WHERE {week} GROUP BY time(1h), entity_id",
            f"SELECT max(value), count(value) FROM W WHERE {month} GROUP BY time(1d)",
            f"SELECT difference(last(value)) FROM kWh WHERE {month} GROUP BY time(1d), entity_id"]


def same(one, other):
    """Compares two answers. Sums may differ in their last digits."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    if isinstance(one, (int, float)) and isinstance(other, (int, float)):
        return abs(one - other) < 1e-6
    return one == other


def compare_dashboards(stage, panels, dunlin, influxdb, worst=1):
    def milliseconds(server, panel):
        return 1000 * statistics.median(timeit.repeat(lambda: server.ask(panel), number=1, repeat=5))

    ours, theirs = [], []
    for panel in panels:
        expected = influxdb.query(panel)
        if not expected or not same(dunlin.query(panel), expected):
            missed.append(f"the answers are empty or differ at the stage {stage}: {panel}")
        ours.append(milliseconds(dunlin, panel))
        theirs.append(milliseconds(influxdb, panel))
        print(f"{ours[-1]:7.1f} ms, InfluxDB {theirs[-1]:7.1f} ms: {panel}", file=sys.stderr)
    compare(f"{stage}_dashboard", {"dunlin": sum(ours), "influxdb": sum(theirs)}, "ms",
            "influxdb", at_most=0.2)
    figure(f"{stage}_worst_panel_less_1_ms", "dunlin/influxdb",
           max((own - 1) / rival for own, rival in zip(ours, theirs)), "1", at_most=worst)
    own, rival = max(zip(ours, theirs), key=lambda pair: pair[0] / pair[1])
    compare(f"{stage}_worst_panel", {"dunlin": own, "influxdb": rival}, "ms", "influxdb")


def fill_home(server, house):
    """Writes all points, and returns the processor seconds that this took with compaction."""
    for body in house.batches:
        server.write(body, "ns")
    server.settle()
    written, spent = server.written_bytes(), server.seconds()
    for body in house.live:
        server.write(body, "ns")
    server.request_ms = (server.seconds() - spent) * 1000 / len(house.live)
    figure("home_written_for_a_request", server.name,
           (server.written_bytes() - written) / len(house.live) / 1000, "kB")
    if server.name == "dunlin":
        server.settle()  # only Dunlin packs so few points at once
    return server.seconds()


def home(options):
    house = Home(options.days)
    figure("home_points", "all", house.points, "1")
    with Server("victoria", options.programs) as victoria:
        seconds = {"victoria": fill_home(victoria, house)}
    with Server("dunlin", options.programs) as dunlin, Server("influxdb", options.programs) as influxdb:
        both = dunlin, influxdb
        seconds |= {server.name: fill_home(server, house) for server in both}
        compare("home_processor_time", seconds, "s", "victoria")
        compare("home_processor_time_for_a_request", {each.name: each.request_ms for each in both}, "ms",
                "influxdb", at_most=1.5)
        influxdb.restart()
        compare_dashboards("home_fresh", house.panels(), *both)
        compare("home_disk_for_a_point", {each.name: each.disk_bytes() / house.points for each in both},
                "B", "influxdb", at_most=0.5)
        for stage, use in ("repeated", house.repeat_batches), ("deleted", house.delete_spikes):
            for server in both:
                use(server)
            with concurrent.futures.ThreadPoolExecutor() as waiting:
                list(waiting.map(Server.settle, both))
            compare_dashboards(f"home_{stage}", house.panels(), *both)
        figure("home_peak_memory", "dunlin", dunlin.peak_megabytes(), "MB", at_most=64)


class Stations:
    """Weather stations, each a real agent with one reading a minute. InfluxDB gets each request, too."""

    def __init__(self, rig, settings, influxdb, count=200):
        self.agents = [Client(Node(rig, "agent", f"station-{n}", settings).start().port) for n in range(count)]
        self.influxdb, self.dice, self.readings = influxdb, random.Random(4), 0
        self.levels = [[self.dice.randrange(100, 900) for _ in range(4)] for _ in self.agents]
        self.now = int(time.time()) // 3600 * 3600 - 8 * 86400

    def line(self, station, at):
        levels = self.levels[station] = [each + self.dice.randint(-3, 3) for each in self.levels[station]]
        return "weather,peak=p%d air=%.1f,wind=%.1f,snow=%.1f,charge=%.1f %d" % (
            station, *(each / 10 for each in levels), at)

    def send(self, station, body):
        self.agents[station].ask("/write?db=home&precision=s", body)
        self.influxdb.write(body)

    def report(self, minutes, stations=None):
        """Sends the next minutes of each station in one request."""
        for station in range(stations or len(self.agents)):
            self.send(station, "\n".join(self.line(station, self.now + 60 * n) for n in range(minutes)))
            self.readings += minutes
        self.now += 60 * minutes

    def await_readings(self, dunlin):
        dunlin.rig.eventually(lambda: expect(
            dunlin.gateway.sql("SELECT count(*) FROM weather") == [[self.readings]], "readings are missing"))

    def send_noise(self, done):
        """Sends 20 readings a second that no panel shows."""
        while not done.wait(0.05):
            station = self.dice.randrange(len(self.agents))
            self.send(station, f"modem,peak=p{station} signal=1 {int(time.time())}")

    def panels(self):
        hour, night, day, week = (f"time >= {self.now - hours * 3600}s AND time < {self.now}s"
                                  for hours in (1, 6, 24, 168))
        return ["SHOW TAG VALUES FROM weather WITH KEY = peak",
                "SELECT last(snow) FROM weather GROUP BY peak",
                f"SELECT air, wind FROM weather WHERE peak = 'p3' AND {night}",
                f"SELECT count(charge) FROM weather WHERE charge < 25 AND {hour} GROUP BY peak",
                f"SELECT mean(air) FROM weather WHERE {night} GROUP BY time(10m)",
                f"SELECT max(wind) FROM weather WHERE {day} GROUP BY time(1h), peak",
                f"SELECT mean(snow) FROM weather WHERE {week} GROUP BY time(1d), peak"]


def fleet(options):
    with Rig(options.programs) as rig:
        port = rig.free_port()
        rig.start_open_broker(port)
        settings = f'broker.url = "mqtt://127.0.0.1:{port}"\n'
        both = dunlin, influxdb = [rig.enter_context(Server(name, options.programs, settings))
                                   for name in ("dunlin", "influxdb")]
        stations = Stations(rig, settings, influxdb)
        for _ in range(7):
            stations.report(1440)
        stations.await_readings(dunlin)
        influxdb.restart()
        dunlin.settle()
        batched, before = stations.readings, {each: (each.seconds(), each.written_bytes()) for each in both}
        # The stations get 41 to 104 lone readings, so that no result depends on when a log last merged.
        for minute in range(104):
            stations.report(1, min(200, 200 * (104 - minute) // 64))
        stations.await_readings(dunlin)
        lone = stations.readings - batched
        compare("fleet_processor_time_for_a_reading",
                {each.name: (each.seconds() - before[each][0]) * 1000 / lone for each in both}, "ms",
                "influxdb", at_most=1.5)
        for each in both:
            figure("fleet_written_for_a_reading", each.name, (each.written_bytes() - before[each][1]) / lone / 1000,
                   "kB", at_most={"dunlin": 13}.get(each.name))
        done = threading.Event()
        noise = threading.Thread(target=stations.send_noise, args=[done])
        noise.start()
        rig.callback(noise.join)
        rig.callback(done.set)
        compare_dashboards("fleet", stations.panels(), *both, worst=1.5)


def truck_bodies():
    dice = random.Random(1)
    start = int(time.time()) - 7 * 3600
    tags = [f"name=truck_{n},fleet=fleet_{n % 4},driver=driver_{n % 50},model=model_{n % 3},"
            f"version=v{n % 5},capacity={1500 + n % 3 * 500},tank={150 + n % 2 * 150},thirst={12 + n % 8}"
            for n in range(1000)]
    states = [[dice.uniform(20, 80) for _ in range(8)] for _ in tags]
    steps = [0.005, 0.005, 10, 10, 5, 5, 5, 0.01]
    lines = []
    for now in range(start, start + 6 * 3600, 10):
        for n, state in enumerate(states):
            state[:] = [abs(value + step * (2 * dice.random() - 1)) for value, step in zip(state, steps)]
            lines.append("readings,%s latitude=%.5f,longitude=%.5f,elevation=%.0f,velocity=%.0f,"
                         "heading=%.0f,grade=%.0f,consumption=%.1f %d" % (tags[n], *state[:7], now))
            lines.append("diagnostics,%s fuel=%.1f,load=%d,status=0i %d" % (tags[n], state[7], n * 7, now))
        if len(lines) >= 10_000:
            yield "\n".join(lines).encode()
            lines.clear()


def ingest(options):
    bodies, seconds = list(truck_bodies()), {}
    for name in "dunlin", "victoria":
        with Server(name, options.programs) as server:
            for body in bodies:
                server.write(body)
            server.settle()
            seconds[name] = server.seconds()
    compare("trucks_processor_time", seconds, "s", "victoria", at_most=1)


def single_writes(server, clients=16, duration=10):
    """Returns the writes a second. One thread plays all clients, so that it takes little time."""
    sent = 0

    def send(link, client):
        nonlocal sent
        sent += 1
        line = f"climate,room=r{client} t={sent % 300 / 10} {1_700_000_000 + sent}"
        link.sendall("POST /write?db=home&precision=s HTTP/1.1\r\nHost: localhost\r\n"
                     f"Content-Length: {len(line)}\r\n\r\n{line}".encode())

    with selectors.DefaultSelector() as waiting:
        end = time.monotonic() + duration
        for client in range(clients):
            link = socket.create_connection(("127.0.0.1", server.port))
            waiting.register(link, selectors.EVENT_READ, client)
            send(link, client)
        while waiting.get_map():
            for key, _ in waiting.select():
                answer = key.fileobj.recv(4096)
                assert answer.startswith(b"HTTP/1.1 204") and answer.endswith(b"\r\n\r\n"), answer
                if time.monotonic() < end:
                    send(key.fileobj, key.data)
                else:
                    waiting.unregister(key.fileobj).fileobj.close()
    assert server.query("SELECT count(t) FROM climate")[0]["values"][0][1] == sent
    return round(sent / duration)


def single(options):
    rates = {}
    for name in "dunlin", "influxdb":
        with Server(name, options.programs) as server:
            rates[name] = single_writes(server)
    compare("single_writes", rates, "1/s", "influxdb", at_least=1)


def year_bodies(end, minutes):
    """Yields the points of 500 sensors as Home Assistant names them."""
    dice = random.Random(2)
    heads = [f"{['°C', '%', 'W', 'kWh', 'V'][n % 5]},domain=sensor,entity_id=sensor_{n} value="
             for n in range(500)]
    lines = []
    for now in range(end - 365 * 86400, end, 60 * minutes):
        level = 20 + 8 * math.sin(now / 13751)
        lines += ["%s%.1f %d" % (head, level + dice.random(), now + n % 60) for n, head in enumerate(heads)]
        if len(lines) >= 10_000:
            yield "\n".join(lines).encode()
            lines.clear()
    if lines:
        yield "\n".join(lines).encode()


def dashboard(end):
    def panel(value, measurement, where, days, interval, group=""):
        return (f'SELECT {value} FROM "{measurement}" WHERE {where} AND time >= {end - days * 86400}s '
                f"AND time <= {end}s GROUP BY time({interval}){group} fill(null)")

    one, some, each = "entity_id = 'sensor_%d'", "entity_id =~ /^sensor_1.$/", ", entity_id"
    return ['SHOW TAG VALUES FROM "°C" WITH KEY = "entity_id"',
            'SELECT last(value) FROM "°C" GROUP BY entity_id',
            panel("mean(value)", "°C", "domain = 'sensor'", 1, "10m", each),
            panel("mean(value)", "°C", some, 7, "10m", each),
            panel("max(value)", "W", "domain = 'sensor'", 30, "1h"),
            panel("mean(value)", "%", some, 365, "12h", each),
            panel("mean(value)", "V", "domain = 'sensor'", 365, "1d"),
            panel("non_negative_difference(last(value))", "kWh", one % 3, 365, "1d"),
            panel("median(value)", "°C", one % 5, 30, "1h"),
            f"SELECT value FROM \"W\" WHERE {one % 2} AND time >= {end - 7 * 86400}s"]


def megabytes_for_dashboard(server, end):
    with open(f"/proc/{server.process.pid}/clear_refs", "w") as file:
        file.write("5")  # the peak counts from now on
    panels = dashboard(end)
    with concurrent.futures.ThreadPoolExecutor(len(panels)) as browser:
        for refresh in range(20):
            server.write(f"W,domain=sensor,entity_id=sensor_2 value=1 {end + refresh}")
            assert all(browser.map(server.query, panels))
    return server.peak_megabytes()


def memory(options):
    end, peaks = int(time.time()) // 86400 * 86400, {}
    for name in "dunlin", "influxdb":
        with Server(name, options.programs) as server:
            for body in year_bodies(end, options.minutes):
                server.write(body)
            server.settle()
            figure("year_import_memory", name, server.peak_megabytes(), "MB")
            if name == "dunlin":
                figure("year_dashboard_memory", name, megabytes_for_dashboard(server, end), "MB",
                       at_most=50)
            server.restart()  # InfluxDB still has the whole import in its cache
            peaks[name] = megabytes_for_dashboard(server, end)
    compare("year_dashboard_memory_after_restart", peaks, "MB", "influxdb", at_most=1 / 3)


def main():
    parts = {part.__name__: part for part in (home, fleet, ingest, single, memory)}
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("programs", type=os.path.abspath)
    parser.add_argument("parts", nargs="*", default=list(parts))
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--minutes", type=int, default=10)
    options = parser.parse_args()
    for name in options.parts:
        parts[name](options)
    sys.exit("\n".join(missed) or 0)


if __name__ == "__main__":
    main()
