"""Computes answers as docs/reference/sql.md defines them, without regard for speed.

A series is a list of (time, value), by time and then in the order of writing.
"""
import itertools
import math
import statistics

import pandas

from tests.system.queries.sensors import silences
from tests.system.queries.times import DAY, HOUR, SECOND


def as_number(value):
    """Returns what a stored value means in a field that has had numbers."""
    try:
        return float(value) if math.isfinite(float(value)) else None
    except ValueError:
        return None


def is_outlier(a, b, c):
    """Judges a counter's number b by the last accepted number a and the next number c."""
    dip = b < 0.9 * a and c <= 2 * a
    spike = c < 0.9 * b and (c <= 2 * a or b >= 100 * c)
    return (b < 0 < a and c >= 0) or (c > 0 and c >= 0.9 * a and (dip or spike))


def without_outliers(series):
    """Returns the accepted values of a counter, each with the value that follows it."""
    accepted = []
    for n, (at, value) in enumerate(series):
        later = series[n + 1][1] if n + 1 < len(series) else None
        if n == 0 or later is None or not is_outlier(accepted[-1][1], value, later):
            accepted.append((at, value, later))
    return accepted


def is_reset(a, b):
    return 0 <= b < 0.9 * a


def is_far_off(level, value):
    return level > 0 and min(level, value) < 0.9 * max(level, value) and (value <= 0 or abs(level - value) >= 10)


def excursions(times, values):
    """Yields the places at which a counter goes far off for several equal values, and comes back."""
    for n in range(1, len(values)):
        level, off = values[n - 1], values[n]
        if is_far_off(level, off):
            end = next((m for m in range(n, len(values)) if values[m] != off), n)
            back = values[end]
            if (end - n > 1 and abs(back - level) <= level / 10 and (back != level or level >= 3)
                    and is_far_off(back, off) and times[end] - times[n - 1] <= 3 * DAY):
                yield n, end


def detours(times, values, away):
    """Yields the places at which up to five values are far off, unless they are one of the excursions `away`."""
    end = 0
    for n in range(1, len(values)):
        level = values[n - 1]
        m = next((m for m in range(n, min(n + 6, len(values))) if not is_far_off(level, values[m])), n)
        back = values[m]
        if (end < n < m and n not in away and abs(back - level) <= level / 10 and (back != level or level >= 3)
                and is_far_off(back, values[m - 1]) and times[m] - times[n - 1] <= 3 * DAY):
            end = m
            yield n, end


def totals_of_counter(series):
    """Returns how much a counter has counted up to each accepted value. It must span under a week."""
    times, values, later = zip(*without_outliers(series))
    steps = [0] + [b if is_reset(a, b) else b - a for a, b in zip(values, values[1:])]
    large = {n for n in range(1, len(steps))
             if abs(steps[n]) >= 10 and abs(values[n] - values[n - 1]) >= abs(values[n - 1]) / 100}
    usual, away = list(steps), dict(excursions(times, values))
    for n in large:
        usual[n] = 0 if is_reset(values[n - 1], values[n]) else abs(steps[n])
    for n in [*away, *away.values()]:
        usual[n] = 0
    short, lost = dict(detours(times, values, away)), {}
    calm = [0 if any(n <= m <= end for n, end in short.items()) else step for m, step in enumerate(usual)]
    for n, end in short.items():
        length, others = times[end] - times[n - 1], len(short) - 1 + sum(not n <= m <= end for m in away)
        brief = length <= HOUR and 10 * length * others < times[-1] - times[0] - length
        if sum(calm[:n]) < values[n - 1] / 2 and (others <= 2 or brief):
            lost |= dict.fromkeys(range(n, end), 0) | {end: values[end] - values[n - 1]}
            usual[n:end + 1] = calm[n:end + 1]
    dropouts = {n: end for n, end in away.items() if times[end] - times[n - 1] <= HOUR or (
        sum(usual[:n]) < values[n - 1] / 2 and (sum(usual[:n]) > 0 or sum(usual[end:]) > 0 or len(away) == 1))}
    mended = dict.fromkeys(dropouts, 0) | {end: values[end] - values[n - 1] for n, end in dropouts.items()}
    mended |= lost
    for n in large - mended.keys():
        size, pause = abs(steps[n]), times[n] - times[n - 1]
        if n < 2 or later[n] is None or 100 * max(abs(values[n - 1] - values[n - 2]), abs(later[n] - values[n])) > size:
            continue
        sides = [(sum(usual[:n]), times[n - 1] - times[0]), (sum(usual[n + 1:]), times[-1] - times[n])]
        pace = max([0] + [amount / length for amount, length in sides if length])
        if is_reset(values[n - 1], values[n]):
            exchanged = 0 < pace * 100 < size / max(pause, 1)
        else:
            exchanged = (sides[0][0] > 0 and sides[0][1] + sides[1][1] >= 3 * HOUR
                         and size > pace * max(500 * pause, 30 * DAY))
        if exchanged:
            mended[n] = 0
    return list(zip(times, itertools.accumulate(mended.get(n, step) for n, step in enumerate(steps))))


