#!/usr/bin/python3 -B
"""Runs InfluxDB's clients, unchanged, against a gateway without a broker.

The same tests also run against InfluxDB, which shows that they expect the right answers. Debian has
no Telegraf or Grafana, so the tests send the requests that their sources describe.
DUNLIN_BIN names the folder with the programs.
"""
import gzip
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import unittest

import influxdb
import pandas
import requests

from tests.support.rig import BIN, ROOT, Node, Rig

HERE = pathlib.Path(__file__).resolve().parent
NODE_FOLDER = ROOT / "build/influxdb"
JUNE = 1_780_272_000  # 2026-06-01T00:00:00Z
os.environ["NO_PROXY"] = os.environ["no_proxy"] = "127.0.0.1"


def setUpModule():
    """Installs the clients from npm, unless they are there."""
    NODE_FOLDER.mkdir(parents=True, exist_ok=True)
    installed = NODE_FOLDER / "node_modules/installed.json"
    if installed.exists() and installed.read_text() == (HERE / "package-lock.json").read_text():
        return
    for name in "package.json", "package-lock.json", ".npmrc":
        shutil.copy(HERE / name, NODE_FOLDER)
    run("npm", "ci", "--loglevel=error", "--no-audit", "--no-fund", cwd=NODE_FOLDER, timeout=600)
    shutil.copy(HERE / "package-lock.json", installed)


def run(*command, timeout=120, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, **options)
    assert done.returncode == 0, f"{command} failed:\n{done.stdout}{done.stderr}"
    return done.stdout


def eventually(ask, wanted=True):
    """Calls `ask` until it returns `wanted`."""
    deadline = time.monotonic() + 90
    while (answer := ask()) != wanted:
        assert time.monotonic() < deadline, f"got {answer}, and not {wanted}"
        time.sleep(0.05)


class Server(unittest.TestCase):
    """Has a server on `port` for all its tests. Each test has a database of its own."""

    write_token = read_token = ""

    @classmethod
    def setUpClass(cls):
        cls.rig = cls.enterClassContext(Rig())
        cls.folder = cls.rig.folder

    def setUp(self):
        self.database = self._testMethodName

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}"

    @classmethod
    def start_gateway(cls, settings=""):
        cls.gateway = Node(cls.rig, "gateway", "gateway", settings).start()
        cls.port = cls.gateway.port

    @classmethod
    def dunlin(cls, *arguments):
        return run(BIN / "dunlin", *arguments, "--config", cls.gateway.config)

    @staticmethod
    def basic(token):
        return ("someone", token) if token else None

    def write(self, lines, url=None):
        answer = requests.post(f"{url or self.url}/write", lines.encode(),
                               params={"db": self.database, "precision": "s"},
                               auth=self.basic(self.write_token))
        self.assertEqual(answer.status_code, 204, answer.text)

    def grafana(self, statement, method="GET", **parameters):
        """Asks as Grafana's data source does, and returns the series of the one result."""
        parameters.update(db=self.database, epoch="ms")
        form = {"q": statement} if method == "POST" else None
        answer = requests.request(method, f"{self.url}/query", data=form,
                                  params=parameters if form else {**parameters, "q": statement},
                                  auth=self.basic(self.read_token))
        self.assertEqual(answer.status_code, 200, answer.text)
        (result,) = answer.json()["results"]
        self.assertNotIn("error", result, statement)
        return result.get("series", [])

    def rows(self, statement, **options):
        return [row for series in self.grafana(statement, **options) for row in series["values"]]

    def node(self, client):
        return json.loads(run("node", HERE / "clients.mjs", client, str(self.port), self.database,
                              self.write_token, self.read_token, cwd=NODE_FOLDER))


