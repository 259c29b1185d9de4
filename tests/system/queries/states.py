"""Takes three fleets through the states of their storage, and compares their answers (README.md)."""
import contextlib
import copy
import itertools
import json
import math
import re
import time
from concurrent.futures import ThreadPoolExecutor

from tests.system.queries.cases import Between, Correct, Load, Query, Rule, is_question
from tests.system.queries.fleet import CLOSING, Fleet, Refused
from tests.system.queries.routes import GATEWAY_ROUTES, ROUTES, Request, requests
from tests.system.queries.times import bucket_at, time_text

PLACES = [(node, state) for state in ("fresh", "compacted", "reopened", "restored")
          for node in ("gateway", "agent")] + [("gateway", "mixed"), ("gateway", "split")]
EXPIRED = ("expired", "expired-first")
PLACES += [("gateway", state) for state in EXPIRED]
HOUR = 3_600_000_000


def same(a, b):
    if isinstance(a, Between):
        return isinstance(b, (int, float)) and (a.low <= b <= a.high or any(same(end, b) for end in a))
    if isinstance(a, tuple) and isinstance(b, tuple):
        return len(a) == len(b) and all(map(same, a, b))
    if {type(a), type(b)} in ({float}, {float, int}):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-9)
    return a == b


def comparable(step, rows):
    if isinstance(step, Query) and not step.fill:  # only a fill promises rows without a value
        rows = [row for row in rows if row[2] is not None]
    if not isinstance(step, (Query, Rule)):
        return rows
    return sorted(rows, key=lambda row: (row[0], row[1] or 0, isinstance(row[2], str),
                                         0 if isinstance(row[2], Between) else row[2] or 0))


def rows_text(step, rows):
    def text(row):
        if not isinstance(step, (Query, Rule)):
            return " ".join(map(json.dumps, row))
        series, at, value = row
        is_time = isinstance(step, Rule) and isinstance(value, int)
        return " ".join(filter(None, [at is not None and time_text(at), series,
                                      time_text(value) if is_time else json.dumps(value)]))

    return " | ".join(map(text, rows[:5])) + (" | ..." if rows[5:] else "") or "no row"


def cuts_hours(step):
    """Returns whether the answer to a question may change when only hours are left."""
    if not isinstance(step, Query):
        return step.expired is not None
    edges = [at for at in (step.start, step.end) if at is not None]
    if step.every:
        first = bucket_at(step.case.start, step.every, step.zone)
        edges = [*first, *bucket_at(step.case.end, step.every, step.zone)]
    return step.function == "value_at" or bool(step.hold) or any(at % HOUR for at in edges) or (
        step.function == "readings" and step.expired is not None)


def shows_readings(step, route):
    """Returns whether a route shows only readings that still exist."""
    return route.startswith(("sql-rows", "sql-samples", "export-raw")) or (
        "api" in route and isinstance(step, Query) and step.function in ("readings", "stored"))


def after_retention(step, route, partly):
    """Returns a step with its outcome after retention, or None if the test does not state it."""
    if shows_readings(step, route) or not (cuts_hours(step) or step.expired and not partly):
        return step
    # An export has all fields, whose expired hours keep a fill out of further buckets.
    if partly or step.expired is None or (
            route.startswith("export") and step.fill and re.fullmatch(r"\d+m", step.every)):
        return None
    after = copy.copy(step)
    after.rows, after.error = step.expired.rows, step.expired.error
    after.warnings = step.expired.warnings
    after.allowed_warnings = step.allowed_warnings + step.expired.allowed_warnings
    return after


def outlives(step, route):
    """Returns whether rollups must answer a question, and not just warn."""
    if not isinstance(step, Query):
        return step.expired is not None
    if shows_readings(step, route) or route in ("influxql-where", "influxql-beside"):
        return False
    if step.function in ("readings", "stored", "value_at"):
        return step.expired is not None
    if any(re.fullmatch(r'"[-+.\d].*', word) for word in step.case.words) and (
            step.function == "latest" or "export" in route or step.case.kinds[step.field] == {"text"}):
        return False  # a rollup does not know how a text has spelt its number
    return not step.function.startswith(("median", "percentile"))


def is_about_rollups(step):
    return "rollups.test:" in step.place