def percentile(numbers, percent):
    numbers, place = sorted(numbers), percent / 100 * (len(numbers) - 1)
    low, high = numbers[math.floor(place)], numbers[math.ceil(place)]
    return low + (high - low) * (place % 1)


def circular_mean(degrees):
    y, x = (statistics.fmean(part(math.radians(each)) for each in degrees)
            for part in (math.sin, math.cos))
    return round(math.degrees(math.atan2(y, x)), 10) % 360 if math.hypot(x, y) > 1e-9 else None


OF_VALUES = {
    "count": len, "mean": statistics.fmean, "min": min, "max": max, "sum": math.fsum,
    "first": lambda values: values[0], "last": lambda values: values[-1],
    "median": statistics.median, "percentile(90)": lambda numbers: percentile(numbers, 90),
    "stddev": lambda numbers: statistics.stdev(numbers) if numbers[1:] else None,
    "circular_mean": circular_mean,
}


class Held(list):
    """A series whose values end when a regular sensor falls silent, unless a query has `hold`."""

    def __init__(self, series):
        super().__init__(series)
        values = pandas.Series([value for _, value in series], [at for at, _ in series])
        self.silences = silences(values, 2**60, SECOND)


def end_of(series, at, hold):
    """Returns until when the value of a time holds at most."""
    return getattr(series, "silences", {}).get(at, math.inf) if hold == math.inf else at + hold


def value_at(series, at, hold):
    earlier = [each for each in series if each[0] <= at]
    return earlier[-1][1] if earlier and at < end_of(series, earlier[-1][0], hold) else None


def filled(series, at, fill, hold):
    if fill == "previous":
        return value_at(series, at, hold)
    for (t0, v0), (t1, v1) in zip(series, series[1:]):
        if fill == "linear" and t0 < at < t1 and t1 - t0 <= hold:
            return v0 + (v1 - v0) * (at - t0) / (t1 - t0)
    return None


def counter(name, series, start, end, fill, hold):
    """Returns the increase or the rate of totals_of_counter()."""
    steps, seconds = [], 0
    for (t0, v0), (t1, v1) in zip(series, series[1:]):
        if t1 < start or t0 > end:
            continue
        share = start < t1 <= end if t0 < t1 else start <= t1 < end
        if 0 < t1 - t0 <= hold:
            share = (min(t1, end) - max(t0, start)) / (t1 - t0)
        if share > 0:
            steps.append(share * (v1 - v0))
            seconds += share * (t1 - t0) / SECOND
    if name == "rate":
        return math.fsum(steps) / seconds if seconds else None
    return math.fsum(steps) if steps else None


def held(series, start, end, hold):
    """Yields each value with the seconds for which it holds within a bucket."""
    for (at, value), (following, _) in zip(series, series[1:] + [(end, None)]):
        if at < end and (length := min(following, end_of(series, at, hold), end) - max(at, start)) > 0:
            yield value, length / SECOND


def episodes(instants, begins, ends):
    """Returns the start and the end of each alert, given the new values of each instant."""
    newest, found = {}, []
    for at, values in instants:
        newest.update(values)
        firing = found and found[-1][1] is None
        if not firing and begins(newest):
            found.append([at, None])
        elif firing and ends(newest) and not begins(newest):
            found[-1][1] = at
    return found


