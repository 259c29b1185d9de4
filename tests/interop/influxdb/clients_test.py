"""Runs InfluxDB's clients, unchanged, against a gateway without a broker.

The same tests also run against InfluxDB, which shows that they expect the right answers. Debian has
no Telegraf or Grafana, so the tests send the requests that their sources describe.
"""
# check: medium packages=influxdb,influxdb-client,python3-influxdb,python3-pandas,python3-requests
import gzip
import json
import os
import pathlib
import re
import shutil
import subprocess
import time

import influxdb
import pandas
import pytest
import requests

from tests.support.rig import BIN, ROOT, Node, Rig, same

HERE = pathlib.Path(__file__).resolve().parent
NODE_FOLDER = ROOT / "build/influxdb"
JUNE = 1_780_272_000  # 2026-06-01T00:00:00Z


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch):
    for name in "NO_PROXY", "no_proxy":
        monkeypatch.setenv(name, "127.0.0.1")


@pytest.fixture(scope="module")
def npm_clients():
    """Installs the clients from npm, unless they are there."""
    found = subprocess.run([HERE / "../../support/require", "node"], stdout=subprocess.PIPE, text=True)
    if found.returncode == 77:
        pytest.skip(found.stdout.removeprefix("skipped: "))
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


class Server:
    """InfluxDB or a gateway. `database` names the database of the present test."""

    def __init__(self, rig, port, gateway=None):
        self.rig, self.folder, self.port, self.gateway = rig, rig.folder, port, gateway
        self.url = f"http://127.0.0.1:{port}"
        self.database = self.write_token = self.read_token = ""

    def dunlin(self, *arguments):
        return run(BIN / "dunlin", *arguments, "--config", self.gateway.config)

    def create_database(self, name):
        self.database = name
        # Telegraf begins like this, and names no database in the URL.
        answer = requests.post(f"{self.url}/query", {"q": f'CREATE DATABASE "{name}"'},
                               auth=self.basic(self.write_token))
        assert (answer.status_code, answer.json()) == (200, {"results": [{"statement_id": 0}]})

    @staticmethod
    def basic(token):
        return ("someone", token) if token else None

    def write(self, lines, url=None):
        answer = requests.post(f"{url or self.url}/write", lines.encode(),
                               params={"db": self.database, "precision": "s"},
                               auth=self.basic(self.write_token))
        assert answer.status_code == 204, answer.text

    def grafana(self, statement, method="GET", **parameters):
        """Asks as Grafana's data source does, and returns the series of the one result."""
        parameters.update(db=self.database, epoch="ms")
        form = {"q": statement} if method == "POST" else None
        answer = requests.request(method, f"{self.url}/query", data=form,
                                  params=parameters if form else {**parameters, "q": statement},
                                  auth=self.basic(self.read_token))
        assert answer.status_code == 200, answer.text
        (result,) = answer.json()["results"]
        assert "error" not in result, statement
        return result.get("series", [])

    def rows(self, statement, **options):
        return [row for series in self.grafana(statement, **options) for row in series["values"]]

    def node(self, client):
        return json.loads(run("node", HERE / "clients.mjs", client, str(self.port), self.database,
                              self.write_token, self.read_token, cwd=NODE_FOLDER))

    def shell(self, token, *arguments):
        login = ["-username", "someone", "-password", token] if token else []
        return run("influx", "-host", "127.0.0.1", "-port", str(self.port), *login, *arguments,
                   env={**os.environ, "HOME": str(self.folder)}, stdin=subprocess.DEVNULL)

    def python(self, token, kind=influxdb.InfluxDBClient, **options):
        # Without a password, this client sends root:root.
        client = kind("127.0.0.1", self.port, database=self.database, **options,
                      **({"password": token} if token else {}))
        self.rig.callback(client.close)
        return client


@pytest.fixture(scope="module")
def influxd():
    with Rig() as rig:
        port, file = rig.free_port(), rig.folder / "influxdb.conf"
        file.write_text(f"reporting-enabled = false\nbind-address = '127.0.0.1:{rig.free_port()}'\n"
                        f"[meta]\ndir = '{rig.folder}/meta'\n[monitor]\nstore-enabled = false\n"
                        f"[data]\ndir = '{rig.folder}/data'\nwal-dir = '{rig.folder}/wal'\n"
                        f"[http]\nbind-address = '127.0.0.1:{port}'\n")
        rig.start("influxd", "influxd", "-config", file)
        rig.await_port(port)
        yield Server(rig, port)