class Version1Clients:
    """The tests that InfluxDB 1.6 passes, too."""

    def setUp(self):
        super().setUp()
        # Telegraf begins like this, and names no database in the URL.
        answer = requests.post(f"{self.url}/query", {"q": f'CREATE DATABASE "{self.database}"'},
                               auth=self.basic(self.write_token))
        self.assertEqual((answer.status_code, answer.json()), (200, {"results": [{"statement_id": 0}]}))

    def shell(self, token, *arguments):
        login = ["-username", "someone", "-password", token] if token else []
        return run("influx", "-host", "127.0.0.1", "-port", str(self.port), *login, *arguments,
                   env={**os.environ, "HOME": str(self.folder)}, stdin=subprocess.DEVNULL)

    def python(self, token, kind=influxdb.InfluxDBClient, **options):
        # Without a password, this client sends root:root.
        client = kind("127.0.0.1", self.port, database=self.database, **options,
                      **({"password": token} if token else {}))
        self.addCleanup(client.close)
        return client

    def test_shell(self):
        self.shell(self.write_token, "-database", self.database, "-execute",
                   f"INSERT air,room=hall t=21.5,n=3i {JUNE}000000007")
        said = self.shell(self.read_token, "-format", "csv", "-execute",
                          f"USE {self.database}\nSELECT * FROM air")
        self.assertEqual(said.splitlines(), [f"Using database {self.database}", "name,time,n,room,t",
                                             f"air,{JUNE}000000007,3,hall,21.5"])

    def test_shell_import(self):
        file = self.folder / "export.lp"
        file.write_text(f"# DDL\nCREATE DATABASE {self.database} WITH NAME autogen\n# DML\n"
                        f"# CONTEXT-DATABASE:{self.database}\n# CONTEXT-RETENTION-POLICY:autogen\n"
                        + "".join(f"air,room=r{i % 3} n={i}i {JUNE + i}\n" for i in range(6000)))
        self.shell(self.write_token, "-import", "-path", file, "-precision", "s")
        self.assertEqual(self.rows("SELECT count(n), sum(n) FROM air"), [[0, 6000, 17_997_000]])

    def test_python(self):
        writer, reader = self.python(self.write_token, gzip=True), self.python(self.read_token)
        self.assertRegex(reader.ping(), r"^1\.")
        point = {"measurement": "air", "tags": {"room": "it's"}, "time": "2026-06-01T00:00:00Z"}
        for fields in {"t": 215.0, "on": True}, {"t": 21.5, "note": "a\\b"}:
            writer.write_points([{**point, "fields": fields}])
        wanted = [{"time": point["time"], "room": "it's", "t": 21.5, "on": True, "note": "a\\b"}]
        answer = reader.query("SELECT * FROM air WHERE room = $room", bind_params={"room": "it's"})
        self.assertEqual(list(answer.get_points()), wanted)
        # This client cannot read chunks of MessagePack.
        chunks = self.python(self.read_token, headers={"Accept": "application/json"}).query(
            "SELECT * FROM air", chunked=True)
        self.assertEqual([row for chunk in chunks for row in chunk.get_points()], wanted)
        self.assertIn({"name": self.database}, reader.get_list_database())
        self.assertEqual(reader.get_list_measurements(), [{"name": "air"}])
        self.assertEqual(reader.get_list_series(), ["air,room=it's"])
        with self.assertRaises(influxdb.exceptions.InfluxDBClientError) as refused:
            writer.write_points(["air t=", f"air t=1 {JUNE}"], protocol="line")
        self.assertEqual(refused.exception.code, 400)
        self.assertEqual(self.rows("SELECT count(t) FROM air"), [[0, 2]])

    def test_data_frames(self):
        times = pandas.to_datetime([JUNE + i for i in range(100)], unit="s", utc=True)
        frame = pandas.DataFrame({"n": range(100), "t": [i / 8 + 0.01 for i in range(100)]}, times)
        self.python(self.write_token, influxdb.DataFrameClient).write_points(
            frame, "air", {"room": "hall"}, protocol="line", numeric_precision="full", batch_size=30)
        found = self.python(self.read_token, influxdb.DataFrameClient).query(
            "SELECT * FROM air GROUP BY room")
        pandas.testing.assert_frame_equal(found["air", (("room", "hall"),)], frame)

    def test_npm_influx(self):
        row = {"room": "a,b", "note": 'say "hi"'}
        self.assertEqual(self.node("influx"), {
            "online": True, "known": True, "measurements": ["door"],
            "series": ["door,room=a\\,b"],
            "rows": [{**row, "time": "2026-06-01T00:00:00.000000001Z", "open": True, "angle": 1.5},
                     {**row, "time": "2026-06-01T00:00:00.000000002Z", "open": False, "angle": 2.5}]})

    def test_node_red(self):
        self.assertEqual(self.node("node-red"),
                         [{"time": "2026-06-01T00:00:00.000Z", "mean": 21.5, "room": "hall"}])

    def test_telegraf(self):
        lines = (f"cpu,cpu=cpu-total,host=pi usage_idle=98.99497487437186,usage_nice=0 {JUNE}000000000\n"
                 f"disk,device=mmcblk0p2,host=pi,path=/ free=25769803776i {JUNE}000000000\n"
                 f'system,host=pi uptime_format="3 days,  2:01" {JUNE}000000000\n'
                 f"system,host=pi load1=0.25,n_cpus=4i {JUNE}000000000\n"
                 f"net,host=pi,interface=eth0 speed=-1i,bytes_recv=9223372036854775807i {JUNE}000000000\n")
        body = gzip.compress(lines.encode())
        for _ in range(2):  # it repeats a batch after a timeout, and never says how long a body is
            answer = requests.post(
                f"{self.url}/write", iter([body[:10], body[10:]]), auth=self.basic(self.write_token),
                params={"db": self.database, "consistency": "any"},
                headers={"Content-Type": "text/plain; charset=utf-8", "Content-Encoding": "gzip"})
            self.assertEqual(answer.status_code, 204, answer.text)
        self.assertEqual(self.rows("SELECT * FROM system"), [[JUNE * 1000, "pi", 0.25, 4, "3 days,  2:01"]])
        self.assertEqual(self.rows("SELECT usage_idle FROM cpu"), [[JUNE * 1000, 98.99497487437186]])
        self.assertEqual(self.rows("SELECT bytes_recv FROM net"), [[JUNE * 1000, 2**63 - 1]])
        self.assertEqual(self.rows("SELECT count(free) FROM disk WHERE path = '/'"), [[0, 1]])

    def test_long_texts_cost_no_numbers(self):
        self.write("".join(f'weather a=1,forecast="{"x" * size}\n",state="rain",z=2 {size}\n'
                           for size in (10_000, 20_000, 60_000, 900_000)))
        self.assertEqual(self.rows("SELECT sum(a), count(state), sum(z) FROM weather"), [[0, 4, 4, 8]])

    def test_a_variable_with_2000_devices(self):
        names = [f"greenhouse-{n:04}.north.example.org" for n in range(2001)]
        self.write("".join(f"load,host={name} n=1 {JUNE}\n" for name in names))
        listed = "(" + "|".join(map(re.escape, names[1:])) + ")"
        for method in "GET", "POST":
            for pattern in f"^{listed}$", f"{listed}$", f"^{listed}", listed:
                self.assertEqual(self.rows(f"SELECT sum(n) FROM load WHERE host =~ /{pattern}/",
                                           method=method), [[0, 2000]])

    def test_unusual_names(self):
        self.write('valve,stage=low stage=3,pipe_2\\"=5 1\nvalve stage=4 2\n')
        self.assertEqual(self.rows('SELECT mean(stage), sum("pipe_2\\"") FROM valve'), [[0, 3.5, 5]])
        self.assertEqual(self.rows("SELECT * FROM valve"), [[1000, 5, 3, "low"], [2000, None, 4, None]])
        self.assertEqual(self.rows("SELECT stage FROM valve fill(9)"), [[1000, 3], [2000, 4]])

    def test_grafana(self):
        self.write("".join(f"°C,entity_id={name} value={value} {JUNE + second}\n" for name, second, value
                           in [("hall", 0, 20), ("hall", 10, 21), ("hall", 45, 23), ("loft", 5, 30)]))
        for method in "GET", "POST":
            rows = lambda statement: self.rows(statement, method=method)
            self.assertEqual(rows("SHOW measurements"), [["°C"]])
            self.assertEqual(rows(f'SHOW RETENTION POLICIES on "{self.database}"')[0][::4], ["autogen", True])
            self.assertEqual(rows("SHOW MEASUREMENTS WITH MEASUREMENT =~ /(?i)c/ LIMIT 100"), [["°C"]])
            self.assertEqual(rows('SHOW FIELD KEYS FROM "autogen"."°C"'), [["value", "float"]])
            self.assertEqual(rows('SHOW TAG KEYS FROM "°C"'), [["entity_id"]])
            self.assertEqual(rows('SHOW TAG VALUES FROM "°C" WITH KEY = "entity_id"'),
                             [["entity_id", "hall"], ["entity_id", "loft"]])
            start = JUNE * 1000
            panel = self.grafana(
                'SELECT mean("value") FROM "autogen"."°C" WHERE ("entity_id"::tag =~ /^(hall|attic)$/)'
                f" AND time >= {start}ms and time <= {start + 59_000}ms"
                ' GROUP BY time(20s), "entity_id"::tag fill(null) ORDER BY time ASC', method, rp="autogen")
            self.assertEqual(panel, [{"name": "°C", "tags": {"entity_id": "hall"}, "columns": ["time", "mean"],
                                      "values": [[start, 20.5], [start + 20_000, None], [start + 40_000, 23]]}])