def aggregate(name, group, start, end, fill, hold):
    """Returns the aggregate of some series in one bucket, or None."""
    if name in ("increase", "rate"):
        parts = [counter(name, series, start, end, fill, hold) for series in group]
        parts = [part for part in parts if part is not None]
        return math.fsum(parts) if parts else None
    if name in OF_VALUES:
        joined = sorted(sum(group, []), key=lambda each: each[0])
        if values := [value for at, value in joined if start <= at < end]:
            return OF_VALUES[name](values)
        if not fill or name == "sum":
            return None
        return 0 if name == "count" else filled(joined, start, fill, hold)
    spans = [span for series in group for span in held(series, start, end, hold)]
    if not spans:
        return None
    if name.startswith("duration"):
        return math.fsum(seconds for value, seconds in spans
                         if name in ("duration", f"duration({value})"))
    area = math.fsum(value * seconds for value, seconds in spans)
    return area / {"integral": 3600, "time_mean": math.fsum(each[1] for each in spans)}[name]


# ---- after retention ----

def by_hour(series):
    hours = {}
    for at, value in series:
        hours.setdefault(at - at % HOUR, []).append((at, value))
    return hours


def after_hour(edge, hours):
    """Moves an edge that cuts one of some expired hours to the end of that hour."""
    start = edge - edge % HOUR
    return start + HOUR if edge > start and start in hours else edge


def expired_aggregate(name, group, hours, start, end, fill, hold):
    """Returns the least and the greatest result that rollups may give. `hours` has by_hour() of each
    series. An hour counts in the bucket that holds its start."""
    edges = [(after_hour(start, each), after_hour(end, each)) for each in hours]
    if name in OF_VALUES:
        joined = sorted((each for series, (a, b) in zip(group, edges) for each in series
                         if a <= each[0] < b), key=lambda each: each[0])
        if joined:
            return (OF_VALUES[name]([value for _, value in joined]),) * 2
        reached = [at for series, (a, _) in zip(group, edges) for at, _ in series if start <= at < a]
        start = max(reached) + 1 if reached else start
        return (aggregate(name, group, start, start, fill, hold),) * 2

    def total(function):
        parts = [aggregate(function, [series], a, b, fill, hold)
                 for series, (a, b) in zip(group, edges) if a < b]
        parts = [part for part in parts if part is not None]
        return math.fsum(parts) if parts else None

    value = total("integral" if name == "time_mean" else name)
    if value is None or name in ("increase", "rate"):
        return value, value
    # Rollups know only the longest pause of an hour, so `hold` makes that hour an estimate.
    vague = [values for each in hours for hour, values in each.items() if start <= hour < end
             and any(b[0] - a[0] > hold for a, b in zip(values, values[1:]))]
    if name.startswith("duration"):
        return value - 3600 * len(vague), value + 3600 * len(vague)
    slack = sum(2 * max(abs(number) for _, number in values) for values in vague)
    if name == "integral":
        return value - slack, value + slack
    if not vague:
        return (value * 3600 / total("duration"),) * 2
    numbers = [number for series, (a, b) in zip(group, edges) for number, _ in held(series, a, b, hold)]
    numbers += [number for values in vague for _, number in values]
    return min(numbers), max(numbers)


def is_covered(start, end, hours, range_start):
    """Returns whether an expired hour stands for a shorter bucket, which then gets no fill."""
    hour = start - start % HOUR
    if end > hour + HOUR:
        return False
    return any(hour + HOUR in each if hour < range_start else start > hour and hour in each
               for each in hours)


def is_state(value):
    return isinstance(value, str) or value in range(16)


def chart_points(hour, values):
    """Returns the raw values that InfluxQL shows for an expired hour."""
    changes = [b for a, b in zip(values, values[1:]) if a[1] != b[1]]
    if isinstance(values[0][1], str) or (
            len(changes) <= 12 and all(value in range(16) for _, value in values)):
        return [values[0], *changes]
    return [(hour, statistics.fmean(value for _, value in values))]
