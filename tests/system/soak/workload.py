"""Sensors, InfluxDB's clients and open consoles. Each has a thread that runs through all faults."""

import contextlib
import http.client
import json
import random
import time

import influxdb

from tests.system.soak.model import TAGGED, Reading
from tests.system.soak.support import Failure, Unavailable, eventually, in_background, request

ROOMS = ("hall", "attic", "cellar")
MISSPELLED_ROOM = "kitchn"


class Sensors:
    """Writes the readings of one node, and records them in the model."""

    def __init__(self, node, model, seed):
        self.node, self.model = node, model
        self.random = random.Random(f"{seed}/{node.name}")
        self.client = influxdb.InfluxDBClient("127.0.0.1", node.port, database="home", retries=1)
        self.points = []  # the last batch
        self.points_wait = False

    def run(self):
        while not self.node.retired:
            with self.node.sensors:
                if self.node.process and not self.node.retired:
                    self._write()
            time.sleep(self.random.uniform(0.5, 5))  # the interval between two writes

    def _write(self):
        if self.node is self.node.fleet.metered:
            self.post("flow", 3)
        elif self.node.role == "gateway" or self.points_wait or self.random.random() < 0.1:
            self.write_points()
        else:
            self.post(self.random.choice(["air", "climate"]), self.random.randint(1, 30))

    def _take(self, stream, count):
        """Makes up readings. A fifth of the batches is hours old."""
        late = self.random.random() < 0.2 and stream != "flow"
        second = int(time.time()) - 1 - (self.random.randrange(6 * 3600) if late else 0)
        readings = []
        for _ in range(count):
            n = next(self.model.numbers)
            room = self.random.choice([*ROOMS, MISSPELLED_ROOM]) if stream in TAGGED else ""
            readings.append(Reading(self.node, stream, second * 10**6 + n % 10**6, room, n,
                                    self.random.randrange(1000)))
        self.model.readings.extend(readings)
        return readings

    def post(self, stream, count):
        readings = self._take(stream, count)
        tags = ["room"] if stream in TAGGED else []
        noise = list("abcdefgh") if stream == "flow" else []  # too much for the budget
        rows = [[r.time_us, r.n, r.v] + [r.room for _ in tags] +
                [self.random.getrandbits(48) for _ in noise] for r in readings]
        try:
            self.node.ask("/v1/readings", {"stream": stream, "tags": tags, "rows": rows,
                                           "columns": ["time", "n", "v", *tags, *noise]})
            self.model.logged(readings, confirmed=True)
        except Unavailable:
            self.model.logged(readings, confirmed=False)

    def write_points(self):
        """Writes new points, and gives one of the last batch another value."""
        if not self.points_wait:
            self.points = self.points[-1:] + self._take("power", 4)
            self.points[0].v += 1
            self.points_wait = True
        with contextlib.suppress(Unavailable):
            self.send_points()

    def send_points(self):
        """Repeats a batch that has failed, as Telegraf does."""
        if not self.points_wait:
            return
        try:
            self.client.write_points([{"measurement": "power", "time": r.time_us * 1000,
                                       "tags": {"room": r.room}, "fields": {"n": r.n, "v": r.v}}
                                      for r in self.points])
        except (OSError, influxdb.exceptions.InfluxDBServerError) as error:
            raise Unavailable(f"{self.node.name} takes no points: {error}") from None
        self.model.logged(self.points, confirmed=True)
        self.points_wait = False


class Console:
    """Sends the requests of an open page: follows a gateway's events, and reloads a chart."""

    def __init__(self, gateway):
        self.gateway = gateway
        self.conditions = {}  # of each node, from the events alone
        self.charts = 0

    def run(self):
        while True:
            connection = http.client.HTTPConnection("127.0.0.1", self.gateway.port)
            with contextlib.suppress(OSError, http.client.HTTPException, Failure):
                connection.request("GET", "/v1/stream")
                self._follow(connection.getresponse())
            connection.close()
            time.sleep(2)  # the delay before a reconnect

    def _follow(self, lines):
        event, loaded = b"", 0
        for line in lines:
            if line.startswith(b"event:"):
                event = line[6:].strip()
            elif event == b"nodes" and line.startswith(b"data:") and line.endswith(b"\n"):
                status = json.loads(line[5:])
                known = {} if status["complete"] else self.conditions
                self.conditions = known | {row[0]: row[4] for row in status["nodes"]}
            elif event == b"readings" and time.monotonic() > loaded + 10:
                for path in ("/v1/series?stream=climate", "/v1/alerts", "/v1/devices"):
                    request(self.gateway.port, path)
                loaded = time.monotonic()
                self.charts += 1


class Workload:
    def __init__(self, model, seed):
        self.model, self.seed = model, seed
        self.sensors, self.consoles = {}, {}

    def attach(self, node):
        self.sensors[node] = Sensors(node, self.model, self.seed)
        in_background(self.sensors[node].run)
        if node.role == "gateway":
            self.consoles[node] = Console(node)
            in_background(self.consoles[node].run)

    @contextlib.contextmanager
    def paused(self, *nodes):
        """Pauses the sensors of running nodes, once their clients have written all points."""
        with contextlib.ExitStack() as stack:
            for node in nodes:
                stack.enter_context(node.sensors)
                eventually(self.sensors[node].send_points)
            yield
