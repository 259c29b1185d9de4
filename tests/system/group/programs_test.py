"""Tests dunlin-agent and dunlin-gateway as peers."""
# check: short
import os
import shutil
import urllib.parse

from tests.support.rig import same
from tests.system.group.peer import Peer, make_key


def test_a_gateway_gives_its_group_history_influxql_and_alerts_but_no_orders(rig):
    key = make_key(rig)
    shed, house = Peer(rig, "shed").start(key), Peer(rig, "house", "gateway").start(key)
    other = Peer(rig, "other", "gateway").start(key)
    shed.write("air temperature=41.5")
    house.awaits("SELECT device, temperature FROM air", [["shed", 41.5]])
    shed.awaits("SELECT DISTINCT device FROM host ORDER BY 1", [["house"], ["other"], ["shed"]])
    answer = house.ask("/query?" + urllib.parse.urlencode({"db": "dunlin", "q": "SELECT max(temperature) FROM air"}))
    assert answer["results"][0]["series"][0]["values"][0][1] == 41.5

    house.dunlin("rule", "add", "hot", "air.temperature > 40")
    shed.write("air temperature=42")
    rig.eventually(lambda: same("the alerts", len(house.problems("rule_firing")), 1))

    # The plan stays on the gateway that has made it. A later change of a table has arrived.
    house.sql("INSERT INTO fleet_settings(scope, key, value) VALUES('fleet', 'log.level', 'debug')")
    house.dunlin("kv", "put", "after", "1", "--wait", "peers=2")
    for peer in (shed, other):
        peer.awaits("SELECT (SELECT count(*) FROM kv), (SELECT count(*) FROM fleet_settings), count(*) FROM fleet_rules",
                    [[1, 0, 0]])

    (rig.folder / "parts.csv").write_text("name;price\nfuse;1,50\n")
    house.dunlin("table", "import", "parts", "parts.csv", "--yes", "--wait", "peers=1")
    shed.awaits("SELECT name, price FROM parts", [["fuse", 1.5]])

    # A correction is data, so it reaches every peer.
    house.dunlin("reading", "delete", "air", "--where", "temperature > 41.9", "--yes")
    for peer in (shed, other):
        peer.awaits("SELECT temperature FROM air", [[41.5]])


def test_a_gateway_passes_on_readings_that_it_has_compacted(rig):
    key = make_key(rig)
    pond, house = Peer(rig, "pond").start(key), Peer(rig, "house", "gateway").start(key)
    for n in range(0, 2000, 100):  # 2 MB, far more than the tail that every gateway keeps of a log
        pond.write("".join(f'notes text="{os.urandom(1000).hex()}" {1_700_000_000_000_000 + n + i}\n'
                           for i in range(100)))
    house.awaits("SELECT count(*) FROM notes", [[2000]])
    pond.stop()
    house.awaits("SELECT sum(bytes) > 1900000 FROM history_index", [[1]])
    rig.eventually(lambda: same("the pending work", house.metric("dunlin_compaction_pending"), 0))
    Peer(rig, "laptop").start(key).awaits("SELECT count(*) FROM notes", [[2000]])


def test_a_rule_with_a_hold_does_not_wait_a_minute_for_a_neighbour(rig):
    key = make_key(rig)
    pond, house = Peer(rig, "pond").start(key), Peer(rig, "house", "gateway").start(key)
    house.dunlin("rule", "add", "leak", "water.level > 5 for 1s")
    # The second rule is the clock of this test: with the delay of a fleet, it would fire first.
    house.dunlin("rule", "add", "clock", "own.level > 5 for 40s")
    pond.write("water level=9")
    house.write("own level=9")
    rig.eventually(lambda: same("the alerts", len(house.problems("rule_firing")) > 0, True))
    assert "leak" in house.problems("rule_firing")[0]["cause"] and len(house.problems("rule_firing")) == 1