def difference(step, request, may_lack=False):
    """Sends a request. Returns what the test wants and what it got, or None if they agree."""
    wanted = comparable(step, step.rows if request.wanted is None else request.wanted)
    outcome = rows_text(step, wanted) if step.error is None else f"error {step.error}"
    try:
        rows, warning = request.send(request.question)
    except Refused as error:
        if may_lack and "retention has left" in str(error):
            return None
        return None if step.error and step.error in str(error) else (outcome, f"error {error}")
    # Hourly points in place of shorter buckets excuse no other value.
    excuse = re.sub(r"Retention has left only hourly rollups, so one point", "", warning) if (
        isinstance(step, Query) and step.function != "readings") else warning
    if may_lack and ("Retention" in excuse or "rollups" in excuse):
        return None
    got = comparable(step, [request.convert(row) for row in rows])
    if step.error is not None:
        return outcome, rows_text(step, got)
    for n, (a, b) in enumerate(itertools.zip_longest(wanted, got)):
        if not same(a, b):
            return tuple((f"{n} equal rows, then " if n else "") + rows_text(step, each[n:])
                         for each in (wanted, got))
    for word in step.warnings:
        if word not in warning:
            return f"warning {word}", warning or "no warning"
    if warning and not any(word in warning for word in step.allowed_warnings):
        return "no warning", warning
    return None


def take(steps, test):
    """Removes the leading steps that pass a test, and returns them."""
    taken = list(itertools.takewhile(test, steps))
    del steps[:len(taken)]
    return taken


