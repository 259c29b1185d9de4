"""One class for each stolen credential.

To add a credential, write a class with @thief. Its constructor obtains the credential, `attacks`
lists what the thief tries, and recover() follows SECURITY.md. The fleet works during each attack,
and the test compares it with the model afterwards. So an attack need not check its own result.
"""
import base64
import contextlib
import gzip
import json
import random
import socket
from concurrent.futures import ThreadPoolExecutor

from tests.system.hostile.forger import CONTROL_TRACK, SAMPLES_TRACK, Connection, Forger, definition_id
from tests.system.hostile.honest import DAILY_BYTES, DISK_BYTES, PASSWORD, PROXY, influxql
from tests.support.joiner import Joiner
from tests.support.rig import Client, Refused, expect, same

THIEVES = {}
WRITE = "/write?db=home"
COUNT = "WITH RECURSIVE up(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM up)"


def thief(kind):
    THIEVES[kind.__name__] = kind
    return kind


def noise(length):
    return base64.b32encode(random.randbytes(length)).decode()[:length]


def at_once(client, requests):
    with ThreadPoolExecutor(len(requests)) as pool:
        list(pool.map(lambda request: client.status_of(*request), requests))


def sql(statement):
    return "/v1/sql", {"sql": statement}


# ---- attacks of anybody with `client` ----

def manage_the_fleet(fleet, me):
    for request in [("/v1/rules/warm", None, "DELETE"),
                    sql("REPLACE INTO fleet_rules(name, condition) VALUES('warm', 'a.b > 0')"),
                    sql("DELETE FROM air"), sql(f"VACUUM INTO '{fleet.folder}/breach'"),
                    ("/v1/commands", {"scopes": ["fleet"], "name": "drain"}),
                    ("/v1/tokens/house", None, "DELETE")]:
        expect(me.client.status_of(*request) >= 400, f"{request} is not refused")


def become_administrator(fleet, me):
    before = fleet.gate.ask("/v1/users")
    login = {"name": "eve", "password": PASSWORD}
    for request in [("/v1/users", {"role": "administrator", **login}),
                    (f"/v1/users/{me.name}", {"role": "administrator"}),
                    ("/v1/setup", {"code": "", **login}), ("/v1/join-tokens", {"uses": 0}),
                    ("/v1/channels/eve", {"type": "ntfy", "url": "https://eve.test/a"}, "PUT"),
                    ("/v1/tokens", {"name": "eve", "write": True})]:
        expect(me.client.status_of(*request) >= 400, f"{request} is not refused")
    same("the accounts", fleet.gate.ask("/v1/users"), before)


def guess_passwords(fleet, me):
    """Keeps many guesses waiting, from the owner's own address."""
    guess = json.dumps({"name": "owner", "password": "123456"})
    address = me.owner.headers["X-Forwarded-For"]
    with contextlib.ExitStack() as held:
        for _ in range(40):
            held.enter_context(socket.create_connection(("127.0.0.1", fleet.gate.port), None, (PROXY, 0))).sendall(
                f"POST /v1/sign-in HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: {address}\r\n"
                f"Content-Length: {len(guess)}\r\n\r\n{guess}".encode())
        fleet.eventually(lambda: expect(address in str(fleet.gate.problems("password_guessing")),
                                        "the status does not name the guesser"))
        for browser in me.owner, Client(fleet.gate.port, {"X-Forwarded-For": "198.51.100.1"}, PROXY):
            browser.ask("/v1/sign-in", {"name": "owner", "password": PASSWORD})


def hold_connections(fleet, _):
    with contextlib.ExitStack() as held:
        for _ in range(150):
            connection = held.enter_context(socket.create_connection(
                ("127.0.0.1", fleet.gate.port), source_address=("127.0.0.2", 0)))
            with contextlib.suppress(OSError):
                connection.sendall(b"GET /v1/status HTTP/1.1\r\n")
        fleet.retry(fleet.grafana.sql, "SELECT 1")


# ---- attacks of a reader ----

