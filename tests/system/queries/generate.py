"""Prints a random test, with the answers of model.py.

usage: python3 -m tests.system.queries.generate SEED
"""
import json
import math
import random
import sys

from tests.system.queries import model
from tests.system.queries.times import DAY, HOUR, MINUTE, SECOND, buckets, duration, iso, parse_time

ROOMS = ("hall", "shed", "")
QUESTIONS = ([(name, "level") for name in (*model.OF_VALUES, "time_mean", "integral", "duration")]
             + [(name, "total") for name in ("increase",) * 5 + ("rate", "rate", "mean", "last")]
             + [(name, "state") for name in ("count", "last", "duration(open)")])
KINDS = {"total": ("counter", "increase"), "state": ("state", "last")}


class Generator:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.pick = lambda *choices: self.random.choice(choices)
        self.stream, self.lines = f"random{seed}", [f"case Seed {seed}"]
        # A dense series gets summaries, and a long one gets several chunks.
        shapes = [(4600, 20 * SECOND), (120, 30 * MINUTE), (1000, 30 * SECOND)]
        self.size, self.step = shapes[seed % 3]
        self.points, self.has_words = seed % 4 == 2, seed % 5 in (1, 2)
        self.typed = not self.points and not self.has_words and self.chance(0.6)
        self.lateness = self.pick(0, 2, 10) / self.size
        # Readers may pass over the summaries of chunks with repeated times or with outliers.
        self.repeats, self.glitches = self.pick(0, 0.03), self.pick(0.02, 0.2)
        # The clocks of Berlin change during the next night.
        self.start = self.end = parse_time(self.pick("2024-10-26T17:00", "2024-03-30T17:00"))
        self.stored = {}  # the readings by their identity, in the order of writing

    def chance(self, share):
        return self.random.random() < share

    def make_series(self, device, room, size, offset):
        """Yields readings. The offset keeps the times of different series apart."""
        at, total = self.start + offset, self.pick(3, 8000)
        off_until, off_value = 0, 0
        for n in range(size):
            at += self.pick(1, 1, 1, 1, 2) * self.step if self.chance(1 - self.repeats) else 0
            at += self.pick(1, 2, 5) * HOUR if self.chance(3 / size) else 0
            total = max(0, total + self.pick(0, 0.25, 0.5, 1, 2) - self.chance(0.02))
            total = self.pick(0, 1, total // 2) if self.chance(2 / size) else total
            total += 5000 if self.chance(0.5 / size) else 0  # a new meter
            if self.chance(2 / size):
                off_until, off_value = n + self.pick(2, 3, size // 40 + 2), self.pick(0.0, 0.0, 65535.0)
            fields = {"total": off_value if n < off_until else float(total),
                      "level": self.random.randrange(-500, 3600) / 10,
                      "state": self.pick("open", "shut", "stuck")}
            at_edge = (at + self.step) % HOUR <= self.step
            if self.chance(self.glitches * (1 if at_edge else 20 / size)):
                fields["total"] = float(self.pick(0, total // 3, total * 3 + 50))
            for name, share in (("total", 0.9), ("level", 0.8), ("state", 0.15)):
                if n and not self.chance(share):
                    del fields[name]
                elif n and name != "state" and self.has_words and self.chance(4 / size):
                    fields[name] = self.pick("unavailable", str(fields[name]))
            self.end = max(self.end, at)
            if fields:
                yield {"device": device, "room": room, "time": at, "fields": fields}

    def load(self, device, readings):
        types = " total=decimal(2):kWh level=decimal(1) state=text" if self.typed else ""
        self.lines.append(f"load on={device}{' points' if self.points else types}")
        for each in readings:
            fields = " ".join(f"{key}={json.dumps(value)}" for key, value in each["fields"].items())
            tag = each["room"] and f",room={each['room']}"
            self.lines.append(f"  {iso(each['time'])} {self.stream}{tag} {fields}")
            key = (device, each["room"], each["time"]) if self.points else len(self.lines)
            self.stored.setdefault(key, {**each, "fields": {}})["fields"].update(each["fields"])

    def write(self):
        sensors = [("agent", "hall"), ("agent", "shed"), ("gateway", self.pick(*ROOMS))]
        readings = [each for n, sensor in enumerate(sensors) for each in
                    self.make_series(*sensor, min(self.size, 150) if n else self.size, n * SECOND)]
        readings.sort(key=lambda each: each["time"])
        batches = [[] for _ in range(6)]
        for n, reading in enumerate(readings):
            due = n * len(batches) // len(readings)
            if self.chance(self.lateness):  # late or repeated
                self.pick(*batches[due:]).append(reading)
                if self.chance(0.6):
                    continue
            batches[due].append(reading)
        if self.has_words:  # a node stores such texts only until the field has had a number
            first = batches[0].pop(0)
            first["fields"] = {name: str(value) for name, value in first["fields"].items()}
            self.load(first["device"], [first])
        for n, batch in enumerate(batches):
            for device in ("agent", "gateway"):
                if own := [each for each in batch if each["device"] == device]:
                    self.load(device, own)
            if n == 3 and not self.points and self.chance(0.3):
                self.correct()
        for _ in range(self.pick(0, 1, 2)):
            self.correct()

    def some_time(self):
        unit = self.pick(1, self.step, HOUR)
        return self.random.randrange(self.start - HOUR, self.end + HOUR) // unit * unit

    def correct(self):
        start = self.some_time()
        end = start + self.pick(10 * MINUTE, 3 * HOUR)
        where, selects = self.pick(
            (f"room = 'hall' AND time >= @{iso(start)} AND time < @{iso(end)}",
             lambda each: each["room"] == "hall" and start <= each["time"] < end),
            ("level > 355",
             lambda each: (model.as_number(each["fields"].get("level", 0)) or 0) > 355))
        action = self.pick("DELETE FROM {}", "UPDATE {} SET total = NULL",
                           "UPDATE {} SET level = level - 8")
        self.lines.append(f"correct {action.format(self.stream)} WHERE {where}")
        if self.chance(0.2):
            return self.lines.append("correct undo")
        for fields in [each["fields"] for each in self.stored.values() if selects(each)]:
            if "DELETE" in action:
                fields.clear()
            elif "total" in action:
                fields.pop("total", None)
            elif (level := model.as_number(fields.pop("level", ""))) is not None:
                fields["level"] = round(level - 8, 1)

    def groups(self, field, selector=None, by=None):
        """Returns the series of each group, by the group's label."""
        series, groups = {}, {}
        for each in sorted(self.stored.values(), key=lambda each: each["time"]):
            value = each["fields"].get(field)
            value = value if value is None or field == "state" else model.as_number(value)
            tags = (("device", each["device"]), ("room", each["room"]))
            if value is not None and (not selector or tuple(selector.split("=")) in tags):
                series.setdefault(tags, []).append((each["time"], value))
        for tags, values in sorted(series.items()):
            label = ",".join(f"{key}={value}" for key, value in tags if value and by in (None, key))
            groups.setdefault(label, []).append(values)
        return groups

    def query(self, name, field, selector=None, options=None):
        given = [f"{key}={value}" for key, value in (options or {}).items() if value is not None]
        subject = f"{self.stream}.{field}" + (f"{{{selector}}}" if selector else "")
        self.lines.append(" ".join(["query", name, subject, *given]))

    def row(self, at, label, value):
        self.lines.append("  " + " ".join(filter(None, [at and iso(at), label, json.dumps(value)])))

    def expired_row(self, at, label, low, high):
        value = json.dumps(low) if low == high else f"{low}..{high}"
        self.lines.append("  expired " + " ".join(filter(None, [at and iso(at), label, value])))

    def ask_aggregate(self, name, field, auto=False, steps=False):
        """With `steps`, it asks as a chart of states does."""
        is_counter = name in ("increase", "rate")
        holds = not is_counter and name not in model.OF_VALUES
        every = self.pick(None, None, "20m", "1h", "1h", "6h", "1d", self.pick("1w", "1mo"))
        every = "20m" if steps else every
        zone = every and self.pick(None, None, "Europe/Berlin", "Asia/Kolkata")
        selector = self.pick(None, None, "room=hall", "device=agent")
        by = self.pick(None, None, None, "room", "device", "")
        selector, by = ("room=hall", None) if steps else (selector, by)
        groups = self.groups(field, selector, by)
        bounded = holds or every in ("20m", "1h") or self.chance(0.6)
        start, end = self.start - DAY, self.end + DAY
        if bounded:
            start, end = sorted((self.some_time(), self.some_time()))
            end = min(end, start + {"20m": 6 * HOUR, "1h": DAY}.get(every, math.inf)) + self.step
        edges = list(buckets(start, end, every, zone)) if every else [(start, end)]
        hours = {label: list(map(model.by_hour, group)) for label, group in groups.items()}
        for group in groups.values() if is_counter else ():
            for series in group:
                series[:] = model.totals_of_counter(series)

        for group in groups.values() if holds else ():
            group[:] = map(model.Held, group)

        def inside(at):
            return edges[0][0] < at < edges[-1][1]

        # The guide leaves open whether a series without readings in the range gets filled rows.
        fill = None
        if every and bounded and not holds and name not in ("stddev", "circular_mean") and all(
                any(inside(at) for at, _ in series)
                for group in groups.values() for series in group):
            fill = self.pick(None, "null", "linear" if is_counter else "previous",
                             "previous" if field == "state" else "linear")
        hold = self.pick(None, "10m", "2h") if holds or fill in ("previous", "linear") else None
        fill, hold = ("previous", None) if steps and fill else (fill, hold)
        self.query("auto" if auto else name, field, selector, {
            "every": every, "zone": zone, "fill": fill, "hold": hold, "by": by,
            **({"from": iso(start), "to": iso(end)} if bounded else {})})
        hold_micros = duration(hold) if hold else math.inf
        # After retention, a series has readings in the range only if one of its hours begins there.
        states_expired = not fill or all(any(edges[0][0] <= hour < edges[-1][1] for hour in each)
                                         for group in hours.values() for each in group)
        first, last = edges[0][0], edges[-1][1]
        divides = every == "20m" or first + -first % HOUR >= last
        # States keep their changes, but the times of their other readings are estimates.
        exact = divides and (name, field, fill, hold, by) == ("last", "state", "previous", None, None)
        if divides and name in ("first", "last", "min", "max") and any(
                model.is_state(value) and first - HOUR < at < last + HOUR
                for group in groups.values() for series in group for at, value in series):
            states_expired = exact and not auto
        self.lines += ["  expired"] * states_expired
        if states_expired and divides and not exact:
            counts = any(first <= hour < last for group in hours.values() for each in group for hour in each)
            self.lines.append(f"  expired warning{'' if counts else '?'} one point stands for")
        for label, group in groups.items():
            for edge in edges:
                value = model.aggregate(name, group, *edge, fill, hold_micros)
                if value is not None or fill:
                    self.row(every and edge[0], label, value)
                covered = model.is_covered(*edge, hours[label], edges[0][0])
                low, high = model.expired_aggregate(
                    name, group, hours[label], *edge, None if covered and not is_counter else fill,
                    hold_micros)
                if exact:
                    low, high, covered = value, value, False
                if states_expired and (low is not None or (fill and not covered)):
                    self.expired_row(every and edge[0], label, low, high)
        if auto or is_counter:  # an export also has the other fields
            self.lines += [f"  warning? {text}" for text in ("reading exchange", "long pause", "below zero")]

    def ask_values(self, field):
        groups, start = self.groups(field), self.some_time()
        # Where a range cuts the repeats of a state, the time of its first point is an estimate.
        if any(model.is_state(value) and 0 <= at - start < -start % HOUR
               for (series,) in groups.values() for at, value in series):
            start -= start % HOUR
        end = start + max(30 * self.step, HOUR)
        self.query("readings", field, options={"from": iso(start), "to": iso(end)})
        for label, (series,) in groups.items():
            for at, value in series:
                if start <= at < end:
                    self.row(at, label, value)
        self.lines += ["  expired", "  expired warning? one point stands for"]
        for label, (series,) in groups.items():
            for hour, values in model.by_hour(series).items():
                for at, value in model.chart_points(hour, values) if start <= hour < end else ():
                    if at < end:
                        self.expired_row(at, label, value, value)
        self.query("latest", field)
        for label, (series,) in groups.items():
            self.row(series[-1][0], label, series[-1][1])
        label, hold = "device=agent,room=hall", self.pick(None, "1h")
        self.query("value_at", field, label, {"hold": hold})
        for at in [self.some_time() for _ in range(6)]:
            value = model.value_at(model.Held(groups[label][0]), at, HOUR if hold else math.inf)
            self.row(at, "", value)
            hour = model.by_hour(groups[label][0]).get(at - at % HOUR, [(at + 1, None)])
            vague = field != "state" and hour[0][0] <= at < hour[-1][0]
            earlier = [each for time, each in hour if time <= at] if vague else None
            self.expired_row(at, "", *((min(earlier), max(earlier)) if vague else (value, value)))

    def ask_rule(self):
        """Watches two streams, whose values often change at the same instant."""
        names = [f"{self.stream}_a", f"{self.stream}_b"]
        instants = {room: [] for room in ("hall", "shed")}
        self.lines.append("case A rule")
        for minutes in range(16, 0, -1):
            self.lines += ["load on=both"] if minutes % 4 == 0 else []
            for room, written in instants.items():
                changed = self.random.sample(names, self.pick(1, 2) if written else 2)
                values = {name: self.random.randrange(10) for name in changed}
                written.append((f"now-{minutes}m", values))
                self.lines += [f"  now-{minutes}m {name},room={room} v={value}"
                               for name, value in values.items()]
        (word, joined), low = self.pick(("and", all), ("or", any)), self.pick(None, 3)
        self.lines.append(f"rule {names[0]}.v > 4 {word} {names[1]}.v > 4"
                          + (f" until {names[0]}.v < {low}" if low else ""))
        for room, written in instants.items():
            for began, ended in model.episodes(
                    written, lambda newest: joined(newest[name] > 4 for name in names),
                    lambda newest: not low or newest[names[0]] < low):
                self.lines.append(f"  {began} room={room} {ended or 'firing'}")


def generate(seed):
    generator = Generator(seed)
    generator.write()
    generator.lines += [
        "describe " + json.dumps({"stream": generator.stream, "field": field, "kind": kind})
        for field, (kind, _) in KINDS.items()]
    for name, field in QUESTIONS:
        generator.ask_aggregate(name, field)
    generator.ask_values(generator.pick("level", "total", "state"))
    for field in ("level", *KINDS):
        generator.ask_aggregate(KINDS[field][1] if field in KINDS else "time_mean", field, auto=True)
    generator.ask_aggregate("last", "state", steps=True)
    generator.ask_rule()
    return "\n".join(generator.lines)


if __name__ == "__main__":
    print(generate(int(sys.argv[1])))
