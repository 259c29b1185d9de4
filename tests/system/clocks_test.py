"""Cuts the power of machines with and without a clock battery, and checks each reading's time.

A reading has no time of its own, but its field `truth` has the true one. The story begins a week
ago, and a power cut moves the true time on.
"""
# check: medium targets=shipped,test-kernel packages=faketime
import csv
import json
import subprocess
import time
from urllib.parse import urlencode

from tests.support.machine import Machine
from tests.support.rig import Client, Node, Server, expect, same

HOUR = 3600
A_WEEK_AGO = -7 * 24 * HOUR


def unset():
    return 600 - time.time()


class Board:
    """A machine with a node."""

    def __init__(self, site, name):
        self.site, self.rig, self.name, self.readings = site, site.rig, name, 0
        self.machine = Machine(self.rig, name, site.world, ntp=True)
        self.more = {}

    def measure(self):
        self.node.write(f"level truth={round(time.time() + self.site.world)}")
        self.readings += 1

    def errors(self, at=None):
        """Returns how many minutes each reading is off, to the nearest ten."""
        return [row[0] for row in (at or self).node.sql(
            "SELECT CAST(round((time / 1e6 - truth) / 600) AS INTEGER) * 10 FROM level"
            f" WHERE device = '{self.name}' ORDER BY truth, seq")]

    def shows(self, wanted, at=None):
        self.rig.eventually(lambda: same(f"the errors of {self.name} at {(at or self).name}", self.errors(at), wanted))

    def ends_with(self, wanted, at):
        self.rig.eventually(lambda: same(f"the last errors of {self.name}", self.errors(at)[self.readings - len(wanted):], wanted))


class Gateway(Board):
    def __init__(self, site):
        super().__init__(site, "gateway")
        self.node = Server(self.rig)

    def start(self):
        self.node.start_with("--host", "127.0.0.1", "--broker-port", self.node.broker_port,
                             "--https-port", self.node.https_port, DUNLIN_HTTP__LISTEN="127.0.0.1:0",
                             DUNLIN_TEST_PACK_FILE=str(self.node.data / "pack"), **self.machine.environment)
        self.name = self.node.ask("/v1/nodes")["nodes"][0]["name"] if not self.readings else self.name

    def stop(self):
        self.node.stop()

    def compact(self):
        (self.node.data / "pack").touch()
        self.rig.eventually(lambda: expect(not (self.node.data / "pack").exists(), "no compaction"))

    def shows_in_influxql(self, wanted):
        def check():
            query = urlencode({"db": "dunlin", "epoch": "s", "q": "SELECT truth FROM level"})
            rows = self.node.ask(f"/query?{query}")["results"][0]["series"][0]["values"]
            same("the errors in InfluxQL", sorted(round((at - truth) / 60) for at, truth in rows if at > 10**9), wanted)
        self.rig.eventually(check)


class Agent(Board):
    def __init__(self, site, name):
        super().__init__(site, name)
        self.rig.start("join", self.rig.programs / "dunlin", "join", site.gateway.node.token, "--name", name,
                       "--dir", name, "--no-start", **self.machine.environment)
        same("the exit code of the join", self.rig.running.pop("join").wait(), 0)
        self.node = Client(f"{self.rig.folder}/{name}/agent/dunlin.sock")

    def start(self):
        if self is self.site.battery:
            self.machine.show_hardware_clock(self.site.world)
        self.rig.start_node("agent", self.name, f"{self.name}/agent.toml", **self.machine.environment, **self.more)
        self.rig.eventually(self.node.ask, "/v1/status")

    def stop(self):
        self.rig.kill(self.name)


class Site:
    """A gateway with two sinks, and four agents that have joined it."""

    def __init__(self, rig):
        self.rig, self.home_port = rig, rig.free_port()
        self.world = A_WEEK_AGO  # the true time minus the real one
        self.gateway = Gateway(self)
        rig.start_open_broker(self.home_port)
        (self.gateway.node.dir / "gateway.d").mkdir(parents=True)
        (self.gateway.node.dir / "gateway.d/sink.toml").write_text(
            '[[sink]]\nname = "archive"\ntype = "files"\nformat = "csv"\ncompression = "none"\n'
            f'[[sink]]\nname = "home"\ntype = "home_assistant"\nurl = "mqtt://127.0.0.1:{self.home_port}"\n')
        self.gateway.start()
        self.agents = [Agent(self, name) for name in ("pi", "walled", "zero", "battery")]
        self.pi, self.walled, self.zero, self.battery = self.agents
        self.boards = [self.gateway, *self.agents]

    def cut_power(self, hours):
        """Only `battery` keeps its time. `zero` begins in 1970, and the others with their last time."""
        for board in self.boards:
            board.stop()
        self.world += hours * HOUR
        for board in self.boards:
            board.machine.boot(self.world if board is self.battery else unset() if board is self.zero else None)


