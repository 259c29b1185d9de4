"""Runs a large fleet with certificates through a real mosquitto, and prints what each event costs.

Fails if a reading is lost or doubled, if a device misses a setting or a rule, or if the status of
the healthy fleet has a problem. With 10,000 devices or with real agents, it also fails at its end
if a figure has missed its bound. docs/guides/scale.md has results. The long tests need 8 GB of
memory.
"""
# check: long preset=release targets=shipped,dunlin-swarm packages=clickhouse-server -- -s
import contextlib
import dataclasses
import json
import os
import resource
import shutil
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from pathlib import Path

import pytest

from tests.support.rig import BIN, Node, Rig

CELLS = 50
TIMEOUT_SECONDS = int(os.environ.get("DUNLIN_TIMEOUT", 900))


@dataclasses.dataclass
class Options:
    devices: int
    steady: int  # seconds for measuring processor time
    away: int  # seconds of the gateway's outage
    speed: int = 1  # shortens the outage by this divisor of the period
    period: int = 60  # seconds between two readings of a device
    gateways: int = 2  # each serves all cells; the last one has the outage
    agents: bool = False  # runs a real agent for each device
    clickhouse: bool = False  # lets the first gateway feed ClickHouse
    query_ms: float = None  # the time of a query among 100 devices; twice that is the bound


def wait_for(expected, ask):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        began = time.monotonic()
        try:
            answer = ask()
        except OSError as error:
            answer = error
        if answer == expected:
            return
        assert time.monotonic() < deadline, f"expected {expected}, but got {answer}"
        time.sleep(min(5, 0.5 + 5 * (time.monotonic() - began)))  # asking must not be the load


def fetch(port, path, body=None):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", body and body.encode(), 60) as reply:
        return reply.read().decode()