class Version2Clients:
    def test_npm_influxdb_client(self):
        self.node("influxdb-client")
        self.assertEqual(self.rows("SELECT count(volts), sum(pulses), max(total) FROM meter"),
                         [[0, 1500, 1_124_250, 1499]])

    def test_start_of_openhab(self):
        self.database = "not_yet_created"
        said = self.node("influxdb-client-apis")
        self.assertIn("dunlin retention set", said.pop("shortened"))
        self.assertEqual(said, {"ready": "ready", "org": "house", "known": [False, True], "seconds": 0,
                                "mapped": [self.database], "aliased": 400})

    def test_telegraf_with_version_2(self):
        for lines in b"", b"mem,host=pi used=5u %d000000000\n" % JUNE:
            answer = requests.post(
                f"{self.url}/api/v2/write", gzip.compress(lines), params={"org": "", "bucket": self.database},
                headers={"Authorization": f"Token {self.write_token}", "Content-Encoding": "gzip",
                         "Content-Type": "text/plain; charset=utf-8"})
            self.assertEqual(answer.status_code, 204, answer.text)
        self.assertEqual(self.rows("SELECT used FROM mem"), [[JUNE * 1000, 5]])


class InfluxDB(Version1Clients, Server):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.port, file = cls.rig.free_port(), cls.folder / "influxdb.conf"
        file.write_text(f"reporting-enabled = false\nbind-address = '127.0.0.1:{cls.rig.free_port()}'\n"
                        f"[meta]\ndir = '{cls.folder}/meta'\n[monitor]\nstore-enabled = false\n"
                        f"[data]\ndir = '{cls.folder}/data'\nwal-dir = '{cls.folder}/wal'\n"
                        f"[http]\nbind-address = '127.0.0.1:{cls.port}'\n")
        cls.rig.start("influxd", "influxd", "-config", file)
        cls.rig.await_port(cls.port)


