"""Takes two servers and 20 agents through kills, pulled cables, a partition, a move and a restore.

Each machine has a network namespace. Once a device has joined, the test only feeds it readings,
or cuts its power.
After each step, both servers must have each reading once, and know who is there.
The channel must hear once of each dead sensor, device and server, and of nothing that has worked.
In a second story, two machines of the same name run with default settings and DHCP.
"""
# check: long root packages=iproute2,util-linux
import collections
import contextlib
import datetime
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.support.rig import Server, expect, same

OBSERVER, PASSWORD = "10.7.0.254", "three herons wade"
ADDRESSES = {"one": "10.7.0.1", "two": "10.7.0.2", "spare": "10.7.0.3", "north": "10.7.0.10",
             "south": "10.7.0.11"}
NAMES = {"one": "one.example.org new.example.org", "spare": "spare.example.org"}
# The names of the gateways. The first one keeps its name on the spare machine.
FIRST, SECOND = "server", "gate"
DELAY_SECONDS = 120  # of the rule `silent`, and of the messages about problems
pytestmark = pytest.mark.isolated


def sh(command):
    subprocess.run(command, shell=True, check=True)


def on(machine):
    return ["ip", "netns", "exec", machine]


def build_network(rig):
    (rig.folder / "hosts").write_text(
        "127.0.0.1 localhost\n127.0.1.1 gate\n" + "".join(f"{ADDRESSES[each]} {NAMES[each]}\n" for each in NAMES))
    (rig.folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    sh(f"hostname gate && mount --bind {rig.folder}/hosts /etc/hosts && mkdir -p /run/netns && "
       f"mount --bind {rig.folder}/resolv.conf /etc/resolv.conf && mount -t tmpfs none /run/netns && "
       f"ip link add lan up type bridge && ip address add {OBSERVER}/24 dev lan")
    for name, address in ADDRESSES.items():
        sh(f"ip netns add {name} && ip link add {name} up master lan type veth peer eth0 netns {name} && "
           f"ip -n {name} address add {address}/24 dev eth0 && ip -n {name} link set eth0 up && "
           f"ip -n {name} link set lo up")


def cut(machine, *others, mend=False):
    """Drops all packets between machines without a word, by giving each a wrong hardware address."""
    for other in others:
        for here, there in (machine, other), (other, machine):
            how = f"del {ADDRESSES[there]}" if mend else f"replace {ADDRESSES[there]} lladdr 02:00:00:00:00:99"
            sh(f"ip -n {here} neighbour {how} dev eth0")


def move(machine, address):
    ADDRESSES[machine] = address
    sh(f"ip -n {machine} address flush dev eth0 && ip -n {machine} address add {address}/24 dev eth0")


class Device:
    """Stores a numbered reading each second."""

    def __init__(self, rig, name, machine, token):
        self.rig = rig
        self.name, self.machine, self.folder, self.count, self.heat = name, machine, rig.folder / name, 0, 0
        (self.folder / "agent.d").mkdir(parents=True)
        (self.folder / "agent.d/air.toml").write_text('[[input]]\ntype = "stdin"\nformat = "line_protocol"\n')
        self.command = [*on(machine), rig.programs / "dunlin", "join", token, "--name", name,
                        "--dir", self.folder, "--foreground"]
        self.measures = True
        self.boot()

    def boot(self):
        self.process = self.rig.start(self.name, *self.command, options={"stdin": subprocess.PIPE})

    def measure(self):
        if not self.measures:
            return
        self.count += 1
        self.process.stdin.write(f"air n={self.count}i,heat={self.heat}\n".encode())
        self.process.stdin.flush()

    def renews(self):
        """Runs what the agent would run by itself, and returns whether that works."""
        return subprocess.run([*on(self.machine), self.rig.programs / "dunlin", "node", "renew", "--now",
                               "--data-dir", self.folder / "agent"], capture_output=True).returncode == 0


class Fleet:
    """The devices, and the alerts that the servers have posted. Hold `feeding` to pause readings."""

    def __init__(self, rig):
        self.rig, self.devices, self.revoked, self.feeding = rig, [], set(), threading.Lock()
        self.url, self.posted = rig.receiver(host=OBSERVER)
        self.outages = []

    def feed(self):
        while True:
            with self.feeding:
                for device in self.devices:
                    device.measure()
            time.sleep(1)

    def is_whole(self, *servers):
        def check(server):
            found = server.sql("SELECT device, count(*), count(DISTINCT n), max(n) FROM air GROUP BY 1")
            same(f"readings at {server.name}", {name: rest for name, *rest in found if name not in self.revoked},
                 {each.name: [each.count] * 3 for each in self.devices})
            counts_peers(server, len(self.devices), len(servers) - 1)
            now = metrics(server)
            same("lag", [now[f'dunlin_lag_{unit}_max{{cell="default"}}'] for unit in ("entries", "seconds")], [0, 0])
            # The status may name the stolen devices that still knock.
            same(f"problems of {server.name}", [each["cause"] for each in server.ask("/v1/status")["problems"]
                                                if not any(name in each["cause"] for name in self.revoked)], [])

        for server in servers:
            gets_live_readings(server, self.devices)
        with self.feeding:
            for server in servers:
                self.rig.eventually(check, server)

    def https(self, machine, path, body=None, token=None):
        """Returns the status and the answer of a request from another machine."""
        tls = ssl.create_default_context(cadata=self.authority)
        headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {})}
        request = urllib.request.Request(f"https://{NAMES.get(machine, ADDRESSES[machine])}:7443{path}",
                                         body and json.dumps(body).encode(), headers)
        try:
            with urllib.request.urlopen(request, context=tls, timeout=30) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode()

    def alerts(self):
        """Returns the alerts in the posted messages, by their rule or code, and their device."""
        found = collections.defaultdict(list)
        for message in map(json.loads, list(self.posted)):
            for each in message.get("alerts") or [message]:
                found[each["tags"].get("code", each["rule"]), each["device"]].append(each)
        return found

    def hears(self, what, name, *states):
        """Waits until the channel has got exactly these states, and returns the last alert."""
        deadline = time.monotonic() + DELAY_SECONDS
        while len(self.alerts()[what, name]) < len(states) and time.monotonic() < deadline:
            time.sleep(1)
        self.rig.eventually(lambda: same(f"messages {what} about {name}",
                                         tuple(each["state"] for each in self.alerts()[what, name]), states))
        return self.alerts()[what, name][-1]

    def alerts_once(self, device):
        for device.heat, states in (50, ["firing"]), (0, ["firing", "ok"]):
            self.hears("hot", device.name, *states)

    @contextlib.contextmanager
    def outage(self, *names):
        """Notes that these devices or gateways may be out of order meanwhile."""
        began = time.time()
        yield
        self.outages.append((names, began, time.time()))

    def has_got_no_false_alarm(self):
        """Each alarm must begin in outages that were long enough, and must not come twice."""
        for (what, name), alerts in self.alerts().items():
            print(f"  {what} {name}: {[each['state'] for each in alerts]}")
            expect(what in ("hot", "silent", "offline", "server_unusable"), alerts)
            same(f"alarms {what} about {name}", [each["state"] == "firing" for each in alerts],
                 [n % 2 == 0 for n in range(len(alerts))])
            for alarm in alerts[::2] if what != "hot" else []:
                began = datetime.datetime.fromisoformat(alarm["began"]).timestamp()
                # A silence begins with the last reading that has arrived.
                later = [(begin - 5, end) for names, begin, end in self.outages if name in names and end >= began]
                expect(later and later[0][0] <= began and sum(end - begin for begin, end in later) >= DELAY_SECONDS,
                       f"a false alarm: {alarm['text']}")

    def cut_power(self, device, server):
        """Kills a device once the server has all its readings."""
        with self.feeding:
            self.rig.eventually(lambda: same("newest", server.sql(
                f"SELECT max(n) FROM air WHERE device = '{device.name}'"), [[device.count]]))
            device.measures = False
            self.rig.kill(device.name)

    def restore_power(self, device):
        device.boot()
        device.measures = True

    def revoke(self, server, device):
        with self.feeding:
            self.devices.remove(device)
        self.revoked.add(device.name)
        run_on(server, "device", "revoke", device.name)

    def start(self, one, size, *options):
        start(one, *options)
        self.authority = self.rig.dunlin("fleet", "export", "--dir", one.dir)
        self.devices.extend(Device(self.rig, f"pond-{n:02}", "north" if n < 10 else "south", one.token)
                            for n in range(size))
        threading.Thread(target=self.feed, daemon=True).start()
        one.ask("/v1/users", {"name": "ada", "role": "administrator", "password": PASSWORD})
        one.ask("/v1/channels/ops", {"type": "webhook", "url": self.url, "plain": True}, "PUT")
        one.dunlin("rule", "add", "hot", "air.heat > 40", "--notify", "ops")
        one.dunlin("rule", "add", "silent", f"air missing for {DELAY_SECONDS}s", "--notify", "ops")
        self.is_whole(one)


