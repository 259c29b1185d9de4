"""Causes problems in real fleets, does what the status advises, and checks that they end."""
# check: medium packages=faketime,python3-pytest-xdist -- -m "not long" -n 4
# check: long targets=shipped,test-micro packages=faketime,python3-paho-mqtt,python3-pytest-xdist -- -m long -n 4
import copy
import json
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from tests.support.rig import BIN, Client, Node, expect, same

# Commands that change nothing, and what they must show in test_inquiries_show_the_cause().
INQUIRIES = {"device log": "started", "doctor": "certificate", "fleet gaps": "missing",
             "retention list": "soil", "rollout list": "version",
             "rule list": "warm", "setting diff": "refused", "sink check": "pond",
             "sink list": "archive", "stream list": "air", "table schema": "notes"}


def problem(node, code, about=""):
    def find():
        status = node.ask("/v1/status")
        problems = status["problems"] + status["notices"]
        found = [each for each in problems if each["code"] == code and about in str(each)]
        expect(found, f"no {code} among {problems}")
        return found[0]
    return node.rig.eventually(find)


def advised(node, code, command, about="", **placeholders):
    """Waits for a problem, and returns the words of a command as its advice has them."""
    advice = problem(node, code, about)["advice"]
    found = re.search(f"`dunlin ({command}[^`]*)`", advice)
    expect(found, f"no {command} in: {advice}")
    return [placeholders.get(word, word) for word in shlex.split(found[1])]


def ends(node, *codes):
    for code in codes:
        node.rig.eventually(lambda: same(code, node.problems(code), []))


def shows(node, query, rows):
    node.rig.eventually(lambda: same(query, node.sql(query), rows))


def delivers(device, gate):
    n = time.time_ns() // 1000
    device.rig.eventually(device.write, f"air n={n}i")
    shows(gate, f"SELECT DISTINCT n FROM air WHERE n = {n}", [[n]])
    return device


def at_authority(server, *words):
    return server.rig.dunlin(*words, "--dir", server.dir / "authority")


def member(rig, folder, settings="", role="agent"):
    node = Node(rig, role, folder)
    node.config.write_text(f'node.data_dir = "{node.data}"\n'
                           f'http.listen = "127.0.0.1:{node.port}"\n{settings}')
    return node


def joined(server, name, settings=""):
    server.rig.dunlin("join", server.token, "--data-dir", name, "--name", name)
    return delivers(member(server.rig, name, settings).start(DUNLIN_BOARD_SERIAL="first"), server)


def bundled(server, name, *options, settings="", role="agent"):
    at_authority(server, "device", "add", name, *options)
    return member(server.rig, name, f'node.bundle = "{name}.bundle"\n{settings}', role)


def reconfigured(server, settings):
    server.stop()
    with server.config.open("a") as config:
        config.write(settings)
    return server.start()


@pytest.fixture
def link(broker):
    """The setting that connects a node to an open broker."""
    return f'broker.url = "{broker}"\n'


def noise(count):
    """Returns readings of the recent past that take about 9 bytes each."""
    now = time.time_ns() // 1000
    return "".join(f"noise n={random.getrandbits(62)}i {now - 1000 * n}\n" for n in range(count, 0, -1))


def wide_streams(prefix, count):
    return "".join(f"{prefix}{n} " + ",".join(f"f{n}_{k:0100}=1" for k in range(200)) + "\n"
                   for n in range(count))


# ---- members ----

def expired(server):
    """Returns a device whose certificate has expired after it had delivered."""
    subprocess.run(["faketime", "-f", f"-{86400 - 30}", BIN / "dunlin", "device", "add", "late",
                    "--days", "1", "--dir", server.dir / "authority"],
                   cwd=server.rig.folder, check=True, capture_output=True)
    device = without_renewals(member(server.rig, "late", 'node.bundle = "late.bundle"'))
    delivers(device, server).kill()
    problem(server, "certificate_expired")
    return device


def without_renewals(device):
    """Starts a device on which the agent cannot find the program `dunlin`."""
    rig = device.rig
    (rig.folder / "bin").mkdir()
    (rig.folder / "lib").symlink_to(BIN.parent / "lib")
    rig.start(device.name, shutil.copy(BIN / "dunlin-agent", rig.folder / "bin"), "run", "--config",
              device.config, PATH="/nowhere")
    problem(device, "renewal_failed")
    return device


