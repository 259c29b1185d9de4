"""Times the panels of a dashboard at a gateway and at InfluxDB, and compares their answers."""
import statistics
import sys
import timeit

from tests.bench.figures import compare, figure, missed


def same(one, other):
    """Compares two answers. Sums may differ in their last digits."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    if isinstance(one, (int, float)) and isinstance(other, (int, float)):
        return abs(one - other) < 1e-6
    return one == other


def milliseconds(ask, *question):
    return 1000 * statistics.median(timeit.repeat(lambda: ask(*question), number=1, repeat=5))


def compare_answers(stage, panel, dunlin, influxdb):
    expected = influxdb.query(panel)
    if not expected or not same(dunlin.query(panel), expected):
        missed.append(f"the answers are empty or differ at the stage {stage}: {panel}")


def compare_dashboards(stage, panels, dunlin, influxdb, at_most=0.2):
    ours, theirs = [], []
    for panel in panels:
        compare_answers(stage, panel, dunlin, influxdb)
        ours.append(milliseconds(dunlin.ask, panel))
        theirs.append(milliseconds(influxdb.ask, panel))
        print(f"{ours[-1]:7.1f} ms, InfluxDB {theirs[-1]:7.1f} ms: {panel}", file=sys.stderr)
    compare(f"{stage}_dashboard", {"dunlin": sum(ours), "influxdb": sum(theirs)}, "ms",
            "influxdb", at_most=at_most)
    figure(f"{stage}_worst_panel_less_1_ms", "dunlin/influxdb",
           max((own - 1) / rival for own, rival in zip(ours, theirs)), "1", at_most=1)
    own, rival = max(zip(ours, theirs), key=lambda pair: pair[0] / pair[1])
    compare(f"{stage}_worst_panel", {"dunlin": own, "influxdb": rival}, "ms", "influxdb")
