"""What people do to the fleet, also in the middle of faults."""

import collections
import itertools
import pathlib
import random

from tests.system.soak.model import RULES, Correction
from tests.system.soak.support import eventually, say
from tests.system.soak.workload import MISSPELLED_ROOM, ROOMS


class People:
    def __init__(self, fleet, model, seed):
        self.fleet, self.model, self.desk = fleet, model, fleet.desk
        self.random = random.Random(f"{seed}/people")
        self.own_notes = collections.defaultdict(list)  # only its author changes a row
        self.note_ids = itertools.count(1)
        self.chores = itertools.cycle([self.delete, self.update, self.migrate, self.change_setting,
                                       self.delete, self.undo, self.rename_room, self.purge])

    def set_up(self):
        self.desk.sql("CREATE TABLE receipts(id INTEGER PRIMARY KEY, amount INTEGER)")
        self.desk.sql("CREATE TABLE totals(id TEXT PRIMARY KEY, amount INTEGER COUNTER)")
        self.desk.sql("INSERT INTO totals VALUES('all', 0)")
        self.desk.sql("CREATE TABLE limits(unit TEXT PRIMARY KEY, highest REAL)")
        self.desk.sql(f"INSERT INTO limits VALUES('left', {RULES['thawed']})")
        self.migrate()
        for rule, limit in (("warm", RULES["warm"]), ("thawed", "limit(limits.highest)")):
            self.desk.dunlin("rule", "add", rule, f"freezer.v > {limit}", "--notify", "ops",
                             "--cell", "north")
        self.set_freezer(self.fleet.steady, 250)

    def act(self):
        """Writes to the tables on all nodes, changes a temperature, and does the next chore."""
        nodes = [node for node in self.fleet.nodes
                 if node.process and not node.retired and not node.disk_full
                 and node is not self.fleet.metered]
        for node in nodes:
            self.write_tables(node)
        devices = [node for node in nodes if node.role == "agent" and node.cells == "north"
                   and not node.clock_offset_seconds]
        self.set_freezer(self.random.choice(devices), self.random.choice([50, 150, 250]))
        next(self.chores)()

    def set_freezer(self, node, temperature):
        say(f"  the freezer of {node.name} has {temperature}")
        eventually(node.ask, "/v1/readings", {"stream": "freezer", "columns": ["unit", "v"],
                                              "tags": ["unit"], "rows": [["left", temperature]]})
        self.model.set_freezer(node, temperature)

    def write_tables(self, node):
        """Repeats each write until it has an answer, so all writes must be idempotent."""
        key, amount = next(self.note_ids), self.random.randrange(1, 100)
        eventually(self._count, node, key, amount)
        self.model.total += amount
        eventually(self._write_note, node, key, self.random.random(), amount)

    def _count(self, node, key, amount):
        if not node.sql(f"SELECT id FROM receipts WHERE id = {key}"):
            node.sql(f"""INSERT INTO receipts VALUES({key}, {amount});
                         UPDATE totals SET amount = amount + {amount}""")

    def _write_note(self, node, key, chance, value):
        """Writes under the schema that the node has. Fails if a migration arrives meanwhile."""
        columns = node.ask("/v1/sql", {"sql": "SELECT * FROM notes LIMIT 0"})["columns"]
        version = int(columns[-1].removeprefix("filled_"))
        own = self.own_notes[node]
        if own and chance < 0.2:
            node.sql(f"DELETE FROM notes WHERE id = {own[0]}")
            del self.model.notes[own.pop(0)]
        elif own and chance < 0.6:
            node.sql(f"UPDATE notes SET value_{version} = {value} WHERE id = {own[-1]}")
            self.model.notes[own[-1]] = value
        else:
            node.sql(f"""INSERT INTO notes(id, value_{version}, filled_{version})
                         VALUES({key}, {value}, {key * version}) ON CONFLICT DO NOTHING""")
            self.model.notes[key] = value
            own.append(key)

    def migrate(self):
        old, new = self.model.schema_version, self.model.schema_version + 1
        say(f"  migration {new}")
        script = f"""ALTER TABLE notes RENAME COLUMN value_{old} TO value_{new};
                     ALTER TABLE notes ADD COLUMN filled_{new} INTEGER;
                     UPDATE notes SET filled_{new} = id * {new};
                     ALTER TABLE notes DROP COLUMN filled_{old};"""
        if new == 1:
            script = "CREATE TABLE notes(id INTEGER PRIMARY KEY, value_1 INTEGER, filled_1 INTEGER)"
            pathlib.Path("migrations").mkdir()
        pathlib.Path(f"migrations/{new:03}_notes.sql").write_text(script)
        self.desk.dunlin("table", "migrate", "migrations", "--yes")
        self.model.schema_version = new

    def change_setting(self):
        key, value = self.random.choice([
            ("input.host.interval", f"{self.random.randint(8, 20)}s"),
            ("track.samples.flush_interval", f"{self.random.randint(2, 9)}00ms")])
        say(f"  set {key}={value}")
        self.desk.dunlin("setting", "set", "--cell", "north", f"{key}={value}")
        self.model.settings[key] = value

    def delete(self):
        self._correct(0, {"action": "delete"})

    def update(self):
        add = self.random.randrange(1, 50)
        self._correct(add, {"action": "update", "set": {"v": f"v + {add}"}})

    def _correct(self, add, body):
        """Corrects recent readings, of which some may still be in a backlog."""
        stream = self.random.choice(["air", "climate"])
        room = self.random.choice(["", *ROOMS]) if stream == "climate" else ""
        numbers = self.model.correctable(stream)[-self.random.randint(5, 150):]
        where = f"n BETWEEN {numbers[0]} AND {numbers[-1]}"
        body |= {"streams": [stream], "where": where}
        if room:
            body["tags"] = {"room": [room]}
        answer = self.desk.ask("/v1/corrections", body)
        say(f"  {answer['description']}: {answer['id']}")
        self.model.corrections.append(
            Correction(answer["id"], stream, range(numbers[0], numbers[-1] + 1), room, add))

    def undo(self):
        correction = [each for each in self.model.corrections if not each.purged][-1]
        say(f"  undo {correction.id}")
        self.desk.dunlin("correction", "undo", correction.id)
        self.model.corrections.remove(correction)

    def purge(self):
        correction = [each for each in self.model.corrections if each.add == 0][-1]
        say(f"  purge {correction.id}")
        self.desk.dunlin("correction", "purge", correction.id, "--yes")
        correction.purged = True

    def rename_room(self):
        if not self.model.renamed_rooms:
            say("  rename a room")
            self.desk.dunlin("stream", "rename", "climate", "--tag", f"room={MISSPELLED_ROOM}", "kitchen",
                             "--yes")
            self.model.renamed_rooms["climate", MISSPELLED_ROOM] = "kitchen"

    def roll_out(self):
        say("  roll out a release")
        self.model.release = "second"
        self.desk.dunlin("rollout", "start", self.fleet.pack("second"), "portable", "--dir", "fleet",
                         "--healthy-for", "5s", "--rollback-after", "30m", "--from", "first.tar")