def start_gateway(rig, settings=""):
    gateway = Node(rig, "gateway", "gateway", settings).start()
    return Server(rig, gateway.port, gateway)


@pytest.fixture(scope="module")
def without_tokens():
    with Rig() as rig:
        yield start_gateway(rig, "http.readings = ['scraped.*']")


@pytest.fixture(scope="module")
def with_tokens():
    with Rig() as rig:
        started = start_gateway(rig)
        started.write_token = started.dunlin("token", "add", "writer", "--write").strip()
        started.read_token = started.dunlin("token", "add", "reader", "--read").strip()
        yield started


@pytest.fixture
def server(request):
    """One of the three shared servers, with a new database that has the name of the test."""
    chosen = request.getfixturevalue(request.param)
    chosen.create_database(request.node.originalname)
    return chosen


def on(*servers):
    """Runs a test once with each of these fixtures as its `server`."""
    return pytest.mark.parametrize("server", servers, indirect=True)


on_all_servers = on("influxd", "without_tokens", "with_tokens")
on_gateways = on("without_tokens", "with_tokens")


# ---- clients of version 1, which InfluxDB 1.6 serves, too ----

@on_all_servers
def test_shell(server):
    server.shell(server.write_token, "-database", server.database, "-execute",
                 f"INSERT air,room=hall t=21.5,n=3i {JUNE}000000007")
    said = server.shell(server.read_token, "-format", "csv", "-execute",
                        f"USE {server.database}\nSELECT * FROM air")
    assert said.splitlines() == [f"Using database {server.database}", "name,time,n,room,t",
                                 f"air,{JUNE}000000007,3,hall,21.5"]


@on_all_servers
def test_shell_import(server):
    file = server.folder / "export.lp"
    file.write_text(f"# DDL\nCREATE DATABASE {server.database} WITH NAME autogen\n# DML\n"
                    f"# CONTEXT-DATABASE:{server.database}\n# CONTEXT-RETENTION-POLICY:autogen\n"
                    + "".join(f"air,room=r{i % 3} n={i}i {JUNE + i}\n" for i in range(6000)))
    server.shell(server.write_token, "-import", "-path", file, "-precision", "s")
    assert server.rows("SELECT count(n), sum(n) FROM air") == [[0, 6000, 17_997_000]]


@on_all_servers
def test_python(server):
    writer, reader = server.python(server.write_token, gzip=True), server.python(server.read_token)
    assert re.search(r"^1\.", reader.ping())
    point = {"measurement": "air", "tags": {"room": "it's"}, "time": "2026-06-01T00:00:00Z"}
    for fields in {"t": 215.0, "on": True}, {"t": 21.5, "note": "a\\b"}:
        writer.write_points([{**point, "fields": fields}])
    wanted = [{"time": point["time"], "room": "it's", "t": 21.5, "on": True, "note": "a\\b"}]
    answer = reader.query("SELECT * FROM air WHERE room = $room", bind_params={"room": "it's"})
    assert list(answer.get_points()) == wanted
    # This client cannot read chunks of MessagePack.
    chunks = server.python(server.read_token, headers={"Accept": "application/json"}).query(
        "SELECT * FROM air", chunked=True)
    assert [row for chunk in chunks for row in chunk.get_points()] == wanted
    assert {"name": server.database} in reader.get_list_database()
    assert reader.get_list_measurements() == [{"name": "air"}]
    assert reader.get_list_series() == ["air,room=it's"]
    with pytest.raises(influxdb.exceptions.InfluxDBClientError) as refused:
        writer.write_points(["air t=", f"air t=1 {JUNE}"], protocol="line")
    assert refused.value.code == 400
    assert server.rows("SELECT count(t) FROM air") == [[0, 2]]


@on_all_servers
def test_data_frames(server):
    times = pandas.to_datetime([JUNE + i for i in range(100)], unit="s", utc=True)
    frame = pandas.DataFrame({"n": range(100), "t": [i / 8 + 0.01 for i in range(100)]}, times)
    server.python(server.write_token, influxdb.DataFrameClient).write_points(
        frame, "air", {"room": "hall"}, protocol="line", numeric_precision="full", batch_size=30)
    found = server.python(server.read_token, influxdb.DataFrameClient).query(
        "SELECT * FROM air GROUP BY room")
    pandas.testing.assert_frame_equal(found["air", (("room", "hall"),)], frame)