def start_and_measure(*some):
    for board in some:
        board.start()
    for board in some:
        board.measure()


def in_the_sink(site):
    """Returns how many minutes the rows of the file sink are off."""
    rows = [row for path in site.rig.folder.glob("server/gateway/sinks/archive/files/stream_level/*.csv")
            for row in csv.DictReader(path.read_text().splitlines())]
    seconds = lambda text: time.mktime(time.strptime(text[:19] + "UTC", "%Y-%m-%dT%H:%M:%S%Z"))
    return [round((seconds(row["time"]) - time.mktime(time.gmtime(float(row["truth"])))) / 60) for row in rows]


def warnings(site, device, since):
    """Returns the warnings of SQL, of a chart and of InfluxQL about the readings of a device."""
    gateway = site.gateway
    since = round(since + time.time()) * 10**6
    found = [gateway.node.ask("/v1/sql", {"sql": f"SELECT count(*) FROM level WHERE device = '{device}' AND time > {since}"}),
             gateway.node.ask("/v1/series?" + urlencode(
                 {"stream": "level", "fields": "truth", "device": device, "bucket": "1m", "from": since}))]
    return ["approximate" in str(answer.get("completeness")) for answer in found]


def an_ordinary_day(site):
    gateway = site.gateway
    for board in site.agents:
        board.start()
    for board in site.boards:
        board.measure()
        board.shows([0], gateway)


def the_power_is_back_before_the_internet(site):
    gateway, pi, walled, zero = site.gateway, site.pi, site.walled, site.zero
    site.cut_power(6)
    gateway.machine.boot(uptime=HOUR)
    start_and_measure(*site.boards)
    site.rig.eventually(lambda: expect("DUNLIN_TRUST_CLOCK=1" in gateway.node.dunlin("status"),
                                       "the status does not name the setting"))
    zero.shows([0, -360], gateway)
    for board in gateway, pi, walled:
        board.shows([0, -360])
        board.shows([0, -360], gateway)
        same(f"the last hour of {board.name}, by its clock", board.node.sql(
            f"SELECT count(*) FROM level WHERE device = '{board.name}' AND time > now() - hours(1)"), [[2]])
    alarms_and_live_values_go_on(site)
    gateway.node.write("notes n=1\nnotes,kind=kept n=2")
    gateway.node.dunlin("sql", "DELETE FROM notes WHERE n = 1")
    # Programs restart, and the gateway begins a new epoch.
    for board in gateway, pi:
        board.stop()
    start_and_measure(gateway, pi)
    pi.shows([0, -360, -360], gateway)
    gateway.compact()
    gateway.shows([0, -360, -360])
    gateway.shows_in_influxql([-360] * 6 + [0] * 6)
    site.rig.eventually(lambda: same("the sink", in_the_sink(site), [0] * len(site.boards)))


def in_home_assistant(site):
    """Returns the sorted values that Home Assistant shows of the stream `freezer`."""
    done = subprocess.run(["mosquitto_sub", "-p", str(site.home_port), "-t", "dunlin/home/+/freezer/#", "--retained-only",
                           "-C", "6", "-W", "1"], capture_output=True, text=True)
    return sorted(json.loads(line)["value"] for line in done.stdout.splitlines())


def freezers_measure(site, celsius):
    """Each board has a freezer. One more is a sensor at the gateway, which sends the true time."""
    rig, gateway = site.rig, site.gateway
    for board in site.boards:
        board.node.write(f"freezer celsius={celsius}")
    gateway.node.write(f"freezer,clock=good celsius={celsius} {round((time.time() + site.world) * 1e6)}")
    rig.eventually(lambda: same("Home Assistant", in_home_assistant(site), [celsius] * (len(site.boards) + 1)))


