"""Runs a broker, an agent and a gateway, which both hold all readings and corrections."""
import contextlib
import http.client
import itertools
import json
import shutil
import sqlite3
import subprocess
import threading
import time
import urllib.parse

from tests.support import rig
from tests.system.queries.cases import value_of

DEADLINE_SECONDS = 90
CLOSING = threading.Event()  # ends the waits of all threads


class Refused(Exception):
    """A program has answered with an error."""


def wait_for(what, condition):
    end, pause = time.monotonic() + DEADLINE_SECONDS, 0.01
    while not condition():
        if time.monotonic() > end or CLOSING.is_set():
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(pause)
        pause = min(pause * 1.3, 0.1)


def url(path, parameters):
    given = {key: value for key, value in parameters.items() if value is not None}
    return path + "?" + urllib.parse.urlencode(given, safe="(),:/")


def records(answer):
    return [dict(zip(answer["columns"], row)) for row in answer["rows"]]


def dunlin(*arguments):
    done = subprocess.run([rig.BIN / "dunlin", *arguments], capture_output=True, text=True,
                          stdin=subprocess.DEVNULL, timeout=DEADLINE_SECONDS)
    if done.returncode < 0:
        raise OSError(f"`dunlin` died of signal {-done.returncode}: {done.stderr}")
    if done.returncode:
        raise Refused(done.stderr.strip())
    return done


class Node(rig.Node):
    def __init__(self, fleet, name):
        super().__init__(fleet.rig, name, name)
        self.broker_port, self.library = fleet.port, None
        self.log, self.pack_file, self.snapshot = (
            self.data.with_suffix(suffix) for suffix in (".log", ".pack", ".snapshot"))
        self.settings = 'node.interest = "fleet"\n[tables]\n' if name == "agent" else ""

    def start(self):
        self.configure(f"""
            broker.url = "mqtt://127.0.0.1:{self.broker_port}"
            http.anonymous_writes = true
            storage.min_free_bytes = 0
            """ + self.settings)
        super().start(DUNLIN_TEST_PACK_FILE=str(self.pack_file))
        wait_for(f"the {self.name} is ready", lambda: self.status_of("/readyz") == 200)

    def stop(self):
        self.close_library()
        if status := super().stop():
            raise OSError(f"the {self.name} has ended with status {status}")

    def http(self, path, body=None, method=None):
        headers = {"Content-Type": "text/plain" if isinstance(body, str) else "application/json"}
        body = json.dumps(body) if isinstance(body, dict) else body
        connection = http.client.HTTPConnection("127.0.0.1", self.port, DEADLINE_SECONDS)
        with contextlib.closing(connection):
            connection.request(method or ("POST" if body else "GET"), path, body and body.encode(),
                               headers)
            response = connection.getresponse()
            answer = json.loads(response.read() or "{}")
        if response.status >= 400:
            raise Refused(answer.get("detail") or answer.get("error") or str(answer))
        return answer

    def ask_library(self, sql):
        """Asks api.cc, which opens the folder of an agent itself while that is stopped."""
        if not self.library:
            with self.log.open("a") as log:
                self.library = subprocess.Popen(
                    [rig.BIN / "test-query-api", self.data, "connect" if self.process else self.name],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        print(sql, file=self.library.stdin, flush=True)
        answer = json.loads(self.library.stdout.readline(), strict=False)
        if "error" in answer:
            raise Refused(answer["error"])
        if not self.process:  # the library runs without a broker, so the other node is silent
            answer["warnings"] = [each for each in answer["warnings"] if " is silent " not in each]
        return answer

    def close_library(self):
        if self.library:
            self.library.communicate(timeout=DEADLINE_SECONDS)
        self.library = None

    def write(self, lines, points=False):
        path = "/write?db=test&precision=us" if points else "/v1/readings?precision=us"
        answer = self.http(path, "\n".join(lines))
        if answer.get("refused"):
            raise Refused(str(answer))

    def load(self, step):
        def joined(names):
            return [f"{key}={value}" for key, value in names.items()]

        if not step.types:
            lines = (f"{','.join([stream, *joined(tags)])} {','.join(joined(fields))} {at}"
                     for at, stream, tags, fields in step.readings)
            return self.write(lines, step.points)
        for stream, readings in itertools.groupby(step.readings, lambda reading: reading.stream):
            readings = list(readings)
            tags = sorted({key for reading in readings for key in reading.tags})
            fields = sorted({key for reading in readings for key in reading.fields})
            rows = [[each.time, *map(each.tags.get, tags),
                     *(value_of(each.fields.get(field, "null")) for field in fields)]
                    for each in readings]
            for first in range(0, len(rows), 1000):
                self.http("/v1/readings", {
                    "stream": stream, "columns": ["time", *tags, *fields], "precision": "us",
                    "types": ["tag"] * len(tags) + [step.types[field] for field in fields],
                    "rows": rows[first:first + 1000]})

    def count_stored(self, rows):
        """Counts rows of log.db, to verify a state."""
        uri = f"file:{self.data}/log.db?mode=ro"
        with contextlib.closing(sqlite3.connect(uri, DEADLINE_SECONDS, uri=True)) as db:
            return db.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]

    def progress(self):
        logs = {(node["node"], log["epoch"], log["track"]): log["complete"]
                for node in self.http("/v1/nodes")["nodes"] for log in node["logs"]
                if log["track"] in (0, 1) and log["complete"]}
        if not self.http("/v1/sql", {"sql": "PRAGMA table_info(fleet_corrections)"})["rows"]:
            return self  # equals no other node, until the definition of the table has arrived
        return logs, self.http("/v1/sql", {"sql": "SELECT count(*) FROM fleet_corrections"})["rows"]