def start(server, *options):
    server.start_with(*options)
    expect("Warning" not in server.said, server.said)


def run_on(server, *arguments):
    subprocess.run([*on(server.name), server.rig.programs / "dunlin", *arguments, "--dir", server.dir], check=True,
                   stdout=subprocess.DEVNULL)


def kill(server):
    """Ends all programs of a server at once."""
    pid = server.process.pid
    os.kill(pid, signal.SIGSTOP)
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        os.kill(int(child), signal.SIGKILL)
    server.kill()


def metrics(server):
    with server.open("/metrics") as page:
        lines = [line.rsplit(" ", 1) for line in page.read().decode().splitlines() if line[:1] != "#"]
    return collections.defaultdict(float, {name: float(value) for name, value in lines})


def counts_peers(server, agents, gateways):
    now = metrics(server)
    found = [now[f'dunlin_peers{{role="{role}",state="up"}}'] for role in ("agent", "gateway")]
    same(f"agents and gateways that are up at {server.name}", found, [agents, gateways])


def gets_live_readings(server, group):
    """Waits until a reading that each device takes from now on is there."""
    began, wanted = time.monotonic(), {each.name: each.count + 1 for each in group}

    def check():
        newest = dict(server.sql("SELECT device, max(n) FROM air GROUP BY 1"))
        same(f"late at {server.name}", [name for name, n in wanted.items() if newest.get(name, 0) < n], [])
    server.rig.eventually(check)
    print(f"  {server.name} has live readings of {len(group)} devices after {time.monotonic() - began:.0f} s")


