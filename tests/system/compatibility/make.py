"""Saves the data of a release beside this file, for the tests released_*_test.py.

usage: DUNLIN_BIN=build/release/bin PYTHONPATH=build/release/python python3 -m tests.system.compatibility.make

The programs fill a fleet, whose folders become VERSION.tar.xz. The backup of a `dunlin server` becomes
server-VERSION.txz, and the folders of three peers become group-VERSION.txz. Run this once for each release.
Never replace the files of a published release.

All keys, tokens and passwords in a fixture are throwaways that this script has made. They protect
nothing. The certificates last 20 years, which is the most that Dunlin allows.
"""
import re
import socket
import tarfile
from pathlib import Path

from tests.support.rig import Rig, Server, expect, same
from tests.system.compatibility.fixture import (
    CHORE, DASHBOARD, FLOW, GROUP_KEY, HALVES_OF_THE_DAY, HERE, IN_BACKLOG, IN_CHUNKS, IN_HEAD, JOINED_READINGS, METER,
    MIGRATIONS, NOISE, PASSWORD, RAIN, WIDE, Fleet, air, answers, count_stored, join_and_write, line, minute, noise,
    open_script, same_board, write)
from tests.system.group.peer import Peer, make_key


def set_up():
    fleet.dunlin("fleet", "init", "throwaway", "--port", fleet.port)
    fleet.dunlin("device", "add", "gate", "--days", 7300, "--gateway", "--manage")
    for name in ("pond", "pump", "shed", "island"):
        fleet.dunlin("device", "add", name, "--days", 7300)
    (fleet.folder / "level.csv").write_text("time,n\n")

    # No broker runs yet. So island only exports its readings, and pond has to drop some.
    island = fleet.node("agent", "island").start()
    write(island, "tide", air(range(50)))
    island.dunlin("node", "export", "island.dunlin")
    island.kill()
    roomy = pond.config.read_text()
    pond.config.write_text(roomy.replace('name = "small"',
                                         'name = "small", max_bytes = "4KiB", flush_readings = 1'))
    pond.start()
    with socket.socket(socket.AF_UNIX) as sensor:
        fleet.eventually(lambda: same("error", sensor.connect_ex(f"{fleet.folder}/noise.sock"), 0))
        for reading in noise(NOISE):
            sensor.sendall(f"{line('noise', reading)}\n".encode())
            answers(pond, "SELECT max(n) FROM noise", [[reading["n"]]])
    fleet.stop_cleanly(pond)
    pond.config.write_text(roomy)
    fleet.connect()
    pond.start()
    gate.start(DUNLIN_TEST_PACK_FILE="pack")
    answers(gate, "SELECT max(n) FROM noise", [[NOISE[-1]]])


def revoke_a_device():
    shed = fleet.node("agent", "shed").start()
    write(shed, "soil", air(range(50)))
    answers(gate, "SELECT count(*) FROM soil", [[50]])
    shed.kill()
    fleet.dunlin("device", "revoke", "shed", "--gateway", f"http://127.0.0.1:{gate.port}")
    fleet.eventually(lambda: expect(gate.knows(shed)["revoked"], "shed is not revoked"))


def administer():
    gate.ask("/v1/users", {"name": "ada", "role": "operator", "password": PASSWORD})
    for right in ("read", "write"):
        token = gate.dunlin("token", "add", right, f"--{right}")
        (fleet.folder / f"{right}.token").write_text(token)
    gate.ask("/v1/channels/ops", {"type": "webhook", "url": "http://127.0.0.1:9/"}, "PUT")
    gate.ask("/v1/metadata", {"stream": "meter", "field": "n", "kind": "counter"})
    gate.sql("INSERT INTO fleet_dashboards(id, dashboard, position, kind, title, query, wide)"
             f" VALUES{tuple(DASHBOARD)}")
    gate.dunlin("rule", "add", "warm", "freezer.t > 0 until < -10")
    gate.dunlin("label", "add", "pond", "garden")
    gate.dunlin("setting", "set", "--label", "garden", "input.csv.scale=10")
    fleet.eventually(lambda: expect("applied" in gate.dunlin("setting", "diff", "pond"), "setting"))
    fleet.add_level(1)
    answers(gate, "SELECT n FROM level", [[10]])


def fill_tables():
    fleet.migrate(MIGRATIONS)
    gate.sql("INSERT INTO stock VALUES('fuse', 10), ('lamp', 3)")
    gate.dunlin("kv", "put", "config/interval", "10s")
    answers(pond, "SELECT count(*) FROM stock", [[2]])
    pond.sql("UPDATE stock SET amount = amount - 1; DELETE FROM stock WHERE item = 'lamp'")
    answers(gate, "SELECT * FROM stock", [["fuse", 9]])


def write_points(lines):
    fleet.client("write").ask("/write?db=home&precision=us", "\n".join(lines))