class Fleet:
    def __init__(self, folder):
        folder.mkdir()
        self.rig = rig.Rig(folder=folder)
        self.port = self.rig.free_port()
        self.nodes = [Node(self, name) for name in ("gateway", "agent")]
        self.gateway, self.agent = self.nodes
        self.rules, self.corrections, self.markers = {}, {}, 0
        self.rig.start_open_broker(self.port)

    def close(self):
        CLOSING.set()
        for node in self.nodes:
            if node.library:
                node.library.kill()
                node.library.wait()
        self.rig.close()

    def start(self):
        for node in self.nodes:
            node.start()
        self.settle()

    def stop(self):
        for node in reversed(self.nodes):
            node.stop()

    def settle(self):
        wait_for("both nodes hold the same",
                 lambda: self.agent.progress() == self.gateway.progress())
        for node in self.nodes:
            wait_for(f"the {node.name} knows that it lacks nothing",
                     lambda: node.http("/v1/completeness")["complete"])
        self.tag_keys = {}
        for row in records(self.gateway.http("/v1/fields")):
            if row["type"] == "tag":
                self.tag_keys.setdefault(row["stream"], set()).add(row["field"])

    def correct(self, step):
        made = self.corrections.setdefault(step.case, [])
        if step.text.startswith("{"):
            self.gateway.http("/v1/metadata", json.loads(step.text))
        elif step.text == "undo":
            self.gateway.http("/v1/corrections/undo", {"id": made.pop()})
        else:
            made.append(self.gateway.http("/v1/sql", {"sql": step.text})["correction"]["id"])

    def add_rule(self, condition):
        if condition not in self.rules:
            name = f"rule{len(self.rules)}"
            rule = {"condition": condition, "scope": "fleet"}
            self.gateway.http(f"/v1/rules/{name}", rule, "PUT")
            self.rules[condition] = name
        return self.rules[condition]

    def settle_rules(self):
        """Raises an alert on each node. Once both show, the rules have seen all readings."""
        name = self.add_rule("marker.v > 0")
        self.markers += 1
        for node in self.nodes:
            node.write([f"marker,n={self.markers} v=1"])
        wait_for("the rules have seen all readings", lambda: 2 == sum(
            json.loads(alert["tags"]) == {"n": str(self.markers)}
            for alert in records(self.gateway.http(f"/v1/alerts?rule={name}"))))
        self.settle()

    def pack(self):
        self.gateway.pack_file.touch()
        wait_for("the gateway has packed", lambda: not self.gateway.pack_file.exists())
        left = "segments JOIN logs l ON l.id = log WHERE track = 1 AND compacted = 0 AND readings"
        assert not self.gateway.count_stored(left), "the gateway has not packed all readings"

    def expire(self):
        """Replaces all readings of the gateway with rollups."""
        if not self.gateway.settings:
            self.stop()
            self.gateway.settings = '[[track]]\nname = "samples"\nmax_bytes = 1\n'
            self.start()
        self.pack()
        readings = "SELECT 1 FROM samples WHERE stream <> '@reports' LIMIT 1"
        assert not self.gateway.http("/v1/sql", {"sql": readings})["rows"]

    def compact_agent(self):
        """Adds small segments until the agent merges its segments."""
        own = f"segments JOIN logs l ON l.id = log WHERE track = 1 AND node = x'{self.agent.id}'"

        def merges():
            before = self.agent.count_stored(own)
            for _ in range(16):
                self.agent.write(["padding v=1"] * 16)
            return self.agent.count_stored(own) < before + 16

        wait_for("the agent merges segments", merges)
        self.settle()

    def restore(self):
        for node in self.nodes:
            dunlin("snapshot", "save", node.snapshot, "--config", node.config)
        self.stop()
        for node in self.nodes:
            shutil.rmtree(node.data)
            dunlin("snapshot", "restore", node.snapshot, "--config", node.config)
        self.start()
