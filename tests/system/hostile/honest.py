"""The honest part of the fleet, its work, and the model of what it has done."""
import contextlib
import itertools
import json
import re
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.rig import BIN, Client, Node, Refused, Rig, expect, same

MEMORY_BYTES = 256 * 10**6
DISK_BYTES = 32 << 20
DAILY_BYTES = DISK_BYTES // 100  # the default quota, without its minimum
PROXY = "127.0.0.2"
PASSWORD = "correct horse"


def influxql(query):
    return "/query?" + urllib.parse.urlencode({"db": "home", "epoch": "u", "q": query})


class Fleet(Rig):
    """The gateways `gate` and `spare`, the device `pond`, and the tokens `house` and `grafana`."""

    def __init__(self):
        super().__init__()
        self.addresses, self.numbers = itertools.count(1), itertools.count(1)
        self.began_us = int(time.time() - 60) * 10**6
        self.readings = {}  # by device: [time, n] of each reading of `air`
        self.points, self.alarms, self.streams = [], [], []
        self.note, self.peak_bytes = None, 0

    def begin(self):
        self.broker_port = self.free_port()
        https = f"127.0.0.1:{self.free_port()}"
        self.dunlin("fleet", "init", "valley", "--port", self.broker_port)
        self.start("authority", BIN / "dunlin", "fleet", "serve", "--socket", "authority.sock")
        url, self.messages = self.receiver()
        self.gate = self.admit("gateway", "gate", "--manage", settings=f"""
            http.allow_loopback = true
            http.trusted_proxies = ["{PROXY}"]
            https.listen = "{https}"
            authority.socket = "authority.sock"
            storage.max_bytes = {DISK_BYTES}
            quota.bytes_per_day = {DAILY_BYTES}
            channel = [{{name = "ops", type = "webhook", url = "{url}", group_wait = "1s"}}]""")
        self.spare = self.admit("gateway", "spare")
        # The device deletes its readings as soon as two gateways have acknowledged them.
        self.pond = self.admit("agent", "pond", settings="""
            archive.acks = 2
            track = [{name = "samples", max_age = "1s"}]
            program = [{name = "drain", command = ["touch", "breach"]}]
            [tables]""")
        self.gateways = [self.gate, self.spare]
        self.start_broker("fleet/broker/mosquitto.conf", self.broker_port)
        for node in [*self.gateways, self.pond]:
            node.start()
        self.house, self.grafana = self.token("house", "--write"), self.token("grafana", "--read")
        self.gate.sql("CREATE TABLE notes(name TEXT PRIMARY KEY, n INTEGER) WRITERS gateways")
        rule = {"condition": "freezer.t > -15", "scope": "fleet", "notify": "ops"}
        self.gate.ask("/v1/rules/warm", rule, "PUT")
        self.eventually(lambda: same("devices with the rule", self.gate.sql(
            """SELECT DISTINCT device FROM "stream_@reports" WHERE subject = 'warm'"""), [["pond"]]))
        self.work()

    def admit(self, role, name, *rights, settings=""):
        gateway = ["--gateway", "--host", "localhost"] if role == "gateway" else []
        self.dunlin("device", "add", name, "--cell", "north", *gateway, *rights)
        return Node(self, role, name, f'node.bundle = "{name}.bundle"\n{settings}')

    def token(self, name, right):
        """Returns a client that seems to come from another machine, through a proxy."""
        secret = self.gate.dunlin("token", "add", name, right)
        return Client(self.gate.port, {"Authorization": f"Token {secret}",
                                       "X-Forwarded-For": f"192.0.2.{next(self.addresses)}"}, PROXY)

    def account(self, name, role):
        """Returns a browser behind the proxy, with its session and its cookie."""
        login = {"name": name, "password": PASSWORD}
        self.gate.ask("/v1/users", {"role": role, **login})
        browser = Client(self.gate.port, {"X-Forwarded-For": f"192.0.2.{next(self.addresses)}"}, PROXY)
        with browser.open("/v1/sign-in", login) as answer:
            browser.headers |= {"Authorization": f"Bearer {json.load(answer)['token']}",
                                "Cookie": answer.headers["Set-Cookie"].partition(";")[0]}
        return browser

    def revoke(self, node, *options):
        self.dunlin("device", "revoke", node.name, *options,
                    "--gateway", f"http://127.0.0.1:{self.gate.port}")
        for gateway in self.gateways:
            self.eventually(lambda: expect(gateway.knows(node)["revoked"], "not revoked"))

    def supervise(self):
        super().supervise()
        if process := self.running.get("gate"):
            status = Path(f"/proc/{process.pid}/status").read_text()
            for kib in re.findall(r"VmHWM:\s*(\d+)", status):
                self.peak_bytes = max(self.peak_bytes, int(kib) * 1024)
            if self.peak_bytes > MEMORY_BYTES:
                process.kill()  # as the kernel would
                raise RuntimeError(f"the gateway has taken {self.peak_bytes // 10**6} MB")
        if (self.folder / "breach").exists():
            raise RuntimeError("the thief has run a program, or has written a file")

    # ---- honest work ----

    def retry(self, request, *arguments):
        """Repeats a request after the answers that tell a client to try again."""
        def attempt():
            try:
                return request(*arguments)
            except Refused as refusal:
                if refusal.status in (0, 429, 503):
                    raise
                raise RuntimeError(f"an honest request got {refusal}") from None
        return self.eventually(attempt)

    def next_row(self):
        n = next(self.numbers)
        return [self.began_us + 1000 * n, n]

    def measure(self, device):
        at, n = self.next_row()
        device.write(f"air n={n}i {at}")
        self.readings.setdefault(device.name, []).append([at, n])

    def work(self):
        """Makes one request of each honest kind."""
        self.measure(self.pond)
        at, n = self.next_row()
        self.retry(self.house.ask, "/write?db=home&precision=us", f"power,room=hall n={n}i {at}")
        self.points.append([at, n])
        self.retry(self.gate.sql, f"REPLACE INTO notes(name, n) VALUES('last', {n})")
        self.note = n
        self.retry(self.grafana.sql, "SELECT 1")
        self.retry(Client(self.gate.port).ask, "/healthz")
        same("the health check", self.run("dunlin-gateway", "healthcheck", "--config",
                                          self.gate.config).returncode, 0)

    @contextlib.contextmanager
    def working(self):
        """Goes on with honest work during the block."""
        def loop():
            while not done.wait(0.5):
                self.work()

        done = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            worker = pool.submit(loop)
            try:
                yield
            finally:
                done.set()
                worker.result()

    def raise_alarm(self, unit):
        self.pond.write(f"freezer,unit={unit} t=0")
        self.alarms.append(unit)

    def bring_news(self):
        """Raises an alarm, and begins a stream and a field, all of which need new room."""
        name = f"new{next(self.numbers)}"
        self.raise_alarm(name)
        self.retry(self.house.ask, "/write?db=home", f"{name} v=1\nboiler {name}=1")
        self.streams.append(name)
        self.work()

    # ---- comparing with the model ----

    def check_readings(self, client):
        def both(stream, condition, wanted):
            query = f"SELECT time, n FROM {stream} WHERE {condition} ORDER BY 1"
            answer = client.ask("/v1/sql", {"sql": query})
            same(f"{query} {answer.get('completeness', '')}", answer["rows"], wanted)
            query = f"SELECT n FROM {stream} WHERE {condition}"
            result = client.ask(influxql(query))["results"][0]
            same(f"InfluxQL {query}", result.get("series", [{}])[0].get("values", result), wanted)

        for device, wanted in self.readings.items():
            both("air", f"_device = '{device}'", wanted)
        both("power", "room = 'hall' AND _device = 'gate'", self.points)

    def check_rest(self, gateway):
        for stream in self.streams:
            same(stream, gateway.sql(f"SELECT v, (SELECT sum({stream}) FROM boiler) FROM {stream}"),
                 [[1, 1]])
        same("notes", gateway.sql("SELECT name, n FROM notes"), [["last", self.note]])
        same("commands", gateway.sql("SELECT * FROM fleet_commands"), [])
        same("pauses", gateway.sql("SELECT * FROM gaps('power', 'n', '1d')"), [])
        firing = [json.loads(alert["tags"])["unit"]
                  for alert in gateway.records("/v1/alerts")
                  if alert["device"] == "pond"]
        same(f"alerts on {gateway.name}", sorted(firing), sorted(self.alarms))

    def check_webhook(self):
        alerts = [alert for message in map(json.loads, list(self.messages))
                  for alert in message.get("alerts") or [message] if alert["device"] == "pond"]
        same("alerts at the webhook",
             sorted({(each["tags"]["unit"], each["state"]) for each in alerts}),
             sorted((unit, "firing") for unit in self.alarms))

    def check_all(self):
        for gateway in self.gateways:
            self.eventually(self.check_readings, gateway)
            self.eventually(self.check_rest, gateway)
        self.eventually(self.check_webhook)

    def expect_blamed(self, name, code):
        def blamed():
            problems = self.gate.problems(code)
            expect(name in str(problems), f"the status does not name {name}: {problems}")
        self.eventually(blamed)