def all_know(server, *hosts):
    def check():
        answer = json.loads(server.dunlin("server", "list", "--json"))
        same("hosts", [each["hosts"][0] for each in answer["servers"]], list(hosts))
        same("devices with an old list", answer["outdated"], [])
    server.rig.eventually(check)


def is_locked_out(device, machine):
    """Checks at the broker itself that the device's key does not get in."""
    def check():
        data = device.folder / "agent"
        done = subprocess.run(["mosquitto_pub", "-h", ADDRESSES[machine], "-p", "8883", "-t", "x", "-n", "--insecure",
                               "--cafile", data / "fleet.crt", "--cert", data / "node.crt", "--key", data / "node.key"],
                              capture_output=True, text=True, timeout=30)
        expect(done.returncode != 0, f"the broker of {machine} admits {device.name}")
        expect("Connection refused" not in done.stderr, f"the broker of {machine} does not run")
    device.rig.eventually(check)


@pytest.fixture
def fleet(rig):
    build_network(rig)
    made = Fleet(rig)
    yield made
    made.feeding.acquire()  # the devices are about to end


def join_the_second_server(one, two):
    start(two, "--join", one.rig.dunlin("fleet", "token", "--role", "server", "--dir", one.dir))


def a_second_server_joins(fleet, one, two):
    join_the_second_server(one, two)
    expect(not (two.dir / "authority/authority.key").exists(), "the second server has the authority's key")
    all_know(one, "one.example.org", "gate")
    same("warnings of a restore", one.problems("server_unusable"), [])
    fleet.is_whole(one, two)
    fleet.alerts_once(fleet.devices[0])


def users_and_tokens_work_at_both(rig, fleet, one, two):
    def signs_in(password, status):
        found, answer = fleet.https("two", "/v1/sign-in", {"name": "ada", "password": password, "bearer": True})
        same("signing in", found, status)
        return answer
    query = {"sql": "SELECT count(*) FROM air"}
    session = rig.eventually(signs_in, PASSWORD, 200)["token"]
    status, why = fleet.https("two", "/v1/tokens", {"name": "mine", "read": True}, session)
    expect(status == 403 and "one.example.org" in why, why)
    token = one.ask("/v1/tokens", {"name": "grafana", "read": True})["token"]
    rig.eventually(lambda: same("a new token", fleet.https("two", "/v1/sql", query, token)[0], 200))
    same("a session after a copy", fleet.https("two", "/v1/sql", query, session)[0], 200)
    one.ask("/v1/tokens/grafana", method="DELETE")
    one.ask("/v1/users/ada", {"password": PASSWORD + " slowly"})
    for secret in token, session:
        rig.eventually(lambda: same("an ended credential", fleet.https("two", "/v1/sql", query, secret)[0], 401))
    signs_in(PASSWORD + " slowly", 200)
    hashed = json.loads((one.data / "users.json").read_text())["users"][0]["hash"].encode()
    same("databases with a hash", [each for each in two.data.glob("*.db*") if hashed in each.read_bytes()], [])