class GatewayWithoutTokens(Version1Clients, Version2Clients, Server):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start_gateway("http.readings = ['scraped.*']")

    def test_metrics_leave_out_the_nanoseconds(self):
        requests.post(f"{self.url}/write?db={self.database}", f"scraped t=1 {int(time.time())}000000007")
        page = requests.get(f"{self.url}/metrics").text
        self.assertEqual(re.findall(r'^dunlin_reading\{.*field="(\w+)"', page, re.MULTILINE), ["t"])

    def test_provisioned_dashboard(self):
        """Fills in the variables in their order, as Grafana does, and then asks for each panel."""
        dashboard = json.loads((ROOT / "docker/grafana/dashboards/history.json").read_text())
        self.write(f'home,device=freezer t=-19 {JUNE}\nhome,device=freezer t=-18 {JUNE + 1}\n'
                   f'home,device=kitchen,device_name=x t=22,u=true,v="idle" {JUNE}\n')
        values = {"timeFilter": f"time >= {JUNE}000ms and time <= {JUNE + 59}000ms", "__interval": "1m"}
        filled = lambda text: re.sub(r"\$\{?(\w+)(:regex\})?", lambda name: values[name[1]], text)
        for variable in dashboard["templating"]["list"]:
            if variable["type"] == "query":
                rows = self.grafana(filled(variable["query"]))[0]
                column = rows["columns"].index("value") if "value" in rows["columns"] else 0
                values[variable["name"]] = rows["values"][0][column]
        self.assertEqual(values["device"], "gateway")
        for values["field"], wanted in [("t", [[[-18], [22]], [[-19, -18], [22, 22]], [[3]]]),
                                        ("u", [[[True]], [[True, True]], [[1]]]),
                                        ("v", [[["idle"]], [], [[1]]])]:
            charted = [[row[1:] for row in self.rows(filled(target["query"]))]
                       for panel in dashboard["panels"] for target in panel.get("targets", [])]
            self.assertEqual(charted, wanted)

    def test_no_text_is_lost_unsaid(self):
        self.write(f'page n=1,html="{"x" * 20_000}"')
        self.assertRegex(self.dunlin("doctor"), r'"html"\s+of\s+"page"')
        alone = requests.post(f"{self.url}/write?db=a", f'page html="{"x" * 20_000}"')
        self.assertEqual(alone.status_code, 400)

    def test_a_long_url_is_bounded(self):
        for path, size in ("query", 300_000), ("ping", 20_000):
            self.assertEqual(requests.get(f"{self.url}/{path}?q={'x' * size}").status_code, 431)

    def test_deleting_by_device(self):
        self.write("drive,device=sda n=1 0")
        for name, left in ("sda", [[0, 1]]), ("gateway", []):
            run("curl", "-f", "--unix-socket", self.folder / "gateway/dunlin.sock", "http://localhost/query",
                "-d", f"db={self.database}&q=DELETE FROM drive WHERE _device = '{name}'")
            self.assertEqual(self.rows("SELECT n FROM drive"), left)

    @unittest.skipUnless(shutil.which("duckdb"), "duckdb is not installed; Debian 12 lacks it")
    def test_duckdb_example(self):
        guide = (ROOT / "docs/guides/analysis.md").read_text()
        example = guide.partition("```sh check=influxdb\n")[2].partition("```")[0]
        self.write(f"climate,room=hall temperature=20 {JUNE}\nclimate,room=hall temperature=21 {JUNE + 1}\n")
        said = run("bash", "-eo", "pipefail", "-c", example, cwd=self.folder,
                   env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "DUNLIN_URL": self.url})
        self.assertRegex(said, r"hall\W+20.5")


