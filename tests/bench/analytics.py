"""Compares plain SQL, exports and data frames with DuckDB on one thread.

    PYTHONPATH=BUILD/python python3 -m tests.bench.analytics BUILD/bin [PART...] [--pumps N] [--days N]

The parts are:
gateway  pumps report five values every 50 s to a lone gateway; the default makes ten million values
library  one machine has appended a million readings to its own folder

Needs `pip install duckdb pandas`. A figure is the least processor time of five runs. Prints JSON
lines, and exits with 1 if a figure misses its bound or if an answer differs from DuckDB's.
"""
import argparse
import csv
import ctypes
import io
import json
import math
import random
import statistics
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime

import duckdb
import pandas as pd

import dunlin
from tests.bench.figures import compare, figure, missed
from tests.bench.servers import Server

START = int(datetime(2026, 6, 1, tzinfo=UTC).timestamp())
TAGS, FIELDS = ["station", "kind", "pump"], ["pressure", "flow", "speed", "current", "bearing"]
COLUMNS = ["time", *TAGS, *FIELDS]
STATIONS = [(f"st{n}", f"district {n % 4}") for n in range(12)]
TWO_DAYS = f"SELECT {', '.join(COLUMNS)} FROM pumps WHERE time >= '2026-06-02' AND time < '2026-06-04'"
# The name, the bound and the text of each question.
QUESTIONS = [
    ("totals", 0.5, "SELECT count(*), avg(flow), min(flow), max(flow) FROM pumps"),
    ("by_tags", 0.5, "SELECT station, kind, avg(pressure), sum(flow), max(speed) FROM pumps GROUP BY 1, 2 ORDER BY 1, 2"),
    ("by_hour", 0.5, "SELECT date_trunc('hour', time), kind, max(bearing) FROM pumps GROUP BY 1, 2 ORDER BY 1, 2"),
    ("one_sensor", 0.5, ("SELECT time_bucket(INTERVAL '10 minutes', time), avg(current), min(current) FROM pumps "
     "WHERE pump = 'p7' AND time >= DATE '2026-06-03' AND time < DATE '2026-06-04' GROUP BY 1 ORDER BY 1")),
    ("hour_of_day", 0.5, "SELECT EXTRACT(hour FROM time), avg(flow) FROM pumps GROUP BY 1 ORDER BY 1"),
    ("join", 0.5, ("SELECT date_trunc('day', time), district, avg(current) FROM pumps p "
     "JOIN stations s ON s.station = p.station GROUP BY 1, 2 ORDER BY 1, 2")),
    ("filter", 5, "SELECT pump, count(*), avg(flow) FROM pumps WHERE speed > 2400 GROUP BY 1 ORDER BY 1"),
    ("median", 5, "SELECT date_trunc('day', time), kind, median(pressure) FROM pumps GROUP BY 1, 2 ORDER BY 1, 2"),
    ("top_ten", 5, "SELECT time, pump, bearing FROM pumps ORDER BY bearing DESC, time, pump LIMIT 10"),
    ("lag", 5, ("SELECT pump, count(*) FROM (SELECT pump, speed - lag(speed) OVER (PARTITION BY pump ORDER BY time) "
     "AS step FROM pumps WHERE station = 'st3') WHERE step > 500 GROUP BY 1 ORDER BY 1"))]