def the_first_server_is_killed(rig, fleet, one, two):
    """A sensor dies meanwhile."""
    broken = fleet.devices[4]
    with fleet.outage(FIRST, broken.name):
        kill(one)
        gets_live_readings(two, fleet.devices)
        rig.eventually(counts_peers, two, len(fleet.devices), 0)
        broken.measures = False
        fleet.alerts_once(fleet.devices[1])
        expect(not fleet.devices[0].renews(), "a renewal works without the authority")
        text = fleet.hears("offline", FIRST, "firing")["text"]
        expect("device" not in text, f"the second server watches all devices, but says: {text}")
        fleet.hears("silent", broken.name, "firing")
        start(one)
        broken.measures = True
        fleet.is_whole(one, two)
    fleet.hears("silent", broken.name, "firing", "ok")
    fleet.hears("offline", FIRST, "firing", "ok")


def the_second_server_is_unplugged(rig, fleet, one, two):
    """It still reaches the channel, and hears no device. One device really dies meanwhile."""
    dead = fleet.devices[5]
    with fleet.outage(FIRST, SECOND, dead.name):
        cut("two", "one", "north", "south")
        gets_live_readings(one, fleet.devices)
        rig.eventually(counts_peers, one, len(fleet.devices), 0)
        rig.eventually(counts_peers, two, 0, 0)
        stale = metrics(two)['dunlin_staleness_seconds_max{cell="default"}']
        expect(stale > 20, f"the unplugged server thinks that it lacks only {stale} s")
        fleet.alerts_once(fleet.devices[2])
        fleet.cut_power(dead, one)
        fleet.hears("offline", SECOND, "firing")
        text = fleet.hears("offline", FIRST, "firing", "ok", "firing")["text"]
        expect(f"{len(fleet.devices)} devices" in text, text)
        fleet.hears("silent", dead.name, "firing")
        cut("two", "one", "north", "south", mend=True)
        rig.eventually(counts_peers, two, len(fleet.devices) - 1, 1)
        fleet.restore_power(dead)
        fleet.is_whole(one, two)
    fleet.hears("silent", dead.name, "firing", "ok")
    fleet.hears("offline", SECOND, "firing", "ok")
    fleet.hears("offline", FIRST, "firing", "ok", "firing", "ok")
    same("alerts so far", sum(map(len, fleet.alerts().values())), 3 * 2 + 2 * 2 + 3 * 2)


def the_servers_are_partitioned(rig, fleet, one, two):
    north, south = ([each for each in fleet.devices if each.machine == side] for side in ("north", "south"))
    cut("one", "two", "south")
    gets_live_readings(two, south)
    gets_live_readings(one, north)
    rig.eventually(counts_peers, one, len(north), 0)
    rig.eventually(counts_peers, two, len(south), 0)
    fleet.alerts_once(south[-1])
    # The brokers now retain Hellos of different runs of these devices, which they will swap.
    for device, server in (north[-1], one), (south[-2], two):
        fleet.cut_power(device, server)
        fleet.restore_power(device)
    gets_live_readings(two, south)
    cut("one", "two", mend=True)
    fleet.is_whole(one, two)
    # The south still reaches only the second server, which passes joins and renewals on.
    expect(south[0].renews(), "a renewal does not work through the second server")
    late = Device(rig, "late", "south", rig.dunlin("fleet", "token", "--dir", one.dir))
    with fleet.feeding:
        fleet.devices.append(late)
    fleet.is_whole(one, two)
    fleet.revoke(one, late)
    is_locked_out(late, "two")
    cut("one", "south", mend=True)


def the_first_server_gets_a_new_name(rig, fleet, one, two):
    def names_the_south():
        listed = re.findall(r"pond-\d+", one.dunlin("server", "list"))
        same("devices with an old list", sorted(listed),
             [each.name for each in fleet.devices if each.machine == "south"])
        expect("pond-1" in json.dumps(one.problems("servers_unknown")), "the status names no device")

    both = "--host", "new.example.org", "--host", "one.example.org"
    cut("south", "one", "two")
    one.stop()
    start(one, *both)
    rig.eventually(names_the_south)
    one.stop()
    warning = re.findall("Warning.*", one.start_with("--host", "new.example.org").said)
    same("warned of", sorted(re.findall(r"pond-\d+", str(warning))), [f"pond-{n}" for n in range(10, 20)])
    one.stop()
    start(one, *both)
    cut("south", "one", "two", mend=True)
    all_know(one, "new.example.org", "gate")
    one.stop()
    (rig.folder / "hosts").write_text((rig.folder / "hosts").read_text().replace("one.example.org", ""))
    start(one, "--host", "new.example.org")
    fleet.is_whole(one, two)
    kill(two)
    gets_live_readings(one, fleet.devices)
    expect(fleet.devices[0].renews(), "a renewal does not work under the new name")
    start(two)
    fleet.is_whole(one, two)


