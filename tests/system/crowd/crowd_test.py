#!/usr/bin/python3 -B
"""Runs a large fleet with certificates through a real mosquitto, and prints what each event costs.

Fails if a reading is lost or doubled, if a device misses a setting or a rule, or if the status of
the healthy fleet has a problem. With 10,000 devices or with real agents, it also fails at its end
if a figure has missed its bound. docs/guides/scale.md has results.
"""
import argparse
import contextlib
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from pathlib import Path

os.environ.setdefault("DUNLIN_TIMEOUT", "900")
from tests.support.rig import TIMEOUT_SECONDS, Node, Rig

CELLS = 50


def figure(name, value, unit="", bound=None):
    print(f"{name:64} {value:10.6g} {unit}", flush=True)
    if bound is not None and value > bound:
        missed.append(f"missed: {name} is {value} {unit}, and its bound is {bound}")


def at_full_size(bound):
    """Returns a bound that holds for 10,000 devices, or None in a fleet of another size."""
    return bound if options.devices == 10000 else None


def timed(name, action, bound=None):
    began = time.monotonic()
    action()
    figure(name, round(time.monotonic() - began, 2), "s", bound)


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


def cpu_seconds(name):
    fields = Path(f"/proc/{rig.running[name].pid}/stat").read_text().rsplit(")")[-1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_megabytes(name, anonymous=False):
    status = Path(f"/proc/{rig.running[name].pid}/status").read_text()
    peak, files = (int(status.split(key)[1].split()[0]) for key in ("VmHWM:", "RssFile:"))
    return round((peak - files if anonymous else peak) * 1024 / 1e6, 1)


def row(name, sql):
    """Reads a node's files, because a query over all devices can exceed the time limit of HTTP."""
    done = rig.run("dunlin", "sql", "--data-dir", name, "--format", "csv", sql)
    if done.returncode != 0:
        raise OSError(done.stderr)
    return [int(value or 0) for value in done.stdout.split()[-1].split(",")]


class Gateway(Node):
    def __init__(self, name, cells, sections):
        rig.dunlin("device", "add", name, "--gateway", "--manage", "--cell", ",".join(cells), "--host", "localhost")
        super().__init__(rig, "gateway", name, f"node.bundle = '{name}.bundle'\nbroker.keep_alive = '2min'\n{sections}")

    def get(self, path):
        return json.loads(fetch(self.port, path))

    def devices_since(self, seconds):
        return row(self.name, f"SELECT count(DISTINCT device) FROM air WHERE time > {int(seconds * 1e6)}")[0]

    def problem_codes(self):
        return {problem["code"] for problem in self.get("/v1/status")["problems"]}


class ClickHouse:
    def __init__(self):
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

    def __init__(self, port):
        self.process = rig.start("swarm", options.bin / "dunlin-swarm", "bundles", str(port), str(options.period),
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

    def __init__(self, _port):
        self.agents = [bundle.stem for bundle in Path("bundles").iterdir()]
        for seed, name in enumerate(self.agents, 1):
            Path(f"{name}.toml").write_text(
                f"[node]\nbundle = 'bundles/{name}.bundle'\ndata_dir = '{name}'\n"
                f"[[input]]\ntype = 'model'\nstream = 'air'\nperiod = '{options.period}s'\nseed = {seed}\n")
            # Real devices have processors of their own, so these must not starve broker and gateways.
            rig.start_node("agent", name, f"{name}.toml", prefix=("nice", "-n", "19"))

    def truth(self):
        until = time.time()
        wait_for(options.devices, lambda: gateways[0].devices_since(until))
        sql = f"SELECT count(*) FROM {{}} WHERE time < {int(until * 1e6)}"
        figure("highest anonymous memory of an agent", max(peak_megabytes(each, True) for each in self.agents), "MB", 8)
        figure("highest resident memory of an agent", max(map(peak_megabytes, self.agents)), "MB")
        return sql, [sum(row(agent, sql.format("air"))[0] for agent in self.agents)]


def all_report(event, since, bound=None):
    """Waits until each gateway has a newer reading of every device, and a clean status."""
    for gateway in gateways:
        wait_for(options.devices, lambda: gateway.get("/v1/status")["reporting"])
    figure(f"{event}: all are connected after", round(time.time() - since), "s")
    for gateway in gateways:
        wait_for(options.devices, lambda: gateway.devices_since(since))
    figure(f"{event}: all have sent a new reading after", round(time.time() - since), "s", bound)
    for gateway in gateways:
        wait_for(set(), gateway.problem_codes)
    figure(f"{event}: the status is clean after", round(time.time() - since), "s")
    for gateway in gateways:
        wait_for([], lambda: gateway.get("/v1/gaps")["gaps"])
    figure(f"{event}: the backlog is stored after", round(time.time() - since), "s")
    for gateway in gateways:
        figure(f"{event}: highest memory of {gateway.name}", peak_megabytes(gateway.name), "MB")


def steady_state(event):
    processes = [gateway.name for gateway in gateways] + ["broker"]
    # After a connect, the first readings of a device come with reports and acknowledgements.
    since = time.time()
    wait_for(options.devices, lambda: gateways[0].devices_since(since))
    before = [cpu_seconds(process) for process in processes]
    time.sleep(options.steady)  # the window of the measurement
    readings = options.devices * options.steady / options.period
    for process, used in zip(processes, before):
        figure(f"{event}: processor time of {process} for a reading",
               round((cpu_seconds(process) - used) / readings * 1000, 2), "ms")
    for gateway in gateways:
        assert not gateway.problem_codes(), gateway.get("/v1/status")["problems"][:5]


def query_one_device(gateway):
    def milliseconds(n):
        time.sleep(0.1)  # other devices report between two queries
        sql = f"SELECT time, temperature FROM air WHERE device = 'd{n % options.devices}'"
        began = time.monotonic()
        answer = fetch(gateway.port, "/query?db=crowd&q=" + urllib.parse.quote(sql))
        assert '"values"' in answer, answer
        return 1000 * (time.monotonic() - began)
    times = sorted(map(milliseconds, range(41)))
    figure("a query for one device, median", round(times[20], 2), "ms", options.query_ms and 2 * options.query_ms)
    figure("a query for one device, slowest", round(times[-1], 2), "ms")


def manage(gateway):
    at = ["--data-dir", gateway.name]
    rig.dunlin("setting", "set", "--fleet", "log.level=warn", *at)
    timed("a setting is applied by all after", lambda: wait_for(
        0, lambda: subprocess.run([options.bin / "dunlin", "setting", "diff", *at], capture_output=True).returncode))
    rig.dunlin("rule", "add", "hot", "air.temperature > 90", *at)

    def devices_with_rule():
        rules = gateway.get("/v1/rules")
        return rules["rows"][0][rules["columns"].index("devices")]
    timed("a rule runs on all after", lambda: wait_for(options.devices, devices_with_rule))


def change_members(https):
    timed("add one more device", lambda: rig.dunlin("device", "add", "late", "--cell", "c0", "--days", "1"),
          at_full_size(0.3))
    timed("renew it", lambda: rig.dunlin("device", "renew", "late.bundle"))
    timed("revoke it", lambda: rig.dunlin("device", "revoke", "late", "--invalidate-all"))
    Path("token").write_text(rig.dunlin("fleet", "token", "new", "--cell", "c0", "--gateway", f"https://localhost:{https}"))
    timed("enrol a device with a token", lambda: rig.dunlin("join", "--token-file", "token", "--data-dir", "new"))


def gateway_returns(gateway, devices):
    gateway.kill()
    # The swarm takes the readings of the outage sooner, in as many separate segments.
    speed = 1 if options.agents else options.speed
    if speed > 1:
        devices.tell(options.period // speed)
    time.sleep(options.away / speed)  # the outage
    if speed > 1:
        devices.tell(options.period)
    since = time.time()
    gateway.start()
    all_report("gateway returns", since)


def main():
    port, https = rig.free_port(), rig.free_port()
    cells = [f"c{n}" for n in range(CELLS)]
    rig.dunlin("fleet", "init", "crowd", "--port", str(port))
    configuration = Path("fleet/broker/mosquitto.conf")
    if not options.agents:
        configuration.write_text(configuration.read_text() + "max_queued_messages 100000\n")
    history = ClickHouse() if options.clickhouse else None
    enrols = f"[https]\nlisten = '127.0.0.1:{https}'\n[authority]\nsocket = '{Path.cwd()}/authority.sock'\n"
    for n in range(options.gateways):
        gateways.append(Gateway(f"gate-{n + 1}", cells, enrols + (history.sink if history else "") if n == 0 else ""))
    Path("devices.csv").write_text("".join(f"d{n},{cells[n % len(cells)]}\n" for n in range(options.devices)))
    timed(f"add {options.devices} devices from a list", lambda: rig.dunlin("device", "add", "--list", "devices.csv"))
    rig.start("issuer", options.bin / "dunlin", "fleet", "serve", "--socket", "authority.sock")
    rig.start_broker(configuration, port)
    for gateway in gateways:
        wait_for(set(), gateway.start().problem_codes)

    devices = (Agents if options.agents else Swarm)(port)
    all_report("first start", time.time())
    manage(gateways[0])
    change_members(https)
    rig.kill("broker")
    for gateway in gateways:
        wait_for(0, lambda: gateway.get("/v1/status")["reporting"])
    rig.start_broker(configuration, port)
    all_report("broker restarts", time.time(), at_full_size(180))
    steady_state("steady with a rule")
    query_one_device(gateways[0])
    for gateway in gateways:
        assert "dunlin_readings_total" in fetch(gateway.port, "/metrics")
        figure(f"after a scrape: highest memory of {gateway.name}", peak_megabytes(gateway.name), "MB",
               at_full_size(256))
    gateway_returns(gateways[-1], devices)

    sql, answer = devices.truth()
    for gateway in gateways:
        wait_for(answer, lambda: row(gateway.name, sql.format("air")))
        wait_for(set(), gateway.problem_codes)
        figure(f"disk of {gateway.name}", round(os.path.getsize(f"{gateway.name}/log.db") / 1e6), "MB")
    if history:
        wait_for(answer, lambda: history.row(sql.format("dunlin.stream_air").replace("time", "time__us")))
        size, = history.row("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table LIKE '%air%'")
        figure("disk of ClickHouse for a reading", round(size / answer[0]), "B")
    for process in [gateway.name for gateway in gateways] + ["broker"]:
        figure(f"highest memory of {process}", peak_megabytes(process), "MB")
    figure("readings, none lost or doubled", answer[0])


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("bin", type=lambda text: Path(text).resolve(), help="folder of the programs")
parser.add_argument("--devices", type=int, default=10000)
parser.add_argument("--agents", action="store_true", help="run a real agent for each device")
parser.add_argument("--gateways", type=int, default=2, help="each serves all cells; the last one has an outage")
parser.add_argument("--clickhouse", action="store_true", help="let the first gateway feed ClickHouse")
parser.add_argument("--period", type=int, default=60, help="seconds between two readings of a device")
parser.add_argument("--steady", type=int, default=120, help="seconds for measuring processor time")
parser.add_argument("--away", type=int, default=3600, help="seconds of the gateway's outage")
parser.add_argument("--speed", type=int, default=1, help="shorten the outage by this divisor of the period")
parser.add_argument("--query-ms", type=float, help="time of a query among 100 devices; twice that is the bound")
options = parser.parse_args()
gateways, missed = [], []
folder = tempfile.mkdtemp(prefix="dunlin-crowd.")
os.chdir(folder)
os.environ.update(XDG_CONFIG_HOME=folder, PATH=os.environ["PATH"] + ":/usr/sbin")
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
print(f"After a failure, the logs stay in {folder}.", flush=True)
rig = Rig(options.bin, folder)
with contextlib.closing(rig):  # `with rig` would print the logs of hundreds of agents
    main()
shutil.rmtree(folder)
sys.exit("\n".join(missed) or 0)