def alarms_and_live_values_go_on(site):
    rig, gateway, pi = site.rig, site.gateway, site.pi
    # Devices evaluate the first rule. The second has a limit, so the gateway does.
    gateway.node.dunlin("sql", "CREATE TABLE limits(device TEXT PRIMARY KEY, highest REAL); INSERT INTO limits VALUES"
                        + ", ".join(f"('{board.name}', 0)" for board in site.boards))
    rules = {"here": "freezer.celsius > 0", "there": "freezer.celsius > limit(limits.highest)"}
    for name, condition in rules.items():
        gateway.node.dunlin("rule", "add", name, condition)
    everywhere = sorted((rule, board.name) for rule in rules for board in [gateway, *site.boards])

    def alerts_follow(celsius, wanted):
        freezers_measure(site, celsius)
        same("the alerts", sorted((each["rule"], each["device"])
                                  for each in gateway.node.records("/v1/alerts?state=firing")), wanted)
    for step in (5, everywhere), (-20, []), (6, everywhere):
        rig.eventually(alerts_follow, *step)
    # Prices for the next hours stay a forecast, whether they come before their rule or after it.
    start = round(time.time() + site.world - 7 * HOUR)
    for board in gateway, pi:
        board.node.write("\n".join(f"price,list=old euros={int(n > 3)} {start + n * HOUR}000000" for n in range(30)))
    rules["dear"] = "price.euros > 0.5"
    gateway.node.dunlin("rule", "add", "dear", rules["dear"])
    for board in gateway, pi:
        board.node.write("\n".join(f"price,list=new euros={int(n > 3)} {start + n * HOUR}000000" for n in range(30)))
        board.node.write("price,list=live euros=1")
    rig.eventually(lambda: same("the dear prices", sorted(
        str(each["tags"]).count("live") for each in gateway.node.records("/v1/alerts?state=firing&rule=dear")), [1, 1]))
    # A device's alert can overtake its readings.
    rig.eventually(lambda: same("the present prices", gateway.node.sql(
        "SELECT max(euros), count(euros) FROM price('latest') WHERE list != 'live'"), [[0, 4]]))
    expect(str(len(site.boards) + 1) in (said := gateway.node.dunlin("sql", "-o", "csv", "SELECT count(*) FROM freezer('latest')")), f"the command line sees other values: {said}")
    same("the present temperatures", gateway.node.sql("SELECT celsius, count(*) FROM freezer('latest') GROUP BY 1"),
         [[6, len(site.boards) + 1]])
    for name in rules:
        gateway.node.dunlin("rule", "remove", name)


def ntp_reaches_some(site):
    rig, gateway, pi, walled = site.rig, site.gateway, site.pi, site.walled
    pi.machine.set_clock(site.world, ntp=True)
    rig.eventually(lambda: expect(abs(pi.node.ask("/v1/status")["time_us"] / 1e6 - time.time() - site.world) < 60, "no step"))
    pi.shows([0, 0, 0], gateway)
    gateway.machine.set_clock(site.world, ntp=True)
    all_are_right(site)
    for board in site.boards:
        board.measure()
    all_are_right(site)
    same("the readings that a deletion has left", gateway.node.sql("SELECT n FROM notes"), [[2]])
    rig.start("sql", rig.programs / "dunlin", "sql", "SELECT 'in ' || count(*) FROM level WHERE time BETWEEN"
              " now() - hours(1) AND now()", "--config", "walled/agent.toml", **walled.machine.environment)
    rig.running.pop("sql").wait()
    expect("in 2" in (rig.folder / "sql.log").read_text(), "the command has another clock than its node")
    same("the last hour of the walled device", walled.node.sql(
        "SELECT count(*) FROM level WHERE time BETWEEN now() - hours(1) AND now()"), [[2]])
    rig.eventually(lambda: same("the sink", in_the_sink(site), [0] * sum(board.readings for board in site.boards)))
    freezers_measure(site, -19)
    rig.eventually(lambda: same("the problems", gateway.node.ask("/v1/status")["problems"], []))
    same("the notices", gateway.node.problems("clock_unconfirmed"), [])


def all_are_right(site):
    gateway = site.gateway
    for board in site.boards:
        board.shows([0] * board.readings, gateway)
        board.shows([0] * board.readings)
    gateway.compact()
    gateway.shows_in_influxql([0] * sum(board.readings for board in site.boards))


def a_restart_keeps_the_time_and_a_later_step_moves_nothing(site):
    rig, gateway, pi, walled = site.rig, site.gateway, site.pi, site.walled
    gateway.stop()
    walled.stop()
    start_and_measure(walled)
    walled.shows([0] * walled.readings)
    pi.machine.set_clock(site.world + HOUR, ntp=True)
    rig.eventually(lambda: expect(pi.node.ask("/v1/status")["time_us"] / 1e6 > time.time() + site.world + 60, "no step"))
    pi.shows([0] * pi.readings)
    pi.machine.set_clock(site.world, ntp=True)