def the_second_server_gets_a_new_address(rig, fleet, one, two):
    move("two", "10.7.0.22")
    rig.eventually(lambda: same("the new address", one.ask("/v1/servers")["servers"][1]["hosts"][1], "10.7.0.22"))
    all_know(one, "new.example.org", "gate")
    fleet.is_whole(one, two)
    same("HTTPS at the new address", fleet.https("two", "/v1/session")[0], 200)


def the_first_server_is_restored_elsewhere(rig, fleet, one, two, spare):
    def only_the_new_token_works(machine):
        same("tokens", [fleet.https(machine, "/v1/status", token=each)[0] for each in (old, new)], [401, 200])

    def newcomer_refusals():
        return (rig.folder / "newcomer.log").read_text().count("refuses our certificate")

    old = one.ask("/v1/tokens", {"name": "old", "read": True})["token"]
    rig.eventually(lambda: same("a token", fleet.https("two", "/v1/status", token=old)[0], 200))
    rig.dunlin("server", "backup", rig.folder / "backup", "--dir", one.dir)
    one.ask("/v1/tokens/old", method="DELETE")
    new = one.ask("/v1/tokens", {"name": "new", "read": True})["token"]
    rig.eventually(only_the_new_token_works, "two")
    newcomer = Device(rig, "newcomer", "north", rig.dunlin("fleet", "token", "--dir", one.dir))
    stolen = fleet.devices[3]
    with fleet.feeding:
        fleet.devices.append(newcomer)
    fleet.is_whole(one, two)
    one.dunlin("rule", "add", "later", "air.heat > 99")
    rig.eventually(lambda: same("devices with the rules", [each["devices"] for each in two.records("/v1/rules")],
                                [len(fleet.devices)] * 3))
    fleet.revoke(one, stolen)
    is_locked_out(stolen, "two")
    kill(one)
    gets_live_readings(two, fleet.devices)
    rig.dunlin("server", "restore", rig.folder / "backup", "--dir", spare.dir)
    expect("pond" not in (spare.dir / "authority/broker/acl").read_text(), "the restored broker admits devices")
    cut("spare", "two")
    start(spare, "--host", "spare.example.org")
    same("a removed token while it recovers", fleet.https("spare", "/v1/status", token=old)[0], 503)
    same("a change while it recovers", spare.status_of("/v1/tokens", {"name": "early", "read": True}), 503)
    cut("spare", "two", mend=True)
    rig.eventually(lambda: expect("newcomer" in (spare.dir / "authority/broker/acl").read_text(), "it recovers"))
    fleet.is_whole(spare, two)
    # A recovering broker refuses every device that tries it, so only later refusals count.
    refusals = newcomer_refusals()
    same("removals of a later rule", two.sql(
        """SELECT count(*) FROM "stream_@reports" WHERE subject = 'later' AND state = 'removed'"""), [[0]])
    same("readings of a revoked device", *(
        each.sql(f"SELECT count(*) FROM air WHERE device = '{stolen.name}'") for each in (spare, two)))
    all_know(spare, "spare.example.org", "gate")
    for machine in "spare", "two":
        is_locked_out(stolen, machine)
        rig.eventually(only_the_new_token_works, machine)
    expect(newcomer.renews(), "the restored authority does not renew a later device")
    same("refusals of a later device", newcomer_refusals(), refusals)
    spare.dunlin("rule", "remove", "later")
    rig.eventually(lambda: same("removals", two.sql(
        """SELECT count(*) FROM "stream_@reports" WHERE subject = 'later' AND state = 'removed'"""),
        [[len(fleet.devices)]]))
    same("false alarms", spare.problems("changes_lost"), [])