def test_an_expired_device_is_readmitted(server):
    device = expired(server).start()
    problem(server, "device_refused")
    at_authority(server, *advised(server, "certificate_expired", "device readmit"))
    delivers(device, server)
    ends(server, "certificate_expired", "certificate_expiring", "device_refused")


@pytest.mark.long
def test_an_expired_bundle_is_renewed(server):
    device = expired(server)
    at_authority(server, *advised(server, "certificate_expired", "device renew", BUNDLE="late.bundle"))
    delivers(device.start(), server)
    ends(server, "certificate_expired", "certificate_expiring")


def test_a_running_node_is_renewed_by_hand(rig, server):
    device = delivers(without_renewals(bundled(server, "pond", "--days", 5)), server)
    rig.dunlin(*advised(server, "certificate_expiring", "node renew"), "--data-dir", device.data)
    ends(server, "certificate_expiring")
    ends(device, "certificate_expiring", "renewal_failed")


def test_a_class_gets_certified(rig, server):
    pond = joined(server, "pond", 'manage.class = "buoy"')
    server.dunlin("setting", "set", "--class", "buoy", "log.level=warn")
    at_authority(server, *advised(server, "class_not_certified", "device renew",
                                  FILE=pond.data / "node.crt", NAME="buoy"))
    pond.kill()
    pond.start(DUNLIN_BOARD_SERIAL="first")
    ends(server, "class_not_certified")
    rig.eventually(lambda: expect("applied" in server.dunlin("setting", "diff", "pond"), "not applied"))


def test_a_namesake_gets_another_name(rig, server):
    gate = bundled(server, "gate", "--gateway", "--manage", "--cell", "default,south",
                   role="gateway").start()
    delivers(joined(server, "pond"), gate)
    at_authority(server, "device", "add", "pond", "--cell", "south")
    delivers(member(rig, "twin", 'node.bundle = "pond.bundle"').start(), gate)
    gate.dunlin(*advised(gate, "name_shared", "device rename", NAME="lake"))
    ends(gate, "name_shared")
    shows(gate, "SELECT DISTINCT device FROM air ORDER BY 1", [["lake"], ["pond"]])


def test_a_configured_name_is_given(server):
    pond = joined(server, "pond")
    pond.kill()
    pond.start(DUNLIN_BOARD_SERIAL="first", DUNLIN_NODE__NAME="lake")
    cause = problem(pond, "bad_configuration", "has no effect")["cause"]
    server.dunlin(*shlex.split(re.search("`dunlin (device rename[^`]*)`", cause)[1]), "pond", "lake")
    pond.kill()
    delivers(pond.start(DUNLIN_BOARD_SERIAL="first"), server)
    shows(server, "SELECT device, count(*) FROM air GROUP BY 1", [["lake", 2]])
    ends(pond, "bad_configuration")


def test_a_copy_gets_approved(rig, server):
    pond = joined(server, "pond")
    pond.kill()
    problem(pond.start(DUNLIN_BOARD_SERIAL="second"), "device_copied")
    rig.run("dunlin", "node", "renew", "--data-dir", pond.data)
    server.dunlin(*advised(server, "device_copied", "device approve"), "--replacement")
    delivers(pond, server)
    ends(server, "device_copied", "offline")
    ends(pond, "device_copied")


def test_a_copy_replaces_its_original(rig, link):
    gate = Node(rig, "gateway", "gate", link).start()
    pond = delivers(Node(rig, "agent", "pond", link).start(DUNLIN_BOARD_SERIAL="first"), gate)
    pond.kill()
    delivers(pond.start(DUNLIN_BOARD_SERIAL="second"), gate)
    gate.dunlin(*advised(gate, "device_copied", "device replace", ORIGINAL="pond"))
    shows(gate, "SELECT device, count(*) FROM air GROUP BY 1", [["pond", 2]])
    ends(gate, "device_copied", "offline")


def test_stranded_readings_are_carried_over(rig, server):
    pond = joined(server, "pond")
    pond.kill()
    pond.start(DUNLIN_BOARD_SERIAL="desk").write("soil n=7i")
    pond.kill()
    pond.start(DUNLIN_BOARD_SERIAL="first")
    lines = pond.dunlin(*advised(pond, "former_key", "reading export"), "soil", "-o", "line")
    (rig.folder / "soil.lp").write_text(lines + "\n")
    server.dunlin(*advised(server, "former_key", "reading import"), "soil.lp")
    shows(server, "SELECT n FROM soil", [[7]])