@on_all_servers
def test_npm_influx(server, npm_clients):
    row = {"room": "a,b", "note": 'say "hi"'}
    assert server.node("influx") == {
        "online": True, "known": True, "measurements": ["door"],
        "series": ["door,room=a\\,b"],
        "rows": [{**row, "time": "2026-06-01T00:00:00.000000001Z", "open": True, "angle": 1.5},
                 {**row, "time": "2026-06-01T00:00:00.000000002Z", "open": False, "angle": 2.5}]}


@on_all_servers
def test_node_red(server, npm_clients):
    assert server.node("node-red") == [
        {"time": "2026-06-01T00:00:00.000Z", "mean": 21.5, "room": "hall"}]


@on_all_servers
def test_telegraf(server):
    lines = (f"cpu,cpu=cpu-total,host=pi usage_idle=98.99497487437186,usage_nice=0 {JUNE}000000000\n"
             f"disk,device=mmcblk0p2,host=pi,path=/ free=25769803776i {JUNE}000000000\n"
             f'system,host=pi uptime_format="3 days,  2:01" {JUNE}000000000\n'
             f"system,host=pi load1=0.25,n_cpus=4i {JUNE}000000000\n"
             f"net,host=pi,interface=eth0 speed=-1i,bytes_recv=9223372036854775807i {JUNE}000000000\n")
    body = gzip.compress(lines.encode())
    for _ in range(2):  # it repeats a batch after a timeout, and never says how long a body is
        answer = requests.post(
            f"{server.url}/write", iter([body[:10], body[10:]]), auth=server.basic(server.write_token),
            params={"db": server.database, "consistency": "any"},
            headers={"Content-Type": "text/plain; charset=utf-8", "Content-Encoding": "gzip"})
        assert answer.status_code == 204, answer.text
    assert server.rows("SELECT * FROM system") == [[JUNE * 1000, "pi", 0.25, 4, "3 days,  2:01"]]
    assert server.rows("SELECT usage_idle FROM cpu") == [[JUNE * 1000, 98.99497487437186]]
    assert server.rows("SELECT bytes_recv FROM net") == [[JUNE * 1000, 2**63 - 1]]
    assert server.rows("SELECT count(free) FROM disk WHERE path = '/'") == [[0, 1]]


@on_all_servers
def test_long_texts(server):
    server.write(f'weather a=1,forecast="{"x" * 16_000}\n",state="rain",z=2 1\n')
    assert server.rows("SELECT sum(a), count(forecast), sum(z) FROM weather") == [[0, 1, 1, 2]]


@on_all_servers
def test_a_variable_with_2000_devices(server):
    names = [f"greenhouse-{n:04}.north.example.org" for n in range(2001)]
    server.write("".join(f"load,host={name} n=1 {JUNE}\n" for name in names))
    listed = "(" + "|".join(map(re.escape, names[1:])) + ")"
    for method in "GET", "POST":
        for pattern in f"^{listed}$", f"{listed}$", f"^{listed}", listed:
            assert server.rows(f"SELECT sum(n) FROM load WHERE host =~ /{pattern}/",
                               method=method) == [[0, 2000]]


@on_all_servers
def test_unusual_names(server):
    server.write('valve,stage=low stage=3,pipe_2\\"=5 1\nvalve stage=4 2\n')
    assert server.rows('SELECT mean(stage), sum("pipe_2\\"") FROM valve') == [[0, 3.5, 5]]
    assert server.rows("SELECT * FROM valve") == [[1000, 5, 3, "low"], [2000, None, 4, None]]
    assert server.rows("SELECT stage FROM valve fill(9)") == [[1000, 3], [2000, 4]]


@on_all_servers
def test_grafana(server):
    server.write("".join(f"°C,entity_id={name} value={value} {JUNE + second}\n" for name, second, value
                         in [("hall", 0, 20), ("hall", 10, 21), ("hall", 45, 23), ("loft", 5, 30)]))
    for method in "GET", "POST":
        rows = lambda statement: server.rows(statement, method=method)
        assert rows("SHOW measurements") == [["°C"]]
        assert rows(f'SHOW RETENTION POLICIES on "{server.database}"')[0][::4] == ["autogen", True]
        assert rows("SHOW MEASUREMENTS WITH MEASUREMENT =~ /(?i)c/ LIMIT 100") == [["°C"]]
        assert rows('SHOW FIELD KEYS FROM "autogen"."°C"') == [["value", "float"]]
        assert rows('SHOW TAG KEYS FROM "°C"') == [["entity_id"]]
        assert rows('SHOW TAG VALUES FROM "°C" WITH KEY = "entity_id"') == [
            ["entity_id", "hall"], ["entity_id", "loft"]]
        start = JUNE * 1000
        panel = server.grafana(
            'SELECT mean("value") FROM "autogen"."°C" WHERE ("entity_id"::tag =~ /^(hall|attic)$/)'
            f" AND time >= {start}ms and time <= {start + 59_000}ms"
            ' GROUP BY time(20s), "entity_id"::tag fill(null) ORDER BY time ASC', method, rp="autogen")
        assert panel == [{"name": "°C", "tags": {"entity_id": "hall"}, "columns": ["time", "mean"],
                          "values": [[start, 20.5], [start + 20_000, None], [start + 40_000, 23]]}]