class GatewayWithTokens(Version1Clients, Version2Clients, Server):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start_gateway()
        cls.write_token = cls.dunlin("token", "add", "writer", "--write").strip()
        cls.read_token = cls.dunlin("token", "add", "reader", "--read").strip()

    def test_writing_needs_the_right_token(self):
        for token, status in ("", 401), ("wrong", 401), (self.read_token, 403):
            with self.assertRaises(influxdb.exceptions.InfluxDBClientError) as refused:
                self.python(token).write_points(["air t=1"], protocol="line")
            self.assertEqual(refused.exception.code, status)
        self.assertEqual(self.rows("SELECT t FROM air"), [])

    def test_a_sensor_keeps_its_password(self):
        (self.folder / "password").touch(0o600)
        (self.folder / "password").write_text("o:ld\n")
        self.dunlin("token", "add", "cellar", "--write", "--from", "127.0.0.1",
                    "--password-file", self.folder / "password")
        sensor = self.python("o:ld")
        sensor.create_database(self.database)
        sensor.write_points(["air t=1 0"], protocol="line")
        self.assertEqual(self.rows("SELECT t FROM air"), [[0, 1]])
        self.assertRaises(influxdb.exceptions.InfluxDBClientError, sensor.query, "SELECT t FROM air")
        self.assertRegex(self.dunlin("token", "list"), "cellar +write .* password and address 127.0.0.1")
        self.dunlin("token", "revoke", "cellar")
        self.assertRaises(influxdb.exceptions.InfluxDBClientError, sensor.write_points, ["air t=2"], protocol="line")

    def test_reading_needs_the_right_token(self):
        for token, status in ("", 401), (self.write_token, 403):
            answer = requests.get(f"{self.url}/query", {"db": "home", "q": "SHOW measurements"},
                                  auth=self.basic(token))
            self.assertEqual(answer.status_code, status)

    def test_a_writer_cannot_hide_a_query_in_the_body(self):
        self.python(self.write_token).write_points(["secret t=1"], protocol="line")
        for method in "GET", "POST":
            answer = requests.request(method, f"{self.url}/query?db=home&q=SHOW+DATABASES",
                                      data={"q": "SELECT * FROM /./"},
                                      auth=self.basic(self.write_token))
            self.assertNotIn("secret", answer.text)


class SecondSite(Server):
    def test_a_device_that_was_offline_for_a_week_fills_its_gap(self):
        broker_port = self.rig.free_port()
        self.rig.start_open_broker(broker_port)
        fleet = f"[broker]\nurl = 'mqtt://127.0.0.1:{broker_port}'\n"
        self.start_gateway(fleet)
        agent = Node(self.rig, "agent", "agent", fleet).start()

        def write_days(days):
            self.write("".join(f"water,well=north level={day} {JUNE + 3600 * (24 * day + hour)}\n"
                               for day in days for hour in range(24)), f"http://127.0.0.1:{agent.port}")

        def chart():
            return [row[1:] for row in self.rows(
                f"SELECT count(level), mean(level) FROM water WHERE time >= {JUNE}s"
                f" AND time < {JUNE}s + 9d GROUP BY time(1d) fill(null)")]

        write_days([0])
        eventually(chart, [[24, 0]] + [[0, None]] * 8)
        self.rig.kill("broker")
        write_days(range(1, 8))
        agent.kill()
        self.assertEqual(chart(), [[24, 0]] + [[0, None]] * 8)
        self.rig.start_open_broker(broker_port)
        agent.start()
        write_days([7, 8])  # the writer repeats its last batch
        eventually(chart, [[24, day] for day in range(9)])


if __name__ == "__main__":
    unittest.main()
