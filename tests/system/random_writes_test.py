"""Random writes with corrections, repeats, kills, revocations and a restore equal a model.

A gateway and two agents get the same few series with changing fields, types, orders of tags,
tokens and databases. They compact as they do in life. After each step, SQL, InfluxQL, /v1/series,
latest() and the export must give the model's answer at once, so a stale cache fails the test.

DUNLIN_SEED chooses other steps and values. It does not fix the timing of the processes.
"""
# check: medium
import collections
import contextlib
import copy
import gzip
import json
import os
import random
import shutil
import socket
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

from tests.support.rig import TIMEOUT_SECONDS, Client, Node, Refused, expect, same

SECOND, HOUR = 1_000_000, 3_600_000_000
STREAMS, DATABASES = ("air", "soil"), ("home", "lab")
PLACES = (("hall", None), ("hall", "r1"), ("big shed", None), ("a,b=c", "r2"))  # room and rack
FIELDS = ("v", "w", "note", "x", "y", "z")  # the later ones appear in later rounds

# A reading without a database is no point, so a second copy of it would show.
Key = collections.namedtuple("Key", "stream device db room rack time")
Request = collections.namedtuple("Request", "client db readings body headers")


def line_of(key, fields, dice):
    def text(value):
        return f'"{value}"' if isinstance(value, str) else f"{value}i" if isinstance(value, int) else repr(value)

    room = "".join("\\" + each if each in " ,=" else each for each in key.room)
    tags = [f"room={room}"] + ([f"rack={key.rack}"] if key.rack else [])
    values = [f"{name}={text(value)}" for name, value in fields.items()]
    dice.shuffle(tags)
    dice.shuffle(values)
    return f"{key.stream},{','.join(tags)} {','.join(values)} {key.time}\n"


def equal(what, found, wanted):
    """Compares two collections of rows in any order. A row that comes twice counts twice."""
    found, wanted = collections.Counter(found), collections.Counter(wanted)
    expect(found == wanted, f"{what}: too many {found - wanted!r:.700}, missing {wanted - found!r:.700}")


def grouped(readings, group_of):
    """Returns each group with the number and the sum of its values of `v`."""
    groups = collections.defaultdict(list)
    for key, fields in readings:
        if "v" in fields:
            groups[group_of(key)].append(fields["v"])
    return [(*group, len(values), sum(values)) for group, values in groups.items()]


def whole_row(key, fields):
    return (*key[1:], *map(fields.get, FIELDS))