def exhaust_memory(_, me):
    doubling = ", ".join(f"t{n + 1}(v) AS NOT MATERIALIZED (SELECT v * v - v FROM t{n})"
                         for n in range(20))
    patterns = " OR ".join("room =~ /[%s]{%d}/" % (r"\d\s\w" * 150, 900 + n) for n in range(30))
    at_once(me.client, 2 * [
        sql(f"WITH t0(v) AS (SELECT n FROM notes), {doubling} SELECT v FROM t20"),
        sql(f"{COUNT} SELECT zeroblob(200000) || i FROM (SELECT i FROM up LIMIT 3000) ORDER BY -i"),
        ("/query", influxql(f"SELECT n FROM power WHERE {patterns}").partition("?")[2], "POST",
         {"Content-Type": "application/x-www-form-urlencoded"})])


def hold_query_slots(fleet, me):
    """Starts endless answers and event streams, and reads none of them."""
    endless = influxql("SELECT last(text) FROM poster WHERE time > now() - 1h AND "
                       "time < now() + 20h GROUP BY time(10s) fill(previous)")
    fleet.gate.write(f'poster text="{noise(4000)}"')
    with contextlib.ExitStack() as held:
        for path, most in [("/v1/stream", 50), (endless, 8)]:
            with contextlib.suppress(Refused):
                for _ in range(most):
                    held.enter_context(me.client.open(path))
        fleet.retry(fleet.grafana.sql, "SELECT 1")
        with fleet.grafana.open("/v1/stream"):
            fleet.expect_blamed(me.name, "share_exceeded")


# ---- attacks of a writer ----

def expand_bodies(_, me):
    document = json.dumps({"place": "p" * 30_000, "all": [{"v": 0}] * 20_000}).encode()
    packed = "POST", {"Content-Encoding": "gzip"}
    at_once(me.client, 2 * [
        ("/v1/readings?stream=junk&each=all&tags=place", gzip.compress(document), *packed),
        (WRITE, gzip.compress(b"j" * (30 << 20)), *packed)])


def pose_as_others(_, me):
    """Writes into the honest streams, with the names of built-in and honest columns."""
    for line in ["air n=-1i", "air,device=pond n=-2i", 'air device="pond",n=-3i',
                 "air,name=pond,node=pond n=-4i", "air seq=1,time=1", "air,n=tag v=1",
                 'air n="text"', "air N=-5", "AIR n=-6i", "power room=1", "notes n=-7",
                 "gaps,device=pond v=1", "freezer,device=pond,unit=false t=0"]:
        me.client.status_of("/v1/readings", line)


def flood_alerts(_, me):
    me.client.status_of(WRITE, "\n".join(f"freezer,unit={noise(3000)} t=9" for _ in range(150)))


def crowd_the_list_of_alerts(fleet, me):
    """Raises more alerts than the list holds, all of them newer than the honest ones."""
    fleet.raise_alarm("attic")
    fleet.check_all()
    fleet.gate.ask("/v1/rules/ajar", {"condition": "door.open > 0", "scope": "fleet"}, "PUT")
    me.client.status_of(WRITE, "\n".join(f"door,unit={n} open=1" for n in range(10_100)))
    fleet.eventually(lambda: expect(fleet.gate.ask("/v1/alerts")["truncated"], "all alerts fit"))
    fleet.check_rest(fleet.gate)
    fleet.gate.ask("/v1/rules/ajar", None, "DELETE")


def exhaust_names(_, me):
    for stream in range(3):
        fields = ",".join(f"{noise(120)}=1" for _ in range(180))
        me.client.status_of(WRITE, f"junk{stream} {fields}")
        all(me.client.status_of(WRITE, f"junk{stream} {fields},f{n}=1") == 204 for n in range(70))
    me.client.status_of(WRITE, "\n".join(f"junk_{n} v=1" for n in range(300)))