def cpu_seconds(rig, name):
    fields = Path(f"/proc/{rig.running[name].pid}/stat").read_text().rsplit(")")[-1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_megabytes(rig, name, anonymous=False):
    status = Path(f"/proc/{rig.running[name].pid}/status").read_text()
    peak, files = (int(status.split(key)[1].split()[0]) for key in ("VmHWM:", "RssFile:"))
    return round((peak - files if anonymous else peak) * 1024 / 1e6, 1)


def row(rig, name, sql):
    """Reads a node's files, because a query over all devices can exceed the time limit of HTTP."""
    done = rig.run("dunlin", "sql", "--data-dir", name, "--format", "csv", sql)
    if done.returncode != 0:
        raise OSError(done.stderr)
    return [int(value or 0) for value in done.stdout.split()[-1].split(",")]


class Gateway(Node):
    def __init__(self, rig, name, cells, sections):
        rig.dunlin("device", "add", name, "--gateway", "--manage", "--cell", ",".join(cells), "--host", "localhost")
        super().__init__(rig, "gateway", name, f"node.bundle = '{name}.bundle'\nbroker.keep_alive = '2min'\n{sections}")

    def get(self, path):
        return json.loads(fetch(self.port, path))

    def devices_since(self, seconds):
        return row(self.rig, self.name, f"SELECT count(DISTINCT device) FROM air WHERE time > {int(seconds * 1e6)}")[0]

    def problem_codes(self):
        return {problem["code"] for problem in self.get("/v1/status")["problems"]}


class ClickHouse:
    def __init__(self, rig):
        self.port = rig.free_port()
        os.mkdir("clickhouse")
        Path("clickhouse.xml").write_text(
            f"<yandex><logger><level>warning</level><console>1</console></logger><http_port>{self.port}</http_port>"
            f"<listen_host>127.0.0.1</listen_host><path>{os.getcwd()}/clickhouse/</path>"
            "<mark_cache_size>100000000</mark_cache_size><users_config>clickhouse.xml</users_config>"
            "<profiles><default/></profiles><quotas><default/></quotas><users><default><password/>"
            "<networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>"
            "</default></users></yandex>")
        rig.start("clickhouse", "clickhouse-server", "--config-file=clickhouse.xml")
        self.sink = f"[[sink]]\nname = 'history'\ntype = 'clickhouse'\nurl = 'http://127.0.0.1:{self.port}'\n"

    def row(self, sql):
        return [int(value) for value in fetch(self.port, "/", sql).split()]


class Swarm:
    """Devices that share one process. They number their readings in the field n."""

    def __init__(self, crowd, port):
        rig, options = crowd.rig, crowd.options
        self.process = rig.start("swarm", BIN / "dunlin-swarm", "bundles", str(port), str(options.period),
                                 options={"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True})
        self.tell("")

    def tell(self, period):
        print(period, file=self.process.stdin, flush=True)
        return [int(value) for value in self.process.stdout.readline().split()]

    def truth(self):
        """Returns a query, and the answer that it must have everywhere."""
        return "SELECT count(*), sum(n) FROM {}", self.tell(0)[1:]


class Agents:
    """A real agent for each device."""

    def __init__(self, crowd, _port):
        self.crowd, rig, options = crowd, crowd.rig, crowd.options
        self.agents = [bundle.stem for bundle in Path("bundles").iterdir()]
        for seed, name in enumerate(self.agents, 1):
            Path(f"{name}.toml").write_text(
                f"[node]\nbundle = 'bundles/{name}.bundle'\ndata_dir = '{name}'\n"
                f"[[input]]\ntype = 'model'\nstream = 'air'\nperiod = '{options.period}s'\nseed = {seed}\n")
            # Real devices have processors of their own, so these must not starve broker and gateways.
            rig.start_node("agent", name, f"{name}.toml", prefix=("nice", "-n", "19"))

    def truth(self):
        crowd, rig, until = self.crowd, self.crowd.rig, time.time()
        wait_for(crowd.options.devices, lambda: crowd.gateways[0].devices_since(until))
        sql = f"SELECT count(*) FROM {{}} WHERE time < {int(until * 1e6)}"
        crowd.figure("highest anonymous memory of an agent",
                     max(peak_megabytes(rig, each, True) for each in self.agents), "MB", 8)
        crowd.figure("highest resident memory of an agent",
                     max(peak_megabytes(rig, each) for each in self.agents), "MB")
        return sql, [sum(row(rig, agent, sql.format("air"))[0] for agent in self.agents)]


class Crowd:
    """Lives in the rig's folder, which must be the working directory."""

    def __init__(self, rig, options):
        self.rig, self.options, self.gateways, self.missed = rig, options, [], []

    def figure(self, name, value, unit="", bound=None):
        print(f"{name:64} {value:10.6g} {unit}", flush=True)
        if bound is not None and value > bound:
            self.missed.append(f"missed: {name} is {value} {unit}, and its bound is {bound}")

    def at_full_size(self, bound):
        """Returns a bound that holds for 10,000 devices, or None in a fleet of another size."""
        return bound if self.options.devices == 10000 else None

    def timed(self, name, action, bound=None):
        began = time.monotonic()
        action()
        self.figure(name, round(time.monotonic() - began, 2), "s", bound)

    def all_report(self, event, since, bound=None):
        """Waits until each gateway has a newer reading of every device, and a clean status."""
        for gateway in self.gateways:
            wait_for(self.options.devices, lambda: gateway.get("/v1/status")["reporting"])
        self.figure(f"{event}: all are connected after", round(time.time() - since), "s")
        for gateway in self.gateways:
            wait_for(self.options.devices, lambda: gateway.devices_since(since))
        self.figure(f"{event}: all have sent a new reading after", round(time.time() - since), "s", bound)
        for gateway in self.gateways:
            wait_for(set(), gateway.problem_codes)
        self.figure(f"{event}: the status is clean after", round(time.time() - since), "s")
        for gateway in self.gateways:
            wait_for([], lambda: gateway.get("/v1/gaps")["gaps"])
        self.figure(f"{event}: the backlog is stored after", round(time.time() - since), "s")
        for gateway in self.gateways:
            self.figure(f"{event}: highest memory of {gateway.name}", peak_megabytes(self.rig, gateway.name), "MB")

    def steady_state(self, event):
        processes = [gateway.name for gateway in self.gateways] + ["broker"]
        # After a connect, the first readings of a device come with reports and acknowledgements.
        since = time.time()
        wait_for(self.options.devices, lambda: self.gateways[0].devices_since(since))
        before = [cpu_seconds(self.rig, process) for process in processes]
        time.sleep(self.options.steady)  # the window of the measurement
        readings = self.options.devices * self.options.steady / self.options.period
        for process, used in zip(processes, before):
            self.figure(f"{event}: processor time of {process} for a reading",
                        round((cpu_seconds(self.rig, process) - used) / readings * 1000, 2), "ms")
        for gateway in self.gateways:
            assert not gateway.problem_codes(), gateway.get("/v1/status")["problems"][:5]

    def query_one_device(self, gateway):
        """Returns the median time in milliseconds."""
        def milliseconds(n):
            time.sleep(0.1)  # other devices report between two queries
            sql = f"SELECT time, temperature FROM air WHERE device = 'd{n % self.options.devices}'"
            began = time.monotonic()
            answer = fetch(gateway.port, "/query?db=crowd&q=" + urllib.parse.quote(sql))
            assert '"values"' in answer, answer
            return 1000 * (time.monotonic() - began)
        times = sorted(map(milliseconds, range(41)))
        self.figure("a query for one device, median", round(times[20], 2), "ms",
                    self.options.query_ms and 2 * self.options.query_ms)
        self.figure("a query for one device, slowest", round(times[-1], 2), "ms")
        return round(times[20], 2)

    def manage(self, gateway):
        at = ["--data-dir", gateway.name]
        self.rig.dunlin("setting", "set", "--fleet", "log.level=warn", *at)
        self.timed("a setting is applied by all after", lambda: wait_for(
            0, lambda: subprocess.run([BIN / "dunlin", "setting", "diff", *at], capture_output=True).returncode))
        self.rig.dunlin("rule", "add", "hot", "air.temperature > 90", *at)

        def devices_with_rule():
            rules = gateway.get("/v1/rules")
            return rules["rows"][0][rules["columns"].index("devices")]
        self.timed("a rule runs on all after", lambda: wait_for(self.options.devices, devices_with_rule))

    def change_members(self, https):
        self.timed("add one more device",
                   lambda: self.rig.dunlin("device", "add", "late", "--cell", "c0", "--days", "1"),
                   self.at_full_size(0.3))
        self.timed("renew it", lambda: self.rig.dunlin("device", "renew", "late.bundle"))
        self.timed("revoke it", lambda: self.rig.dunlin("device", "revoke", "late", "--invalidate-all"))
        Path("token").write_text(self.rig.dunlin("fleet", "token", "new", "--cell", "c0",
                                                 "--gateway", f"https://localhost:{https}"))
        self.timed("enrol a device with a token",
                   lambda: self.rig.dunlin("join", "--token-file", "token", "--data-dir", "new"))

    def gateway_returns(self, gateway, devices):
        gateway.kill()
        # The swarm takes the readings of the outage sooner, in as many separate segments.
        speed = 1 if self.options.agents else self.options.speed
        if speed > 1:
            devices.tell(self.options.period // speed)
        time.sleep(self.options.away / speed)  # the outage
        if speed > 1:
            devices.tell(self.options.period)
        since = time.time()
        gateway.start()
        self.all_report("gateway returns", since)

    def play(self):
        port, https = self.rig.free_port(), self.rig.free_port()
        cells = [f"c{n}" for n in range(CELLS)]
        self.rig.dunlin("fleet", "init", "crowd", "--port", str(port))
        configuration = Path("fleet/broker/mosquitto.conf")
        if not self.options.agents:
            configuration.write_text(configuration.read_text() + "max_queued_messages 100000\n")
        history = ClickHouse(self.rig) if self.options.clickhouse else None
        enrols = f"[https]\nlisten = '127.0.0.1:{https}'\n[authority]\nsocket = '{Path.cwd()}/authority.sock'\n"
        for n in range(self.options.gateways):
            sections = enrols + (history.sink if history else "") if n == 0 else ""
            self.gateways.append(Gateway(self.rig, f"gate-{n + 1}", cells, sections))
        Path("devices.csv").write_text("".join(f"d{n},{cells[n % len(cells)]}\n" for n in range(self.options.devices)))
        self.timed(f"add {self.options.devices} devices from a list",
                   lambda: self.rig.dunlin("device", "add", "--list", "devices.csv"))
        self.rig.start("issuer", BIN / "dunlin", "fleet", "serve", "--socket", "authority.sock")
        self.rig.start_broker(configuration, port)
        for gateway in self.gateways:
            wait_for(set(), gateway.start().problem_codes)

        devices = (Agents if self.options.agents else Swarm)(self, port)
        self.all_report("first start", time.time())
        self.manage(self.gateways[0])
        self.change_members(https)
        self.rig.kill("broker")
        for gateway in self.gateways:
            wait_for(0, lambda: gateway.get("/v1/status")["reporting"])
        self.rig.start_broker(configuration, port)
        self.all_report("broker restarts", time.time(), self.at_full_size(180))
        self.steady_state("steady with a rule")
        self.query_ms = self.query_one_device(self.gateways[0])
        for gateway in self.gateways:
            assert "dunlin_readings_total" in fetch(gateway.port, "/metrics")
            self.figure(f"after a scrape: highest memory of {gateway.name}",
                        peak_megabytes(self.rig, gateway.name), "MB", self.at_full_size(256))
        self.gateway_returns(self.gateways[-1], devices)

        sql, answer = devices.truth()
        for gateway in self.gateways:
            wait_for(answer, lambda: row(self.rig, gateway.name, sql.format("air")))
            wait_for(set(), gateway.problem_codes)
            self.figure(f"disk of {gateway.name}", round(os.path.getsize(f"{gateway.name}/log.db") / 1e6), "MB")
        if history:
            wait_for(answer, lambda: history.row(sql.format("dunlin.stream_air").replace("time", "time__us")))
            size, = history.row("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table LIKE '%air%'")
            self.figure("disk of ClickHouse for a reading", round(size / answer[0]), "B")
        for process in [gateway.name for gateway in self.gateways] + ["broker"]:
            self.figure(f"highest memory of {process}", peak_megabytes(self.rig, process), "MB")
        self.figure("readings, none lost or doubled", answer[0])


@pytest.fixture
def play(monkeypatch):
    """Takes the fields of Options, runs the story, and returns its Crowd."""
    def run(**options):
        folder = tempfile.mkdtemp(prefix="dunlin-crowd.")
        print(f"After a failure, the logs stay in {folder}.", flush=True)
        monkeypatch.chdir(folder)
        monkeypatch.setenv("XDG_CONFIG_HOME", folder)
        # The fixture `rig` would print the logs of hundreds of agents.
        with contextlib.closing(Rig(folder=folder)) as rig:
            crowd = Crowd(rig, Options(**options))
            crowd.play()
        os.chdir("/")
        shutil.rmtree(folder)
        assert not crowd.missed, "\n".join(crowd.missed)
        return crowd

    monkeypatch.setattr("tests.support.rig.TIMEOUT_SECONDS", TIMEOUT_SECONDS)
    monkeypatch.setenv("PATH", os.environ["PATH"] + ":/usr/sbin")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    return run


def test_200_devices_outlast_a_broker_and_a_gateway(play):
    play(devices=200, period=4, steady=8, away=12)


@pytest.mark.long
def test_10000_devices_stay_within_their_bounds(play):
    small = play(devices=100, period=4, steady=8, away=4)
    play(devices=10000, clickhouse=True, steady=60, away=600, speed=2, query_ms=small.query_ms)


@pytest.mark.long
def test_250_real_agents_stay_within_their_bounds(play):
    play(devices=250, agents=True, steady=60, away=60)