def first_half(steps):
    """Removes half of the leading loads, or half of the only one, and returns that half."""
    loads = take(steps, lambda step: isinstance(step, Load))
    if len(loads) == 1 and (half := len(loads[0].readings) // 2):
        readings, loads = loads[0].readings, [copy.copy(loads[0]) for _ in range(2)]
        loads[0].readings, loads[1].readings = readings[:half], readings[half:]
    half = (len(loads) + 1) // 2
    steps[:0] = loads[half:]
    return loads[:half]


class Run:
    """Plays cases side by side, and notes the wrong answers.

    With `everywhere`, each route asks on each node in each state. Otherwise the routes take turns.
    With `prefixes`, only the routes that begin with one of them ask, and they do so everywhere.
    """

    def __init__(self, cases, folder, everywhere, prefixes):
        self.cases, self.folder, self.everywhere, self.prefixes = cases, folder, everywhere, prefixes
        self.asked, self.failures = [], {}
        steps = [step for case in cases for step in case.steps]
        self.numbers = {step: int(step.place.split(":")[-1]) for step in steps}
        self.rules = [step for step in steps if isinstance(step, Rule) and step.error is None
                      and "running" not in step.excepted]
        # No later step changes the answers to these questions.
        self.final = [step for case in cases for step in take(case.steps[::-1], is_question)[::-1]]

    def is_due(self, step, route, place):
        """Lets the routes of a question take turns among the nodes and states."""
        if not route.startswith(tuple(self.prefixes or [""])):
            return False
        if place[1] in EXPIRED and isinstance(step, Rule):
            return False
        is_export, number = route.startswith("export"), self.numbers[step] + ROUTES.index(route)
        if self.prefixes or isinstance(step, Rule) or (self.everywhere and not is_export):
            return True
        # Each export starts a process. Raw ones are so few that a third of them may be none.
        if is_export and "raw" not in route and number % 3 and not self.everywhere:
            return False
        places = [each for each in PLACES
                  if (step in self.final or each[1] in ("fresh", "mixed", "expired-first"))
                  and (each[1] == "reopened" or route != "api-open")
                  and (each[0] == "gateway" or not route.startswith(GATEWAY_ROUTES))]
        if place[1] in EXPIRED and route in ("sql-table", "influxql"):
            return True
        return place == places[number % len(places)] or (
            route in ("sql-table", "sql-literal", "influxql-literal")
            and place in (("gateway", "split"), ("gateway", "mixed"), ("agent", "fresh")))

    def ask_node(self, fleet, node, state, steps, partly):
        for step in steps:
            for request in requests(step, fleet, node, state):
                if not self.is_due(step, request.route, (node.name, state)):
                    continue
                began, wanted, may_lack = time.monotonic(), step, False
                if state in EXPIRED:
                    wanted = after_retention(step, request.route, partly)
                    # Late readings and corrections may cost rollups what they knew.
                    may_lack = not (outlives(step, request.route) and (
                        state == "expired" or is_about_rollups(step)))
                if wanted is None:
                    continue
                try:
                    found = difference(wanted, request, may_lack)
                    # The reports of two rules need not arrive together.
                    while found and request.route.startswith("running") and (
                            not self.failures and time.monotonic() < began + 30):
                        time.sleep(0.1)
                        found = difference(step, request)
                except Exception as error:
                    error.add_note(f"{step.place}: {node.name}, {state}: {request.question}")
                    raise
                self.asked.append((request.route, bool(found), time.monotonic() - began))
                if found:
                    self.fail(step.place, found, f"{node.name} {state}", *request[:2])

    def fail(self, place, found, where, route, question):
        routes = self.failures.setdefault(place, {}).setdefault(found, {})
        routes.setdefault(route, (question, set()))[1].add(where)

    def ask(self, fleet, state, steps, partly=False):
        """`partly` says that only some readings may have expired."""
        if fleet.rules and fleet.gateway.process and state != "compacted" and (
                any(step in self.rules for step in steps)):
            fleet.settle_rules()
        nodes = [node for node in fleet.nodes if (node.name, state) in PLACES]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: self.ask_node(fleet, node, state, steps, partly), nodes))

    def load(self, fleet, lists):
        """Takes turns among the cases, so that the loads of one case get into different blocks."""
        for step in filter(None, itertools.chain(*itertools.zip_longest(*lists))):
            for name in step.nodes:
                try:
                    getattr(fleet, name).load(step)
                except Refused as error:
                    self.fail(step.place, ("no error", str(error)), name, "load", "")
        fleet.settle()

    def play(self, fleet, state, remaining):
        """Runs the steps of all cases side by side, so that they share the waits."""
        while any(remaining):
            self.load(fleet, [take(steps, lambda step: isinstance(step, Load))
                              for steps in remaining])
            for steps in remaining:
                for step in take(steps, lambda step: isinstance(step, Correct)):
                    request = Request("correct", step.text,
                                      lambda _: fleet.correct(step) or ([], ""))
                    found = difference(step, request)
                    if state in EXPIRED and step.error is None:
                        must_refuse = "retention" in step.allowed_warnings
                        if found and "retention" in found[1] and (
                                must_refuse or not is_about_rollups(step)):
                            steps.clear()
                            break
                        found = found or must_refuse and ("error retention", "no error")
                    if found:
                        self.fail(step.place, found, f"gateway {state}", *request[:2])
            fleet.settle()
            questions = [step for steps in remaining for step in take(steps, is_question)]
            self.ask(fleet, state, questions, partly=True)
            if state in EXPIRED:
                fleet.expire()
                self.ask(fleet, state, questions)

    def through_states(self, fleet):
        fleet.start()
        for rule in self.rules:
            fleet.add_rule(rule.text)
        if self.rules:
            fleet.settle_rules()
        self.play(fleet, "fresh", [list(case.steps) for case in self.cases])
        assert not fleet.gateway.count_stored("history_ranges"), "the gateway has packed fresh readings"
        fleet.compact_agent()
        fleet.pack()
        print("The gateway has packed {} blocks with {} chunks, of which {} have summaries.".format(
            *map(fleet.gateway.count_stored,
                 ("history_ranges", "history_chunks", "history_derived"))))
        self.ask(fleet, "compacted", self.final)
        fleet.stop()
        self.ask(fleet, "reopened", self.final)
        for node in fleet.nodes:
            node.close_library()
        fleet.start()
        self.ask(fleet, "reopened", self.final)
        fleet.restore()
        self.ask(fleet, "restored", self.final)

    def half_packed(self, fleet):
        fleet.start()
        remaining = [list(case.steps) for case in self.cases]
        self.load(fleet, [first_half(steps) for steps in remaining])
        fleet.pack()
        self.play(fleet, "mixed", remaining)
        fleet.pack()
        self.ask(fleet, "split", self.final)
        fleet.expire()
        self.ask(fleet, "expired", self.final)

    def expired_first(self, fleet):
        fleet.start()
        remaining = [list(case.steps) for case in self.cases]
        self.load(fleet, [take(steps, lambda step: isinstance(step, Load)) for steps in remaining])
        fleet.expire()
        self.play(fleet, "expired-first",
                  [steps for steps in remaining if not all(map(is_question, steps))])

    def through_all_states(self):
        """Runs the three fleets side by side. Their data and logs stay in the folder."""
        jobs = {"main": self.through_states, "mixed": self.half_packed, "expired": self.expired_first}
        CLOSING.clear()
        with ThreadPoolExecutor() as pool, contextlib.ExitStack() as fleets:
            started = [pool.submit(job, fleets.enter_context(contextlib.closing(Fleet(self.folder / name))))
                       for name, job in jobs.items()]
            for job in started:
                job.result()

    def complaints(self, source=None):
        """Yields the lines that describe the wrong answers to one file or seed, or to all."""
        for place in sorted(self.failures, key=lambda p: (p.split(":")[0], int(p.split(":")[-1]))):
            if source not in (None, place.split(":")[0]):
                continue
            for (wanted, got), routes in self.failures[place].items():
                yield f"{place}\n  wanted: {wanted}\n  got:    {got}"
                for route, (question, places) in routes.items():
                    where = ", ".join(sorted(places)) if len(places) < len(PLACES) else "all"
                    yield f"  {route} ({where}): {question}"

    def statistics(self):
        """Yields the lines of a table with the work of each route."""
        yield f"{'route':18} questions  failed  seconds"
        for route in ROUTES:
            asked = [each for each in self.asked if each[0] == route]
            yield (f"{route:18} {len(asked):9} {sum(each[1] for each in asked):7} "
                   f"{sum(each[2] for each in asked):8.1f}")