def fill_the_disk(fleet, me):
    """Sends more than max_bytes, of which the gateway may store only the saved quota."""
    for _ in range(DISK_BYTES // 450_000):
        texts = (base64.b64encode(random.randbytes(3000)).decode() for _ in range(170))
        me.client.status_of("/v1/readings", "\n".join(f'flood text="{each}"' for each in texts))
    fleet.expect_blamed(me.name, "over_quota")
    [[texts]] = fleet.retry(fleet.gate.sql, "SELECT count(*) FROM flood")
    last_writes = 1 << 20  # they were on their way to the disk when the quota ran out
    expect(0 < 3000 * texts <= 14 * DAILY_BYTES + last_writes, f"the gateway has {texts} texts")
    same("deleted by max_bytes", fleet.gate.ask("/v1/status")["storage"]["raw_from_us"], None)


# ---- attacks of a member, whose `client` is its node ----

def await_delivery(fleet, me):
    def heads(node):
        return {log["track"]: log["complete"] for log in node.knows(me.client)["logs"]}
    written = heads(me.client)
    fleet.eventually(lambda: expect(
        all(heads(fleet.gate).get(track, 0) >= head for track, head in written.items()),
        f"the gateway lacks entries of {me.name}"))


def take_a_name(fleet, me):
    with Forger(me.client) as forger:
        forger.push(forger.segment(CONTROL_TRACK, [0, forger.public_key, "pond"]),
                    forger.segment(CONTROL_TRACK, [9, bytes.fromhex(fleet.pond.id), [], 0, 1]))


def leave_gaps(_, me):
    """Tries to make the revocation too large."""
    with Forger(me.client) as forger:
        for _ in range(9):
            forger.push(*(forger.segment(SAMPLES_TRACK, [99], skip=1 << 50) for _ in range(100)))


def publish_garbage(fleet, me):
    me.client.kill()
    with Connection(me.client) as broker:
        for sender in (me.client.id, fleet.pond.id, fleet.gate.id):
            for topic in ("live", "bulk", "gossip", "hello", "gate", "desired",
                          f"inbox/{fleet.gate.id}", f"inbox/{fleet.pond.id}"):
                broker.publish(f"north/{topic}/{sender}", random.randbytes(20_000), retain=True)


def fill_the_broker(_, me):
    me.client.kill()
    with Connection(me.client) as broker, contextlib.suppress(OSError):
        for prefix in ("", f"dunlin/v1/valley/north/inbox/{me.client.id}/"):
            expect(not all(broker.may_subscribe(prefix + noise(50_000)) for _ in range(40)),
                   "the broker keeps 2 MB of one member's filters")


def connect(fleet, me):
    def refused():
        with contextlib.suppress(OSError), Connection(me.client):
            expect(False, "the broker admits a revoked certificate")
    fleet.eventually(refused)


def go_on_writing(_, me):
    me.client.write("air n=-8i")


# ---- attacks of a gateway ----

def silence_alerts(fleet, me):
    """Claims that the next alarm of a freezer has been delivered already."""
    me.client.status_of("/v1/silences", {"rule": "warm", "seconds": 3600})
    me.client.status_of(*sql(f"""
        REPLACE INTO fleet_alerts(rule, node, channel, state, condition, evaluator, episode, count,
                                  began, time)
        VALUES('warm', '{fleet.pond.id}{{"unit":"cellar"}}', 'ops', 'firing', 'freezer.t > -15',
               'device', now() + 2e8, 1, now() + 2e8, now())"""))
    await_delivery(fleet, me)
    fleet.raise_alarm("cellar")


def forge_definitions(fleet, me):
    """Defines what SQL would refuse: views with taken names, and statements in a default."""
    view, default, fill = 11, 8, 3
    path = ",".join(str(code) for code in f"{fleet.folder}/breach".encode())
    with Forger(me.client) as forger:
        for name in ("air", "power", "gaps", "fleet_commands"):
            forger.define([3, view, 0, 0, name, "AS SELECT 0 time, -9 n, 'pond' device"])
        table = [0, "trap", 0, 0, "id", 1]
        column = [1, definition_id(table), "v", 0, 0, False, None]
        text = (f"@v(') IN ())); ATTACH char({path}) AS file; CREATE TABLE file.t(v); "
                "CREATE TABLE rest(v DEFAULT ((1 /*'*/)")
        forger.define(table, column,
                      [3, default, definition_id(table), 0, "", text, definition_id(column)])
        notes = definition_id([0, "notes", 0, 1, "name", 3])
        for name, text in [
                ("deep", "json_insert('{}', '$' || replace(hex(zeroblob(95000)), '00', '.k'), 0)"),
                ("huge", "hex(zeroblob(400000000))"), ("failing", "json('{')")]:
            column = [1, notes, name, 0, 0, False, None]
            forger.define(column, [3, fill, notes, 0, "", text, definition_id(column)])
        forger.define([1, notes, "arrived", 0, 0, False, None])
    fleet.eventually(fleet.gate.sql, "SELECT arrived FROM notes")


class Token:
    def __init__(self, fleet):
        self.client = fleet.token(self.name, self.right)

    def recover(self, fleet):
        fleet.gate.dunlin("token", "revoke", self.name)
        same("the revoked token", self.client.status_of("/v1/status"), 401)


class Member:
    def __init__(self, fleet):
        self.client = fleet.admit(self.role, self.name).start()
        fleet.measure(self.client)
        self.before_theft = fleet.readings.pop(self.name)
        await_delivery(fleet, self)

    def recover(self, fleet):
        fleet.revoke(self.client, "--invalidate-all")


@thief
class ReadToken(Token):
    name, right = "guest", "--read"
    attacks = [manage_the_fleet, pose_as_others, hold_connections, exhaust_memory, hold_query_slots]


@thief
class ViewerLogin:
    name = "visitor"
    attacks = [manage_the_fleet, become_administrator, pose_as_others, exhaust_memory,
               hold_query_slots]

    def __init__(self, fleet):
        self.client = fleet.account(self.name, "viewer")

    def recover(self, fleet):
        fleet.gate.dunlin("user", "remove", self.name)
        same("the ended session", self.client.status_of("/v1/status"), 401)


@thief
class PasswordGuesser:
    """Knows only the name of the administrator."""
    name = "owner"
    attacks = [become_administrator, guess_passwords]

    def __init__(self, fleet):
        self.owner = fleet.account(self.name, "administrator")
        self.client = Client(fleet.gate.port, {"X-Forwarded-For": "203.0.113.1"}, PROXY)

    def recover(self, _):
        self.owner.ask("/v1/users")


@thief
class JoinToken:
    """Has a reusable token, and one that is used up."""

    def __init__(self, fleet):
        self.attacks = [self.take_names_and_roles, self.flood_the_refusals, self.ask_as_a_gateway]
        self.reusable, self.spent = (fleet.retry(fleet.gate.ask, "/v1/join-tokens", {"uses": uses})
                                     for uses in (0, 1))
        self.expect(fleet, Joiner(fleet, "owl"), self.spent["token"], "ok")
        self.device = Joiner(fleet, "cuckoo")
        self.expect(fleet, self.device, self.reusable["token"].replace("agent", "gateway"), "ok")

    @staticmethod
    def expect(fleet, device, token, wanted):
        same(device.name, fleet.eventually(device.join, token, ["localhost"]), wanted)

    def take_names_and_roles(self, fleet, _):
        same("the role", self.device.certified_names(), ["dunlin://valley/north/agent/cuckoo"])
        for name in "pond", "POND.", "Gate":
            self.expect(fleet, Joiner(fleet, name), self.reusable["token"], "name_taken")
        for name in fleet.pond.id, "p\u043end", "a\ntopic readwrite #":
            self.expect(fleet, Joiner(fleet, name), self.reusable["token"], "invalid_argument")

    def flood_the_refusals(self, fleet, _):
        for n in range(25):
            answer = fleet.eventually(Joiner(fleet, f"egg{n}").join, self.spent["token"])
            expect(answer in ("token_used_up", "busy"), answer)
        listed = fleet.gate.ask("/v1/refusals")["refusals"]
        same("listed", sum(each["name"].startswith("egg") for each in listed), 16)
        expect(not any(each["may_readmit"] for each in listed), listed)
        honest = Joiner(fleet, "wren")
        self.expect(fleet, honest, self.reusable["token"], "ok")
        honest.connect(fleet.broker_port).close()

    def ask_as_a_gateway(self, fleet, _):
        for client in Client(f"{fleet.folder}/authority.sock"), fleet.house, fleet.grafana:
            for request in [("/v1/join-tokens", {"role": "gateway", "cell": "north"}),
                            ("/v1/members/revoke", {"node": fleet.spare.id}),
                            ("/v1/members/replace", {"node": fleet.gate.id})]:
                same(request, client.status_of(*request), 403)

    def recover(self, fleet):
        fleet.gate.ask(f"/v1/join-tokens/{self.reusable['id']}", None, "DELETE")
        self.expect(fleet, Joiner(fleet, "later"), self.reusable["token"], "token_unknown")
        with self.device.connect(fleet.broker_port) as link, contextlib.suppress(ConnectionError):
            fleet.gate.ask("/v1/members/revoke", {"node": self.device.id, "invalidate_all": True})
            same("the revoked connection", link.recv(1), b"")
        # The broker allows the operator one connection, so let the authority finish with it.
        fleet.eventually(lambda: expect(self.device.id in "".join(
            line for line in (fleet.folder / "gate.log").read_text().splitlines()
            if "node_revoked" in line), "the gateway has not heard of the revocation"))


@thief
class Device(Member):
    name, role = "shed", "agent"
    attacks = [manage_the_fleet, pose_as_others, flood_alerts, await_delivery, fill_the_disk,
               take_a_name, publish_garbage, fill_the_broker]


@thief
class RevokedDevice(Member):
    """Resists its revocation, and then goes on. Its readings from before the theft must stay."""
    name, role = "barn", "agent"
    attacks = [connect, go_on_writing]

    def __init__(self, fleet):
        super().__init__(fleet)
        fleet.readings[self.name] = self.before_theft
        leave_gaps(fleet, self)
        fleet.eventually(lambda: expect(any(
            log["head"] >= 900 << 50 for log in fleet.gate.knows(self.client)["logs"]), "no gaps"))
        fleet.revoke(self.client)
        self.client.start()

    def recover(self, _):
        self.client.kill()


@thief
class Gateway(Member):
    """May not manage. Begins by acknowledging a reading alone, and then withholds it."""
    name, role = "rogue", "gateway"
    attacks = [manage_the_fleet, pose_as_others, silence_alerts, forge_definitions,
               take_a_name, publish_garbage, fill_the_broker]

    def __init__(self, fleet):
        super().__init__(fleet)
        for gateway in fleet.gateways:
            gateway.kill()
        fleet.measure(fleet.pond)
        query = f"SELECT 1 FROM air WHERE n = {fleet.readings['pond'][-1][1]}"
        fleet.eventually(lambda: same("the only copy", self.client.sql(query), [[1]]))
        self.client.kill()
        expect(any(log["unacked_entries"] for log in fleet.pond.knows(fleet.pond)["logs"]
                   if log["track"] == SAMPLES_TRACK), "one gateway's Ack has released the reading")
        for gateway in fleet.gateways:
            gateway.start()
        fleet.eventually(fleet.check_readings, fleet.gate)
        self.client.start()


@thief
class WriteToken(Token):
    """Comes last, because its many definitions slow all later queries down."""
    name, right = "garden", "--write"
    attacks = [manage_the_fleet, pose_as_others, flood_alerts, crowd_the_list_of_alerts,
               expand_bodies, exhaust_names, fill_the_disk]

    def __init__(self, fleet):
        super().__init__(fleet)
        self.client.write('weeds v=1\nflood text=""')  # before it runs out of names

    def recover(self, fleet):
        super().recover(fleet)
        fleet.gate.dunlin("reading", "delete", "--token", self.name, "--yes")
        for [correction] in fleet.gate.sql("SELECT id FROM fleet_corrections"):
            fleet.gate.dunlin("correction", "purge", correction, "--yes")
