"""The fleet of the fixtures, and the readings that it was given. make.py and the tests share them.

Released fixtures hold these readings. So add new ones for a later release, and change none.
"""
import contextlib
import hashlib
import os
import re
import sqlite3
import time
from pathlib import Path
from unittest import mock

import dunlin

from tests.support.rig import BIN, Client, Node, Rig, expect, same

HERE = Path(__file__).resolve().parent
PASSWORD = "not a secret"
# The readings of `air` on the device pond, by where the fixture has them.
IN_CHUNKS, IN_HEAD, IN_BACKLOG = range(1500), range(1500, 1600), range(1600, 1700)
NOISE = range(40)  # more than its track can hold
DASHBOARD = ["panel", "Garden", 0, "sql", "Stock", "SELECT * FROM stock", 1]
MIGRATIONS = {
    "001_create.sql": """CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER);
        CREATE TABLE rooms(name TEXT PRIMARY KEY, celsius REAL, plan BLOB);
        INSERT INTO rooms VALUES('hall', 20, x'00ff');""",
    "002_fahrenheit.sql": """ALTER TABLE rooms ADD COLUMN fahrenheit REAL;
        UPDATE rooms SET fahrenheit = celsius * 9 / 5 + 32;
        ALTER TABLE rooms DROP COLUMN celsius;"""}
GROUP_KEY = "group.key"
CHORE = {"text": "The lock sticks.", "tools": ["oil", {"size": 13}], "done": False}
HALVES_OF_THE_DAY = {"morning": "door.open > 0 between 00:00 and 12:00 in UTC",
                     "evening": "door.open > 0 between 12:00 and 00:00 in UTC"}


def minute(n):
    """Returns the time of the nth minute of 2026, in microseconds."""
    return (1767225600 + 60 * n) * 10**6


def air(numbers):
    """Returns readings with a tag, with each type of value, and with missing values."""
    return [{"time": minute(n), "room": f"r{n % 3}", "n": n, "t": n % 97 / 4, "ratio": n / 7,
             "wet": n % 2 == 1, "note": None if n % 5 else f"Nº {n}"} for n in numbers]


def noise(numbers):
    return [{"time": minute(n), "n": n, "text": hashlib.shake_128(b"%d" % n).hexdigest(200)}
            for n in numbers]


JOINED_READINGS = air(range(50))
METER = [{"time": minute(n), "n": 1000 + 3 * n + n % 2} for n in range(360)]
RAIN = [{"time": minute(n), "mm": n % 5 / 4} for n in range(120)]
FLOW = [{"time": minute(0) + n * 10**6, "n": pow(7, n, 10**12 + 39)} for n in range(3000)]
WIDE = {f"r{k}": {f"f{n}": n for n in range(100 * k, 100 * k + 100)} for k in range(4)}


def line(stream, reading):
    formats = {int: "{}i", float: "{}", bool: "{}", str: '"{}"'}
    tags = f",room={reading['room']}" if "room" in reading else ""
    fields = ",".join(f"{key}={formats[type(value)].format(value)}"
                      for key, value in reading.items()
                      if key not in ("time", "room") and value is not None)
    return f"{stream}{tags} {fields} {reading['time']}"


def write(node, stream, readings):
    text = "\n".join(line(stream, each) for each in readings)
    answer = node.ask("/v1/readings?precision=us", text.encode(),
                      headers={"Content-Type": "text/plain"})
    expect(not answer.get("refused"), answer)


def answers(node, sql, wanted):
    """Waits until a query gives exactly these rows."""
    def check():
        found = node.sql(sql)
        for pair in zip(found, wanted):
            same(f"{node.name}: {sql}", *pair)
        same(f"{node.name}: rows of {sql}", len(found), len(wanted))
    node.rig.eventually(check)


def count_stored(node, rows):
    """Counts rows of log.db."""
    with contextlib.closing(sqlite3.connect(f"file:{node.data}/log.db?mode=ro", uri=True)) as db:
        return db.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]


def join_and_write(server, name):
    """Adds a device to a server, and waits until the server has the device's JOINED_READINGS."""
    rig = server.rig
    rig.dunlin("join", server.token, "--name", name, "--dir", name, "--no-start")
    rig.start_node("agent", name, f"{name}/agent.toml")
    agent = Client(f"{rig.folder}/{name}/agent/dunlin.sock")
    rig.eventually(agent.ask, "/v1/status")
    write(agent, "air", JOINED_READINGS)
    answers(server, f"SELECT count(*) FROM air WHERE device = '{name}'", [[len(JOINED_READINGS)]])


