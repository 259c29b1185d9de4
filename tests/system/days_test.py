"""Lives through three bad days in a fleet and a group, and knows each true alarm.

The programs are real and have default settings, but their clocks skip the hours in which nothing
happens. Prometheus's engine evaluates the shipped rules over their metrics. Each alarm of the story
must give one alert, which begins in time, has no gap, and ends after its cause. No other may fire.
"""
# check: long root targets=shipped,test-skip packages=prometheus,iproute2,util-linux
import re
from dataclasses import dataclass

import pytest

from tests.support.channel_servers import REFUSE, TAKE, HttpServer
from tests.support.history import HOUR, MINUTE, STEP, Clock, History
from tests.support.rig import Node, expect, same
from tests.system.group.peer import Peer, make_key

pytestmark = pytest.mark.isolated(side_by_side=True)

RESTART = 15 * MINUTE  # an alert lasts so long after the start of a target
REPORT = 5 * MINUTE + 10  # a device reports at least so often

INPUT = """
[[input]]
type = "exec"
id = "{id}"
format = "line_protocol"
command = ["cat", "{folder}/{id}"]
interval = "2s"
"""


@dataclass
class Alarm:
    """`delay` and `linger` are from docs/reference/monitoring.md. A scrape has seen it by `seen`."""

    labels: dict
    delay: float
    linger: float
    began: float
    seen: float
    ended: float = 0
    seen_ended: float = 0

    def faults(self, first, last, gaps):
        if gaps:
            yield f"has gaps of {gaps / MINUTE:.0f} minutes"
        if not self.began <= first <= self.seen + self.delay + 2 * STEP:
            yield f"begins {(first - self.began) / MINUTE:.0f} minutes after its cause"
        if not self.ended - STEP <= last <= self.seen_ended + self.linger + 2 * STEP:
            yield f"ends {(last - self.ended) / MINUTE:.0f} minutes after its cause"


class Story:
    """`watcher` gets the readings of `devices`, and its status must have exactly `problems`."""

    def __init__(self, rig):
        self.rig, self.clock = rig, Clock(rig)
        self.alarms, self.problems, self.devices, self.files = [], set(), [], {}

    def watch(self, watcher, targets):
        self.watcher, self.history = watcher, History(self.clock, targets)

    def sense(self, file, **lines):
        """Changes the lines that an input reads. None lets a sensor die."""
        self.files[file] = self.files.get(file, {}) | lines
        draft = self.rig.folder / "draft"
        draft.write_text("".join(f"{line}\n" for line in self.files[file].values() if line))
        draft.rename(self.rig.folder / file)

    def until(self, check):
        """Lets time run faster until the check holds."""
        def attempt():
            self.clock.skip(4)
            check()
        self.rig.eventually(attempt)

    def skip(self, seconds):
        """Lets time pass, and waits for a later reading of each running device."""
        self.clock.skip(seconds)
        since = (self.clock.start + self.clock.now) * 1e6
        wanted = {each.name for each in self.devices if each.process}
        if self.watcher.process:
            self.until(lambda: same("the rooms with new readings", {room for room, in self.watcher.sql(
                f"SELECT room FROM air WHERE min(time, now()) > {since:.0f}")}, wanted))

    def look(self, after=REPORT):
        """Scrapes after this time, and after the end of the timeouts that a skip has caused."""
        for _ in range(2):  # five minutes at once would look like a dead link
            self.skip(after / 2)
        for rounds_left in reversed(range(20 if self.watcher.process else 0)):
            found = self.rig.eventually(self.watcher.ask, "/v1/status")["problems"]
            if {each["code"] for each in found} - {"clock_skew"} == self.problems:
                break
            expect(rounds_left, f"the status should have {self.problems}: {found}")
            self.skip(10)
        self.rig.eventually(self.history.scrape)  # a skip may end a request

    def at(self, hour):
        """Lets nothing happen until this hour. At first, the devices see only silence."""
        print(f"hour {hour}")
        self.skip(hour * HOUR - REPORT - self.clock.now)
        self.look()

    def awaits(self, text, shown=True):
        """Waits for a change of the metrics that the codes of the problems do not reveal."""
        def check():
            with self.watcher.open("/metrics") as page:
                same(f"whether the metrics have {text}", text in page.read().decode(), shown)
        self.until(check)

    def awaits_end_of_silence(self, stream):
        """Waits until no target shows the stream as silent. A scrape stands for hours."""
        def check():
            for target in self.history.targets:
                with target.open("/metrics") as page:
                    found = re.findall(rf'silent_seconds{{.*stream="{stream}"}} (\S+)', page.read().decode())
                expect(all(float(each) < HOUR for each in found), f"{target.name} shows a silence of {found}")
        self.skip(REPORT / 2)
        self.until(check)

    def begins(self, name, delay, linger=5 * MINUTE, after=REPORT, **labels):
        began = self.history.times[-1]
        self.look(after)
        self.alarms.append(Alarm({"alertname": name, **labels}, delay, linger, began, self.clock.now))
        return self.alarms[-1]

    def ends(self, *alarms):
        ended = self.history.times[-1]
        self.look()
        for alarm in alarms:
            alarm.ended, alarm.seen_ended = ended, self.clock.now

    def judge(self):
        for name in list(self.rig.running):
            self.rig.kill(name)
        alerts, faults = self.history.alerts(self.rig.folder / "history.json"), []
        for alarm in self.alarms:
            alert = next((each for each in alerts if alarm.labels.items() <= each[0].items()), None)
            if alert:
                alerts.remove(alert)
            faults += [f"{alarm.labels} {each}" for each in (alarm.faults(*alert[1:]) if alert else ["is missed"])]
        faults += [f"{labels} is false from hour {first / HOUR:.1f} to {last / HOUR:.1f}"
                   for labels, first, last, _ in alerts]
        expect(not faults, "\n".join(faults))

    def inputs(self, name, *more):
        """Returns the settings of a device with a living sensor, and with further inputs."""
        self.sense(f"{name}-sensors", air=f"air,room={name} t=20")
        return "".join(INPUT.format(id=each, folder=self.rig.folder) for each in (f"{name}-sensors", *more))


