"""Prints a random test of regular, irregular and dying sensors, with the answers of a model in pandas.

usage: python3 -m tests.system.queries.sensors SEED
"""
import random
import sys

import pandas

from tests.system.queries.times import SECOND, buckets, iso, parse_time

MINUTE, HOUR, DAY, SLOT = 60, 3600, 86400, 180
BEGIN = parse_time("2024-10-26T00:00") // SECOND  # the clocks of Berlin change during the next night
SECONDS = pandas.RangeIndex(BEGIN, BEGIN + 3 * DAY)


def silences(values, now, second=1):
    """Returns when values stop holding before the next one, by the times of these values.

    `values` has a time for each value. This is the rule of docs/reference/sql.md, "Holding".
    """
    times, slot = values.index.to_series(), SLOT * second
    pauses = times.shift(-1, fill_value=now) - times
    ends = {}
    for place in (pauses > 20 * MINUTE * second).to_numpy().nonzero()[0]:
        at, value, before = times.iloc[place], values.iloc[place], values.iloc[max(place - 1, 0)]
        rests = value != before if isinstance(value, str) else (
            value == 0 or 5 * abs(value) <= abs(before) or (before, value) == (0, 1))
        steps = (times.iloc[:place + 1] // slot).drop_duplicates().diff().dropna().tail(14).sort_values()
        if rests or len(steps) < (4 if (steps == 1).all() else 10):
            continue
        usual, equal = int(steps.quantile(interpolation="lower")), steps + 1 + steps // 10
        is_regular = (steps.shift(-9) <= equal).any() or (usual <= equal.min() and steps.max() <= 4 * usual)
        if is_regular and pauses.iloc[place] > 5 * usual * slot:
            ends[int(at)] = int(at // slot + usual) * slot
    return ends


def regular(chance, period, dies):
    """Returns readings by their second, and the times after which the sensor is silent."""
    readings, last = {}, []
    at, length = BEGIN + chance.randrange(HOUR), max(3, min(500 * period // HOUR, 14))
    for _ in range(2 if dies else 1):
        end = (at // HOUR + length) * HOUR + chance.randrange(20, 30) * MINUTE if dies else SECONDS.stop + HOUR
        for due in range(at, end, period):
            if chance.random() > 0.03 or due + period >= end:
                readings[due + chance.randrange(period // 20 + 1)] = chance.randrange(2000, 9000) / 10
        last.append(max(readings))
        at = end + chance.randrange(4 * HOUR, 14 * HOUR)
    return readings, last


def machine(chance):
    """Reports often while it runs, and then once more that it is off or on standby."""
    readings, at = {}, BEGIN + chance.randrange(HOUR)
    while at < SECONDS.stop:
        for _ in range(chance.choice([5, 30, 200])):
            readings[at] = chance.randrange(900, 2000)
            at += chance.randrange(2, 30)
        readings[at] = chance.choice([0, 0.5, 3])
        at += chance.randrange(20 * MINUTE, 12 * HOUR)
    return readings, []


def dial(chance):
    """Somebody turns it now and then, in several steps."""
    readings, at = {}, BEGIN + chance.randrange(HOUR)
    while at < SECONDS.stop - DAY:
        for _ in range(chance.randrange(1, 15)):
            at += 1
            readings[at] = chance.randrange(160, 250) / 10
        at += int(2 * MINUTE * 250 ** chance.random())
    return readings, []


def by_second(values, ends, shift=0):
    """Returns what holds in each second, if each of `ends` moves by `shift`."""
    gaps = pandas.Series(float("nan"), [max(at + 1, end + shift) for at, end in ends.items()], float)
    return pandas.concat([values, gaps]).sort_index().reindex(SECONDS, method="ffill")


def answer(name, group, start, end):
    held = pandas.concat([each.loc[start:end - 1] for each in group]).dropna()
    return None if held.empty else held.sum() / HOUR if name == "integral" else held.mean()


def generate(seed):
    chance, stream = random.Random(seed), f"sensors{seed}"
    sensors = {"fast": regular(chance, chance.choice([20, 30, 60]), True),
               "slow": regular(chance, chance.choice([300, 600, 900]), True),
               "lives": regular(chance, chance.choice([600, 1800]), False),
               "machine": machine(chance), "dial": dial(chance)}
    lines, values, held = [f"case Sensors {seed}", "load"], {}, {}
    for sensor, (readings, last) in sensors.items():
        lines += [f"  {iso(at * SECOND)} {stream},sensor={sensor} w={float(w)}" for at, w in readings.items()]
        values[sensor] = pandas.Series(readings, dtype=float)
        ends = silences(values[sensor], SECONDS.stop + 100 * DAY)
        assert list(ends) == last, f"the rule misjudges the sensor {sensor} of the seed {seed}"
        # After retention, the start of a silence is known only to a slot.
        held[sensor] = [by_second(values[sensor], ends, shift) for shift in (0, -SLOT, SLOT)]

    def ask(name, every, span=None, zone=None, joins=False, only=None):
        options = {"every": every, "zone": zone, "from": span and iso(span[0] * SECOND),
                   "to": span and iso(span[1] * SECOND)}
        lines.append(" ".join([f"query {name} {stream}.w" + (f"{{sensor={only}}}" if only else ""),
                               *(f"{key}={value}" for key, value in options.items() if value),
                               *["by="] * joins]))
        first, last = span or (BEGIN, values[only].index[-1] + 1)
        edges = list(buckets(first * SECOND, last * SECOND, every, zone)) if every else [
            (first * SECOND, last * SECOND)]
        groups = {"": list(held)} if joins else {f"sensor={each}": [each] for each in ([only] if only else held)}
        lines.extend(["  expired"] * (every != "20m"))
        for label, group in groups.items():
            for start, end in edges:
                found = [answer(name, [held[each][n] for each in group], start // SECOND, end // SECOND)
                         for n in range(3)]
                row = " ".join(filter(None, [every and iso(start), label]))
                if found[0] is not None:
                    lines.append(f"  {row} {float(found[0])}")
                if found[0] is not None and every != "20m":
                    lines.append(f"  expired {row} {float(min(found))}..{float(max(found))}")

    def some_hours(most):
        start = BEGIN + chance.randrange(48) * HOUR
        return start, start + chance.randrange(1, most) * HOUR

    for name in ("auto", "auto", "integral", "time_mean"):
        ask(name, "1h", some_hours(24))
        ask(name, None, some_hours(24))
    ask("auto", "1h", (BEGIN, SECONDS.stop))
    ask("auto", "1d", (BEGIN, BEGIN + 2 * DAY - 2 * HOUR), "Europe/Berlin")
    ask("integral", "1d", (BEGIN, SECONDS.stop))
    ask("auto", "20m", some_hours(12))
    ask("auto", "20m", some_hours(12), joins=True)
    ask("auto", "1h", only="dial")
    ask("auto", "1h", only="fast")
    return "\n".join(lines)


if __name__ == "__main__":
    print(generate(int(sys.argv[1])))
