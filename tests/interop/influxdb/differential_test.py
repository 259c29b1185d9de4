"""Sends the same random points and queries to InfluxDB 1.6 and to a gateway, and compares answers.

DUNLIN_SEED chooses the points and queries, and DUNLIN_QUERIES says how many queries run.
docs/reference/influxql.md lists the deliberate differences. The comments here say how the test
allows for them, and for InfluxDB's own faults.
"""
# check: medium packages=influxdb,tzdata DUNLIN_QUERIES=3000
# check: long packages=influxdb,tzdata
import datetime
import http.client
import json
import math
import os
import random
import time
import urllib.parse

from tests.support.rig import Node, expect

SEED = int(os.environ.get("DUNLIN_SEED", 1))
QUERIES = int(os.environ.get("DUNLIN_QUERIES", 12_000))
SECOND = 10**9
START = 1_711_756_800 * SECOND  # 2024-03-30T00:00:00Z, the day before Europe changes its clocks
SPAN = 3 * 86_400 * SECOND


class Server:
    def __init__(self, rig, port):
        self.port = port
        self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        rig.callback(self.connection.close)
        self.used = self.seconds = 0

    def post(self, path, body, headers=()):
        began = time.monotonic()
        if began > self.used + 2:
            self.connection.close()  # The server may have closed an idle connection.
        self.connection.request("POST", path, body.encode(), dict(headers))
        response = self.connection.getresponse()
        self.used = time.monotonic()
        self.seconds += self.used - began
        return response.status, response.read().decode()

    def write(self, database, lines):
        status, body = self.post(f"/write?db={database}", "\n".join(lines))
        assert status == 204, body

    def text(self, form, accept="application/json"):
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": accept}
        path = "/query?pretty=true" if "pretty" in form else "/query"  # InfluxDB needs it there.
        return self.post(path, urllib.parse.urlencode(form), headers)[1]

    def query(self, form):
        """Returns the series of one statement, or "error"."""
        answer = json.loads(self.text(form))
        result = answer.get("results", [answer])[0]
        return "error" if "error" in result else result.get("series", [])

    def count(self, sql):
        return json.loads(self.post("/v1/sql", json.dumps({"sql": sql}))[1])["rows"][0][0]


