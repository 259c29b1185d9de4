"""Tests each kind of channel against servers that refuse, limit and hang, and with a flapping rule."""
# check: short
import calendar
import email.utils
import itertools
import re
import string
import time

from tests.support.channel_servers import (
    HANG,
    REFUSE,
    TAKE,
    HttpServer,
    Limit,
    MailServer,
    MqttServer,
)
from tests.support.rig import Node, expect, same

KINDS = {"webhook": HttpServer, "ntfy": HttpServer, "slack": HttpServer, "discord": HttpServer,
         "alertmanager": HttpServer, "mail": MailServer, "mqtt": MqttServer}
TRACK = '[[track]]\nname = "samples"\nflush_interval = "50ms"\n'


class Channels:
    """The channels of one gateway, each with a server of its own."""

    def __init__(self, rig):
        self.rig, self.servers, self.settings = rig, [], ""
        self.names = map("".join, itertools.product(string.ascii_lowercase, repeat=2))

    def add(self, kind, decide=lambda *_: TAKE, silent_at=None, **keys):
        server = KINDS[kind](self.rig, decide, silent_at)
        server.name, server.kind = next(self.names), kind
        own = {"mail": {"from": "gate@example.org", "to": "ops@example.org"}, "mqtt": {"protocol": 5}}
        keys = {"name": server.name, "type": kind, "url": f"{server.scheme}://127.0.0.1:{server.port}",
                "group_wait": 0, "timeout": "5min", **own.get(kind, {}), **keys}
        self.settings += "[[channel]]\n" + "".join(f"{key} = {value!r}\n" for key, value in keys.items())
        self.servers.append(server)
        return server

    def start(self, *rules):
        self.gate = Node(self.rig, "gateway", "gate", self.settings + TRACK).start()
        self.gate.write("".join(f"{rule},unit=left level=0\n" for rule in rules))
        for rule in rules:
            self.gate.ask(f"/v1/rules/{rule}", {"condition": f"{rule}.level > 0", "scope": "fleet",
                                                "notify": ",".join(each.name for each in self.servers)}, method="PUT")
        self.rig.eventually(lambda: same("states", {each["state"] for each in self.gate.records("/v1/rules")}, {"ok"}))
        return self.gate

    def hears(self, server, words):
        self.rig.eventually(lambda: expect(any(words in each for each in server.taken),
                                           f"{server.kind} {server.name} lacks {words!r}: {server.taken}"))

    def complaint(self, server, pattern):
        """Waits until the status says this of a channel, and returns the match."""
        def found():
            causes = [each["cause"] for each in self.gate.problems("rule_problem")]
            match = re.search(f"the channel {server.name} .*{pattern}", "\n".join(causes))
            expect(match, f"{server.kind} {server.name} has no problem {pattern!r}: {causes}")
            return match
        return self.rig.eventually(found)


def once(verdict):
    return lambda number, _: verdict if number == 1 else TAKE


