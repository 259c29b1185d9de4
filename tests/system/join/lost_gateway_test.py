"""Restores a gateway that then lacks readings, and replaces a gateway by another one."""
# check: long
import shutil
import time

import pytest

from tests.support.rig import Node, expect, same

DAY = 86400
START = (int(time.time()) // DAY - 6) * DAY


@pytest.fixture
def port(rig):
    """The port of a running broker, on which a test can start it again."""
    free = rig.free_port()
    rig.start_open_broker(free)
    return free


def open_node(rig, port, role, name, settings=""):
    return Node(rig, role, name, f'broker.url = "mqtt://127.0.0.1:{port}"\n{settings}').start()


def shows(node, statement, rows):
    node.rig.eventually(lambda: same(statement, node.sql(statement), rows))


def losses(gateway, agent):
    logs = gateway.knows(agent)["logs"]
    return [sum(log[key] for log in logs) > 0 for key in ("missing_entries", "lost_entries")]


def lose_a_reading(port, gate, *others):
    """Restores `gate` after the agent has deleted the reading 2. Then only `others` can have it."""
    rig = gate.rig
    agent = open_node(rig, port, "agent", "pond", 'track = [{name = "samples", max_age = "1s"}]')
    agent.write("air n=1i")
    shows(gate, "SELECT n FROM air", [[1]])
    gate.dunlin("server", "backup", "backup")
    witnesses = [each() for each in others]
    agent.write("air n=2i")
    for each in gate, *witnesses:
        shows(each, "SELECT n FROM air WHERE n = 2", [[2]])
    shows(agent, "SELECT count(*) FROM air", [[0]])
    for each in gate, agent, *witnesses:
        each.stop()
    rig.kill("broker")
    shutil.rmtree(gate.data)
    gate.dunlin("snapshot", "restore", "backup")
    rig.start_open_broker(port)
    gate.start()
    agent.start().write("air n=3i")
    shows(gate, "SELECT n FROM air ORDER BY n", [[1], [3]])
    return agent, *witnesses


def has_heard_of_the_deletion(gate):
    with gate.open("/metrics") as response:
        lines = response.read().decode().splitlines()
    expect(any("digest" in each and "received" in each and not each.endswith(" 0") for each in lines), "no Digest")


def test_a_lost_reading_ends_the_lag_and_is_accepted_if_it_turns_up(rig, port):
    gate = open_node(rig, port, "gateway", "gate")
    agent, unknown = lose_a_reading(port, gate, lambda: open_node(rig, port, "gateway", "unknown"))
    rig.eventually(lambda: same("missing, lost", losses(gate, agent), [False, True]))
    same("the lag", gate.knows(agent)["lag_seconds"], 0)
    expect(gate.problems("lost"), "the status is silent")
    rig.eventually(lambda: expect("The gateway has lost readings of pond" in (
        note := gate.ask("/v1/sql", {"sql": "SELECT n FROM air"})["completeness"]["note"])
        and "may still arrive" not in note, note))
    unknown.start()
    shows(gate, "SELECT n FROM air ORDER BY n", [[1], [2], [3]])
    rig.eventually(lambda: same("missing, lost", losses(gate, agent), [False, False]))


def test_nothing_is_lost_while_another_gateway_is_away(rig, port):
    gate, second = open_node(rig, port, "gateway", "gate"), open_node(rig, port, "gateway", "second")
    # A backup knows a gateway by its logs.
    second.dunlin("kv", "put", "a", "b")
    shows(gate, "SELECT count(*) FROM kv", [[1]])
    second.stop()
    gate.stop()  # this saves what it knows of its peers
    agent, = lose_a_reading(port, gate.start())
    rig.eventually(has_heard_of_the_deletion, gate)
    same("missing, lost", losses(gate, agent), [True, False])
    second.start()
    for each in gate, second:
        rig.eventually(lambda: same(f"missing, lost at {each.name}", losses(each, agent), [False, True]))


def heat(gateway, first_day, last_day):
    gateway.ask("/write?db=home&precision=s", "\n".join(
        f"plug,at=heater w=1000 {t}" for t in range(START + first_day * DAY, START + last_day * DAY + 1, 300)))


def take_over(old, new, old_name):
    heat(old, 0, 2)
    old.dunlin("rule", "add", "hot", "plug.w > 2000", "--device", old_name)
    shows(new, "SELECT count(*) FROM plug", [[577]])
    shows(new, "SELECT name FROM fleet_rules", [["hot"]])


def is_one_sensor(gateway, name):
    shows(gateway, "SELECT device, at FROM plug('latest')", [[name, "heater"]])
    shows(gateway, "SELECT count(*) FROM plug", [[4 * 288 + 1]])  # both have the point at the seam
    has_daily_energy(gateway)


def has_daily_energy(gateway):
    shows(gateway, f"SELECT w FROM plug('1d', 'integral', 'by=at') WHERE time < {START + 4 * DAY}000000",
          [[24000]] * 4)


def alerts_for(gateway, name):
    def fires():
        gateway.ask("/write?db=home", "plug,at=heater w=3000")
        same("alerts", [(each["rule"], each["device"]) for each in gateway.records("/v1/alerts?state=firing")],
             [("hot", name)])
    gateway.rig.eventually(fires)


def test_a_new_gateway_continues_a_dead_one(rig, port):
    old, new = open_node(rig, port, "gateway", "old"), open_node(rig, port, "gateway", "new")
    agent = open_node(rig, port, "agent", "pond")
    take_over(old, new, "old")
    old.kill()
    heat(new, 2, 4)
    rig.eventually(new.knows, agent)
    expect("only a gateway" in rig.run("dunlin", "device", "replace", "old", "pond", "--config", new.config).stderr,
           "an agent has replaced a gateway")
    rig.eventually(lambda: same("state", new.knows(old)["state"], "down"))
    expect("revoke" not in new.dunlin("device", "replace", "old", "new"), "advice that cannot work")
    is_one_sensor(new, "old")
    rig.eventually(lambda: same("problems", new.ask("/v1/status")["problems"], []))
    alerts_for(new, "old")
    new.dunlin("device", "replace", new.id, "--undo")
    shows(new, "SELECT device FROM plug('latest') ORDER BY 1", [["new"], ["old"]])
    # Retention does not wait for a replaced gateway, and the rollups are those of one sensor.
    new.dunlin("device", "replace", "old", "new")
    new.dunlin("retention", "set", "plug", "--raw", "1s", "--strict", "--yes")
    shows(new, f"SELECT count(*) FROM plug WHERE time < {START + 4 * DAY}000000", [[0]])
    has_daily_energy(new)


def joined(server, name):
    rig = server.rig
    token = rig.dunlin("fleet", "token", "--role", "gateway", "--manage", "--dir", server.dir)
    rig.dunlin("join", token, "--data-dir", name, "--name", name)
    node = Node(rig, "gateway", name)
    node.config.write_text(f'node.data_dir = "{node.data}"\nhttp.listen = "127.0.0.1:0"\n')
    return node.start()


def test_a_server_hands_its_sensors_over_and_goes_on(server):
    rig = server.rig
    new = joined(server, "new")
    take_over(server, new, "server")
    heat(new, 2, 4)
    said = new.dunlin("device", "replace", "server", "new")
    expect("goes on" in said and "revoke" not in said, said)
    for each in server, new:
        is_one_sensor(each, "server")

    third = joined(server, "third")
    is_one_sensor(third, "server")
    new.stop()
    rig.eventually(lambda: same("state", server.knows(new)["state"], "down"))
    server.dunlin("rule", "add", "quiet", "plug missing for 1s", "--device", "server")
    expect(f"revoke {new.id}" in server.dunlin("device", "replace", "server", "third"), "no advice")
    rig.dunlin("device", "revoke", new.id, "--dir", server.dir)
    for each in server, third:
        rig.eventually(lambda: expect(each.knows(new)["revoked"], "not revoked"))
        is_one_sensor(each, "server")
    # The third gateway has recorded nothing yet.
    rig.eventually(lambda: same("alerts", [
        (each["rule"], each["node"]) for each in third.records("/v1/alerts?state=firing")], [("quiet", third.id)]))
    server.dunlin("rule", "remove", "quiet")
    alerts_for(third, "server")