@pytest.mark.long
def test_cloned_boards_get_their_own_credentials(rig, server):
    from tests.system.micro.device import INTEGER, Device  # loads a library that only this test needs
    board = Device(server, "board", {"air": [("n", INTEGER)]})
    board.append("air", 0)
    board.deliver()
    board.disconnect()
    twin = copy.copy(board)
    twin.flash = type(board.flash).from_buffer_copy(board.flash)
    twin.wire()
    twin.boot()

    def take_turns():
        for each in board, twin:
            each.connect()
            each.work(0.3)
            each.disconnect()
        expect(server.problems("cloned"), "no clone")
    rig.eventually(take_turns)
    add, revoke = (advised(server, "cloned", f"device {verb}") for verb in ("add", "revoke"))
    for name, each in ("left", board), ("right", twin):
        at_authority(server, *(name if word == "NAME" else word for word in add))
        each.file = rig.folder / f"{name}.credentials"
        each.boot()
        each.append("air", 1)
        each.deliver()
    at_authority(server, *revoke)
    shows(server, "SELECT device FROM air ORDER BY 1", [["board"], ["left"], ["right"]])
    ends(server, "cloned")


@pytest.mark.long
def test_a_new_gateway_gets_all_revocations(rig, server):
    names = [f"gone-{n}" for n in range(300)]  # more than the broker's retained message holds
    (rig.folder / "list").write_text("\n".join(names))
    at_authority(server, "device", "add", "--list", "list")
    for each in json.loads(at_authority(server, "fleet", "show", "--json"))["members"]:
        if each["name"] in names:
            server.ask("/v1/members/revoke", {"node": each["node"], "invalidate_all": True})
    at_authority(server, "fleet", "publish")
    gate = bundled(server, "gate", "--gateway", role="gateway")
    pid = rig.running["server"].pid
    for child in map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()):
        if Path(f"/proc/{child}/exe").resolve().name == "dunlin-gateway":
            os.kill(child, signal.SIGSTOP)
            rig.callback(os.kill, child, signal.SIGCONT)
    at_authority(server, *advised(gate.start(), "revocation_incomplete", "fleet publish"))
    ends(gate, "revocation_incomplete")


def test_a_restored_server_catches_up(rig, server):
    def change():
        server.dunlin("setting", "set", "pond", "log.level=warn")
        server.dunlin("label", "add", "pond", "south")
        server.dunlin("rule", "add", "cold", "air.n < 0")

    joined(server, "pond")
    server.dunlin("setting", "set", "--label", "south", "log.format=json")
    rig.dunlin("server", "backup", "saved", "--dir", server.dir)

    kept, stolen = joined(server, "kept"), joined(server, "stolen")
    change()
    for text in "log.level", "log.format", "air.n < 0":
        rig.eventually(lambda: expect(text in str(server.sql(
            """SELECT * FROM "stream_@reports" WHERE device = 'pond'""")), text))
    server.stop()
    shutil.rmtree(server.dir)
    rig.dunlin("server", "restore", "saved", "--dir", server.dir)
    server.start()
    problem(server, "changes_lost", "log.format")
    change()
    at_authority(server, *advised(server, "device_refused", "device readmit", kept.id))
    at_authority(server, *advised(server, "device_refused", "device revoke", stolen.id))
    delivers(kept, server)
    ends(server, "changes_lost")
    rig.eventually(lambda: same("refusals", [each["severity"] for each in
                                             server.problems("device_refused")], ["notice"]))


@pytest.mark.long
def test_a_pulled_cable_is_plugged_in(rig, server):
    def verdicts():
        with server.open("/metrics") as page:
            counted = re.findall(r'^dunlin_(?:peers|agents)\{.*state="(\w+)"\} 1', page.read().decode(), re.M)
        return server.ask("/v1/status")["reporting"], Node.knows(server, pond)["state"], sorted(counted)

    pond = joined(server, "pond", 'input = [{type = "host", interval = "1s"}]')
    shows(server, "SELECT count(*) > 10 FROM host", [[1]])
    rig.running["pond"].send_signal(signal.SIGSTOP)
    problem(server, "offline")
    same("verdicts", verdicts(), (0, "stale", ["away", "stale"]))
    rig.running["pond"].send_signal(signal.SIGCONT)
    ends(server, "offline")
    same("verdicts", verdicts(), (1, "up", ["reporting", "up"]))