def open_script(rig):
    """Opens the folder of the peer that a program embeds."""
    return dunlin.open(rig.folder / "script", name="script", group=rig.folder / GROUP_KEY, listen="127.0.0.1:0")


def has_not_complained(rig):
    """A node replaces some files that it cannot read, and then gives the right answers."""
    same("files set aside", [name for _, _, names in os.walk(rig.folder) for name in names if "damaged" in name], [])
    for log in rig.folder.glob("*.log"):
        same(log.name, re.findall(r".*(?:level=error|event=\w*(?:damaged|ignored|rebuilt)).*", log.read_text()), [])


def same_board():
    """Gives programs one serial number on all machines. Otherwise saved data would look copied."""
    return mock.patch.dict(os.environ, DUNLIN_BOARD_SERIAL="fixture")


class Fleet(Rig):
    """The gateway `gate`, the device `pond`, and the device `pump` on a paid link."""

    def __init__(self):
        super().__init__()
        self.enter_context(same_board())
        self.port = self.free_port()
        self.gate = self.node("gateway", "gate", """[[sink]]
            name = "archive"
            type = "files"
            streams = "air"
            devices = "pond"
            format = "line"
            compression = "none"
            interval = "100ms" """)
        self.pond = self.node("agent", "pond", """
            track = [{name = "samples", flush_interval = "100ms"}, {name = "small"}]
            stream = [{name = "noise", track = "small"}]
            input = [
              {type = "line_protocol", socket = "noise.sock", precision = "us"},
              {type = "csv", file = "level.csv", stream = "level", time = "time", follow = true}]
            [tables]""")
        self.pump = self.node("agent", "pump", f"""link.budget = "500kB/month"
            link.billing_day = {min(time.gmtime().tm_mday, 28)}""")
        (self.folder / "migrations").mkdir()

    def node(self, role, name, settings=""):
        return Node(self, role, name, f"""node.bundle = "{name}.bundle"
            broker.url = "mqtts://127.0.0.1:{self.port}"
            storage.min_free_bytes = 0
            {settings}""")

    def configure_broker(self, programs):
        """Replaces the user, the port and the paths of the machine that made the fleet."""
        config = self.folder / "fleet/broker/mosquitto.conf"
        text = config.read_text()
        for old, new in ((r"^user .*", "user root"), (r"^listener \d+", f"listener {self.port}"),
                         (r" /.*/fleet/broker/", " fleet/broker/"),
                         (r"^plugin .*/lib/", f"plugin {programs.parent}/lib/")):
            text = re.sub(old, new, text, flags=re.MULTILINE)
        config.write_text(text)
        return config

    def connect(self):
        self.start_broker(self.configure_broker(BIN), self.port)

    def stop_cleanly(self, node):
        same(f"exit code of {node.name}", node.stop(), 0)

    def compact(self):
        """Lets `gate` compact its head. It must run with DUNLIN_TEST_PACK_FILE=pack."""
        (self.folder / "pack").touch()
        self.eventually(lambda: expect(not (self.folder / "pack").exists(), "no compaction"))

    def migrate(self, files):
        for name, sql in files.items():
            (self.folder / "migrations" / name).write_text(sql)
            self.gate.dunlin("table", "migrate", "migrations", "--yes")

    def add_level(self, n):
        with (self.folder / "level.csv").open("a") as file:
            print(f"{minute(n) // 10**6},{n}", file=file)

    def client(self, token):
        secret = (self.folder / f"{token}.token").read_text()
        return Client(self.gate.port, {"Authorization": f"Token {secret}"})

    def has_filed(self, count):
        """Checks that the sink's files have the first readings of `air`, each once."""
        files = self.gate.data.glob("sinks/archive/files/stream_air/*")
        text = "".join(each.read_text(errors="replace") for each in files)
        found = sorted(map(int, re.findall(r"[ ,]n=(\d+)i", text)))
        expect(found == list(range(count)), f"the sink has {len(found)} readings, not {count}")

    def has_alerts(self, wanted):
        same("alerts", sorted((each["device"], float(each["value"]))
                              for each in self.gate.records("/v1/alerts?rule=warm")), wanted)
