"""The labels of devices reach /metrics, and select the readings of an export."""
# check: short
import json
import re

import pytest

from tests.support.rig import Client, Node, Refused, expect, same

VALUES = {"pond": "11.5", "shed": "22.5", "gate": "33.5"}


@pytest.fixture(scope="module")
def gate(module_rig):
    """pond has the label north, shed has south and cold, and the gateway has none."""
    rig, port = module_rig, module_rig.free_port()
    rig.start_open_broker(port)
    link = f'broker.url = "mqtt://127.0.0.1:{port}"\n'
    gate = Node(rig, "gateway", "gate", link).start()
    gate.pond, gate.shed = (Node(rig, "agent", name, link).start() for name in ("pond", "shed"))
    for node in (gate.pond, gate.shed, gate):
        node.write(f"air t={VALUES[node.name]}")
    rig.eventually(lambda: same("readings", gate.sql(
        "SELECT count(*) FROM samples WHERE stream = 'air'"), [[3]]))
    gate.ask("/v1/labels", {"nodes": [gate.pond.id], "labels": {"north": True}})
    gate.ask("/v1/labels", {"nodes": [gate.shed.id], "labels": {"south": True, "cold": True}})
    gate.sql("CREATE VIEW mine AS SELECT time, device, t FROM air")
    gate.ask("/v1/formulas/warmth", {"formula": "air.t + 0"}, method="PUT")
    return gate


def text_of(client, *request):
    with client.open(*request) as response:
        return response.read().decode()


def devices_in(text):
    return [name for name, value in VALUES.items() if re.search(rf"[,=:]{re.escape(value)}\b", text)]


@pytest.mark.parametrize("stream", ["air", "mine", "warmth"])
@pytest.mark.parametrize("how", [{"format": "csv"}, {"format": "jsonl"}, {"format": "line"},
                                 {"every": "1h"}, {"format": "wide", "every": "1h"}], ids=json.dumps)
def test_each_export_filters_by_labels(gate, stream, how):
    if "every" in how:
        how = {**how, "options": ["max"]}

    def exported(**members):
        return devices_in(text_of(gate, "/v1/export", {"stream": stream, **how, **members}))
    same("without a label", exported(), ["pond", "shed", "gate"])
    same("one label", exported(labels=["north"]), ["pond"])
    same("any of two", exported(labels=["north", "cold"]), ["pond", "shed"])
    same("by name, too", exported(labels=["north", "cold"], devices=["shed", "gate"]), ["shed"])
    same("no device in both", exported(labels=["north"], devices=[gate.shed.id]), [])
    with pytest.raises(Refused, match="no device has the label nort.*north"):
        exported(labels=["south", "nort"])


def test_a_group_and_the_last_readings_have_only_labelled_devices(gate):
    for how in ({"last": 5}, {"every": "1h", "options": ["max", "by=device"]}):
        page = text_of(gate, "/v1/export", {"stream": "air", "labels": ["north"], **how})
        same(how, devices_in(page), ["pond"])


def test_the_command_waits_only_for_the_labelled_devices(gate):
    gate.shed.kill()
    text = gate.dunlin("reading", "export", "air", "--label", "north", "--wait-complete=1min")
    same("devices", devices_in(text), ["pond"])
    done = gate.rig.run("dunlin", "reading", "export", "air", "--label", "west", "--wait-complete",
                        "--config", gate.config)
    expect(done.returncode and not done.stdout and "no device has the label west" in done.stderr, done)


def test_metrics_have_each_label_and_a_customer_learns_no_other(gate):
    def listed():
        return set(re.findall(r'^dunlin_node_label\{node="(\w+)",label="(\w+)"\} 1$',
                              text_of(gate, "/metrics"), re.MULTILINE))
    wanted = {(gate.pond.id, "north"), (gate.shed.id, "south"), (gate.shed.id, "cold")}
    gate.dunlin("label", "add", "pond", "wet")
    same("series", listed(), wanted | {(gate.pond.id, "wet")})
    gate.dunlin("label", "remove", "pond", "wet")
    same("series after a removal", listed(), wanted)

    token = gate.ask("/v1/tokens", {"name": "a", "read": True, "labels": ["north"], "confirm": True})
    customer = Client(gate.port, {"Authorization": f"Bearer {token['token']}"})
    same("the status of /metrics", customer.status_of("/metrics"), 403)
    for label in ("cold", "colds"):
        with pytest.raises(Refused, match=f'no device has the label {label}"'):
            text_of(customer, "/v1/export", {"stream": "air", "labels": [label]})