# ---- clients of version 2 ----

@on_gateways
def test_npm_influxdb_client(server, npm_clients):
    server.node("influxdb-client")
    assert server.rows("SELECT count(volts), sum(pulses), max(total) FROM meter") == [
        [0, 1500, 1_124_250, 1499]]


@on_gateways
def test_start_of_openhab(server, npm_clients):
    server.database = "not_yet_created"
    said = server.node("influxdb-client-apis")
    assert "dunlin retention set" in said.pop("shortened")
    assert said == {"ready": "ready", "org": "house", "known": [False, True], "seconds": 0,
                    "mapped": [server.database], "aliased": 400}


@on_gateways
def test_telegraf_with_version_2(server):
    for lines in b"", b"mem,host=pi used=5u %d000000000\n" % JUNE:
        answer = requests.post(
            f"{server.url}/api/v2/write", gzip.compress(lines), params={"org": "", "bucket": server.database},
            headers={"Authorization": f"Token {server.write_token}", "Content-Encoding": "gzip",
                     "Content-Type": "text/plain; charset=utf-8"})
        assert answer.status_code == 204, answer.text
    assert server.rows("SELECT used FROM mem") == [[JUNE * 1000, 5]]


# ---- only Dunlin ----

@on("without_tokens")
def test_metrics_leave_out_the_nanoseconds(server):
    requests.post(f"{server.url}/write?db={server.database}", f"scraped t=1 {int(time.time())}000000007")
    page = requests.get(f"{server.url}/metrics").text
    assert re.findall(r'^dunlin_reading\{.*field="(\w+)"', page, re.MULTILINE) == ["t"]


@on("without_tokens")
def test_provisioned_dashboard(server):
    """Fills in the variables in their order, as Grafana does, and then asks for each panel."""
    dashboard = json.loads((ROOT / "docker/grafana/dashboards/history.json").read_text())
    server.write(f'home,device=freezer t=-19 {JUNE}\nhome,device=freezer t=-18 {JUNE + 1}\n'
                 f'home,device=kitchen,device_name=x t=22,u=true,v="idle" {JUNE}\n')
    values = {"timeFilter": f"time >= {JUNE}000ms and time <= {JUNE + 59}000ms", "__interval": "1m"}
    filled = lambda text: re.sub(r"\$\{?(\w+)(:regex\})?", lambda name: values[name[1]], text)
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            rows = server.grafana(filled(variable["query"]))[0]
            column = rows["columns"].index("value") if "value" in rows["columns"] else 0
            values[variable["name"]] = rows["values"][0][column]
    assert values["device"] == "gateway"
    for values["field"], wanted in [("t", [[[-18], [22]], [[-19, -18], [22, 22]], [[3]]]),
                                    ("u", [[[True]], [[True, True]], [[1]]]),
                                    ("v", [[["idle"]], [], [[1]]])]:
        charted = [[row[1:] for row in server.rows(filled(target["query"]))]
                   for panel in dashboard["panels"] for target in panel.get("targets", [])]
        assert charted == wanted


@on("without_tokens")
def test_a_point_with_too_much_text_is_refused(server):
    lines = f'page n=1,html="{"x" * 20_000}"\npage n=2'
    for path in "write?db=", "api/v2/write?bucket=", "api/v3/write_lp?db=":
        answer = requests.post(f"{server.url}/{path}{server.database}", lines)
        assert answer.status_code == 400 and "16 KiB of text" in answer.text
    assert server.rows("SELECT sum(n) FROM page") == [[0, 6]]


@on("without_tokens")
def test_a_long_url_is_bounded(server):
    for path, size in ("query", 300_000), ("ping", 20_000):
        assert requests.get(f"{server.url}/{path}?q={'x' * size}").status_code == 431