def fill_history():
    write(pond, "air", air(IN_CHUNKS))
    write(pond, "meter", METER)
    write(pond, "typo", air(range(30)))
    for room, fields in WIDE.items():
        write_points([line("wide", {"time": minute(0), "room": room, **fields})])
    for fields in ("a=1,b=1,c=1", "b=2"):
        write_points([f"point {fields} {minute(0)}"])
    pump.start()
    for first in range(0, len(FLOW), 1000):  # the first readings show that the budget is too small
        write(pump, "flow", FLOW[first:first + 1000])
        fleet.eventually(gate.dunlin, "command", "run", "pump", "flush")
    answers(gate, "SELECT n FROM flow('all', 'count')", [[len(FLOW)]])
    expect(gate.sql("SELECT count(*) FROM flow") < [[len(FLOW)]], "pump has withheld nothing")
    answers(gate, "SELECT count(*) FROM typo", [[30]])
    fleet.eventually(fleet.has_filed, IN_CHUNKS.stop)

    def correct(sql):
        return gate.ask("/v1/sql", {"sql": sql})["correction"]["id"]
    correct("UPDATE typo SET t = t + 100 WHERE room = 'r1'")
    correct("DELETE FROM typo WHERE n < 5")
    gate.dunlin("correction", "undo", correct("DELETE FROM typo WHERE n = 10"))
    gate.dunlin("correction", "purge", correct("DELETE FROM typo WHERE n >= 25"), "--yes")
    gate.dunlin("stream", "rename", "typo", "cellar", "--yes")
    gate.dunlin("retention", "set", "meter", "--raw", "1s", "--strict", "--yes")

    def expired():
        fleet.compact()
        same("raw readings", gate.sql("SELECT count(*) FROM meter"), [[0]])
    fleet.eventually(expired)


def fill_head():
    write(pond, "air", air(IN_HEAD))
    write_points([f"point c=3 {minute(0)}"])
    for node in (gate, pond):
        node.write("freezer t=5")
    fleet.eventually(fleet.has_alerts, [("gate", 5), ("pond", 5)])
    # This value neither raises nor ends the alert.
    for node in (gate, pond):
        node.write("freezer t=-5")
    answers(gate, "SELECT count(*) FROM freezer", [[4]])
    fleet.eventually(fleet.has_filed, IN_HEAD.stop)
    for rows in ("history_chunks", "history_gaps", "segments WHERE readings AND NOT compacted"):
        expect(count_stored(gate, rows), f"the gateway has no {rows}")
    answers(pond, "SELECT count(*) FROM cellar", [[20]])


def end_with_backlog():
    fleet.stop_cleanly(pump)
    fleet.kill("broker")
    write(pond, "air", air(IN_BACKLOG))
    pond.sql("UPDATE stock SET amount = amount - 2")
    gate.dunlin("snapshot", "save", "snapshot")
    # A crash leaves commits in the write-ahead logs.
    gate.kill()
    pond.kill()


def pack(rig, pattern, names):
    def anonymous(member):
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return None if member.name.endswith((".pid", "-shm")) else member

    (rig.folder / "README").write_text(
        "tests/system/compatibility/make.py has made this test fixture. All its secrets are throwaways.\n")
    path = HERE / pattern.format(re.search(r"\d+\.\d+\.\d+", rig.dunlin("--version"))[0])
    with tarfile.open(path, "w:xz", preset=9) as archive:
        for name in ["README", *names.split()]:
            archive.add(rig.folder / name, name, filter=anonymous)
    print(f"{path}: {path.stat().st_size // 1000} kB")


def save():
    fleet.configure_broker(Path("/usr/bin"))
    pack(fleet, "{}.tar.xz", "fleet gate snapshot pond pump gate.bundle pond.bundle pump.bundle"
         " island.dunlin level.csv migrations read.token write.token")


def save_a_backup(rig):
    server = Server(rig).start("--host", "localhost")
    for name in "pond", "shed":
        join_and_write(server, name)
    server.dunlin("label", "add", "pond", "garden")
    server.dunlin("device", "rename", "pond", "lake")
    server.ask("/v1/users", {"name": "ada", "role": "administrator", "password": PASSWORD})
    (rig.folder / "garden.token").write_text(server.dunlin("token", "add", "garden", "--read", "--label", "garden"))
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    pack(rig, "server-{}.txz", "backup garden.token")


def save_a_group(rig):
    make_key(rig, GROUP_KEY)
    agent, gateway = Peer(rig, "pond").start(GROUP_KEY), Peer(rig, "house", "gateway").start(GROUP_KEY)
    write(agent, "air", JOINED_READINGS)
    write(gateway, "rain", RAIN)
    gateway.ask("/v1/metadata", {"stream": "rain", "field": "mm", "kind": "amount"})
    gateway.dunlin("formula", "add", "litres", "rain.mm * 2")
    for name, condition in HALVES_OF_THE_DAY.items():
        gateway.dunlin("rule", "add", name, condition)
    with open_script(rig) as script:
        script.append("water", level=1.25)
        script.flush()
        script.documents("chores")["gate"] = CHORE
        script.kv["valve"] = "open"
        script.execute("CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER)")
        script.execute("INSERT INTO stock VALUES('fuse', 10)")
        for peer in (agent, gateway):
            answers(peer, "SELECT (SELECT count(*) FROM air), level, amount FROM water, stock",
                    [[len(JOINED_READINGS), 1.25, 10]])
    same("exit code of house", gateway.stop(), 0)

    # Only this peer has these changes, and a crash leaves them in the write-ahead logs.
    write(agent, "air", air(range(len(JOINED_READINGS), 100)))
    agent.sql("UPDATE stock SET amount = amount - 1")
    agent.kill()
    pack(rig, "group-{}.txz", f"{GROUP_KEY} pond house script")


if __name__ == "__main__":
    with Fleet() as fleet:
        gate, pond, pump = fleet.gate, fleet.pond, fleet.pump
        for step in (set_up, revoke_a_device, administer, fill_tables, fill_history, fill_head,
                     end_with_backlog, save):
            step()
    for save_another in (save_a_backup, save_a_group):
        with same_board(), Rig() as made:
            save_another(made)