def hours_of_pumps(count, days):
    """Yields the readings of each hour, in the order of COLUMNS. Pumps start more often by day."""
    dice = random.Random(5)
    pumps = [{"tags": (STATIONS[n % 12][0], ("well", "booster", "sewage")[n // 12 % 3], f"p{n}"),
              "speed": dice.uniform(900, 2900), "runs": False, "bearing": 30.0} for n in range(count)]
    for hour in range(days * 24):
        rows = []
        for second in range(hour * 3600, hour * 3600 + 3600, 50):
            for n, pump in enumerate(pumps):
                pump["runs"] = dice.random() < (0.97 if pump["runs"] else 0.05 if 6 <= hour % 24 < 22 else 0.01)
                speed = round(dice.gauss(pump["speed"], 15)) if pump["runs"] else 0
                pump["bearing"] += (25 + speed / 60 - pump["bearing"]) * 0.03 + dice.gauss(0, 0.1)
                rows.append((START + second + n % 50, *pump["tags"], round(dice.gauss(2 + speed / 900, 0.03), 2),
                             round(speed * dice.gauss(0.02, 0.0003), 1), speed, round(speed / 170 + dice.random(), 2),
                             round(pump["bearing"], 1)))
        yield rows


def load(server, duck, options):
    duck.execute("CREATE TABLE pumps (time TIMESTAMP, station TEXT, kind TEXT, pump TEXT, pressure DOUBLE, "
                 "flow DOUBLE, speed BIGINT, current DOUBLE, bearing DOUBLE)")
    for rows in hours_of_pumps(options.pumps, options.days):
        server.write("".join(f"pumps,station={r[1]},kind={r[2]},pump={r[3]} pressure={r[4]},flow={r[5]},"
                             f"speed={r[6]}i,current={r[7]},bearing={r[8]} {r[0]}\n" for r in rows))
        frame = pd.DataFrame(rows, columns=COLUMNS)
        duck.append("pumps", frame.assign(time=pd.to_datetime(frame.time, unit="s")))
    for sql in ("CREATE TABLE stations (station TEXT PRIMARY KEY, district TEXT)",
                "INSERT INTO stations VALUES " + ", ".join(map(repr, STATIONS))):
        server.gateway.dunlin("sql", sql)
        duck.execute(sql)
    duck.execute("CHECKPOINT")
    server.settle()
    server.restart()


def clock_of(process):
    clock = ctypes.c_int()
    ctypes.CDLL(None).clock_getcpuclockid(process.pid, ctypes.byref(clock))
    return lambda: time.clock_gettime(clock.value)


def least(work, clock=time.process_time):
    """Returns the milliseconds and the result of `work`."""
    times = []
    for _ in range(5):
        before = clock()
        result = work()
        times.append(clock() - before)
    return min(times) * 1000, result


def value_of(cell):
    if not isinstance(cell, str) or not cell[:1].isdigit():
        return cell
    return datetime.fromisoformat(cell).replace(tzinfo=UTC).timestamp() * 1e6 if ":" in cell else float(cell)


def rows_of_csv(text, columns=None):
    names, *rows = csv.reader(io.StringIO(text))
    places = [names.index(name) for name in columns] if columns else range(len(names))
    return [[value_of(row[place]) for place in places] for row in rows]


def expect_equal(name, ours, theirs):
    cells = [[cell for row in rows for cell in row] for rows in (ours, theirs)]
    equal = [a == b or isinstance(a, float) and math.isclose(a, b, rel_tol=1e-11) for a, b in zip(*cells)]
    if not ours or len(ours) != len(theirs) or not all(equal):
        sys.exit(f"{name}: the answers are empty or differ: {ours[:2]} and {theirs[:2]}")


def export(server):
    request, pages = {"stream": "pumps", "from": (START + 86400) * 10**6, "to": (START + 3 * 86400) * 10**6}, []
    while not pages or request["next"]:
        head, page = server.request("POST", "/v1/export", json.dumps(request)).split(b"\n", 1)
        request["next"] = json.loads(head).get("next")
        pages.append(page)
    return b"".join(pages)


def gateway(options, folder, duck):
    with Server("dunlin", options.programs) as server:
        load(server, duck, options)
        at_rest, ratios = server.peak_megabytes(), []

        def measure(name, bound, sql, ask=None, order=list):
            theirs, _ = least(lambda: duck.execute(f"COPY ({sql}) TO '{folder}/answer.csv' (HEADER)"))
            ours, answer = least(ask or (lambda: server.request("POST", "/v1/sql", json.dumps({"sql": sql}))),
                                 clock_of(server.process))
            rows = rows_of_csv(answer.decode(), COLUMNS) if ask else json.loads(answer)["rows"]
            with open(f"{folder}/answer.csv") as file:
                expect_equal(name, order(rows), order(rows_of_csv(file.read())))
            compare(f"sql_{name}", {"dunlin": ours, "duckdb": theirs}, "ms", "duckdb", at_most=bound)
            ratios.append(ours / theirs)

        for question in QUESTIONS:
            measure(*question)
        measure("export_as_csv", 0.5, TWO_DAYS, lambda: export(server), sorted)
        measure("rows_as_json", 0.5, TWO_DAYS, order=sorted)
        figure("sql_median_question", "dunlin/duckdb", statistics.median(ratios), "1", at_most=0.5)
        figure("sql_memory_above_rest", "dunlin", server.peak_megabytes() - at_rest, "MB", at_most=64)


def library(_, folder, duck):
    dice = random.Random(6)
    rows = [(datetime.fromtimestamp(START + n / 200, UTC), round(math.sin(n / 9) + dice.random(), 3),
             round(dice.gauss(0, 2), 3), round(dice.gauss(9.8, 0.2), 3)) for n in range(1_000_000)]
    duck.from_df(pd.DataFrame(rows, columns=["time", "x", "y", "z"])).create("shaft")
    duck.execute("CHECKPOINT")
    with dunlin.open(f"{folder}/own") as db:
        for when, x, y, z in rows:
            db.append("shaft", time=when, x=x, y=y, z=z)

    def measure(name, bound, ours, theirs, view=list, clock=time.process_time):
        (our_time, found), (their_time, wanted) = least(ours, clock), least(theirs)
        expect_equal(name, view(found), view(wanted))
        compare(name, {"dunlin": our_time, "duckdb": their_time}, "ms", "duckdb", at_most=bound)

    def measure_frame(name, bound, db, **more):
        sql = "SELECT time, x, y, z FROM shaft"
        measure(name, bound, lambda: db.query(sql).to_pandas(), lambda: duck.execute(sql).df(),
                lambda frame: [[len(frame), frame.time.max().timestamp(), frame.x.sum(), frame.z.max()]], **more)

    with dunlin.open(f"{folder}/own") as db:
        sql = "SELECT count(*), sum(x), max(y) FROM shaft"
        measure("library_sum", 4, lambda: db.query(sql).fetchall(), lambda: duck.execute(sql).fetchall())
        measure_frame("library_frame", 3, db)
    hold = "import dunlin, sys; db = dunlin.open(sys.argv[1]); print(flush=True); sys.stdin.read(); db.close()"
    with subprocess.Popen([sys.executable, "-c", hold, f"{folder}/own"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        of_holder = clock_of(holder)
        with dunlin.connect(f"{folder}/own") as db:
            measure_frame("library_frame_connected", 6, db, clock=lambda: time.process_time() + of_holder())


def main():
    parts = {"gateway": gateway, "library": library}
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("programs")
    parser.add_argument("parts", nargs="*", default=list(parts))
    parser.add_argument("--pumps", type=int, default=150)
    parser.add_argument("--days", type=int, default=8)
    options = parser.parse_args()
    for part in options.parts:
        with tempfile.TemporaryDirectory() as folder:
            settings = {"threads": 1, "autoinstall_known_extensions": False}
            with duckdb.connect(f"{folder}/duck.db", config=settings) as duck:
                parts[part](options, folder, duck)
    sys.exit("\n".join(missed) or 0)


if __name__ == "__main__":
    main()