@pytest.mark.long
def test_a_configuration_is_repaired_while_the_device_is_away(rig, server):
    def reload(text):
        pond.config.write_text(text)
        rig.running["pond"].send_signal(signal.SIGHUP)

    pond = joined(server, "pond", 'input = [{type = "host", interval = "2s"}]')
    good = pond.config.read_text()
    reload(good.replace("interval", "intervall"))
    problem(server, "reported", "configuration")
    supervisor = rig.running["server"]
    supervisor.send_signal(signal.SIGSTOP)
    rig.callback(supervisor.send_signal, signal.SIGCONT)
    os.kill(int((server.dir / "authority/broker/mosquitto.pid").read_text()), signal.SIGKILL)
    [[before]] = pond.sql("SELECT count(*) FROM host")
    reload(good)
    query = f"SELECT count(*) > {before + 18} FROM host"  # its first report is due before that
    shows(pond, query, [[1]])
    supervisor.send_signal(signal.SIGCONT)
    shows(server, query, [[1]])
    ends(server, "reported")


def test_a_budget_is_raised(server):
    pump = joined(server, "pump", f"""
        link = {{budget = "500kB/month", billing_day = {min(time.gmtime().tm_mday, 28)}}}
        track = [{{name = "alarms", urgent = true}}]
        stream = [{{name = "air", track = "alarms"}}, {{name = "noise", track = "alarms"}}]""")
    pump.write(noise(36_000))
    problem(pump, "budget_low")
    server.dunlin("command", "run", "pump", "flush")  # spares the wait for its next report
    server.dunlin(*advised(server, "budget_low", "command run", DEVICE="pump", SIZE="2MB"))
    ends(server, "budget_low")


# ---- readings ----

@pytest.mark.long
def test_bad_data_is_a_problem_while_it_goes_on(rig):
    script = rig.folder / "sensors"
    script.write_text("""echo '{"t": 20}'; echo '{"t": '""")
    gate = Node(rig, "gateway", "gate", f"""[[input]]
        type = "exec"
        command = ["sh", "{script}"]
        interval = "1s"
        """).start()

    def is_a(severity):
        same("the severity", problem(gate, "readings_refused")["severity"], severity)
    rig.eventually(is_a, "warning")
    script.write_text("""echo '{"t": 20}'""")
    rig.eventually(is_a, "notice")


def test_a_refused_writer_gets_a_token(rig):
    gate = Node(rig, "gateway", "gate", "http.allow_loopback = false").start()
    same("a write", Client(gate.port).status_of("/write?db=home", "air n=1"), 401)
    token = gate.dunlin(*advised(gate, "writes_refused", "token add", NAME="logger"))
    Client(gate.port).ask(f"/write?db=home&u=logger&p={token}", "air n=2")
    shows(gate, "SELECT n FROM air", [[2]])
    ends(gate, "writes_refused")


@pytest.mark.long
def test_a_flood_of_streams_is_deleted(start_node):
    gate = start_node("gateway", "gate")
    gate.write("air n=1")
    token = gate.dunlin("token", "add", "junk", "--write")
    Client(gate.port).status_of(f"/write?db=home&u=junk&p={token}", wide_streams("junk", 170))
    words = advised(gate, "share_exceeded", "reading delete")
    gate.dunlin("token", "revoke", "junk")
    gate.dunlin(*words, "junk", "--yes")
    shows(gate, "SELECT DISTINCT stream FROM samples", [["air"]])
    ends(gate, "share_exceeded")


@pytest.mark.long
def test_a_device_with_too_many_streams_is_revoked(server):
    pond = joined(server, "pond")
    for prefix in "abcd":  # each new database has a quota of its own
        pond.kill()
        for file in pond.data.glob("log.db*"):
            file.unlink()
        pond.start(DUNLIN_BOARD_SERIAL="first").write(wide_streams(prefix, 85))
        if prefix != "d":
            shows(server, f"SELECT count(*) FROM {prefix}84", [[1]])
    at_authority(server, *advised(server, "over_quota", "device revoke", NAME="pond"))
    ends(server, "over_quota")