class Measurement:
    """Makes points. Unless they are `on_grid`, different series never share a time."""

    def __init__(self, database, name, tags, fields, count, on_grid=False, with_nanos=False):
        self.database, self.name, self.tags, self.fields = database, name, tags, fields
        self.count, self.on_grid, self.with_nanos = count, on_grid, with_nanos
        self.owners = {}  # maps each time to the series that have a point there
        self.times = []
        self.unique = list(range(20 * count))

    def value(self, pick, field):
        return {
            "f": lambda: str(pick.randint(-2000, 5000) / 100),
            "u": lambda: str(self.unique.pop(pick.randrange(len(self.unique))) / 8),  # never twice
            "i": lambda: f"{pick.randint(-50, 1000)}i",
            "k": lambda: f"{pick.randint(0, 2)}i",
            "s": lambda: pick.choice(['"on"', '"off"', '"a \\"b\\", ü"', '""']),
            "b": lambda: pick.choice(["true", "false"]),
        }[field[0]]()

    def new_place(self, pick):
        tags = {key: pick.choice(values) for key, values in self.tags.items()}
        series = "".join(f",{key}={value}".replace(" ", "\\ ") for key, value in tags.items() if value)
        if self.on_grid:  # dense, so that the gateway keeps hourly rollups
            return series, START + 20 * 3600 * SECOND + pick.randrange(960) * 30 * SECOND
        while True:
            when = START + pick.randrange(SPAN // SECOND // 30) * 30 * SECOND
            if self.with_nanos and self.owners and pick.random() < 0.6:
                when = pick.choice(self.times) // 1000 * 1000 + pick.randrange(2000)
            if when not in self.owners:
                return series, when

    def next_place(self, pick):
        while True:
            if self.owners and pick.random() < 0.1:
                when = pick.choice(self.times)
                series = pick.choice(self.owners[when])
            else:
                series, when = self.new_place(pick)
            # Some series repeat no point, because the gateway would not summarise them then.
            if "line=b" not in series or series not in self.owners.get(when, []):
                return series, when

    def lines(self, pick, count):
        for _ in range(count):
            series, when = self.next_place(pick)
            self.owners.setdefault(when, []).append(series)
            self.times.append(when)
            fields = [field for field in self.fields if pick.random() < 0.7] or self.fields[:1]
            values = ",".join(f"{field}={self.value(pick, field)}" for field in fields)
            yield f"{self.name}{series} {values} {when}"


def make_measurements():
    rooms = ["hall", "Hall", "bed room", "küche", ""]
    return [
        Measurement("one", "air", {"floor": ["1", "2", ""], "room": rooms}, list("fuiksb"), 500),
        Measurement("one", "grid", {"line": ["a", "b"], "room": rooms[:2]}, list("fuiksb"), 3000,
                    on_grid=True),
        Measurement("one", "°C", {"entity_id": ["x", "y", "z"]}, list("fuik"), 300, with_nanos=True),
        Measurement("two", "air", {"room": ["shed", "hall"], "site": ["n", ""]}, ["f", "u", "i2"], 200),
        Measurement("two", "kWh", {}, ["u", "i"], 100),
    ]


class Query:
    """A random query. `ours` and `theirs` are the forms to post."""

    def __init__(self, pick, measurements):
        self.pick, self.m = pick, pick.choice(measurements)
        self.kind = "show"
        self.ordered = True  # whether rows of equal time must come in the same order
        self.rows = self.series = slice(None)  # the limits that the test applies for InfluxDB
        form = {"db": self.m.database, "epoch": pick.choice(["", "ns", "ns", "u", "ms", "s"])}
        texts = [self.show()] * 2 if self.chance(0.08) else self.select()
        if self.kind == "top":  # The test must sort its rows.
            form["epoch"] = "ns"
        self.ours, self.theirs = ({**form, "q": text} for text in texts)

    def chance(self, share):
        return self.pick.random() < share

    def one(self, *choices):
        return self.pick.choice(choices)

    def field(self, kinds="fuiksb"):
        name = self.pick.choice([f for f in self.m.fields if f[0] in kinds] or ["u"])
        return self.one(name, f'"{name}"', f'"{name}"::field')

    def number(self):
        return self.field("fuik")

    def tag(self):
        name = self.pick.choice([*self.m.tags] * 5 + ["absent"])
        return self.one(name, f'"{name}"', f'"{name}"::tag')

    # ---- conditions ----

    def tag_condition(self):
        values = [value for values in self.m.tags.values() for value in values] + ["", "other"]
        a, b = self.pick.choice(values), self.pick.choice(values)
        if self.chance(0.5):
            return f"{self.tag()} {self.one('=', '=', '!=', '<>')} '{a}'"
        pattern = self.one(f"^{a}$", f"^({a}|{b})$", f"(?i){a.upper()}", a[:2] + ".*", ".+", "^[a-h1]",
                           r"\d|\s", "l{2}$")
        return f"{self.tag()} {self.one('=~', '=~', '!~')} /{pattern}/"

    def field_condition(self):
        compare = self.one("<", "<=", ">", ">=", "=", "!=")
        choices = [f"{self.number()} {compare} {self.one(0, 1, 2, 10.5, 100, -3)}",
                   f"{self.one(1, 20.25)} {compare} {self.number()}",
                   f"{self.number()} * 2 - 1 {compare} {self.number()}"]
        if "s" in self.m.fields:
            choices += [f"s {self.one('=', '!=')} '{self.one('on', 'off', '')}'",
                        f"s {self.one('=~', '!~')} /{self.one('^o', 'ü', 'ff$')}/",
                        f"b {self.one('=', '!=')} {self.one('true', 'false')}"]
        return self.pick.choice(choices)

    def condition(self, of_fields, depth=0):
        if depth < 2 and self.chance(0.3):
            left, right = (self.condition(of_fields, depth + 1) for _ in range(2))
            return f"({left} {self.one('AND', 'OR', 'or')} {right})"
        return self.field_condition() if of_fields and self.chance(0.4) else self.tag_condition()

    def moment(self, when):
        if when % SECOND == 0 and self.chance(0.6):
            return self.one(f"{when // SECOND}s", f"{when // 10**6}ms", f"{when // SECOND + 5400}s - 1h30m")
        if self.chance(0.5):
            return str(when)
        date = datetime.datetime.fromtimestamp(when // SECOND, datetime.timezone.utc)
        return f"'{date:%Y-%m-%dT%H:%M:%S}.{when % SECOND:09}Z'"

    def times(self, interval, needs_start):
        """Returns conditions on the time. With an interval, they allow only some dozen buckets."""
        known = self.pick.choice(self.m.times)
        low = self.one(known, known, known + 1, known - known % (3600 * SECOND),
                       START + self.pick.randrange(-3600, SPAN // SECOND) * SECOND)
        length = self.pick.randint(1, 30) * interval if interval else self.pick.randrange(SPAN // 2)
        later = [when for when in self.pick.sample(self.m.times, 20) if low < when < low + length]
        high = self.one(low + length, low + length - (low + length) % SECOND, *later[:1])
        conditions = []
        if needs_start or self.chance(0.85 if interval >= 7200 * SECOND else 1 if interval else 0.6):
            conditions.append(f"time {self.one('>=', '>=', '>')} {self.moment(low)}")
        if interval or self.chance(0.6):
            conditions.append(self.one(f"time <= {self.moment(high)}", f"time < {self.moment(high)}",
                                       f"{self.moment(high)} > time"))
        return [f"time = {known}"] if not interval and self.chance(0.03) else conditions

    # ---- columns ----

    def arithmetic(self, operand):
        if self.chance(0.7):
            return operand()
        other = self.one(operand, lambda: self.one("2", "0.5", "-3", "10"))()
        return self.one(f"{operand()} {self.one('+', '-', '*', '/')} {other}",
                        f"({operand()} + 1) * {other}", f"100 - {operand()}",
                        f"{self.one('abs', 'sin')}({operand()} / 2)")

    def aggregate(self):
        if self.chance(0.1):  # InfluxDB stops at a bucket with too few values for a low percentile.
            return f"percentile({self.field('u')}, {self.one(50, 75, 90, 99.9, 100)})"
        if self.chance(0.05):
            return f"count(distinct({self.number()}))"
        name = self.one("count", "mean", "mean", "sum", "spread", "stddev", "median", "min", "max",
                        *self.ends)
        return f"{name}({self.number()})"

    def transform(self, inner):
        unit = self.one("", "", ", 1s", ", 5m")
        return self.one(f"derivative({inner}{unit})", f"non_negative_derivative({inner}{unit})",
                        f"difference({inner})", f"non_negative_difference({inner})",
                        f"moving_average({inner}, {self.one(2, 3, 5)})", f"cumulative_sum({inner})",
                        f"elapsed({inner}{unit})")

    def some(self, make):
        return [make() + self.one("", "", "", f' AS "c {n}"') for n in range(self.one(1, 1, 2, 3))]

    def raw_column(self):
        return self.one(self.field, self.field, self.tag, lambda: self.arithmetic(self.number),
                        lambda: f"{self.field('ik')} {self.one('%', '&', '|', '^')} 6"
                        if "i" in self.m.fields else "u::integer")()

    def columns(self, interval, apart):
        """Chooses the kind of the statement, and returns its columns. `apart`: no times are equal."""
        kinds = ["aggregates"] * 5 + ["any type", "wildcard", "selector", "top", "distinct", "mode"]
        kinds += ["transforms"] * 3 if interval else ["raw"] * 5 + ["star"] * 2
        kinds += (["integral"] + ([] if interval else ["raw transforms"] * 2)) if apart else []
        self.kind = self.pick.choice(kinds if self.has_one_source else [
            "aggregates", "wildcard", *([] if interval else ["raw", "star"])])
        # Without an interval, InfluxDB's first() and last() take any of the values of one time.
        self.ends = ["first", "last"] if interval or apart else []
        beside = [self.one(self.tag, self.field)() for _ in range(self.one(0, 1, 2))]
        # Of equal values, InfluxDB selects any, so the field `u` has none.
        selectors = ["min(u)", "max(u)", "percentile(u, 60)"] + ["first(u)", "last(u)"] * apart
        return {
            "raw": lambda: self.some(self.raw_column),
            "star": lambda: [self.one("*", "*", "*::field", "/^[fir]/", "*::tag, u")],
            "aggregates": lambda: self.some(lambda: self.arithmetic(self.aggregate)),
            "any type": lambda: self.some(lambda: f"{self.one('count', *self.ends)}({self.field()})"),
            "wildcard": lambda: [f"{self.one('mean', 'count', 'sum', 'max', 'median', *self.ends)}"
                                 f"({self.one('*', '*', '/[fi]/')}){self.one('', ' AS x')}"],
            "selector": lambda: [self.pick.choice(selectors), *beside],
            "top": lambda: [f"{self.one('top', 'bottom')}(u, "
                            f"{self.one('', '', *(tag + ', ' for tag in self.m.tags))}"
                            f"{self.one(1, 2, 5)})", *beside],
            "distinct": lambda: [f"distinct({self.field('ksb')})"],
            "mode": lambda: ["mode(k)" if "k" in self.m.fields else "median(u)"],
            "integral": lambda: [f"integral({self.field('fu')}{self.one('', ', 1h')})"],
            "transforms": lambda: self.some(lambda: self.arithmetic(lambda: self.one(
                self.transform(self.aggregate()), self.transform(self.aggregate()), self.aggregate(),
                # For other nested functions, InfluxDB reads too few buckets before the range.
                self.transform(f"cumulative_sum({self.aggregate()})"),
                f"moving_average({self.transform(self.aggregate())}, 3)"))),
            "raw transforms": lambda: self.some(lambda: self.transform(self.number())),
        }[self.kind]()

    # ---- statements ----

    def source(self):
        name = self.m.name
        return self.one(f'"{name}"', f'"{name}"', f'"autogen"."{name}"', f'{self.m.database}.."{name}"',
                        f"/^{name}$/")

    def fill(self, columns):
        if self.kind in ("selector", "top"):  # InfluxDB would fill the tags beside them, too.
            return self.one("", " fill(none)")
        # For a series without the field, InfluxDB ignores the field's type or takes another's.
        all_numbers = self.kind != "any type" and not columns.startswith(("first(*", "last(*", "max(*"))
        numbers = ["0", "-2.5" if self.has_one_source else "-3"] if all_numbers else []
        how = self.one("", "null", "none", "previous", "linear", *numbers)
        return f" fill({how})" if how else ""

    def limits(self, descending):
        """Returns the limits for Dunlin, and those for InfluxDB."""
        ours = theirs = ""
        if self.ordered and self.chance(0.7 if self.kind in ("raw", "star") else 0.2):
            limit, offset = self.one(1, 3, 20), self.one(0, 0, 2)
            ours = theirs = f" LIMIT {limit}" + (f" OFFSET {offset}" if offset else "")
            if self.kind not in ("raw", "star", "selector", "distinct", "mode"):
                # InfluxDB limits each column by itself, and also the input of top().
                self.rows, theirs = slice(offset, offset + limit), ""
        elif not descending and self.has_one_source and self.kind != "integral" and self.chance(0.1):
            # InfluxDB's SLIMIT also counts the series that have no rows.
            limit, offset = self.one(1, 2), self.one(0, 0, 1)
            ours, self.series = f" SLIMIT {limit} SOFFSET {offset}", slice(offset, offset + limit)
        return ours, theirs

    def zone(self, seconds):
        # InfluxDB adds a bucket if one would begin in the hour that the clocks skip.
        changing = "Asia/Tokyo" if seconds == 7200 else "Europe/Berlin"
        name = self.one(changing, changing, "America/Chicago", "Asia/Kolkata", "UTC")
        return f" tz('{name}')" if self.chance(0.25) else ""

    def select(self):
        """Returns the statement for Dunlin, and the one for InfluxDB."""
        seconds = self.one(0, 0, 0, 0, 0, 60, 300, 1800, 3600, 3600, 7200, 21600, 86400, 7 * 86400)
        groups = self.one([], [], [self.tag()], ["room", '"floor"'], ["*"], ["/^[rl]/"])
        self.has_one_source = self.chance(0.95)
        apart = self.has_one_source and not self.m.on_grid or groups == ["*"]
        columns = ", ".join(self.columns(seconds, apart))
        self.ordered = apart or self.kind not in ("raw", "star", "top", "distinct")
        source = self.source() if self.has_one_source else self.one("/./", 'air, "°C", kWh')
        # Without a start, InfluxDB finds nothing for a derivative of buckets. With an offset but no
        # start, it fills the buckets from the year 1677 on.
        offset = self.one("", "", "", ", 15m", ", -1h", ", 7s") if seconds else ""
        conditions = self.times(seconds * SECOND, needs_start=offset or self.kind == "transforms")
        conditions += [self.condition(self.has_one_source)] * self.chance(0.6)
        self.pick.shuffle(conditions)
        groups = [f"time({seconds}s{offset})"] * (seconds > 0) + groups
        where = f" WHERE {' AND '.join(conditions)}" if conditions else ""
        group_by = f" GROUP BY {', '.join(groups)}" if groups else ""
        text = f"SELECT {columns} FROM {source}{where}{group_by}{self.fill(columns) if seconds else ''}"
        # Descending, InfluxDB turns an integral around, and does not sort top() alike.
        may_descend = self.kind not in ("integral", "top")
        order = self.one(*[""] * 8, "ASC", *["DESC"] * 2 * may_descend)
        text += f" ORDER BY time {order}" if order else ""
        self.ordered = self.ordered and (self.kind, order) != ("distinct", "DESC")
        zone = self.zone(seconds)
        self.counting = (f"SELECT count(k) FROM {source}{where} {'AND' if where else 'WHERE'} k = %d"
                         f"{group_by}{zone}")
        return [text + limits + zone for limits in self.limits(order == "DESC")]

    def show(self):
        source = self.one("", f' FROM "{self.m.name}"', " FROM /^[ag]/")
        where = self.one("", f" WHERE {self.condition(False)}")
        limit = self.one("", "", " LIMIT 2", " LIMIT 2 OFFSET 1")
        on = self.one("", "", ' ON "one"', " ON two")
        # In SHOW MEASUREMENTS, InfluxDB asks about the tags of the measurement and not of a series.
        having = self.one(" WHERE room = 'hall'", " WHERE room =~ /ch|sh/ OR line = 'a'")
        key = self.one('= "room"', "IN (room, floor, absent)", "=~ /o/", "!= room", "!~ /^r/")
        if self.chance(0.25):
            what = self.one("SERIES", "MEASUREMENT", "TAG KEY", "FIELD KEY", "TAG VALUES")
            if what == "TAG VALUES":  # InfluxDB finds nothing if a condition has an unknown tag.
                where = self.one("", " WHERE room = 'hall'")
            return (f"SHOW {what}{self.one('', ' EXACT')} CARDINALITY{on}{source}"
                    f"{f' WITH KEY {key}' * (what == 'TAG VALUES')}{where}"
                    f"{self.one('', '', ' GROUP BY room', ' GROUP BY *')}{limit}")
        where = self.one(*[where] * 9, " WHERE room = true")
        return self.one(
            f"SHOW MEASUREMENTS{on}{self.one('', ' WITH MEASUREMENT =~ /(?i)K|^a/', ' WITH MEASUREMENT = air')}"
            f"{self.one('', having)}{limit}",
            f"SHOW TAG KEYS{on}{source}{where}{limit}",
            f"SHOW TAG VALUES{on}{source} WITH KEY {key}{where}{limit}",
            f"SHOW FIELD KEYS{on}{source}{limit}",
            f"SHOW SERIES{on}{source}{where}",
            "SHOW DATABASES")


class Nested(Query):
    """A random query of subqueries. Each of them has the columns x and y."""

    def select(self):
        self.kind, self.ordered = "nested", False
        self.descending = self.chance(0.15)
        self.seconds = self.one(300, 1800, 3600, 21600, 86400)
        self.range = self.times(self.seconds * SECOND, needs_start=True)
        self.tz, self.east = self.one(*[("", 0)] * 3, (" tz('Asia/Kolkata')", 19800),
                                      (" tz('America/Chicago')", -18000))
        text = self.level(self.one(1, 1, 1, 2, 3), set(), 0, outermost=True)[0]
        return text, text

    def level(self, depth, outer_tags, outer_seconds, outermost=False, early=False):
        """Returns a statement, its tags, and whether the rows of each series have different times.

        `early`: an enclosing subquery asks for buckets before the range.
        """
        own_tags = {tag for tag in self.m.tags if self.chance(0.4)}
        tags = own_tags | outer_tags
        if outermost:
            self.final_tags = tags
        kind = self.one("raw", "aggregates", "aggregates", "transforms", "selector")
        own_seconds = self.seconds * self.one(0, 1, 1, 1 if outer_seconds else 3) * (kind != "raw")
        seconds = own_seconds or outer_seconds
        if outermost and not seconds:
            # Without an interval, InfluxDB stops at a subquery's bucket that begins before the range.
            start = self.pick.choice(self.m.times) // SECOND
            start -= (start + self.east) % (3 * self.seconds)
            self.range = [f"time >= {start}s", f"time < {start + self.pick.randrange(20 * self.seconds)}s"]
        conditions = self.range[:] if outermost or self.chance(0.4) else []
        if depth == 0:
            source, number, apart = self.source(), self.number, not self.m.on_grid
            conditions += [self.condition(True)] * self.chance(0.3)
        else:
            earlier = early or kind == "transforms" and not outermost
            inner = [self.level(depth - 1, tags, seconds, early=earlier) for _ in range(self.one(1, 1, 1, 2))]
            source, number = ", ".join(f"({each[0]})" for each in inner), lambda: self.one("x", "y")
            apart = len(inner) == 1 and inner[0][1:] == (tags, True)
            conditions += [self.one("x > 1.2345", "y < 300.0123", self.tag_condition())] * self.chance(0.25)

        def aggregate():
            names = ["count", "mean", "sum", "spread", "median", "min", "max"] + ["first", "last"] * apart
            return f"{self.pick.choice(names)}({number()})"

        if kind == "transforms" and not (seconds or apart) or kind == "selector" and depth > 0:
            kind = "aggregates"
        # InfluxDB mixes up the series of a subquery that the outermost statement joins. They then
        # need a single function, and no fill() or LIMIT.
        joined = tags != self.final_tags
        if joined and not seconds and kind != "raw":
            self.kind = "top"  # InfluxDB does not sort the rows of their selectors.
        make = {"raw": number, "aggregates": aggregate,
                "selector": lambda: self.one("min(u)", "max(u)", "percentile(u, 60)"),
                "transforms": lambda: self.transform(aggregate() if seconds else number())}[kind]
        x = make()
        y = number() if kind == "selector" else x if joined and kind != "raw" else make()
        columns = f"{x} AS x, {self.one('%s', '%s', '%s * 2', 'abs(%s / 4.0)') % y} AS y"
        if outermost and kind != "transforms" and self.chance(0.25):
            columns = "*" if kind == "raw" else self.one("mean(*)", "count(*)", "sum(/x/)")
        groups = [f"time({own_seconds}s)"] * (own_seconds > 0) + sorted(own_tags)
        text = f"SELECT {columns} FROM {source}"
        text += f" WHERE {' AND '.join(conditions)}" if conditions else ""
        text += f" GROUP BY {', '.join(groups)}" if groups else ""
        if kind == "aggregates" and seconds and not joined and not early:
            text += self.one("", "", " fill(none)", " fill(0)", " fill(previous)", " fill(linear)")
        text += " fill(7)" * (kind == "raw" and columns != "*" and self.chance(0.1))
        text += " ORDER BY time DESC" * (self.descending and (outermost or self.chance(0.5)))
        if kind == "raw" and apart and not joined:
            text += self.one("", "", " LIMIT 5", " LIMIT 3 OFFSET 1")
        return text + self.tz, tags, apart or kind != "raw"


def same(ours, theirs):
    if ours == theirs and repr(ours) == repr(theirs):  # Python takes True for 1.
        return True
    if {type(ours), type(theirs)} <= {int, float}:
        # A large float looks like an integer. Times are near START, and must be exact.
        exact = type(ours) is type(theirs) is int and (abs(ours) < 2**53 or 0.9 < ours / START < 1.1)
        return not exact and math.isclose(ours, theirs, rel_tol=1e-7, abs_tol=1e-7)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same, ours, theirs))
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(same(ours[key], theirs[key]) for key in ours)
    return type(ours) is type(theirs) and ours == theirs


def sort_equal_times(rows):
    first = {}
    for row in rows:
        first.setdefault(row[0], len(first))
    rows.sort(key=lambda row: (first[row[0]], [
        f"{cell:.6e}" if type(cell) in (int, float) else str(cell) for cell in row]))


def comparable(answer, query, is_theirs):
    """Removes from an answer what the two programs may do differently."""
    if answer == "error":
        return answer
    if query.kind == "integral":  # InfluxDB returns the series in pieces, and in any order.
        joined = {}
        for series in answer:
            key = series["name"], str(series.get("tags"))
            joined.setdefault(key, {**series, "values": []})["values"] += series["values"]
        answer = [joined[key] for key in sorted(joined)]
    for series in answer:
        if query.kind == "integral" and "time(" not in query.ours["q"]:
            series["values"][0][0] = 0
        if query.kind == "top":  # With a tag, InfluxDB does not sort the rows by time.
            series["values"].sort(key=lambda row: row[0])
        if not query.ordered:
            sort_equal_times(series["values"])
        if is_theirs:
            series["values"] = series["values"][query.rows]
    return [series for series in answer if series["values"]][query.series] if is_theirs else answer


class Comparison:
    """A gateway and InfluxDB with the same points, and the queries that they answer differently."""

    def __init__(self, rig):
        gateway = Node(rig, "gateway", "gateway", "http.anonymous_writes = true").start()
        folder, port = rig.folder / "influxd", rig.free_port()
        (rig.folder / "influxd.toml").write_text(f"""
            reporting-enabled = false
            bind-address = "127.0.0.1:{rig.free_port()}"
            [meta]
            dir = "{folder}/meta"
            [data]
            dir = "{folder}/data"
            wal-dir = "{folder}/wal"
            query-log-enabled = false
            [monitor]
            store-enabled = false
            [http]
            bind-address = "127.0.0.1:{port}"
            log-enabled = false
            """)
        rig.start("influxd", "influxd", "-config", "influxd.toml")
        rig.await_port(port)
        self.ours, self.theirs = Server(rig, gateway.port), Server(rig, port)
        for database in "one", "two":
            # With several shards, what * means would depend on the time range.
            self.theirs.query({"q": f"CREATE DATABASE {database} WITH SHARD DURATION 5200w"})
        self.pick = random.Random(SEED)
        self.measurements = make_measurements()
        self.differences, self.with_rows = [], 0

    def write(self, share):
        for m in self.measurements:
            lines = list(m.lines(self.pick, int(m.count * share)))
            for at in range(0, len(lines), 400):
                for server in self.ours, self.theirs:
                    server.write(m.database, lines[at:at + 400])

    def is_tie_of_mode(self, query, ours, theirs):
        """Returns whether two answers differ only in which of the most frequent values they have."""
        if query.kind != "mode" or "error" in (ours, theirs):
            return False

        def cells(answer):
            return {(series["name"], str(series.get("tags")), row[0]): row[1]
                    for series in answer for row in series["values"]}

        counts = [cells(self.theirs.query({**query.theirs, "q": query.counting % k})) for k in range(3)]
        ours, theirs = cells(ours), cells(theirs)
        return ours.keys() == theirs.keys() and all(
            ours[at] == theirs[at] or None not in (ours[at], theirs[at]) and
            counts[ours[at]].get(at, 0) == counts[theirs[at]].get(at, 0) for at in ours)

    def compare(self, count):
        for _ in range(count):
            query = (Nested if self.pick.random() < 0.2 else Query)(self.pick, self.measurements)
            ours = comparable(self.ours.query(query.ours), query, False)
            theirs = comparable(self.theirs.query(query.theirs), query, True)
            self.with_rows += theirs not in ("error", [])
            if not same(ours, theirs) and not self.is_tie_of_mode(query, ours, theirs):
                self.differences.append((query.ours, ours, theirs))

    def compare_formats(self):
        several = "SELECT f, s, b FROM air GROUP BY room LIMIT 5; SELECT no FROM air; SHOW DATABASES"
        for form, accept in [({"q": several}, "application/x-unknown"),
                             ({"q": several, "pretty": "true"}, ""),
                             ({"q": several, "chunked": "true", "chunk_size": 2}, ""),
                             ({"q": "SELECT f, s, b FROM air GROUP BY floor LIMIT 9"}, "application/csv"),
                             ({"q": "SELECT i FROM air WHERE room = $r AND f > $f AND b = $b",
                               "params": '{"r": "hall", "f": 1.5, "b": true}', "epoch": "h"}, ""),
                             ({"q": "SHOW TAG KEYS", "db": ""}, ""),
                             ({"q": " "}, "")]:
            form = {"db": "one", **form}
            assert self.ours.text(form, accept) == self.theirs.text(form, accept), form

    def compare_rare_statements(self):
        for server in self.ours, self.theirs:
            server.write("two", [f"ends v=1 {2**63 - 2}", f"ends v=2 {2 - 2**63}"])
        rooms = "(SELECT mean(u) FROM air GROUP BY room, floor)"
        for text in ["SELECT v FROM two..ends",
                     "SELECT last(v) FROM two..ends",
                     "SELECT count(v) FROM two..ends",
                     "SELECT f, s, i FROM air fill(previous)",
                     f"SELECT count(room), count(distinct(floor)) FROM {rooms}",
                     f"SELECT max(mean), room FROM {rooms} GROUP BY floor",
                     f"SELECT top(mean, room, 1) FROM {rooms}",
                     f"SELECT * FROM {rooms} GROUP BY *",
                     "SELECT * FROM (SELECT * FROM air) WHERE s = 'on' AND b = true",
                     "SELECT count(*) FROM (SELECT * FROM /./)",
                     "SELECT sum(top) FROM (SELECT top(u, 3) FROM air)",
                     "SELECT count(*) FROM (SELECT distinct(s) FROM air)",
                     "SELECT integral(u, 1h) FROM (SELECT u FROM air GROUP BY room)",
                     "SELECT sum(u) FROM (SELECT u FROM air), (SELECT u FROM two..air), grid GROUP BY room",
                     "SELECT u FROM (SELECT u FROM air LIMIT 2), \"°C\" WHERE entity_id != 'x'",
                     "SELECT mean(s) FROM (SELECT s FROM air)",
                     "SELECT absent FROM (SELECT u FROM air)",
                     "SELECT u FROM (SELECT u FROM air ORDER BY time DESC)"]:
            form = {"db": "one", "q": text}
            ours, theirs = self.ours.query(form), self.theirs.query(form)
            if not same(ours, theirs):
                self.differences.append((form, ours, theirs))
        for server in self.ours, self.theirs:
            server.query({"db": "two", "q": "DROP MEASUREMENT ends"})

    def compare_deletions(self):
        """Deletes the same points from both, and writes some of them again."""
        def edge():
            return self.pick.choice(self.measurements[2].times)

        lists = ["SHOW MEASUREMENTS", "SHOW SERIES", "SHOW TAG VALUES WITH KEY = room",
                 "SELECT count(u), sum(i) FROM /.*/ GROUP BY room"]
        middle = START + SPAN // 3
        for database, statement in [
                ("one", f"DELETE FROM grid WHERE room = 'hall' AND time < {middle}"),
                ("one", f"DELETE FROM air WHERE (floor = '1' OR room =~ /^[hk]/) AND time >= {middle}"),
                ("one", f'DELETE FROM "°C" WHERE time = {edge()}'),
                ("one", f"""DELETE FROM "°C" WHERE entity_id != 'x' AND time > {edge()}"""),
                ("one", f"DELETE WHERE time <= {START + SPAN // 10}"),
                ("one", "DELETE FROM air WHERE f > 1"),
                ("one", f"DROP SERIES FROM air WHERE time < {middle}"),
                ("one", "DROP SERIES FROM /^(air|grid)$/ WHERE room = 'Hall'"),
                ("one", "DROP SERIES FROM air WHERE floor = '' AND room !~ /^(hall|küche)$/"),
                ("two", "DROP MEASUREMENT air"),
                ("two", "DROP MEASUREMENT none")]:
            form = {"db": database, "q": statement}
            assert self.ours.query(form) == self.theirs.query(form), statement
            for form in [{"db": name, "q": text} for name in ("one", "two") for text in lists]:
                assert self.ours.query(form) == self.theirs.query(form), (statement, form)
        self.write(0.2)
        self.compare(QUERIES // 20)
        for server in self.ours, self.theirs:
            server.query({"db": "one", "q": f"DELETE WHERE room = 'bed room' AND time >= {START}"})
            assert server.query({"q": "DROP DATABASE two"}) == []
        # InfluxDB forgets a series that has lost all its points, but still shows its tag values.
        for form in {"q": "SHOW DATABASES"}, {"db": "one", "q": "SHOW SERIES"}:
            assert self.ours.query(form) == self.theirs.query(form)


def test_answers_are_those_of_influxdb(rig):
    both = Comparison(rig)
    packed = lambda: both.ours.count("SELECT ifnull(sum(readings), 0) FROM history_ranges")
    both.write(0.9)
    both.compare(QUERIES // 6)  # The gateway packs the points meanwhile.
    rig.eventually(lambda: expect(packed() >= 0.9 * sum(m.count for m in both.measurements), "points are not packed"))
    rig.eventually(lambda: expect(both.ours.count("SELECT count(*) FROM history_derived"), "points are not resolved"))
    both.compare(QUERIES // 3)
    both.write(0.1)  # These few points stay in the head, and some replace packed ones.
    both.compare(QUERIES - QUERIES // 6 - QUERIES // 3)
    both.compare_formats()
    both.compare_rare_statements()
    both.compare_deletions()
    both.differences.sort(key=lambda each: len(each[0]["q"]))
    for form, ours, theirs in both.differences[:int(os.environ.get("DUNLIN_SHOWN", 10))]:
        ours, theirs = json.dumps(ours), json.dumps(theirs)
        at = max(len(os.path.commonprefix([ours, theirs])) - 80, 0)
        print(f"{form}\n  Dunlin:   {ours[at:at + 200]}\n  InfluxDB: {theirs[at:at + 200]}")
    print(f"DUNLIN_SEED={SEED}: {QUERIES} queries, {both.with_rows} with rows, "
          f"{len(both.differences)} with different answers; Dunlin took {both.ours.seconds:.0f} s, "
          f"and InfluxDB {both.theirs.seconds:.0f} s")
    assert len(both.differences) == 0
    assert both.with_rows > QUERIES // 2
    assert "no Flux" in both.ours.post("/api/v2/query", "from(bucket: 1)")[1]
