"""Checks that the commands for members act on what their user means, or refuse."""
# check: long packages=python3-cryptography
import json
import shutil

import pytest

from tests.support.joiner import Joiner
from tests.support.rig import Failure, Node, Server, expect, same


@pytest.fixture(scope="module")
def server(module_rig):
    return Server(module_rig).start()


@pytest.fixture(autouse=True)
def commands_ask_the_gateway(server, monkeypatch):
    monkeypatch.setenv("DUNLIN_DIR", str(server.data))


def routes(server):
    """Returns the options that send a command through the gateway, and to the authority."""
    return [], ["--dir", server.dir]


def fails(rig, words, *arguments):
    done = rig.run("dunlin", *arguments)
    expect(done.returncode != 0 and all(each in done.stderr for each in words),
           f"{arguments}: {done.stdout}{done.stderr}")


def revoked(server):
    fleet = json.loads(server.rig.dunlin("fleet", "show", "--json", "--dir", server.dir))
    return [each["node"] for each in fleet["members"] if each["revoked"]]


def start_device(server, name):
    rig = server.rig
    token = rig.dunlin("fleet", "token", name, "--dir", server.dir)
    rig.dunlin("join", token, "--data-dir", name)
    node = Node(rig, "agent", name)
    node.config.write_text(f'node.data_dir = "{node.data}"\nhttp.listen = "127.0.0.1:0"\n')
    node.start().write("air n=1i")
    rig.eventually(lambda: expect(server.sql(f"SELECT 1 FROM air WHERE device = '{name}'"), name))
    return node


def is_refused(server, device, reason):
    try:
        device.connect(server.broker_port).close()
    except Failure:
        pass
    same(device.name, [each["reason"] for each in server.ask("/v1/refusals")["refusals"]
                       if each["node"] == device.id], [reason])


def test_missing_values_are_refused(server):
    for command in (["fleet", "token", "--dir", server.dir, "--revoke"], ["server", "--dir"],
                    ["join", "token", "--dir"], ["command", "run", "flush", "--label"]):
        fails(server.rig, [f"{command[-1]} has an empty value"], *command, "")
    fails(server.rig, ["on the server", "console"], "fleet", "token", "--dir", "absent")


def test_a_name_of_two_boards_revokes_neither(server):
    pond, spare = start_device(server, "pond"), start_device(server, "spare")
    server.dunlin("device", "replace", "pond", "spare")
    for route in routes(server):
        for options in [], ["--invalidate-all"]:
            fails(server.rig, [pond.id, spare.id], "device", "revoke", "pond", *route, *options)
    same("revoked", revoked(server), [])
    server.rig.dunlin("device", "revoke", pond.id, "--dir", server.dir)
    same("revoked", revoked(server), [pond.id])


def test_forgotten_members_are_revoked_by_name(server):
    rig = server.rig
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    late = [Joiner(rig, f"late-{n}") for n in range(2)]
    same("joining", [each.join(server.token) for each in late], ["ok", "ok"])
    server.stop()
    shutil.rmtree(server.dir)
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    server.start()
    for device, route in zip(late, routes(server)):
        rig.eventually(is_refused, server, device, "unknown")
        rig.dunlin("device", "revoke", device.name, *route)
    for device in late:
        rig.eventually(is_refused, server, device, "revoked")
