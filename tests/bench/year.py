"""The part `memory` of influxdb.py: the memory for a dashboard on a year of readings."""
import concurrent.futures
import math
import random
import time

from tests.bench.figures import compare, figure
from tests.bench.servers import Server


def year_bodies(end, minutes):
    """Yields the points of 500 sensors as Home Assistant names them."""
    dice = random.Random(2)
    heads = [f"{['°C', '%', 'W', 'kWh', 'V'][n % 5]},domain=sensor,entity_id=sensor_{n} value="
             for n in range(500)]
    lines = []
    for now in range(end - 365 * 86400, end, 60 * minutes):
        level = 20 + 8 * math.sin(now / 13751)
        lines += [f"{head}{level + dice.random():.1f} {now + n % 60}" for n, head in enumerate(heads)]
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