def the_second_server_is_revoked(rig, fleet, spare):
    """It still runs, and all devices are connected to it."""
    token = spare.ask("/v1/tokens", {"name": "last", "read": True})["token"]
    rig.eventually(lambda: same("a token", fleet.https("two", "/v1/status", token=token)[0], 200))
    run_on(spare, "device", "revoke", "gate")
    rig.eventually(lambda: same("a token", fleet.https("two", "/v1/status", token=token)[0], 401))
    all_know(spare, "spare.example.org")
    expect("a bridge" not in (spare.dir / "authority/broker/acl").read_text(), "the bridge keeps its rights")
    fleet.is_whole(spare)


def a_backup_is_older_than_the_second_server(rig, fleet, one, two):
    rig.dunlin("server", "backup", rig.folder / "backup", "--dir", one.dir)
    wrong = rig.dunlin("fleet", "token", "--role", "gateway", "--dir", one.dir)
    said = rig.run("dunlin", "server", "--join", wrong, "--dir", two.dir).stderr
    expect("not for a server" in said, said)
    join_the_second_server(one, two)
    later = Device(rig, "later", "north", rig.dunlin("fleet", "token", "--dir", one.dir))
    with fleet.feeding:
        fleet.devices.append(later)
    fleet.is_whole(one, two)
    kill(one)
    gets_live_readings(two, fleet.devices)
    shutil.rmtree(one.dir)
    rig.dunlin("server", "restore", rig.folder / "backup", "--dir", one.dir)
    start(one)
    rig.eventually(lambda: expect("--join" in str(one.problems("server_unusable")), "the status is silent"))
    two.stop()
    join_the_second_server(one, two)
    fleet.is_whole(one, two)
    # This makes all devices turn to the first server.
    two.stop()
    gets_live_readings(one, fleet.devices)
    start(two)
    fleet.is_whole(one, two)


def the_second_server_tells_of_the_first_ones_new_address(fleet, one, two):
    move("one", "10.7.0.21")
    fleet.is_whole(one, two)


def a_wrong_host_is_corrected(rig, fleet, one, two):
    two.stop()
    start(two, "--host", "wrong.example.org")
    rig.eventually(lambda: expect("wrong.example.org" in str(one.problems("server_unusable")), "the status is silent"))
    same("state", one.ask("/v1/servers")["servers"][1]["state"], "unreachable")
    two.stop()
    start(two, "--host", ADDRESSES["two"])
    fleet.is_whole(one, two)


def devices_find_a_lone_server_by_its_local_name(rig, fleet, one, two):
    kill(two)
    move("one", "10.7.0.31")
    (rig.folder / "hosts").write_text((rig.folder / "hosts").read_text() + "10.7.0.31 gate.local\n")
    gets_live_readings(one, fleet.devices)
    expect(fleet.devices[0].renews(), "a renewal does not work under HOST.local")


def test_two_servers_on_a_mountain_keep_one_fleet(rig, fleet):
    one, two, spare = (Server(rig, name, on(name)) for name in ("one", "two", "spare"))
    fleet.start(one, 20, "--host", "one.example.org")
    a_second_server_joins(fleet, one, two)
    users_and_tokens_work_at_both(rig, fleet, one, two)
    the_first_server_is_killed(rig, fleet, one, two)
    the_second_server_is_unplugged(rig, fleet, one, two)
    # The next outages last about two minutes, so they may or may not raise an alarm.
    with fleet.outage(FIRST, SECOND):
        the_servers_are_partitioned(rig, fleet, one, two)
    with fleet.outage(FIRST, SECOND, *(each.name for each in fleet.devices if each.machine == "south")):
        the_first_server_gets_a_new_name(rig, fleet, one, two)
    with fleet.outage(FIRST, SECOND):
        the_second_server_gets_a_new_address(rig, fleet, one, two)
        the_first_server_is_restored_elsewhere(rig, fleet, one, two, spare)
    the_second_server_is_revoked(rig, fleet, spare)
    same("messages of the rule hot", sum(len(each) for (what, _), each in fleet.alerts().items() if what == "hot"), 8)
    fleet.has_got_no_false_alarm()


def test_two_servers_at_home_keep_one_fleet(rig, fleet):
    one, two = (Server(rig, name, on(name)) for name in ("one", "two"))
    fleet.start(one, 3)
    with fleet.outage(FIRST, SECOND):
        a_backup_is_older_than_the_second_server(rig, fleet, one, two)
        the_second_server_tells_of_the_first_ones_new_address(fleet, one, two)
        a_wrong_host_is_corrected(rig, fleet, one, two)
        devices_find_a_lone_server_by_its_local_name(rig, fleet, one, two)
    fleet.has_got_no_false_alarm()
