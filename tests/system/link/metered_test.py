"""Tests an agent on a link that is paid by the byte, with real processes and certificates.

Each test has two network namespaces of its own: one with the agent, and one with mosquitto and the
gateway. A relay between them counts IP bytes as an operator does. It also adds delay, loss, a rate
limit and a NAT. The tests run side by side, for about six minutes.
"""
# check: long root preset=release packages=iproute2,util-linux -- -s
import fcntl, heapq, http.client, itertools, json, os, random, re, select, socket, struct
import subprocess, threading, time

import pytest

from tests.support.rig import Node

HUB, DEVICE = "10.0.0.1", "10.0.0.2"
NAT_SECONDS = 300
pytestmark = pytest.mark.isolated(side_by_side=True)


def run(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def wait(what, condition, seconds=90, pause=0.1):
    """Waits until the condition holds, and returns the seconds that this took."""
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < seconds, f"waited in vain until {what}"
        time.sleep(pause)
    return time.monotonic() - began


def tun(name):
    TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
    fd = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    return fd


class Relay(threading.Thread):
    """Carries IPv4 packets between two TUN devices. It counts lost packets, too."""

    def __init__(self):
        super().__init__(daemon=True)
        self.hub, self.device = tun("hub"), tun("device")
        self.delay, self.loss, self.bits_per_second = 0.02, 0, 10e6  # of each direction
        self.is_up = lambda: True
        self.bytes = 0
        self.last_packet_at = time.monotonic()
        self.connections = set()  # the device's ports that have sent a SYN
        self.nat = {}  # when each of these ports was last used

    def passes_nat(self, packet, upward, now):
        tcp = packet[4 * (packet[0] & 15):]
        port = tcp[0:2] if upward else tcp[2:4]
        if upward and tcp[13] & 2:
            self.connections.add(port)
        elif now - self.nat.get(port, -NAT_SECONDS) >= NAT_SECONDS:
            return False
        self.nat[port] = now
        return True

    def run(self):
        chance, order, queue = random.Random(39), itertools.count(), []
        busy_until = {self.hub: 0, self.device: 0}
        while True:
            timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
            for fd in select.select(list(busy_until), [], [], timeout)[0]:
                packet, now = os.read(fd, 65536), time.monotonic()
                upward = fd == self.device
                if packet[0] >> 4 != 4 or packet[9] != socket.IPPROTO_TCP: continue
                if not upward and not (self.is_up() and self.passes_nat(packet, False, now)): continue
                self.bytes += len(packet)
                self.last_packet_at = now
                if upward and not (self.is_up() and self.passes_nat(packet, True, now)): continue
                if chance.random() < self.loss or busy_until[fd] > now + 5: continue  # a full buffer
                busy_until[fd] = max(busy_until[fd], now) + 8 * len(packet) / self.bits_per_second
                to = self.hub if upward else self.device
                heapq.heappush(queue, (busy_until[fd] + self.delay, next(order), to, packet))
            while queue and queue[0][0] <= time.monotonic():
                os.write(*heapq.heappop(queue)[2:])

    def settle(self, seconds=3):
        """Waits until the link has been quiet for a while, and returns its bytes."""
        time.sleep(seconds)
        wait("the link is quiet", lambda: time.monotonic() - self.last_packet_at > seconds, 200)
        return self.bytes


class Site:
    """A broker, a gateway, and a device behind the relay. Create it in a new network namespace."""

    def __init__(self, rig):
        self.rig, self.folder, self.readings = rig, rig.folder, 0
        self.relay = Relay()
        holder = rig.start("namespace", "unshare", "--net", "sleep", "infinity")
        namespace = lambda pid: os.readlink(f"/proc/{pid}/ns/net")
        wait("the namespace exists", lambda: namespace(holder.pid) != namespace("self"))
        os.open(f"/proc/{holder.pid}/ns/net", os.O_RDONLY)  # keeps the relay's device after the rig ends
        self.inside = ["nsenter", "--net", "--target", str(holder.pid)]
        run("ip", "link", "set", "device", "netns", str(holder.pid))
        for prefix, name, own, peer in ([], "hub", HUB, DEVICE), (self.inside, "device", DEVICE, HUB):
            run(*prefix, "ip", "address", "add", own, "peer", peer, "dev", name)
            for each in name, "lo": run(*prefix, "ip", "link", "set", each, "up")
        self.relay.start()
        rig.dunlin("fleet", "init", "default", "--broker", HUB)
        rig.dunlin("device", "add", "gate", "--gateway", "--manage")
        rig.dunlin("device", "add", "pond")
        self.start_broker()
        self.gate = Node(rig, "gateway", "gate", 'node.bundle = "gate.bundle"').start()
        wait("the gateway is connected", lambda: self.metric("gate", "dunlin_broker_connected"))

    def start_broker(self):
        self.rig.start("broker", "mosquitto", "-c", "fleet/broker/mosquitto.conf")

    def start_agent(self, link="", flush="200ms"):
        sections = (f'[[track]]\nname = "samples"\nflush_interval = "{flush}"\n'
                    '[[input]]\ntype = "stdin"\nstream = "air"\n' + (link and f"[link]\n{link}\n"))
        pond = Node(self.rig, "agent", "pond", f'node.bundle = "pond.bundle"\n{sections}')
        self.agent = pond.start(prefix=self.inside, options={"stdin": subprocess.PIPE, "text": True}).process

    def ask(self, name, path, body=None):
        connection = http.client.HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            try:
                connection.sock.connect(f"{self.folder}/{name}/dunlin.sock")
                connection.request("POST" if body else "GET", path, body)
                return connection.getresponse().read().decode()
            except OSError:
                return ""

    def metric(self, name, pattern):
        lines = re.findall(rf"^{pattern}\S* (\S+)$", self.ask(name, "/metrics"), re.M)
        return sum(map(float, lines))

    def measure(self, count=1, **values):
        for _ in range(count):
            reading = {"t": round(random.gauss(20, 2), 2), "humidity": round(random.gauss(50, 5), 1),
                       "light": random.randint(0, 999), "battery": 3.912, **values}
            print(json.dumps(reading), file=self.agent.stdin)
        self.agent.stdin.flush()
        self.readings += count

    def number(self, name, sql):
        """Returns the result of a query, or 0 while it fails."""
        answer = json.loads(self.ask(name, "/v1/sql", json.dumps({"sql": sql})) or "{}")
        return answer.get("rows", [[0]])[0][0]

    def await_readings(self, seconds=90, pause=0.1):
        arrived = lambda: self.number("gate", "SELECT count(*) FROM stream_air") == self.readings
        return wait("the gateway has all readings", arrived, seconds, pause)

    def counted(self):
        wait("the agent answers", lambda: self.ask("pond", "/v1/nodes"))
        nodes = json.loads(self.ask("pond", "/v1/nodes"))["nodes"]
        return next(node["link"]["used_bytes"] for node in nodes if node["name"] == "pond")

    def compare_counts(self, over=0.1):
        billed, counted = self.relay.settle(), self.counted()
        print(f"the agent counts {counted} B of {billed} B: {counted / billed - 1:+.1%}")
        assert 0.98 * billed <= counted <= (1 + over) * billed, "the agent's count is off"

    def add_alarm(self):
        self.gate.dunlin("rule", "add", "hot", "air.t > 100")

    def raise_alarm(self):
        self.measure(t=120.5)
        return wait("the alarm arrives", lambda: '"120.5"' in self.ask("gate", "/v1/alerts"), 30)


@pytest.fixture
def site(rig):
    rig.folder.chmod(0o755)  # mosquitto gives up root
    return Site(rig)


def test_rounds(site):
    site.start_agent('send_interval = "20s"', flush="50ms")
    site.measure()
    site.await_readings()
    print(f"the first connect: {site.relay.settle()} B")
    for count in 1, 1, 60:
        before = site.relay.bytes
        for _ in range(count):  # the readings of the simulation, each in an entry of its own
            site.measure(t=round(random.gauss(20, .2), 2), humidity=round(random.gauss(50, .5), 1),
                         light=random.randint(900, 999))
            time.sleep(0.1)
        site.await_readings()
        print(f"a round with {count} readings: {site.relay.settle() - before} B")
    site.compare_counts()


def test_crash(site):
    site.start_agent('budget = "5MB/month"')
    site.measure()
    site.await_readings()
    before, counted = site.relay.settle(), site.counted()
    site.rig.kill("pond")
    site.relay.is_up = lambda: False
    site.start_agent('budget = "5MB/month"')
    print(f"the count was {counted} B before kill -9, and is {site.counted()} B after it")
    assert 0.98 * before <= site.counted() <= before + 50_000, "the count has not survived"


def test_failed_attempts(site):
    site.start_agent()
    site.measure()
    site.await_readings()
    failures = lambda: site.metric("pond", "dunlin_broker_failures_total")
    site.relay.is_up = lambda: False
    site.measure()
    print(f"a dead link is noticed after {wait('the link counts as lost', failures):.0f} s")
    wait("an attempt times out", lambda: failures() >= 2)
    site.rig.kill("broker")
    site.relay.is_up = lambda: True
    wait("attempts are refused", lambda: failures() >= 5)
    site.start_broker()
    site.await_readings()
    site.compare_counts()


def test_bad_link(site):
    relay = site.relay
    relay.delay, relay.loss, relay.bits_per_second = 0.6, 0.05, 32_000
    site.start_agent()
    site.measure()
    print(f"the first reading arrives after {site.await_readings(150):.0f} s")
    relay.settle()
    relay.is_up = lambda: False
    site.measure(30_000)
    wait("the link counts as lost", lambda: not site.metric("pond", "dunlin_broker_connected"), 200)
    backlog = site.number("pond", "SELECT sum(bytes) FROM logs")
    sent = lambda: site.metric("pond", 'dunlin_bytes_total{direction="sent"')
    before, sent_before, connections = relay.bytes, sent(), len(relay.nat)
    relay.is_up = lambda: True
    seconds = site.await_readings(400, pause=2)
    billed, published = relay.settle(10) - before, sent() - sent_before
    print(f"a backlog of {backlog} B takes {seconds:.0f} s, {published:.0f} B of messages and {billed} B")
    assert published < 1.15 * backlog, "the agent has sent data again"
    assert len(relay.nat) - connections <= 2, "the connection has broken"
    site.compare_counts()


def alarm_behind_nat(site, link):
    site.relay.delay = 0.1
    site.add_alarm()
    site.start_agent(link)
    site.measure()
    site.await_readings()
    before = site.relay.settle(10)
    time.sleep(NAT_SECONDS)
    idle, connections = site.relay.bytes - before, len(site.relay.connections)
    seconds = site.raise_alarm()
    print(f"five idle minutes take {idle} B; then an alarm takes {seconds:.1f} s, "
          f"{site.relay.settle() - before - idle} B and {len(site.relay.connections) - connections} connects")
    assert seconds <= 5, "the alarm has missed its bound of 5 s"
    site.compare_counts()


def test_nat_with_interval(site):
    alarm_behind_nat(site, 'send_interval = "1h"')
    assert len(site.relay.connections) == 1, "keep-alives have not kept the connection"


def test_nat_with_budget(site):
    alarm_behind_nat(site, 'budget = "500kB/month"')
    assert len(site.relay.connections) == 2, "so small a budget cannot pay for keep-alives"


def test_modem(site):
    switch = f"{site.folder}/modem"
    site.relay.is_up = is_on = lambda: os.path.exists(switch)
    site.add_alarm()
    site.start_agent(f'send_interval = "1m"\ndisconnect = true\n'
                     f'modem_on = ["touch", "{switch}"]\nmodem_off = ["rm", "-f", "{switch}"]')
    for _ in range(3):
        before = site.relay.bytes
        site.measure()
        site.await_readings()
        on_for = wait("the modem is off", lambda: not is_on())
        print(f"a round with its connect: {site.relay.settle() - before} B; off after {on_for:.0f} s")
    assert '"asleep"' in site.ask("gate", "/v1/nodes"), "the gateway does not know that the device sleeps"
    print(f"an alarm takes {site.raise_alarm():.1f} s")
    wait("the modem is off", lambda: not is_on())
    site.compare_counts()


def test_disk_wear(site):
    site.start_agent(flush="20ms")
    def written():
        with open(f"/proc/{site.agent.pid}/io") as file:
            return int(re.search(r"^write_bytes: (\d+)", file.read(), re.M)[1])
    for n in range(70):
        if n == 10: before = written()
        site.measure()
        site.await_readings()
    each = (written() - before) / 60
    print(f"a commit of one reading writes {each:.0f} B")
    assert each <= 10_000, "a commit writes too much"
