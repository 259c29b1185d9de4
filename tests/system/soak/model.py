"""What the fleet must hold. The model follows the guides, and shares no code with Dunlin."""

import collections
import dataclasses
import itertools
import time

# All streams have the fields n and v. `power` holds InfluxDB's points, and `flow` is withheld.
STREAMS = ("air", "climate", "power", "flow")
TAGGED = ("climate", "power")
# The limit of each rule. Devices evaluate the first rule, and gateways the second.
RULES = {"warm": 100, "thawed": 200}


@dataclasses.dataclass
class Reading:
    node: object
    stream: str
    time_us: int
    room: str  # the tag, or ""
    n: int  # unique in the fleet
    v: int
    confirmed: bool = False  # if not, the write got no answer, and may count once or not at all
    logged_by: float = float("inf")  # the latest time that the clock of its log can have shown


@dataclasses.dataclass
class Correction:
    """Deletes the readings with these numbers, or adds to their field v."""
    id: str
    stream: str
    numbers: range
    room: str  # "" selects all rooms
    add: int  # 0 deletes
    purged: bool = False

    def selects(self, reading):
        return reading.n in self.numbers and self.room in ("", reading.room)


class Model:
    def __init__(self):
        self.readings = []
        self.numbers = itertools.count(1)
        self.corrections = []
        self.renamed_rooms = {}
        self.fastest_clock = 0  # the latest time that a clock that was ahead has shown
        self.schema_version = 0
        self.notes = {}  # the value of each id
        self.total = 0  # of the shared counter
        self.freezers = {}  # the newest temperature of each node
        self.episodes = collections.Counter()  # by rule and device
        self.settings = {}
        self.release = "first"  # of the portable agent

    def logged(self, readings, confirmed):
        for reading in readings:
            reading.confirmed = confirmed
            reading.logged_by = max(time.time(), self.fastest_clock)

    def clocks_are_right(self, latest):
        """Notes the latest time that a wrong clock has shown."""
        self.fastest_clock = latest
        for reading in self.readings:
            reading.logged_by = min(reading.logged_by, latest)

    def settle(self, stream, stored_numbers):
        """Confirms the writes without an answer that were stored, and forgets the others."""
        for reading in self.readings:
            reading.confirmed |= reading.n in stored_numbers
        self.readings = [r for r in self.readings if r.confirmed or r.stream != stream]

    def correctable(self, stream):
        """Returns the numbers that a correction is sure to cover, wherever the readings are now.

        A backlog from a wrong clock may escape (docs/internals/corrections.md).
        """
        readings = sorted((r for r in self.readings if r.stream == stream), key=lambda r: r.n)
        past = time.time() - 3
        return [r.n for r in itertools.takewhile(lambda r: r.logged_by < past, readings)]

    def corrected(self, stream):
        """Yields the readings of a stream as queries must show them."""
        corrections = [each for each in self.corrections if each.stream == stream]
        for reading in self.readings:
            if reading.stream != stream:
                continue
            changes = [each.add for each in corrections if each.selects(reading)]
            if 0 not in changes:
                room = self.renamed_rooms.get((stream, reading.room), reading.room)
                yield Reading(reading.node, stream, reading.time_us, room, reading.n,
                              reading.v + sum(changes))

    def set_freezer(self, node, temperature):
        for rule, limit in RULES.items():
            if self.freezers.get(node, 0) <= limit < temperature:
                self.episodes[rule, node.device] += 1
        self.freezers[node] = temperature

    def firing(self):
        return [(rule, node.device) for rule, limit in RULES.items()
                for node, temperature in self.freezers.items()
                if temperature > limit and not node.retired]

    def tables(self):
        """Returns the columns and the rows of each table."""
        version = self.schema_version
        notes = [(key, value, key * version) for key, value in self.notes.items()]
        return {"notes": (f"id, value_{version}, filled_{version}", notes),
                "totals": ("amount", [(self.total,)])}
