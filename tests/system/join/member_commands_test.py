#!/usr/bin/python3 -Bu
"""Checks that the commands for members act on what their user means, or refuse."""
import json
import os
import shutil
import sys
from pathlib import Path

from tests.support.joiner import Joiner
from tests.support.rig import Failure, Node, Rig, Server, expect, same


def fails(words, *arguments):
    done = rig.run("dunlin", *arguments)
    expect(done.returncode != 0 and all(each in done.stderr for each in words),
           f"{arguments}: {done.stdout}{done.stderr}")


def revoked():
    fleet = json.loads(rig.dunlin("fleet", "show", "--json", "--dir", server.dir))
    return [each["node"] for each in fleet["members"] if each["revoked"]]


def start_device(name):
    token = rig.dunlin("fleet", "token", name, "--dir", server.dir)
    rig.dunlin("join", token, "--data-dir", name)
    node = Node(rig, "agent", name)
    node.config.write_text(f'node.data_dir = "{node.data}"\nhttp.listen = "127.0.0.1:0"\n')
    node.start().write("air n=1i")
    rig.eventually(lambda: expect(server.sql(f"SELECT 1 FROM air WHERE device = '{name}'"), name))
    return node


def is_refused(device, reason):
    try:
        device.connect(server.broker_port).close()
    except Failure:
        pass
    same(device.name, [each["reason"] for each in server.ask("/v1/refusals")["refusals"]
                       if each["node"] == device.id], [reason])


def missing_values_are_refused():
    for command in (["fleet", "token", "--dir", server.dir, "--revoke"], ["server", "--dir"],
                    ["join", "token", "--dir"], ["command", "run", "flush", "--label"]):
        fails([f"{command[-1]} has an empty value"], *command, "")
    fails(["on the server", "console"], "fleet", "token", "--dir", "absent")


def a_name_of_two_boards_revokes_neither():
    pond, spare = start_device("pond"), start_device("spare")
    server.dunlin("device", "replace", "pond", "spare")
    for route in routes:
        for options in [], ["--invalidate-all"]:
            fails([pond.id, spare.id], "device", "revoke", "pond", *route, *options)
    same("revoked", revoked(), [])
    rig.dunlin("device", "revoke", pond.id, "--dir", server.dir)
    same("revoked", revoked(), [pond.id])


def forgotten_members_are_revoked_by_name():
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    late = [Joiner(rig, f"late-{n}") for n in range(2)]
    same("joining", [each.join(server.token) for each in late], ["ok", "ok"])
    server.stop()
    shutil.rmtree(server.dir)
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    server.start()
    for device, route in zip(late, routes):
        rig.eventually(is_refused, device, "unknown")
        rig.dunlin("device", "revoke", device.name, *route)
    for device in late:
        rig.eventually(is_refused, device, "revoked")


with Rig() as rig:
    server = Server(rig).start()
    os.environ["DUNLIN_DIR"] = str(server.dir / "gateway")
    routes = [], ["--dir", server.dir]  # through the gateway, and at the authority
    for step in [missing_values_are_refused, a_name_of_two_boards_revokes_neither,
                 forgotten_members_are_revoked_by_name]:
        step()
        print("ok:", step.__name__.replace("_", " "))