class Routes:
    """Compares the answers of each route about one stream with the readings of the model."""

    def __init__(self, hub, model, stream, first, end):
        self.hub, self.stream, self.first, self.end = hub, stream, first, end
        self.all = [(key, fields) for key, fields in model.items() if key.stream == stream]
        self.some = [(key, fields) for key, fields in self.all if first <= key.time < end]

    def rows(self):
        answer = self.hub.ask("/v1/sql", {"sql": f"SELECT _db AS db, * FROM {self.stream} "
                                                 f"WHERE time >= {self.first} AND time < {self.end}"})
        rows = [dict(zip(answer["columns"], row)) for row in answer["rows"]]
        return [(Key(self.stream, *map(row.get, Key._fields[1:])), row) for row in rows]

    def sql(self):
        equal("rows", (whole_row(*each) for each in self.rows()), (whole_row(*each) for each in self.some))
        totals = self.hub.sql(f"SELECT device, _db, room, rack, count(v), sum(v) FROM {self.stream} "
                              "GROUP BY 1, 2, 3, 4 HAVING count(v) > 0")
        equal("totals", map(tuple, totals), grouped(self.all, lambda key: key[1:5]))
        same("the number of rows", self.hub.sql(f"SELECT count(*) FROM {self.stream}"), [[len(self.all)]])

    def latest(self):
        newest = {key[1:5]: (key.time, fields["v"])
                  for key, fields in sorted(self.all, key=lambda each: each[0].time) if "v" in fields}
        found = self.hub.sql("SELECT device, tags ->> '_db', tags ->> 'room', tags ->> 'rack', time, value "
                             f"FROM latest('{self.stream}', 'v')")
        equal("latest()", map(tuple, found), (series + value for series, value in newest.items()))

    def influxql(self, db):
        def ask(text):
            (result,) = self.hub.ask("/query?" + urlencode({"db": db, "epoch": "u", "q": text}))["results"]
            expect("error" not in result, result)
            return [(each["tags"]["device"], each["tags"]["room"], *row)
                    for each in result.get("series", []) for row in each["values"]]

        def of_db(readings):
            return [(key, fields) for key, fields in readings if key.db in (db, None)]

        rows = ask(f"SELECT v FROM {self.stream} WHERE time >= {self.first}u AND time < {self.end}u "
                   "GROUP BY device, room")
        equal("InfluxQL's rows", rows,
              ((key.device, key.room, key.time, fields["v"]) for key, fields in of_db(self.some) if "v" in fields))
        hours = ask(f"SELECT count(v), sum(v) FROM {self.stream} WHERE time > now() - 9d "
                    "GROUP BY time(1h), device, room fill(none)")
        equal("InfluxQL's hours", hours,
              grouped(of_db(self.all), lambda key: (key.device, key.room, key.time // HOUR * HOUR)))

    def series(self):
        first, end = self.first // HOUR * HOUR, self.end // HOUR * HOUR + HOUR
        rows = self.hub.records("/v1/series?" + urlencode({
            "stream": self.stream, "fields": "v", "values": "count,sum", "bucket": "1h", "from": first, "to": end - 1}))
        found = [(row["device"], *map(json.loads(row["tags"]).get, ("_db", "room", "rack")),
                  row["time"], row["count"], row["sum"]) for row in rows if row["count"]]
        equal("/v1/series", found, grouped((each for each in self.all if first <= each[0].time < end),
                                           lambda key: (*key[1:5], key.time // HOUR * HOUR)))

    def export(self):
        ends = [time.strftime("%FT%TZ", time.gmtime(each // SECOND)) for each in (self.first, self.end)]
        text = self.hub.dunlin("reading", "export", self.stream, "--format", "jsonl", "--from", ends[0], "--to", ends[1])
        found = [(line["name"], *map(line["tags"].get, ("_db", "room", "rack")), line["time"],
                  *map(line["fields"].get, FIELDS)) for line in map(json.loads, text.splitlines())]
        equal("the export", found, (whole_row(*each) for each in self.some))


class Writer:
    """Makes random readings and requests. Its clock begins three days ago."""

    def __init__(self, dice):
        self.dice, self.known_fields = dice, 2
        self.begin = self.now = (int(time.time()) * SECOND // HOUR - 72) * HOUR

    def fields(self):
        """Returns integers, decimals and doubles whose sums are exact in any order."""
        dice = self.dice
        names = [name for name in FIELDS[:self.known_fields] if dice.random() < 0.7] or ["v"]
        return {name: f"text {dice.randrange(5)}" if name == "note" else
                dice.choice([dice.randrange(-99, 99), dice.randrange(800) / 8, dice.randrange(9000) / 4096])
                for name in names}

    def new_readings(self, count, device, db, streams=STREAMS):
        readings = []
        for _ in range(count):
            self.now += 2 * SECOND
            key = Key(self.dice.choice(streams), device, db, *self.dice.choice(PLACES), self.now)
            readings.append((key, self.fields()))
        return readings

    def dense_points(self, device, db):
        """Returns enough points for a compaction, in chunks that get cached hours."""
        stream, times = self.dice.choice(STREAMS), range(self.now + 20 * SECOND, self.now + 9000 * SECOND, 20 * SECOND)
        self.now = times[-1]
        return [(Key(stream, device, db, *place, at), {"v": self.dice.randrange(800) / 8, "w": self.dice.randrange(9)})
                for place in self.dice.sample(PLACES, 3) for at in times]

    def body(self, readings):
        return "".join(line_of(*each, self.dice) for each in readings).encode()

    def request(self, client, db, readings):
        body, headers = self.body(readings), {"Content-Type": "text/plain"}
        if self.dice.random() < 0.3:
            body, headers = gzip.compress(body), {**headers, "Content-Encoding": "gzip"}
        return Request(client, db, readings, body, headers)


def post(request):
    path = f"/write?db={request.db}&precision=us" if request.db else "/v1/readings?precision=us"
    answer = request.client.ask(path, request.body, headers=request.headers)
    expect(not answer.get("refused"), answer)


class Fleet:
    """Takes steps with the programs and with the model, which maps each Key to its fields."""

    def __init__(self, rig, dice):
        self.rig, self.dice, self.writer, self.model, self.sent = rig, dice, Writer(dice), {}, []
        self.port = rig.free_port()
        rig.folder.chmod(0o755)
        self.authority("fleet", "init", "model", "--broker", "127.0.0.1", "--port", self.port)
        rig.start_broker("fleet/broker/mosquitto.conf", self.port)
        self.hub = self.add("gateway", "hub", "", "--gateway", "--host", "localhost", "--manage")
        self.field = self.add("agent", "field", f'[[input]]\ntype = "line_protocol"\nsocket = "{rig.folder}/in.sock"\n')
        self.spare = self.add("agent", "spare", "")
        self.nodes = [self.hub, self.field, self.spare]
        self.tokens = {name: self.add_token(name) for name in ("first", "second", "third")}
        for node in self.nodes:
            first = [(Key(stream, node.name, "home", "hall", "r1", self.writer.begin), {"v": 1}) for stream in STREAMS]
            self.send(node, "home", first)

    def authority(self, *arguments):
        self.rig.dunlin(*arguments, "--dir", "fleet")

    def add(self, role, name, inputs, *rights):
        self.authority("device", "add", name, *rights)
        return Node(self.rig, role, name, f'node.bundle = "{self.rig.folder}/{name}.bundle"\n'
                    f'broker.url = "mqtts://127.0.0.1:{self.port}"\nstorage.min_free_bytes = 0\n'
                    f'[[track]]\nname = "samples"\nflush_interval = "20ms"\n{inputs}').start()

    def add_token(self, name):
        token = self.hub.dunlin("token", "add", name, "--write", "--yes")
        return Client(self.hub.port, {"Authorization": f"Bearer {token}"})

    def client_of(self, node):
        return self.dice.choice([node, *self.tokens.values()]) if node is self.hub else node

    def note(self, readings):
        for key, fields in readings:
            self.model.setdefault(key, {}).update(fields)

    def send(self, node, db, readings):
        post(self.writer.request(self.client_of(node), db, readings))
        self.note(readings)
        if db:
            self.sent.append((node, db, readings))

    def await_agents(self):
        def entries(node, author):
            return {(log["epoch"], log["track"]): log["complete"]
                    for log in node.knows(author)["logs"] if log["track"] in (0, 1) and log["complete"]}

        for agent in self.nodes[1:]:
            self.rig.eventually(lambda: same(agent.name, entries(self.hub, agent), entries(agent, agent)))

    def check(self, stream, around=None, export=False):
        """Compares totals of all times, and the rows of half an hour or of all times."""
        first, end = (around - HOUR // 4, around + HOUR // 4) if around else (self.writer.begin, self.writer.now + HOUR)
        routes = Routes(self.hub, self.model, stream, first, end)
        routes.sql()
        routes.latest()
        routes.influxql(self.dice.choice(DATABASES))
        routes.series()
        if export:
            routes.export()

    def take(self, step):
        """Runs a step. It returns the Key of a reading that it has changed, or None."""
        print(step.__name__, flush=True)
        changed = step() or self.dice.choice(list(self.model))
        self.await_agents()
        self.check(changed.stream, changed.time, export=self.dice.random() < 0.2)

    # ---- writes ----

    def write_new(self):
        """Sends some lone requests, which stay in the head as small segments."""
        for _ in range(self.dice.randint(2, 12)):
            node, db = self.dice.choice(self.nodes), self.dice.choice([*DATABASES, None])
            readings = self.writer.new_readings(self.dice.choice([1, 1, 3, 20]), node.name, db)
            self.send(node, db, readings)
        return readings[0][0]

    def write_to_input(self):
        readings = self.writer.new_readings(self.dice.randint(1, 40), "field", None)
        with socket.socket(socket.AF_UNIX) as link:
            link.connect(f"{self.rig.folder}/in.sock")
            link.sendall(self.writer.body(readings))
        self.note(readings)
        first = readings[0][0].time
        count = "SELECT " + " + ".join(f"(SELECT count(*) FROM {each} WHERE time >= {first})" for each in STREAMS)
        self.rig.eventually(lambda: same("the input's readings", self.field.sql(count), [[len(readings)]]))
        return readings[0][0]

    def earlier_request(self):
        """Prefers large requests, whose points are in chunks."""
        sent = [each for each in self.sent if each[0] in self.nodes]
        return self.dice.choices(sent, [min(len(readings), 100) for *_, readings in sent])[0]

    def write_late(self):
        """Sends points between earlier ones, and other values and fields for some of these."""
        node, db, earlier = self.earlier_request()
        keys = [key for key, _ in self.dice.choices(earlier, k=6)]
        readings = [(key._replace(time=key.time + self.dice.choice([0, SECOND])), self.writer.fields()) for key in keys]
        self.send(node, db, readings)
        return readings[0][0]

    def repeat(self):
        node, db, earlier = self.earlier_request()
        readings = earlier[self.dice.randrange(len(earlier)):][:60]
        self.send(node, db, readings)
        return readings[0][0]

    def small_requests(self, node, databases, streams=STREAMS):
        """Returns the requests of six clients. No two of them have the same point."""
        def request(client):
            db = self.dice.choice(databases)
            return self.writer.request(client, db, self.writer.new_readings(self.dice.randint(1, 3), node.name, db, streams))

        return [[request(client) for _ in range(12)] for client in [self.client_of(node) for _ in range(6)]]

    def write_together(self):
        """Lets clients share commits, while queries read the other stream."""
        written, read = self.dice.sample(STREAMS, 2)
        clients = self.small_requests(self.dice.choice(self.nodes), [*DATABASES, None], [written])
        with ThreadPoolExecutor(len(clients)) as pool:
            sending = [pool.submit(list, map(post, requests)) for requests in clients]
            self.check(read, self.writer.now)
            for each in sending:
                each.result()
        for requests in clients:
            for request in requests:
                self.note(request.readings)
        return clients[0][0].readings[0][0]

    # ---- corrections and revocations ----

    def correct(self):
        """Deletes or changes some minutes of a room, and sometimes undoes that."""
        chosen = self.dice.choice([key for key, fields in self.model.items() if "v" in fields and key.time > self.writer.begin])
        before, deletes, last = copy.deepcopy(self.model), self.dice.random() < 0.5, chosen.time + 300 * SECOND
        made = self.hub.ask("/v1/sql", {"sql": (f"DELETE FROM {chosen.stream}" if deletes else f"UPDATE {chosen.stream} SET v = v + 1")
                                        + f" WHERE room = '{chosen.room}' AND time >= {chosen.time} AND time <= {last}"})
        for key, fields in before.items():
            if (key.stream, key.room) == (chosen.stream, chosen.room) and chosen.time <= key.time <= last:
                if deletes:
                    del self.model[key]
                elif "v" in fields:
                    self.model[key]["v"] += 1
        if self.dice.random() < 0.3:
            self.check(chosen.stream, chosen.time)
            self.hub.ask("/v1/corrections/undo", {"id": made["correction"]["id"]})
            self.model = before
        return chosen

    def revoke_token(self):
        """The token's readings stay, and it cannot write the series that it has just written."""
        client = self.tokens.pop("third")
        readings = self.writer.new_readings(8, "hub", "home")
        post(self.writer.request(client, "home", readings))
        self.note(readings)
        self.hub.dunlin("token", "revoke", "third")
        again = self.writer.body((key, {"v": 1234}) for key, _ in readings)
        same("a revoked token", client.status_of("/write?db=home&precision=us", again), 401)
        return readings[0][0]

    def revoke_device(self):
        """Hides a device that has readings in chunks and in the head."""
        readings = self.writer.new_readings(8, "spare", "home")
        self.send(self.spare, "home", readings)
        self.await_agents()
        self.check(readings[0][0].stream, self.writer.now)
        self.authority("device", "revoke", "spare", "--invalidate-all")
        self.rig.eventually(lambda: expect(self.hub.knows(self.spare)["revoked"], "the gateway does not know"))
        self.nodes.remove(self.spare)
        self.spare.stop()
        self.model = {key: fields for key, fields in self.model.items() if key.device != "spare"}
        return readings[0][0]

    # ---- compaction, kills and the restore ----

    def await_stored(self, sql, holds):
        """Watches the gateway's file closely, so that a kill can follow within milliseconds."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        with contextlib.closing(sqlite3.connect(f"file:{self.hub.data}/log.db?mode=ro", TIMEOUT_SECONDS, uri=True)) as db:
            while not holds(found := db.execute(sql).fetchall()[0][0]):
                expect(time.monotonic() < deadline, f"{sql} stays {found}")
                time.sleep(0.004)
        return found

    def compact(self, kills=False):
        """Writes enough for a compaction of two logs, and asks while it runs."""
        compacted = "SELECT total(readings) FROM history_ranges"
        before, count = self.await_stored(compacted, lambda _: True), 0
        for node in self.hub, self.nodes[-1]:
            db = self.dice.choice(DATABASES)
            readings = self.writer.dense_points(node.name, db)
            # The ordinary readings would show if compaction doubled them.
            self.send(node, None, self.writer.new_readings(20, node.name, None))
            self.send(node, db, readings)
            count += len(readings)
        changed = readings[0][0]
        self.await_agents()
        self.check(changed.stream, changed.time)
        self.await_stored(compacted, lambda found: found > before)
        if kills:
            self.hub.kill()
            self.hub.start()
        self.check(changed.stream, changed.time)
        self.await_stored(compacted, lambda found: found >= before + count)
        self.await_stored("SELECT count(*) FROM history_series WHERE dirty", lambda found: found == 0)
        return changed

    def kill_during_compaction(self):
        return self.compact(kills=True)

    def kill_during_writes(self, node):
        """Each confirmed reading must be there once, and each other one at most once."""
        first, clients = self.writer.now, self.small_requests(node, [None])
        answers, unconfirmed = threading.Semaphore(0), []

        def send_all(requests):
            for request in requests:
                try:
                    post(request)
                except Refused as refusal:
                    same("the status", refusal.status, 0)
                    return unconfirmed.extend(request.readings)
                self.note(request.readings)
                answers.release()

        with ThreadPoolExecutor(len(clients)) as pool:
            sending = [pool.submit(send_all, requests) for requests in clients]
            for _ in range(self.dice.randint(5, 30)):
                expect(answers.acquire(timeout=TIMEOUT_SECONDS), "the clients get no answers")
            node.kill()
            for each in sending:
                each.result()
        node.start()
        # The node stores what its journal has kept before it confirms this.
        self.send(node, None, self.writer.new_readings(1, node.name, None))
        self.await_agents()
        for stream in STREAMS:
            stored = {key for key, _ in Routes(self.hub, {}, stream, first, self.writer.now).rows()}
            self.note(each for each in unconfirmed if each[0] in stored)
            self.check(stream, first)

    def kill_gateway(self):
        self.kill_during_writes(self.hub)

    def kill_agent(self):
        self.kill_during_writes(self.field)

    def restore(self):
        """The agent brings back what it has written since the gateway's snapshot."""
        self.hub.dunlin("snapshot", "save", "snapshot")
        self.take(self.write_to_input)
        same("the exit code", self.hub.stop(), 0)
        shutil.rmtree(self.hub.data)
        self.hub.dunlin("snapshot", "restore", "snapshot")
        self.hub.start()


def test_random_writes_equal_a_model_on_every_route(rig):
    seed = int(os.environ.get("DUNLIN_SEED", "1"))
    print(f"DUNLIN_SEED={seed}")
    dice = random.Random(seed)
    fleet = Fleet(rig, dice)
    usual = [fleet.write_new, fleet.write_to_input, fleet.write_late, fleet.write_late, fleet.repeat,
             fleet.write_together, fleet.correct]
    rounds = [(fleet.compact, fleet.kill_gateway, fleet.revoke_token),
              (fleet.kill_during_compaction, fleet.kill_agent, fleet.revoke_device),
              (fleet.compact, fleet.kill_gateway, fleet.restore),
              (fleet.kill_during_compaction,)]
    for compaction, *rare in rounds:
        for step in [compaction, *dice.sample(usual + rare, len(usual + rare))]:
            fleet.take(step)
        fleet.writer.known_fields += 2
    for stream in STREAMS:
        fleet.check(stream, export=True)