def test_three_days_of_a_fleet(rig, broker):
    story, refused = Story(rig), []
    environment, link = story.clock.environment, f'broker.url = "{broker}"\n'
    lake = HttpServer(rig, lambda _, body: REFUSE if any(each in body for each in refused) else TAKE)
    phone = HttpServer(rig, lambda *_: TAKE)
    gate = Node(rig, "gateway", "gate", link + f"""
        [[sink]]
        name = "lake"
        type = "prometheus"
        url = "http://127.0.0.1:{lake.port}/api/v1/write"
        """).start(**environment)
    story.sense("meter", power="power watts=40")
    story.sense("pond-sensors", water="water level=3", door="door open=0", left="cold,unit=left t=-20",
                spare="cold,unit=spare t=-20")
    pond = Node(rig, "agent", "pond", link + story.inputs("pond", "meter")).start(**environment)
    van = Node(rig, "agent", "van", link + story.inputs("van")).start(**environment)
    story.devices = [pond, van]
    story.watch(gate, {gate: ""})
    story.look(0)
    gate.ask("/v1/channels/phone", {"type": "ntfy", "url": f"http://127.0.0.1:{phone.port}/home"}, method="PUT")
    gate.dunlin("rule", "add", "warm", "cold.t > -12", "--notify", "phone")

    def messages(rule):
        return [each for each in phone.taken if rule in each]

    story.at(4)
    van.kill()
    gate.dunlin("rule", "add", "ajar", "door.open > 0", "--notify", "phone")  # the van cannot confirm it
    story.problems.add("offline")
    away = story.begins("DunlinNodeSilent", 35 * MINUTE, node=van.id)
    story.at(10)
    van.start(**environment)
    story.problems.remove("offline")
    story.ends(away)

    # Two probes die: one has a stream of its own, and one is a series among living ones.
    story.at(26)
    story.sense("pond-sensors", water=None, spare=None)
    water = story.begins("DunlinStreamSilent", 65 * MINUTE, node=pond.id, stream="water")
    spare = story.begins("DunlinStreamSilent", 65 * MINUTE, node=pond.id, stream="cold", tags="unit=spare")
    story.at(27.1)
    story.awaits("unit=spare")
    story.look(0)

    story.at(29)
    (rig.folder / "meter").unlink()
    story.problems.add("input_failing")
    meter = story.begins("DunlinProblem", 5 * MINUTE, node=pond.id, code="input_failing")

    # A door flaps. In the midst of it, a freezer gets warm.
    story.at(32)
    story.sense("pond-sensors", door="door open=1")
    story.problems.add("rule_firing")
    door = story.begins("DunlinRuleFiring", 0, 10 * MINUTE, after=0, node=pond.id, rule="ajar")
    for _ in range(10):
        story.skip(STEP)
        for state in 0, 1:
            story.sense("pond-sensors", door=f"door open={state}")
            story.problems ^= {"rule_firing"}
            story.look(0)
    story.skip(STEP)
    story.sense("pond-sensors", left="cold,unit=left t=-3")
    story.awaits('rule="warm"')
    warm = story.begins("DunlinRuleFiring", 0, after=0, node=pond.id, rule="warm")
    story.until(lambda: expect(messages("warm"), f"the phone lacks the freezer: {phone.taken}"))
    story.sense("pond-sensors", door="door open=0")
    story.awaits('rule="ajar"', False)
    story.ends(door)
    story.at(35)  # the phone gets what was gathered
    story.at(36)
    expect(2 <= len(messages("ajar")) <= 18, f"22 changes of the door gave {messages('ajar')}")

    before = len(phone.taken)
    gate.dunlin("device", "rename", "pond", "barn", "--yes")
    gate.dunlin("stream", "rename", "cold", "--tag", "unit=left", "cellar", "--yes")
    gate.dunlin("stream", "rename", "cold", "--tag", "unit=spare", "shelf", "--yes")
    gate.dunlin("stream", "rename", "water", "well", "--yes")
    story.look()
    story.at(40)
    same("the messages after the renames", phone.taken[before:], [])

    gate.stop()
    down = story.begins("DunlinGatewayDown", 2 * MINUTE, 0, after=0, instance="gate")
    story.at(41)
    gate.start(**environment)
    story.history.scrape()  # before it has heard anybody
    story.ends(down)

    # The device with all these alarms loses its power.
    story.at(46)
    pond.kill()
    story.problems ^= {"offline", "input_failing"}
    away = story.begins("DunlinNodeSilent", 35 * MINUTE, node=pond.id)
    story.at(52)
    pond.start(**environment)
    story.problems ^= {"offline", "input_failing"}
    story.ends(away)

    # The sink's server refuses each request. Later it refuses only readings, which are then lost.
    story.at(56)
    refused.append(b"")
    story.problems.add("sink_down")
    sink = story.begins("DunlinProblem", 5 * MINUTE, code="sink_down", subject="sink lake")
    story.at(58)
    refused.clear()
    story.problems.remove("sink_down")
    story.ends(sink)
    story.at(60)
    refused.append(b"dunlin_reading")
    story.problems.add("sink_problem")
    sink = story.begins("DunlinSinkLosing", 0, 65 * MINUTE, sink="lake")
    story.at(62)
    refused.clear()
    story.problems.remove("sink_problem")
    story.ends(sink)

    story.at(68)
    story.sense("meter")
    story.sense("pond-sensors", water="water level=3", left="cold,unit=left t=-20", spare="cold,unit=spare t=-20")
    story.problems.clear()
    story.awaits_end_of_silence("water")
    story.awaits("unit=spare", False)
    story.ends(water, spare, meter, warm)
    story.at(72)
    story.until(lambda: same("the number of the freezer's messages", len(messages("warm")), 2))
    story.judge()