def two_boots_end_without_the_time(site):
    gateway, pi, battery = site.gateway, site.pi, site.battery
    before_the_outage = site.world
    for _ in range(2):
        site.cut_power(12)
        start_and_measure(*site.agents)
    site.cut_power(12)
    gateway.machine.set_clock(site.world, ntp=True)
    pi.machine.set_clock(site.world, ntp=True)  # so its program never sees a stale clock in this boot
    start_and_measure(*site.boards)
    # Nobody knows when the power was on, so the boots stay where the log has them.
    for board in site.agents:
        board.shows([0] * (board.readings - 3) + ([0, 0] if board is battery else [-720, -1440]) + [0], gateway)
        same(f"the warnings about {board.name}", warnings(site, board.name, before_the_outage), [board is not battery] * 2)
        same(f"the warnings about the present boot of {board.name}", warnings(site, board.name, site.world + 120), [False] * 2)


def nobody_has_ntp(site):
    rig, gateway, walled, zero, battery = site.rig, site.gateway, site.walled, site.zero, site.battery
    site.cut_power(3)
    gateway.machine.boot(uptime=12 * HOUR - 3)
    zero.more = {"TEST_KILL_ON_ADJTIMEX": "1"}
    start_and_measure(*site.boards)
    # The later clock wins. Only the battery knows better than the gateway.
    for board in site.boards:
        board.ends_with([0 if board is battery else -180], gateway)
    rig.eventually(lambda: same("the sink", len(in_the_sink(site)), sum(board.readings for board in site.boards)))
    # The power might fail now, so the answers say at once that nobody has confirmed these times.
    for board in gateway, walled, battery:
        rig.eventually(lambda: same(f"the warnings about {board.name}", warnings(site, board.name, site.world - 3 * HOUR + 120),
                                    [board is not battery] * 2))
    # A person sets the gateway's clock, and the devices follow.
    gateway.machine.set_clock(site.world)
    for board in zero, walled:
        rig.eventually(lambda: expect(abs(board.node.ask("/v1/status")["time_us"] / 1e6 - time.time() - site.world) < 60,
                                      f"{board.name} does not follow"))
        board.measure()
        board.ends_with([-180, 0], gateway)
    for board in gateway, walled, battery:
        rig.eventually(lambda: same(f"the warnings about {board.name}", warnings(site, board.name, site.world - HOUR),
                                    [board is not battery] * 2))


def test_readings_get_their_true_time_after_power_cuts(rig):
    site = Site(rig)
    for chapter in (an_ordinary_day, the_power_is_back_before_the_internet, ntp_reaches_some,
                    a_restart_keeps_the_time_and_a_later_step_moves_nothing, two_boots_end_without_the_time,
                    nobody_has_ntp):
        print(chapter.__name__)
        chapter(site)


def test_a_good_clock_spares_the_wait(rig):
    for name, hardware, files, trust, waits in (("fitted", A_WEEK_AGO, {}, "", False), ("reset", unset(), {}, "", True),
                                                ("pi-5", A_WEEK_AGO, {"battery_voltage": 4000}, "", True),
                                                ("trusted", unset(), {}, "1", False)):
        machine = Machine(rig, name, A_WEEK_AGO)
        machine.show_hardware_clock(hardware, **files)
        node = Node(rig, "gateway", name).start(**machine.environment | {"DUNLIN_TRUST_CLOCK": trust})
        same(f"whether {name} waits", bool(node.problems("clock_unconfirmed")), waits)
        node.stop()


def test_a_hypervisor_or_the_ntpd_of_busybox_spares_the_wait(rig):
    def waits(name, sources="tsc hpet", hardware=None, offset_us=None):
        machine = Machine(rig, name, A_WEEK_AGO)
        machine.show_clock_sources(sources)
        if hardware is not None:
            machine.show_hardware_clock(hardware)
        if offset_us is not None:
            machine.steer(offset_us)
        node = Node(rig, "gateway", name).start(**machine.environment)
        found = bool(node.problems("clock_unconfirmed"))
        node.stop()
        return found

    assert waits("bare")
    assert not waits("kvm", "tsc kvm-clock acpi_pm")
    assert not waits("xen", "xen tsc")
    assert not waits("hyper-v", "hyperv_clocksource_tsc_page acpi_pm")
    assert waits("resumed", "kvm-clock", hardware=0)
    assert not waits("busybox", offset_us=-730)
    assert waits("ntpd-without-a-server", offset_us=0)