@on("without_tokens")
def test_deleting_by_device(server):
    server.write("drive,device=sda n=1 0")
    for name, left in ("sda", [[0, 1]]), ("gateway", []):
        run("curl", "-f", "--unix-socket", server.folder / "gateway/dunlin.sock", "http://localhost/query",
            "-d", f"db={server.database}&q=DELETE FROM drive WHERE _device = '{name}'")
        assert server.rows("SELECT n FROM drive") == left


@pytest.mark.skipif(not shutil.which("duckdb"), reason="duckdb is not installed; Debian 12 lacks it")
@on("without_tokens")
def test_duckdb_example(server):
    guide = (ROOT / "docs/guides/analysis.md").read_text()
    example = guide.partition("```sh check=tests/interop/influxdb\n")[2].partition("```")[0]
    server.write(f"climate,room=hall temperature=20 {JUNE}\nclimate,room=hall temperature=21 {JUNE + 1}\n")
    said = run("bash", "-eo", "pipefail", "-c", example, cwd=server.folder,
               env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "DUNLIN_URL": server.url})
    assert re.search(r"hall\W+20.5", said)


@on("with_tokens")
def test_writing_needs_the_right_token(server):
    for token, status in ("", 401), ("wrong", 401), (server.read_token, 403):
        with pytest.raises(influxdb.exceptions.InfluxDBClientError) as refused:
            server.python(token).write_points(["air t=1"], protocol="line")
        assert refused.value.code == status
    assert server.rows("SELECT t FROM air") == []


@on("with_tokens")
def test_a_sensor_keeps_its_password(server):
    (server.folder / "password").touch(0o600)
    (server.folder / "password").write_text("o:ld\n")
    server.dunlin("token", "add", "cellar", "--write", "--from", "127.0.0.1",
                  "--password-file", server.folder / "password")
    sensor = server.python("o:ld")
    sensor.create_database(server.database)
    sensor.write_points(["air t=1 0"], protocol="line")
    assert server.rows("SELECT t FROM air") == [[0, 1]]
    with pytest.raises(influxdb.exceptions.InfluxDBClientError):
        sensor.query("SELECT t FROM air")
    assert re.search("cellar +write .* password and address 127.0.0.1", server.dunlin("token", "list"))
    server.dunlin("token", "revoke", "cellar")
    with pytest.raises(influxdb.exceptions.InfluxDBClientError):
        sensor.write_points(["air t=2"], protocol="line")


@on("with_tokens")
def test_reading_needs_the_right_token(server):
    for token, status in ("", 401), (server.write_token, 403):
        answer = requests.get(f"{server.url}/query", {"db": "home", "q": "SHOW measurements"},
                              auth=server.basic(token))
        assert answer.status_code == status


@on("with_tokens")
def test_a_writer_cannot_hide_a_query_in_the_body(server):
    server.python(server.write_token).write_points(["secret t=1"], protocol="line")
    for method in "GET", "POST":
        answer = requests.request(method, f"{server.url}/query?db=home&q=SHOW+DATABASES",
                                  data={"q": "SELECT * FROM /./"},
                                  auth=server.basic(server.write_token))
        assert "secret" not in answer.text


def test_a_device_that_was_offline_for_a_week_fills_its_gap(rig):
    broker_port = rig.free_port()
    rig.start_open_broker(broker_port)
    fleet = f"[broker]\nurl = 'mqtt://127.0.0.1:{broker_port}'\n"
    server = start_gateway(rig, fleet)
    server.database = "farm"
    agent = Node(rig, "agent", "agent", fleet).start()

    def write_days(days):
        server.write("".join(f"water,well=north level={day} {JUNE + 3600 * (24 * day + hour)}\n"
                             for day in days for hour in range(24)), f"http://127.0.0.1:{agent.port}")

    def chart():
        return [row[1:] for row in server.rows(
            f"SELECT count(level), mean(level) FROM water WHERE time >= {JUNE}s"
            f" AND time < {JUNE}s + 9d GROUP BY time(1d) fill(null)")]

    write_days([0])
    rig.eventually(lambda: same("the chart", chart(), [[24, 0]] + [[0, None]] * 8))
    rig.kill("broker")
    write_days(range(1, 8))
    agent.kill()
    assert chart() == [[24, 0]] + [[0, None]] * 8
    rig.start_open_broker(broker_port)
    agent.start()
    write_days([7, 8])  # the writer repeats its last batch
    rig.eventually(lambda: same("the chart", chart(), [[24, day] for day in range(9)]))