def test_each_kind_of_channel_meets_servers_that_refuse_limit_and_hang(rig):
    channels = Channels(rig)
    refusing, limiting, stalling, hanging = [], [], [], []
    for kind in KINDS:
        # MQTT learns of a refusal only when the message fails to come back.
        brief = {"timeout": "1s"} if kind == "mqtt" else {}
        refusing.append(channels.add(kind, lambda _, message: REFUSE if b"odd" in message else TAKE, **brief))
        if kind != "mail":  # its limit lasts 10 s, so the next test has it
            limiting.append(channels.add(kind, once(Limit("2")), **brief))
        stalling.append(channels.add(kind, once(HANG), timeout="1s"))
        hanging.append(channels.add(kind, lambda *_: HANG))
    hanging += [channels.add(kind, silent_at="connect") for kind in ("mail", "mqtt", "mqtt")]
    stalling.append(channels.add("mail", silent_at="QUIT", timeout="1s"))
    hanging.append(channels.add("mail", silent_at="QUIT"))
    partial = channels.add("mail", to=["gone@example.org", "ops@example.org"])
    gate = channels.start("odd", "warm")

    gate.write("odd,unit=left level=1")
    for server in refusing:
        channels.complaint(server, "did not come back" if server.kind == "mqtt" else "answered (400|554)")
    gate.write("warm,unit=left level=1")
    for server in [*refusing, *limiting, *stalling, partial]:
        channels.hears(server, "FIRING warm")
    for server in [*limiting, *stalling, partial]:
        channels.hears(server, "FIRING odd")
    for server in limiting:
        pause = 1 if server.kind == "mqtt" else 2
        expect(server.times[1] - server.times[0] > pause - 0.5, f"{server.kind} did not wait: {server.times}")
    channels.complaint(partial, "only some recipients")

    # All of them hang at once, and for longer than the rig waits for a stop.
    rig.eventually(lambda: same("idle servers", [each.name for each in hanging if not (
        each.times if each.kind == "mqtt" and not each.silent_at else each.hanging)], []))
    same("the exit code", gate.stop(), 0)


def test_the_status_says_how_long_a_limit_lasts(rig):
    channels = Channels(rig)
    began = int(time.time())
    date = email.utils.formatdate(began + 1800, usegmt=True)
    limits = [("slack", Limit("600"), 600), ("webhook", Limit(date, status=503), 1800),
              ("webhook", Limit("99999999999"), 3600), ("discord", Limit("300500", {"retry_after": 300.5}), 300),
              ("ntfy", Limit(body={"code": 42908}), 10), ("mail", Limit(), 10)]
    servers = [channels.add(kind, lambda *_, limit=limit: limit) for kind, limit, _ in limits]
    channels.start("warm").write("warm,unit=left level=1")
    for server, (kind, _, pause) in zip(servers, limits, strict=True):
        until = calendar.timegm(time.strptime(channels.complaint(server, r"until (\S+)Z")[1], "%Y-%m-%dT%H:%M:%S"))
        doubled = 2 ** len(server.times) if pause == 10 else 1
        expect(began + pause - 1 <= until <= time.time() + pause * doubled + 2, f"{kind} waits for {until - began} s")


def test_a_flapping_rule_is_gathered_for_people_but_not_for_programs(rig):
    channels = Channels(rig)
    phone, program, brief = channels.add("ntfy"), channels.add("webhook"), channels.add("ntfy", gather="2s")
    gate = channels.start("smoke", "leak")
    for change in range(1, 18):
        gate.write(f"smoke,unit=left level={change % 2}")
        for server in [program, phone] if change <= 11 else [program]:
            rig.eventually(lambda server=server, change=change: same("messages", len(server.taken), change))
    expect("Flapping: 1 change since" in phone.taken[10], phone.taken)
    gate.write("smoke,unit=right level=1\nleak,unit=left level=1")
    for server in phone, brief:
        channels.hears(server, "FIRING smoke: right")
        channels.hears(server, "FIRING leak")
    expect(len(phone.taken) < 17, phone.taken)

    gate.write("smoke,unit=left level=0")
    rig.eventually(lambda: same("messages", len(program.taken), 20))
    rig.eventually(lambda: expect("All is well" in brief.taken[-1], brief.taken))
    gate.stop()
    gate.start()
    rig.eventually(lambda: expect(any("All is well" in each for each in phone.taken[11:]), phone.taken))


def test_a_sink_obeys_retry_after(rig):
    server = HttpServer(rig, once(Limit("2")))
    sink = f'[[sink]]\nname = "lake"\ntype = "prometheus"\nurl = "http://127.0.0.1:{server.port}/"\n'
    Node(rig, "gateway", "gate", sink + TRACK).start().write("warm level=1")
    rig.eventually(lambda: expect(server.taken, "no second request"))
    expect(server.times[1] - server.times[0] > 1.5, server.times)
