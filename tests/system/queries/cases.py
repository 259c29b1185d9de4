"""Reads the text of a test (README.md)."""
import itertools
import json
import re
from collections import namedtuple
from decimal import Decimal

from tests.system.queries.times import duration, parse_time

# `fields` maps names to values as the line protocol writes them.
Reading = namedtuple("Reading", "time stream tags fields")
NOT_AGGREGATES = ("readings", "stored", "latest", "value_at")


def words(text):
    return re.findall(r'(?:"(?:\\.|[^"\\])*"|\S)+', text)


def pairs(items):
    return dict(item.split("=", 1) for item in items if item)


def label(tags, device=None):
    """Names a series. Most readings are the agent's, so its name is left out."""
    tags = {**tags, "_db": None, **({} if device in (None, "agent") else {"device": device})}
    return ",".join(f"{key}={value}" for key, value in sorted(tags.items()) if value)


def expand(word):
    """Turns 10+5x2 into 10 15 20, and 7x2 into 7 7 7."""
    match = re.fullmatch(r"(-?[\d.]+)(i?)([+-][\d.]+)?x(\d+)", word)
    if not match:
        return [word]
    first, suffix, step, steps = match.groups()
    return [f"{Decimal(first) + n * Decimal(step or 0)}{suffix}" for n in range(int(steps) + 1)]


class Between(namedtuple("Between", "low high")):
    """Stands for any number from one to another."""


def value_of(word):
    if match := re.fullmatch(r"(-?[\d.e+-]*\d)\.\.(.+)", word):
        return Between(*map(float, match.groups()))
    if word.startswith("@"):
        return parse_time(word[1:])
    return json.loads(word.removesuffix("i"))


def timed(word, values):
    """Pairs values with the times that START or START/STEP stands for."""
    start, _, step = word.partition("/")
    if not values or (len(values) > 1 and not step):
        raise ValueError("write one value after TIME, or several after TIME/STEP")
    return zip(itertools.count(parse_time(start), duration(step or "0s")), values)


class Load:
    def __init__(self, text):
        self.points = "points" in text.split()
        self.types = pairs(word for word in text.split() if word != "points")
        self.nodes = {"agent": ["agent"], "gateway": ["gateway"],
                      "both": ["agent", "gateway"]}[self.types.pop("on", "agent")]
        self.readings = []
        if self.points and self.types:
            raise ValueError("points have no declared types")

    def add(self, line):
        times, series, *rest = words(line)
        stream, *tags = series.split(",")
        columns, values = {}, None
        for word in rest:
            if match := re.fullmatch(r'([^"=]+)=(.+)', word):
                values, word = columns.setdefault(match[1], []), match[2]
            values.extend(expand(word))
        for at, row in timed(times, list(itertools.zip_longest(*columns.values(), fillvalue="_"))):
            if fields := {name: word for name, word in zip(columns, row) if word != "_"}:
                self.readings.append(Reading(at, stream, pairs(tags), fields))


class Statement:
    """A step with an expected outcome."""

    def __init__(self, text):
        self.text, self.rows, self.error = text, [], None
        self.warnings, self.allowed_warnings, self.excepted = [], [], []
        self.expired = None  # the same statement with its outcome after retention

    def add(self, line):
        first, _, rest = line.partition(" ")
        if first == "expired":
            self.expired = self.expired or type(self)(self.text)
            if rest:
                self.expired.add(rest)
        elif first == "error":
            self.error = rest
        elif first in ("warning", "warning?"):
            self.allowed_warnings.append(rest)
            self.warnings += [rest] if first == "warning" else []
        elif first == "except":
            self.excepted += rest.split()
        else:
            self.add_row(words(line))

    def add_row(self, row):
        self.rows.append(tuple(map(value_of, row)))


class Correct(Statement):
    def add_row(self, row):
        raise ValueError("a correction has no rows")


class Describe(Correct):
    """Sets metadata, which only the gateway has."""


