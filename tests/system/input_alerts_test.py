"""The alert of an input's sensor outlasts an absence of the node, and the writes of a token."""
# check: short
import json
import os
import subprocess

import pytest

from tests.support.rig import Client, Node, expect, same

TOPIC = "flood/events/rpc"


def await_rows(node, query, rows):
    node.rig.eventually(lambda: same(query, node.sql(query), rows))


def alerts(node, state="firing"):
    path = "/v1/alerts?state=ended" if state == "ended" else "/v1/alerts"
    return sorted(each["rule"] for each in node.records(path))


class Shelly:
    """A sensor with a broker of its own."""

    def __init__(self, rig):
        self.rig, self.port = rig, rig.free_port()
        rig.start_open_broker(self.port, "log_type subscribe\nlog_type unsubscribe\n")
        self.input = f"[[input]]\npreset = 'shelly'\nurl = 'mqtt://127.0.0.1:{self.port}'\n"

    def await_log(self, text):
        self.rig.eventually(lambda: expect(text in (self.rig.folder / "broker.log").read_text(), text))

    def send(self, *params):
        lines = "".join(json.dumps({"params": each}) + "\n" for each in params)
        subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(self.port), "-q", "1", "-t", TOPIC, "-l"],
                       input=lines, text=True, check=True, timeout=60)


def leak(wet):
    return {"flood:0": {"alarm": wet}}


def heat(degrees):
    return {"temperature:0": {"tC": degrees}}


@pytest.mark.parametrize(("role", "protocol", "end"), [("gateway", 5, "stop"), ("agent", 4, "kill")])
def test_states_of_a_long_absence_arrive_without_its_measurements(rig, role, protocol, end):
    shelly = Shelly(rig)
    node = Node(rig, role, "home", f"{shelly.input}protocol = {protocol}\n").start()
    shelly.await_log(" 1 +/+/+/events/rpc")
    shelly.send(leak(False))
    await_rows(node, "SELECT water_leak FROM shelly", [[0]])
    if role == "gateway":
        node.dunlin("rule", "add", "wet", "shelly.water_leak == true")
        rig.eventually(lambda: expect("wet ok" in " ".join(
            f"{each['rule']} {each['state']}" for each in node.records("/v1/rules")), "the rule waits"))

    getattr(node, end)()
    memory = node.data / "input-1.session"
    os.utime(memory, (0, memory.stat().st_mtime - 3600))
    shelly.send(*map(heat, range(100)), leak(True), leak(False))  # more than a broker sends at once
    node.start()
    await_rows(node, "SELECT water_leak FROM shelly ORDER BY time", [[0], [1], [0]])
    if role == "gateway":
        rig.eventually(lambda: expect("wet" in alerts(node, "ended"), "the leak has raised no alert"))

    def is_live():
        shelly.send(heat(-1))
        same("temperatures", node.sql("SELECT max(temperature) FROM shelly"), [[-1]])
    rig.eventually(is_live)


def test_the_session_outlasts_a_change_of_the_topics(rig):
    shelly = Shelly(rig)
    node = Node(rig, "gateway", "home", f"{shelly.input}topics = ['old/{{sensor}}', '{{sensor}}/events/rpc']").start()
    shelly.await_log(" 1 +/events/rpc")
    node.stop()
    shelly.send(leak(True))
    node.configure(shelly.input)
    node.start()
    await_rows(node, "SELECT water_leak FROM shelly", [[1]])
    rig.eventually(lambda: same("subscribe and unsubscribe", (rig.folder / "broker.log").read_text().count(" old/+\n"), 2))


def freezer(port):
    return f"[[input]]\ntype = 'http'\nlisten = '127.0.0.1:{port}'\nstream = 'freezer'\n"


def writer(node, name):
    token = node.ask("/v1/tokens", {"name": name, "write": True, "confirm": True})["token"]
    return Client(node.port, {"Authorization": f"Bearer {token}"})


def test_no_write_of_a_token_ends_an_alert(rig):
    port = rig.free_port()
    node = Node(rig, "gateway", "home", freezer(port)).start()
    thief = writer(node, "thief")
    same("before the first reading", thief.status_of("/v1/readings?stream=freezer", {"t": -20}), 400)
    rig.eventually(lambda: same("the sensor", Client(port).status_of("/", {"t": -5}), 200))
    await_rows(node, "SELECT t FROM freezer", [[-5]])
    rules = {"formula": "freezer.t * 2 > -30", "missing": "freezer missing for 1s", "threshold": "freezer.t > -15",
             "query": "every 1s SELECT device, avg(t) AS t FROM freezer GROUP BY device HAVING avg(t) > -15"}
    for name, condition in rules.items():
        node.dunlin("rule", "add", name, condition)
    rig.eventually(lambda: same("alerts", alerts(node), sorted(rules)))

    for path, body in [("/v1/readings?stream=freezer", {"t": -99}),
                       ("/v1/readings", {"stream": "freezer", "columns": ["t"], "rows": [[-99]]}),
                       ("/write?db=home", "freezer t=-99\nother t=1"),
                       ("/api/v2/write?bucket=home", "freezer,x=y t=-99\nother t=2"),
                       ("/api/v3/write_lp?db=home", "freezer junk=1\nother t=3")]:
        same(path, thief.status_of(path, body), 400)
    answer = thief.ask("/v1/readings?import=1&skip_known=true", "freezer t=-99\nother t=4")
    same("the import", (answer["stored"], answer["refused"]), (1, 1))
    expect("the input http" in answer["errors"][0]["error"], answer)
    expect(node.problems("lines_refused"), "the status is silent")
    same("the other lines", node.sql("SELECT sum(t) FROM other"), [[10]])
    same("the sensor's readings", node.sql("SELECT t FROM freezer"), [[-5]])
    same("alerts", alerts(node), sorted(rules))


def test_a_token_that_had_the_stream_first_keeps_its_own_fields(rig):
    port = rig.free_port()
    node = Node(rig, "agent", "home").start()
    script = writer(node, "script")
    script.write("freezer door=1")
    node.stop()
    node.configure(freezer(port))
    node.start()
    rig.eventually(lambda: same("the sensor", Client(port).status_of("/", {"t": -5}), 200))
    script.write("freezer door=0\nfreezer,shelf=top t=-20")
    same("the input's field", script.status_of("/v1/readings?stream=freezer", {"t": -99}), 400)
    same("a new token", writer(node, "new").status_of("/v1/readings?stream=freezer", {"door": 1}), 400)