def test_a_new_folder_replaces_a_dead_peer(rig):
    key = make_key(rig)
    pond, house = Peer(rig, "pond").start(key), Peer(rig, "house", "gateway").start(key)
    pond.write("water level=1")
    house.awaits("SELECT count(*) FROM water", [[1]])
    pond.kill()
    shutil.rmtree(pond.data)
    dead, _ = pond.id, pond.start(key).write("water level=2")
    house.awaits("SELECT count(*) FROM water", [[2]])
    rig.eventually(lambda: same("the note", "silent" in house.ask("/v1/completeness?stream=water")["note"], True))
    assert "revoke" not in house.dunlin("device", "replace", "pond", "pond")
    for peer in (pond, house):
        peer.awaits(f"SELECT present_node('{dead}')", [[pond.id]])
        rig.eventually(lambda: same("the note", peer.ask("/v1/completeness?stream=water")["note"], ""))


def test_a_restored_gateway_returns_to_its_group(rig):
    key = make_key(rig)
    pond, house = Peer(rig, "pond").start(key), Peer(rig, "house", "gateway").start(key)
    house.dunlin("rule", "add", "leak", "water.level > 5")
    rig.dunlin("server", "backup", "saved", "--config", "house/gateway.toml")
    house.stop()
    shutil.rmtree(house.data)
    assert "dunlin-gateway peer" in rig.dunlin("server", "restore", "saved", "--dir", "house")
    (house.data / "dunlin.sock").symlink_to("gateway/dunlin.sock")  # for the requests of this test
    before = house.id
    assert house.start(key).id == before
    pond.write("water level=9")
    rig.eventually(lambda: same("the alerts", len(house.problems("rule_firing")), 1))


def test_a_gateway_notices_the_silence_of_its_last_peer(rig):
    key = make_key(rig)
    pond, house = Peer(rig, "pond").start(key), Peer(rig, "house", "gateway").start(key)
    house.dunlin("rule", "add", "silent", "water missing for 2s")
    pond.write("water level=1")
    house.awaits("SELECT level FROM water", [[1]])
    pond.kill()
    rig.eventually(lambda: same("the alerts", len(house.problems("rule_firing")), 1))


def test_status_and_metrics_show_the_peers_and_why_there_are_none(rig):
    key = make_key(rig)
    first = Peer(rig, "first", listen="127.0.0.2:0").start(key)
    assert "no link with another" in first.dunlin("status")
    address = f"127.0.0.2:{first.port}"
    stranger = Peer(rig, "stranger").start(make_key(rig, "other.key"), "--peer", address)
    rig.eventually(lambda: same("the cause", [each["cause"] for each in stranger.problems("peer_unreachable")],
                                [f"Cannot link with {address}: it has another key."]))

    second = Peer(rig, "second").start(key, "--peer", address)
    rig.eventually(lambda: same("second", [first.knows(second)[each] for each in ("state", "role")], ["up", "peer"]))
    assert "nothing needs attention" in first.dunlin("status") and "links with 1 peer" in first.dunlin("status")
    assert first.metric("dunlin_group_links") == first.metric('dunlin_peers{role="peer",state="up"}') == 1
    second.stop()
    rig.eventually(lambda: same("the peers that are down", first.metric('dunlin_peers{role="peer",state="down"}'), 1))


def test_a_configuration_is_that_of_a_peer_or_of_a_fleet(rig):
    make_key(rig)

    def errors(text):
        (rig.folder / "a.toml").write_text(f'node.data_dir = "a"\n{text}')
        return rig.run("dunlin-agent", "check", "--config", "a.toml").stderr

    group = 'group.key_file = "group.key"\n'
    assert errors(group + 'group.peers = ["shed:7382", "[fd00::1]"]') == ""
    assert errors(group + "[broker]") == "", "the packaged file has this empty section"
    assert "cannot be both" in errors(group + 'broker.url = "mqtt://localhost"')
    assert "takes no orders" in errors(group + "manage.enabled = true")
    assert "neither HOST nor HOST:PORT" in errors(group + 'group.peers = "tcp://shed"')
    (rig.folder / "group.key").write_text("hunter2")
    assert "a password will not do" in errors(group) and "hunter2" not in errors(group)
    assert rig.run("dunlin", "group", "create", "group.key").returncode != 0
