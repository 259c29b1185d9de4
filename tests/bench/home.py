"""The part `home` of influxdb.py: Home Assistant writes to a lone gateway."""
import concurrent.futures
import random
import time

from tests.bench.dashboard import compare_dashboards
from tests.bench.figures import compare, compare_costs, figure
from tests.bench.servers import Server


class Home:
    """Plays Home Assistant, which writes a point whenever the state of an entity changes."""

    # The number of entities, their class, their unit, the mean seconds between two changes, and
    # the decimals of a value. An entity without a unit has a measurement of its own.
    KINDS = ((12, "power", "W", 15, 1), (28, "energy", "kWh", 180, 3), (20, "voltage", "V", 200, 1),
             (70, "temperature", "°C", 400, 1), (60, "humidity", "%", 700, 0),
             (30, "illuminance", "lx", 900, 0), (80, "battery", "%", 20_000, 0),
             (100, "motion", None, 3000, 0))

    def __init__(self, days):
        self.dice, self.end = random.Random(3), int(time.time()) // 3600 * 3600
        self.begin = self.end - days * 86400
        points = sorted(point for count, *kind in self.KINDS for n in range(count)
                        for point in self.changes(n, *kind))
        self.points = len(points)
        old = [line for at, line in points if at < self.end - 7200]
        self.batches = self.bodies(old, 5000)
        self.live = self.bodies([line for _, line in points[len(old):]], 3)
        self.values = sum(line.split(b" ", 1)[1].count(b"=") for _, line in points)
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


def fill_home(server, house):
    """Writes all points, and returns the costs of this with compaction."""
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
    return server.costs()


def home(options):
    house = Home(options.days)
    figure("home_points", "all", house.points, "1")
    with Server("victoria", options.programs) as victoria:
        costs = {"victoria": fill_home(victoria, house)}
    with Server("dunlin", options.programs) as dunlin, Server("influxdb", options.programs) as influxdb:
        both = dunlin, influxdb
        costs |= {server.name: fill_home(server, house) for server in both}
        compare_costs("home", costs, house.values, at_most=0.5)
        compare("home_processor_time_for_a_request", {each.name: each.request_ms for each in (*both, victoria)},
                "ms", "influxdb", at_most=1.1)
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
        figure("home_peak_memory", "dunlin", dunlin.peak_megabytes(), "MB", at_most=80)