def test_broken_corrections_are_undone(rig, link):
    def undo():
        problem(gate, "correction_broken")
        [name] = [each["id"] for each in gate.records("/v1/corrections") if each["state"] != "undone"]
        gate.dunlin(*advised(gate, "correction_broken", "correction undo"), name)
        ends(gate, "correction_broken")
        shows(gate, "SELECT count(*) FROM notes", [[2]])

    gate = Node(rig, "gateway", "gate", link).start()
    pond = Node(rig, "agent", "pond", link)
    pond.start(DUNLIN_BROKER__URL="mqtt://127.0.0.1:1").write('notes text="{"')
    pond.kill()
    gate.write('notes text="{}"')
    gate.dunlin("reading", "delete", "notes", "--where", "json_extract(text, '$.a') IS NULL", "--yes")
    pond.start()
    shows(gate, "SELECT text FROM notes", [["{"]])
    undo()
    gate.sql("INSERT INTO fleet_corrections(id, action) VALUES ('newer', 'blur')")
    undo()


def test_the_rule_of_a_renamed_stream_is_confirmed(start_node):
    gate = start_node("gateway", "gate")
    gate.write("energy v=1\nvolts v=2")
    rule = "volt*", "--raw", "90d", "--yes"
    gate.dunlin("retention", "set", *rule)
    gate.dunlin("stream", "rename", "energy", "volt_hours", "--yes")
    gate.dunlin(*advised(gate, "retention_renamed", "retention set"), *rule)
    ends(gate, "retention_renamed")


@pytest.mark.long
def test_retention_keeps_a_gateway_below_its_bound(rig):
    gate = Node(rig, "gateway", "gate", 'storage.max_bytes = "4MiB"').start()
    gate.write(noise(380_000))
    gate.dunlin(*advised(gate, "max_bytes_near", "retention set"), "noise", "--raw", "1s", "--yes")
    shows(gate, "SELECT count(*) FROM noise", [[0]])
    ends(gate, "max_bytes_near", "max_bytes_near")


@pytest.mark.long
def test_a_sink_gets_readings_that_are_back(rig, link):
    sink = 'sink = [{name = "archive", type = "files", compression = "none", folder = "out"}]\n'
    (rig.folder / "out").write_text("no folder")
    gate = Node(rig, "gateway", "gate", link + sink + 'storage.max_bytes = "4MiB"').start()
    peer = Node(rig, "gateway", "peer", link).start()
    Node(rig, "agent", "pond", link).start().write(noise(150_000))
    for each in gate, peer:
        shows(each, "SELECT count(*) FROM noise", [[150_000]])
    shows(gate, "SELECT total(readings) < 75000 FROM segments", [[1]])
    [[part]] = gate.sql("SELECT hex(substr(c.record, 9000, 16)) FROM history_chunks c JOIN history_index"
                        " USING (id) WHERE bytes > 10000 ORDER BY time_max LIMIT 1")
    for name in "gate", "peer", "pond":
        process = rig.running.pop(name)
        process.terminate()
        process.wait()
    file = gate.data / "log.db"
    file.write_bytes(file.read_bytes().replace(bytes.fromhex(part), bytes(16)))
    (rig.folder / "out").unlink()
    words = advised(gate.start(), "sink_lost", "sink replay", TIME="1d")
    peer.start()
    shows(gate, "SELECT count(n) FROM noise", [[150_000]])
    rig.eventually(gate.dunlin, *words, "--yes")
    ends(gate, "sink_lost")
    rig.eventually(lambda: same("lines", len({
        line for file in rig.folder.glob("out/stream_noise/**/*.*")
        for line in file.read_text().splitlines() if "pond" in line}), 150_000))


def test_inquiries_show_the_cause(rig, link):
    def prints(words, text):
        done = rig.run("dunlin", *words, "--config", gate.config)
        expect(text in done.stdout, done)

    gate = Node(rig, "gateway", "gate", link + 'sink = [{name = "archive", type = "files"}]').start()
    broken = 'input = [{type = "exec", command = ["/no/sensor"], stream = "wind"}]'
    delivers(Node(rig, "agent", "pond", link + broken).start(), gate)
    rig.eventually(prints, advised(gate, "input_failing", "command run"), "/no/sensor")
    gate.sql("CREATE TABLE notes(id INTEGER PRIMARY KEY)")
    gate.dunlin("retention", "set", "soil", "--raw", "90d", "--yes")
    gate.dunlin("rule", "add", "warm", "air.n > 0")
    gate.dunlin("setting", "set", "pond", "log.level=loud", "--force")
    for command, text in INQUIRIES.items():
        rig.eventually(prints, command.split() + ["pond"] * (command == "device log"), text)
