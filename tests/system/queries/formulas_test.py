"""Compares random formulas on irregular readings with a model in pandas, on every route.

The model has one row for each second of four days, in one of which Berlin's clocks change.
DUNLIN_SEED chooses other readings and formulas.
"""
# check: medium packages=python3-pandas,tzdata -- -m "not long"
# check: long preset=release packages=python3-pandas,tzdata -- -m long
import csv
import io
import json
import os
import random
from urllib.parse import urlencode

import numpy
import pandas
import pytest

from tests.support.rig import Client, Node, Refused, expect, same
from tests.system.queries.sensors import silences

SEED = int(os.environ.get("DUNLIN_SEED", 1))
US, HOUR, DAY = 10**6, 3600, 86400
BEGIN = 1_761_264_000  # 2025-10-24 in UTC
SECONDS = pandas.RangeIndex(BEGIN, BEGIN + 4 * DAY)
ZONES = ["UTC", "Europe/Berlin", "Asia/Kolkata"]
LEVELS, COUNTERS, AMOUNTS = ["grid.w", "washer.w", "price.eur"], ["meter.kwh", "solar.kwh"], ["rain.mm", "snow.mm"]


def random_readings(chance, name):
    """Returns values by their seconds. Each field begins at a time of its own, and reaches beyond the model."""
    step = chance.choice([40, 300, 1500])
    at, total, readings = BEGIN + chance.randrange(5 * HOUR), 5000, {}
    while at < SECONDS.stop + 2 * DAY:
        total = chance.randrange(20, 30) if total > 9000 and chance.random() < 0.01 else total + chance.randrange(5, 19)
        readings[at] = total if name in COUNTERS else chance.randrange(1, 90)
        at += chance.randrange(step // 2, step * 2) * (20 if chance.random() < 0.02 else 1)
    return pandas.Series(readings, dtype=float)


def starts(length, zone):
    """Returns the start of the local bucket of each second."""
    times = pandas.to_datetime(SECONDS, unit="s", utc=True).tz_convert(zone)
    if length == "1d":
        return pandas.Series(times.normalize().asi8 // 10**9, SECONDS)
    local = times.tz_localize(None).asi8 // 10**9
    return pandas.Series(SECONDS - local % {"15m": 900, "1h": HOUR}[length], SECONDS)


class Model:
    def __init__(self, gate, chance):
        self.readings = {name: random_readings(chance, name) for name in LEVELS + COUNTERS + AMOUNTS}
        for name, values in self.readings.items():
            stream, field = name.split(".")
            gate.write("".join(f"{stream} {field}={value} {at * US}\n" for at, value in values.items()))
            if name in AMOUNTS:
                gate.ask("/v1/metadata", {"stream": stream, "field": field, "kind": "amount"})
        gate.rig.eventually(lambda: same("stored", gate.sql("SELECT count(*) FROM samples WHERE stream NOT GLOB '@*'"),
                                         [[sum(map(len, self.readings.values()))]]))
        self.starts = {(length, zone): starts(length, zone) for length in ("15m", "1h", "1d") for zone in ZONES}

    def field(self, name):
        """Returns what a level is in each second, or how much a counter or an amount adds in it."""
        values = self.readings[name]
        if name in AMOUNTS:
            return values.reindex(SECONDS, fill_value=0)
        if name in COUNTERS:
            after = values.shift(-1)
            values = (after - values).where(after >= values, after) / -values.index.to_series().diff(-1)
            return values.reindex(SECONDS).ffill()
        ends = pandas.Series(numpy.nan, list(silences(values, 2**40).values()), float)
        return pandas.concat([values, ends]).sort_index().reindex(SECONDS, method="ffill")

    def pauses_in(self, name, start, end):
        """Returns whether an unusually long pause of a field touches some time."""
        times = self.readings[name].index.to_series()
        pauses = -times.diff(-1)
        is_long = pauses > max(1200, 3 * pauses.median())
        return (is_long & (times < end) & (times + pauses > start)).any()

    def level(self, chance, depth, linear=False):
        """Returns the text and the seconds of a random formula of levels."""
        if depth == 0:
            name = chance.choice(LEVELS)
            return name, self.field(name)
        (a, x), (b, y) = (self.level(chance, chance.randrange(depth), linear) for _ in range(2))
        forms = [(f"({a} + {b})", x + y), (f"({a} - {b})", x - y), (f"({a} * 1.8 + 32)", x * 1.8 + 32),
                 (f"(-{a} / 4)", -x / 4)]
        return chance.choice(forms if linear else forms + [
            (f"({a} * {b})", x * y), (f"({a} / (abs({b}) + 1))", x / (y.abs() + 1)),
            (f"max({a}, {b})", numpy.maximum(x, y)), (f"min({a} - 40, 0)", numpy.minimum(x - 40, 0))])

    def flow(self, chance, depth, period, linear=False):
        """Does the same for a sum of increases and amounts, times levels."""
        if depth == 0:
            name = chance.choice(COUNTERS + AMOUNTS)
            return f"{'sum' if name in AMOUNTS else 'increase'}({name}, {period})", self.field(name)
        (a, x), (b, y) = (self.flow(chance, chance.randrange(depth), period, linear) for _ in range(2))
        factor, z = ("0.25", 0.25) if linear else self.level(chance, chance.randrange(2))
        return chance.choice([(f"({a} + {b})", x + y), (f"({a} - {b})", x - y), (f"({a} * {factor})", x * z)])

    def by_bucket(self, seconds, length, zone, aggregate):
        groups = seconds.groupby(self.starts[length, zone])
        found = {"sum": lambda: groups.sum(min_count=1), "integral": lambda: groups.sum(min_count=1) / HOUR,
                 "mean": groups.mean, "min": groups.min, "max": groups.max}[aggregate]()
        return found.dropna().to_dict()


def warnings_in(answer):
    return " ".join(answer.get("completeness", {}).get("warnings", []))


def by_routes(gate, name, length, zone, aggregate, first, last):
    """Yields the name of each route, its values by second, its warnings, and how exact it is."""
    def of(answer, column=-1):
        return {row[0] // US: row[column] for row in answer["rows"] if row[column] is not None}, warnings_in(answer)

    query = {"stream": name, "bucket": length, "timezone": zone, "values": aggregate, "from": first * US, "to": last * US - 1}
    yield "series", *of(gate.ask("/v1/series?" + urlencode(query)), 4), 1e-9
    arguments, where = f"'{length}', '{aggregate}', '{zone}'", f"WHERE time >= {first * US} AND time < {last * US}"
    yield "table", *of(gate.ask("/v1/sql", {"sql": f"SELECT time, value FROM {name}({arguments}) {where}"})), 1e-9
    yield "function", *of(gate.ask("/v1/sql", {"sql": f"SELECT time, value FROM series('{name}', 'value', {arguments}) {where}"})), 1e-9
    command = ["reading", "export", name, "--every", length, "--aggregate", aggregate, "--timezone", zone,
               "--from", first * US, "--to", last * US]
    lines = [json.loads(line) for line in gate.dunlin(*command, "--format", "jsonl").splitlines()]
    exported = {each["time"] // US: each["fields"]["value"] for each in lines if each["fields"]}
    yield "export", exported, None, 1e-9
    rows = list(csv.reader(io.StringIO(gate.dunlin(*command, "--format", "wide", "--decimal", ",")), delimiter=";"))[1:]
    same("local times", [row[0] for row in rows],
         [str(pandas.Timestamp(at, unit="s", tz="UTC").tz_convert(zone))[:19] for at in sorted(exported)])
    yield "wide", {at: float(row[1].replace(",", ".")) for at, row in zip(sorted(exported), rows)}, None, 1e-3


def agrees(gate, model, formula, wanted, length, zone, aggregate):
    """Asks for the whole buckets of the model."""
    gate.dunlin("formula", "add", "f", formula)
    edges = model.starts[length, zone].unique()
    first, last = int(edges[1]), int(edges[-1])
    wanted = {at: value for at, value in wanted.items() if first <= at < last}
    expect(wanted, f"{formula} compares nothing")
    for route, found, _, error in by_routes(gate, "f", length, zone, aggregate, first, last):
        what = f"{route}: {aggregate} of {formula} by {length} in {zone}, seed {SEED}"
        # Only buckets with an amount have a row.
        keys = wanted.keys() | found.keys()
        wrong = [(at, found.get(at), wanted.get(at)) for at in sorted(keys)
                 if not abs(found.get(at, 0 if "sum(" in formula or ".mm" in formula else numpy.nan) - wanted.get(at, numpy.nan))
                 <= error * abs(wanted.get(at, 0)) + 1e-6]
        same(what, wrong[:3], [])


@pytest.fixture(scope="module")
def gate(module_rig):
    return Node(module_rig, "gateway", "gate").start()


@pytest.fixture(scope="module")
def model(gate):
    return Model(gate, random.Random(SEED))


def random_buckets(chance):
    return chance.choice(["15m", "1h", "1d"]), chance.choice(ZONES)


def test_levels_hold(gate, model):
    chance = random.Random(SEED)
    for _ in range(20):
        (formula, seconds), buckets = model.level(chance, 3), random_buckets(chance)
        aggregate = chance.choice(["mean", "mean", "min", "max", "integral"])
        agrees(gate, model, formula, model.by_bucket(seconds, *buckets, aggregate), *buckets, aggregate)
        rows = gate.sql(f"SELECT time / {US}, value FROM f WHERE time < {SECONDS.stop * US}")
        times = {at for name in LEVELS if name in formula for at in model.readings[name].index}
        same(f"times of {formula}", sorted(at for at, _ in rows), sorted(times & set(seconds.dropna().index)))
        expect(numpy.allclose([value for _, value in rows], seconds[[at for at, _ in rows]]), formula)
        newest = gate.sql(f"SELECT time, value FROM f WHERE time = {max(times) * US}")
        same(f"latest of {formula}", gate.sql("SELECT time, value FROM f('latest') UNION SELECT time, value FROM latest('f')"),
             newest)


def test_increases_and_amounts_add_up_in_any_bucket(gate, model):
    chance = random.Random(SEED)
    for _ in range(20):
        (formula, seconds), buckets = model.flow(chance, 3, chance.choice(["15m", "1h", "1d"])), random_buckets(chance)
        agrees(gate, model, formula, model.by_bucket(seconds, *buckets, "sum"), *buckets, "auto")
    seconds = (model.field("rain.mm") - model.field("snow.mm")) * model.field("price.eur")
    agrees(gate, model, "(rain.mm - snow.mm) * price.eur", model.by_bucket(seconds, "1h", "UTC", "sum"), "1h", "UTC", "auto")


@pytest.mark.parametrize("zone", ZONES)
def test_other_formulas_of_increases_count_by_their_period(gate, model, zone):
    def total(seconds, period):
        return seconds.groupby(model.starts[period, zone]).sum(min_count=1)

    def by_day(periods, aggregate):
        return model.by_bucket(periods.reindex(SECONDS), "1d", zone, aggregate)

    meter, solar, price = map(model.field, ("meter.kwh", "solar.kwh", "price.eur"))
    for formula, wanted, aggregate in [
        ("increase(meter.kwh, 1d) * price.eur + 0.5", by_day(total(meter * price, "1d") + 0.5, "sum"), "auto"),
        ("max(increase(meter.kwh, 1h) - increase(solar.kwh, 1h), 0)",
         by_day(total(meter - solar, "1h").clip(0), "sum"), "auto"),
        ("increase(meter.kwh, 1h) * 2", by_day(total(meter * 2, "1h"), "max"), "max"),
        ("increase(solar.kwh, 1d) / increase(meter.kwh, 1d)",
         by_day(total(solar + 0 * meter, "1d") / total(meter + 0 * solar, "1d"), "mean"), "auto"),
    ]:
        agrees(gate, model, formula, wanted, "1d", zone, aggregate)


def test_a_value_reads_other_values_and_keeps_its_zone(gate, model):
    zone, meter, price = "Europe/Berlin", model.field("meter.kwh"), model.field("price.eur")
    gate.dunlin("formula", "add", "tariff", "price.eur * 1.19")
    same("saved", gate.ask("/v1/formulas/cost", {"formula": "increase(meter.kwh, 1d) * tariff.value", "timezone": zone},
                           method="PUT")["formula"], "increase(meter.kwh, 1d) * tariff.value in " + zone)
    wanted = model.by_bucket(meter * price * 1.19, "1d", zone, "sum")
    agrees(gate, model, "cost.value / 100", {at: each / 100 for at, each in wanted.items()}, "1d", zone, "auto")
    long_day = round(wanted[BEGIN + 2 * DAY - 2 * HOUR], 3)
    for table in "cost", "cost('1d')":
        same(table, gate.sql(f"SELECT round(value, 3) FROM {table} WHERE date(time) = '2025-10-26'"), [[long_day]])
    expect(f"2025-10-26 00:00:00,gate,{int(long_day)}" in gate.dunlin("reading", "export", "cost", "--every", "1d"), "export")
    same("a condition with OR", gate.sql("SELECT count(*) FROM cost WHERE time = '2025-10-25' OR time > '2025-10-26' "
                                         "AND time < '2025-10-29'"), [[3]])
    for name, formula, advice in [
        ("tariff", "cost.value * 2", "would read itself"), ("grid", "price.eur * 2", "a stream has the name"),
        ("nodes", "price.eur * 2", "has the name"), ("Big", "price.eur * 2", "small letters"),
        ("x", "price.eur > 2", "no comparison"), ("x", "price.euro * 2", "did you mean"),
        ("x", "increase(meter.kwh, 1h) + sum(rain.mm, 1d)", "same duration"),
        ("x", "max(increase(meter.kwh, 1d), 1) * price.eur", "may change within"),
    ]:
        with pytest.raises(Refused, match=advice):
            gate.ask(f"/v1/formulas/{name}", {"formula": formula}, method="PUT")
    gate.dunlin("formula", "remove", "tariff")
    with pytest.raises(Refused, match="in the formula of cost, no stream has the field tariff.value"):
        gate.sql("SELECT * FROM cost")
    expect("tariff.value" in gate.dunlin("formula", "list"), "the list lacks the problem")


def test_an_answer_says_what_is_partial_or_spread(gate):
    start = BEGIN + 30 * DAY
    gate.write("".join(f"base w=500 {at * US}\n" for at in range(start, start + 4 * DAY, 60)) +
               "".join(f"late w=100 {at * US}\n" for at in range(start + 12 * HOUR, start + 2 * DAY, 60)) +
               "".join(f"away kwh={h / 2} {(start + h * HOUR) * US}\n" for h in range(240) if not 48 < h < 200) +
               "".join(f"sun kwh={h // 24 * 11 + h % 24} {(start + h * HOUR) * US}\n" for h in range(240) if h % 24 <= 10))

    def day(stream, number, **more):
        at = (start + number * DAY) * US
        answer = gate.ask("/v1/series?" + urlencode({"stream": stream, "bucket": "1d", "values": "auto", "from": at, "to": at, **more}))
        return [round(row[4], 6) for row in answer["rows"]], warnings_in(answer)
    gate.rig.eventually(lambda: expect(day("sun", 8, values="increase")[0], "not stored"))
    for stream, number, more, values, warning in [
        ("=base.w + late.w", 0, {}, [600], "only a part"), ("=base.w + late.w", 1, {}, [600], ""),
        ("=base.w + late.w", 3, {}, [], ""), ("=base.w + late.w", 3, {"hold": "3d"}, [600], ""),
        ("=base.w + ifnull(late.w, 0)", 0, {}, [550], ""), ("=base.w + ifnull(late.w, 0)", 3, {}, [500], ""),
        ("=increase(away.kwh, 1d) + 1", 1, {"bucket": "1h"}, [13], "divide these periods"),
        ("=increase(away.kwh, 1h) * 2", 4, {}, [24], "long pause"), ("away", 4, {"values": "increase"}, [12], "long pause"),
        ("away", 1, {"values": "increase"}, [12], ""), ("sun", 3, {"values": "increase"}, [11], ""),
    ]:
        found, said = day(stream, number, **more)
        same(f"{stream} on day {number}", (found, warning in said if warning else said), (values, bool(warning) or ""))


@pytest.mark.long  # without optimisation, a busy machine needs more than a query's five seconds
def test_many_readings_are_read_in_windows(gate):
    start, count = BEGIN + 60 * DAY, 700_000
    for first in range(0, count, 50_000):
        gate.write("".join(f"fast a={n % 7}i,b={n % 11}i {(start + n) * US}\n" for n in range(first, first + 50_000)))
    gate.rig.eventually(lambda: same("stored", gate.sql("SELECT a FROM fast('all', 'count')"), [[count]]))
    (found, area), = gate.sql(f"SELECT count, integral FROM series('=fast.a * fast.b', 'value', '') WHERE time < {(start + count) * US}")
    same("readings and integral", (found, round(area * HOUR)), (count, sum(n % 7 * (n % 11) for n in range(count))))


def test_a_customer_computes_only_with_her_own_devices(rig):
    port = rig.free_port()
    rig.start_open_broker(port)
    gate, shop, other = (Node(rig, role, name, f'broker.url = "mqtt://127.0.0.1:{port}"\n').start()
                         for role, name in (("gateway", "hq"), ("agent", "shop"), ("agent", "other")))
    shop.write(f"oven w=1 {BEGIN * US}\n")
    other.write(f"oven w=5 {BEGIN * US}\nsecret w=7 {BEGIN * US}\n")
    rig.eventually(lambda: same("stored", gate.sql("SELECT count(*) FROM samples WHERE field = 'w'"), [[3]]))
    gate.dunlin("formula", "add", "twice", "oven.w * 2", "--unit", "W")
    gate.dunlin("formula", "add", "mixed", "oven.w + secret.w")
    rig.eventually(gate.dunlin, "label", "add", "shop", "bakery")
    bea = Client(gate.port, {"Authorization": "Bearer " + gate.dunlin("token", "add", "bea", "--read", "--label", "bakery")})
    for table in "twice", "twice('1d')", "twice('latest')", "latest('=oven.w * 2')":
        rig.eventually(lambda: same(table, bea.sql(f"SELECT device, value FROM {table}"), [["shop", 2]]))
    same("her values", [(each["name"], each["formula"]) for each in bea.records("/v1/formulas")], [("twice", None)])
    same("the unit", [each["unit"] for each in bea.records("/v1/metadata")], ["W"])
    with pytest.raises(Refused, match="no table called mixed"):
        bea.sql("SELECT * FROM mixed")
    with pytest.raises(Refused, match="no stream has the field secret.w"):
        bea.sql("SELECT * FROM latest('=secret.w * 1')")


def test_after_retention_sums_stay_exact_and_products_warn(rig):
    pack, chance = rig.folder / "pack", random.Random(SEED)
    gate = Node(rig, "gateway", "old").start(DUNLIN_TEST_PACK_FILE=str(pack))
    model = Model(gate, chance)
    gate.stop()
    gate.configure('[[track]]\nname = "samples"\nmax_bytes = 1\n')
    gate.start(DUNLIN_TEST_PACK_FILE=str(pack))
    pack.touch()
    rig.eventually(lambda: same("readings", gate.sql("SELECT count(*) FROM samples WHERE stream NOT GLOB '@*'"), [[0]]))
    compared = 0
    for _ in range(8):
        buckets = chance.choice(["1h", "1d"]), chance.choice(ZONES[:2])
        for (formula, seconds), aggregate in ((model.level(chance, 3, True), chance.choice(["mean", "integral"])),
                                              (model.flow(chance, 3, "1h", True), "sum")):
            wanted = model.by_bucket(seconds, *buckets, aggregate)
            # The hour in which a field begins has lost the order of its values.
            begun = max(values.index[0] for values in model.readings.values())
            gate.dunlin("formula", "add", "f", formula)
            edges = [int(at) for at in model.starts[buckets].unique() if at > begun]
            # Whether a value holds through a long pause is an estimate now.
            exact = [at for at, end in zip(edges, edges[1:])
                     if not any(model.pauses_in(name, at, end) for name in LEVELS if name in formula)]
            compared += len(exact) * (aggregate != "sum")
            for route, found, warnings, error in by_routes(gate, "f", *buckets, aggregate, edges[0], edges[-1]):
                expect(numpy.allclose([found.get(at, 0) for at in exact], [wanted[at] for at in exact],
                                      max(error, 1e-7), 1e-5), f"{route}: {aggregate} of {formula} by {buckets}, seed {SEED}")
                expect("Retention" not in str(warnings), warnings)
    expect(compared > 24, "the levels have pauses in nearly all buckets")
    seconds = model.field("grid.w") * 1.8 + 32
    answer = gate.ask("/v1/sql", {"sql": "SELECT max(max) FROM series('=grid.w * 1.8 + 32', 'value', '1d')"
                                         f" WHERE time < {SECONDS.stop * US}"})
    same("maximum", (answer["rows"], "Retention" in str(answer)), ([[seconds.max()]], False))
    for formula in "grid.w * price.eur", "max(grid.w, 50)", "increase(meter.kwh, 1h) * price.eur":
        answer = gate.ask("/v1/series?" + urlencode({"stream": "=" + formula, "bucket": "1d", "values": "auto"}))
        expect(answer["rows"] and "only hourly rollups" in str(answer["completeness"]), formula)
