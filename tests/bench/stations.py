"""The part `fleet` of influxdb.py: a dashboard while real agents send lone readings."""
import random
import threading
import time

from tests.bench.dashboard import compare_dashboards
from tests.bench.figures import compare, figure
from tests.bench.servers import Server, start_broker
from tests.support.rig import Client, Node, Rig, expect


class Stations:
    """Weather stations, each a real agent with one reading a minute. InfluxDB gets each request, too."""

    def __init__(self, rig, settings, influxdb, count, days):
        self.agents = [Client(Node(rig, "agent", f"station-{n}", settings).start().port) for n in range(count)]
        self.influxdb, self.dice, self.readings = influxdb, random.Random(4), 0
        self.levels = [[self.dice.randrange(100, 900) for _ in range(4)] for _ in self.agents]
        self.now = int(time.time()) // 3600 * 3600 - (days + 1) * 86400

    def line(self, station, at):
        levels = self.levels[station] = [each + self.dice.randint(-3, 3) for each in self.levels[station]]
        air, wind, snow, charge = (each / 10 for each in levels)
        return f"weather,peak=p{station} air={air:.1f},wind={wind:.1f},snow={snow:.1f},charge={charge:.1f} {at}"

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
        settings, count = start_broker(rig), options.agents
        both = dunlin, influxdb = [rig.enter_context(Server(name, options.programs, settings))
                                   for name in ("dunlin", "influxdb")]
        stations = Stations(rig, settings, influxdb, count, options.fleet_days)
        for _ in range(options.fleet_days):
            stations.report(1440)
        stations.await_readings(dunlin)
        influxdb.restart()
        dunlin.settle()
        batched, before = stations.readings, {each: (each.seconds(), each.written_bytes()) for each in both}
        # The stations get 41 to 104 lone readings, so that no result depends on when a log last merged.
        for minute in range(104):
            stations.report(1, min(count, max(1, count * (104 - minute) // 64)))
        stations.await_readings(dunlin)
        lone = stations.readings - batched
        compare("fleet_processor_time_for_a_reading",
                {each.name: (each.seconds() - before[each][0]) * 1000 / lone for each in both}, "ms",
                "influxdb", at_most=1)
        for each in both:
            figure("fleet_written_for_a_reading", each.name, (each.written_bytes() - before[each][1]) / lone / 1000,
                   "kB", at_most={"dunlin": 13}.get(each.name))
        done = threading.Event()
        noise = threading.Thread(target=stations.send_noise, args=[done])
        noise.start()
        rig.callback(noise.join)
        rig.callback(done.set)
        compare_dashboards("fleet", stations.panels(), *both, at_most=0.15)
        compare("fleet_disk_for_a_reading", {each.name: each.disk_bytes() / stations.readings for each in both},
                "B", "influxdb")
        compare("fleet_memory", {each.name: each.peak_megabytes() for each in both}, "MB", "influxdb")