def test_three_days_of_a_group(rig):
    story, key = Story(rig), make_key(rig)
    hall, shed, boat = story.devices = [Peer(rig, name) for name in ("hall", "shed", "boat")]

    def start(peer):
        peer.start(key, **story.clock.environment)
    story.sense("meter", power="power watts=40")
    story.sense("shed-sensors", water="water level=3")
    for peer in story.devices:
        peer.data.mkdir()
        peer.config.write_text('node.data_dir = "."\n' + story.inputs(peer.name, *["meter"] * (peer is shed)))
        start(peer)
    story.watch(hall, dict.fromkeys(story.devices, ',program="agent"'))
    story.look(0)

    story.at(4)
    boat.kill()
    away = story.begins("DunlinNodeSilent", 35 * MINUTE, RESTART, node=boat.id)

    story.at(26)
    story.sense("shed-sensors", water=None)
    water = story.begins("DunlinStreamSilent", 65 * MINUTE, node=shed.id, stream="water")
    story.at(29)
    (rig.folder / "meter").unlink()
    story.problems.add("input_failing")
    meter = story.begins("DunlinProblem", 5 * MINUTE, node=shed.id, code="input_failing")

    # The only peer that knows all of it restarts, while the others are away.
    story.at(40)
    hall.stop()
    start(hall)
    story.look()
    story.at(46)
    shed.kill()
    story.problems.remove("input_failing")
    dark = story.begins("DunlinNodeSilent", 35 * MINUTE, RESTART, node=shed.id)
    story.at(52)
    start(shed)
    story.problems.add("input_failing")
    story.ends(dark)

    story.at(68)
    start(boat)
    story.sense("meter")
    story.sense("shed-sensors", water="water level=3")
    story.problems.clear()
    story.awaits_end_of_silence("water")
    story.ends(away, water, meter)
    story.at(72)
    story.judge()
