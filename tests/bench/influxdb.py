"""Compares a gateway with VictoriaMetrics and InfluxDB, through their common API.

    python3 -m tests.bench.influxdb BIN_DIR [PART...] [OPTION...]

The parts are:
home    400 entities, and small requests; a dashboard when fresh, after repeated batches, and after deletions
fleet   real agents with some days of readings; a dashboard while they send lone readings
ingest  trucks write to a lone gateway; its costs until the files are compacted
agent   the same through an agent's input and a broker; then four questions
shapes  meters with ten fields or one, with very many series, with gzip, and with times out of order
single  writes of one point each from 16 clients, a second
memory  peak memory with a year of 500 series, while a dashboard refreshes

Needs Debian's influxdb, victoria-metrics and mosquitto. All servers have their default settings. Prints
JSON lines, and exits with 1 if a figure misses its bound or if the answers of a dashboard differ.
"""
import argparse
import os
import sys

from tests.bench.figures import missed
from tests.bench.home import home
from tests.bench.ingest import agent, ingest, shapes
from tests.bench.loads import SHAPES
from tests.bench.single import single
from tests.bench.stations import fleet
from tests.bench.year import memory

PARTS = {part.__name__: part for part in (home, fleet, ingest, agent, shapes, single, memory)}
SIZES = [("--days", int, 30, "home: days of readings"),
         ("--agents", int, 200, "fleet: agents, at least 4"),
         ("--fleet-days", int, 7, "fleet: days of readings before the lone ones"),
         ("--trucks", int, 1000, "ingest, agent: trucks"),
         ("--hours", float, 6, "ingest, agent: hours of readings"),
         ("--values", int, 10_000_000, "shapes: values of each shape"),
         ("--series", int, 100, "shapes: series"),
         ("--many-series", int, 100_000, "shapes: series of many_series"),
         ("--seed", int, 1, "ingest, agent, shapes: seed of the values"),
         ("--seconds", int, 10, "single: duration"),
         ("--minutes", int, 10, "memory: minutes between the points of a series")]


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("programs", type=os.path.abspath)
    parser.add_argument("parts", nargs="*", default=list(PARTS))
    for name, kind, default, meaning in SIZES:
        parser.add_argument(name, type=kind, default=default, metavar="N", help=f"{meaning} ({default})")
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES), help="shapes: which ones (all)")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part {unknown.pop()}")
    for name in options.parts:
        PARTS[name](options)
    sys.exit("\n".join(missed) or 0)


if __name__ == "__main__":
    main()
