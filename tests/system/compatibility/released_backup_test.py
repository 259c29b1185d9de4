#!/usr/bin/env -S python3 -B
"""usage: server [PROGRAMS [--make]]

Restores the backup of each release's `dunlin server` with the programs in that folder, checks its
contents, and lets a new device join. With --make, it first saves the backup of these programs as
server-VERSION.txz. Its keys, tokens and passwords are throwaways.
"""
import re
import subprocess
import sys

from tests.system.compatibility.fixture import HERE, PASSWORD, Client, air, answers, expect, same, write
from tests.support.rig import Rig, Server

READINGS = air(range(50))


def join_and_write(rig, server, name):
    rig.dunlin("join", server.token, "--name", name, "--dir", name, "--no-start")
    rig.start_node("agent", name, f"{name}/agent.toml")
    agent = Client(f"{rig.folder}/{name}/agent/dunlin.sock")
    rig.eventually(agent.ask, "/v1/status")
    write(agent, "air", READINGS)
    answers(server, f"SELECT count(*) FROM air WHERE device = '{name}'", [[len(READINGS)]])


def make(rig):
    server = Server(rig).start("--host", "localhost")
    for name in "pond", "shed":
        join_and_write(rig, server, name)
    server.dunlin("label", "add", "pond", "garden")
    server.dunlin("device", "rename", "pond", "lake")
    server.ask("/v1/users", {"name": "ada", "role": "administrator", "password": PASSWORD})
    (rig.folder / "garden.token").write_text(server.dunlin("token", "add", "garden", "--read", "--label", "garden"))
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    version = re.search(r"\d+\.\d+\.\d+", rig.dunlin("--version"))[0]
    subprocess.run(["tar", "-cJf", HERE / f"server-{version}.txz", "--numeric-owner", "--owner=0", "--group=0",
                    "backup", "garden.token"], cwd=rig.folder, check=True)


def check(rig, path):
    subprocess.run(["tar", "-xf", path], cwd=rig.folder, check=True)
    server, port = Server(rig), rig.free_port()
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    server.start_with("--broker-port", server.broker_port, "--https-port", server.https_port,
                      DUNLIN_HTTP__LISTEN=f"127.0.0.1:{port}")
    [listed] = server.ask("/v1/servers")["servers"]
    expect("localhost" in listed["hosts"], f"the list of servers has {listed}")
    join_and_write(rig, server, "well")
    sums, total = "SELECT device, sum(n) FROM air GROUP BY 1 ORDER BY 1", sum(each["n"] for each in READINGS)
    answers(server, sums, [[name, total] for name in ("lake", "shed", "well")])
    answers(server, "SELECT DISTINCT device FROM air WHERE device = 'pond'", [["lake"]])
    customer = Client(port, {"Authorization": "Bearer " + (rig.folder / "garden.token").read_text()})
    same("the customer's readings", customer.sql(sums), [["lake", total]])
    same("sign-in", Client(port).status_of("/v1/sign-in", {"name": "ada", "password": PASSWORD}), 200)


if "--make" in sys.argv:
    with Rig() as rig:
        make(rig)
backups = sorted(HERE.glob("server-*.txz"))
expect(backups, "no release has left a backup")
for path in backups:
    with Rig() as rig:
        check(rig, path)
        print("ok:", path.name)