class Sql(Statement):
    pass


class InfluxQl(Statement):
    pass


def pop_label(row):
    if not re.match(r'[^"]+=', row[0]):
        return ""
    tags = pairs(row.pop(0).split(","))
    device = tags.pop("device", None)
    return label(tags, device)


class Query(Statement):
    """Its rows have a series, a time and a value."""

    def __init__(self, text):
        super().__init__(text)
        self.function, subject, *rest = text.split()
        self.stream, self.field, tags = re.fullmatch(r"(.+?)\.(.+?)(?:\{(.*)\})?", subject).groups()
        self.tags = pairs((tags or "").split(","))
        self.device = self.tags.pop("device", None)
        self.is_aggregate = self.function not in NOT_AGGREGATES
        options = pairs(rest)
        self.start, self.end = (parse_time(options.pop(key)) if key in options else None
                                for key in ("from", "to"))
        self.every, self.zone, self.fill, self.hold, self.by = (
            options.pop(key, None) for key in ("every", "zone", "fill", "hold", "by"))
        self.has_times = bool(self.every) or not self.is_aggregate
        if options:
            raise ValueError(f"unknown options: {options}")

    def add_row(self, row):
        times = row.pop(0) if self.has_times else "0h"
        series = pop_label(row)
        for at, word in timed(times, [each for word in row for each in expand(word)]):
            if word != "_":
                self.rows.append((series, at if self.has_times else None, value_of(word)))


class Rule(Statement):
    """Its rows are episodes: a series, a start, and an end or None."""

    def add_row(self, row):
        began, series, (ended,) = row.pop(0), pop_label(row), row
        self.rows.append((series, parse_time(began),
                          None if ended == "firing" else parse_time(ended)))


class Case:
    def __init__(self, place):
        self.place, self.steps = place, []

    def finish(self):
        """Notes what the routes have to know about the readings."""
        loads = [step for step in self.steps if isinstance(step, Load)]
        readings = [reading for load in loads for reading in load.readings]
        self.devices = sorted({node for load in loads for node in load.nodes})
        self.streams = {reading.stream.lower() for reading in readings}
        times = [reading.time for reading in readings] or [0]
        self.start, self.end = min(times), max(times) + 1
        self.described = any(isinstance(step, Describe) for step in self.steps)
        self.kinds = {}
        self.words = {word for reading in readings for word in reading.fields.values() if word[0] == '"'}
        for reading in readings:
            for field, word in reading.fields.items():
                kind = {'"': "text", "t": "boolean", "f": "boolean"}.get(word[0], "number")
                self.kinds.setdefault(field, set()).add(kind)
        if not self.steps or not is_question(self.steps[-1]):
            raise ValueError(f"{self.place}: a case must end with a question")


def is_question(step):
    return not isinstance(step, (Load, Correct))


VERBS = {"load": Load, "correct": Correct, "query": Query, "sql": Sql, "influxql": InfluxQl,
         "rule": Rule, "describe": Describe}


def parse(name, text):
    cases = []
    lines = enumerate(text.splitlines(), 1)
    for number, line in lines:
        while line.endswith("\\"):
            line = line[:-1] + next(lines)[1].strip()
        if line.strip()[:1] in ("", "#"):
            continue
        verb, _, rest = line.partition(" ")
        try:
            if verb == "case":
                cases.append(Case(f"{name}:{number}"))
            elif verb:
                step = VERBS[verb](re.sub(r"(?<=[ (])@(\d[\w:.+-]*)",
                                          lambda at: str(parse_time(at[1])), rest))
                step.place, step.case = f"{name}:{number}", cases[-1]
                cases[-1].steps.append(step)
            else:
                cases[-1].steps[-1].add(rest.strip())
        except (ValueError, LookupError, AttributeError) as error:
            raise ValueError(f"{name}:{number}: cannot read this line: {error!r}") from None
    for case in cases:
        case.finish()
    return cases
