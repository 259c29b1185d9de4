"""A label that would show one customer the earlier readings of another needs a confirmation."""
# check: short
import pytest

from tests.support.rig import Client, Refused, expect, same


@pytest.fixture
def gate(rig, broker, start_node):
    """A gateway with the devices `used` and `unused` of the bakery. Only the first has readings."""
    link = f'broker.url = "{broker}"\n'
    gate = start_node("gateway", "gate", link)
    gate.used, unused = start_node("agent", "used", link), start_node("agent", "unused", link)
    gate.used.write("oven t=230")
    rig.eventually(lambda: expect(gate.sql("SELECT 1 FROM samples WHERE stream = 'oven'"), "no reading"))
    rig.eventually(gate.knows, unused)
    customer(gate, "bakery")
    rig.eventually(gate.dunlin, "label", "add", "used,unused", "bakery")
    return gate


def customer(gate, label):
    token = gate.ask("/v1/tokens", {"name": label, "read": True, "labels": [label], "confirm": True})["token"]
    return Client(gate.port, {"Authorization": f"Bearer {token}"})


def is_asked_about(gate, labels):
    with pytest.raises(Refused, match="needs_confirmation") as refusal:
        gate.ask("/v1/labels", {"nodes": [gate.used.id], "labels": labels})
    same("the status", refusal.value.status, 400)


def test_another_customer_gets_the_history_only_after_a_confirmation(rig, gate):
    cafe, count = customer(gate, "cafe"), "SELECT count(*) FROM samples WHERE stream = 'oven'"
    is_asked_about(gate, {"cafe": True})
    is_asked_about(gate, {"cafe": True, "bakery": False})
    gate.dunlin("label", "remove", "used", "bakery")
    gate.dunlin("token", "revoke", "bakery")
    done = rig.run("dunlin", "label", "add", "used", "cafe", "--config", gate.config)
    expect(done.returncode and "label cafe would see all earlier readings of used" in done.stderr, done)
    same("without consent", cafe.sql(count), [[0]])
    done = rig.run("dunlin", "label", "add", "unused", "cafe", "--config", gate.config)
    expect(done.returncode and "earlier readings of unused" in done.stderr, done)  # it may have recorded offline
    gate.dunlin("label", "add", "used", "cafe", "--yes")
    same("with consent", cafe.sql(count), [[1]])


def test_a_move_is_asked_about_while_no_customer_has_an_account(rig, gate):
    record = "SELECT 1 FROM fleet_settings WHERE scope = 'table_grants' AND key = 'customers'"
    rig.eventually(lambda: expect(gate.sql(record), "the fleet has no record of its customers"))
    gate.dunlin("token", "revoke", "bakery")
    gate.dunlin("label", "remove", "used", "bakery")
    is_asked_about(gate, {"cafe": True})


def test_a_move_is_asked_about_before_the_next_customer_has_a_token(gate):
    gate.dunlin("label", "remove", "used", "bakery")
    is_asked_about(gate, {"cafe": True})
    # The same customer may get the device back, and a label without customers may join hers.
    gate.dunlin("label", "add", "used", "bakery")
    gate.dunlin("label", "add", "used", "ovens")
    same("labels", gate.sql("SELECT label FROM device_labels WHERE device = 'used' ORDER BY 1"),
         [["bakery"], ["ovens"]])


def test_a_move_that_begins_with_the_new_label_is_asked_about_at_the_removal(gate):
    gate.dunlin("label", "add", "used", "cafe")
    is_asked_about(gate, {"bakery": False})
    gate.dunlin("label", "remove", "used", "bakery", "--yes")
    same("labels", gate.sql("SELECT label FROM device_labels WHERE device = 'used'"), [["cafe"]])
