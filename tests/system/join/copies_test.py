#!/usr/bin/python3 -Bu
"""Copies, moves and restores the cards of a server's devices, and counts each reading."""
import itertools
import os
import shutil
import sys
from pathlib import Path

from tests.support.rig import Node, Rig, Server, expect, same

numbers, wanted = itertools.count(), []


def card(folder, source=None, settings=""):
    device = Node(rig, "agent", folder)
    device.config.write_text(f'node.data_dir = "{device.data}"\n{settings}\n[tables]\n')
    if source:
        shutil.copytree(source.data, device.data, ignore=shutil.ignore_patterns("*.sock"))
    return device


def boot(device, serial, offline=False):
    device.kill()
    away = {"DUNLIN_BROKER__URL": f"mqtts://127.0.0.1:{rig.free_port()}"} if offline else {}
    return device.start(DUNLIN_BOARD_SERIAL=serial, **away)


def record(device, name):
    """Takes a reading that must arrive under `name`, and adds 1 to the counter."""
    n = next(numbers)
    device.write(f"air n={n}i")
    rig.eventually(device.sql, "UPDATE totals SET n = n + 1")
    if name:
        wanted.append([n, name])


def expect_all(step):
    rig.eventually(lambda: same(step, server.sql("SELECT n, device FROM air ORDER BY n"), wanted))
    rig.eventually(lambda: same(step, server.sql("SELECT n FROM totals"), [[len(wanted)]]))
    print("ok", step)


def approve(device, *options):
    expect(device.problems("device_copied"), "the copy does not say that it waits")
    rig.eventually(server.dunlin, "device", "approve", device.id, *options)
    rig.eventually(lambda: expect(not (device.data / "original.key").exists(), "the key stays"))
    rig.eventually(lambda: same("the wait", device.problems("device_copied"), []))


with Rig() as rig:
    server = Server(rig).start()
    server.sql("CREATE TABLE totals(id INTEGER PRIMARY KEY, n INTEGER COUNTER)")
    server.sql("INSERT INTO totals VALUES(1, 0)")
    barn = boot(card("barn"), "A", offline=True)
    barn.kill()
    early = card("early", barn)
    rig.dunlin("join", server.token, "--data-dir", barn.data, "--name", "barn")
    boot(barn, "A")
    rig.eventually(lambda: same("the counter", barn.sql("SELECT n FROM totals"), [[0]]))
    record(barn, "barn")
    expect_all("the original")

    first = barn.id
    record(boot(barn, "desk"), None)
    same("the node", boot(barn, "A").id, first)
    expect(barn.problems("former_key"), "the status hides the reading from the desk")
    rig.eventually(lambda: same("the counter", barn.sql("SELECT n FROM totals"), [[1]]))
    record(barn, "barn")
    expect_all("a card goes back into its first board")

    record(boot(barn, "A", offline=True), "barn")
    barn.kill()
    image = card("image", barn)
    house = boot(card("house", image, 'node.name = "house"'), "B")
    record(house, "house")
    record(boot(barn, "A"), "barn")
    approve(house, "--new")
    record(house, "house")
    expect_all("a new device")

    for _ in range(3):
        record(boot(barn, "A", offline=True), "barn")
    record(boot(barn, "C"), "barn")
    approve(barn, "--replacement", "--yes")
    record(barn, "barn")
    expect_all("a replacement")

    barn.kill()
    barn = boot(card("restored", image), "C")
    record(barn, "barn")
    approve(barn, "--replacement", "--yes")
    expect_all("an old image on the replacement")

    record(boot(house, "B", offline=True), "house")
    house.kill()
    for name, device in ("shed", card("shed", house)), ("early", early):
        os.environ["DUNLIN_BOARD_SERIAL"] = name
        rig.dunlin("join", server.token, "--data-dir", device.data, "--name", name)
        boot(device, name)
        rig.eventually(lambda: expect(device.sql("SELECT n FROM totals"), "no counter"))
        record(device, name)
    expect_all("a token for the copy of a copy, and for a card that had not joined")

    # An image keeps such a bundle on its boot partition.
    bundle = rig.folder / "device.bundle"
    bundle.touch(0o600)
    bundle.write_text("".join((house.data / each).read_text()
                              for each in ("board", "node.crt", "fleet.crt", "node.key")))
    pond = card("pond", settings=f'node.bundle = "{bundle}"\nnode.name = "pond"')
    waiting = boot(pond, "D").id
    same("the node", boot(pond, "D").id, waiting)
    expect(waiting != house.id and pond.problems("device_copied"), "the bundle made a clone")
    bundle.unlink()
    rig.dunlin("device", "add", "pond", "--dir", server.dir / "authority", "--out", bundle)
    boot(pond, "D")
    rig.eventually(lambda: expect(pond.sql("SELECT n FROM totals"), "no counter"))
    record(pond, "pond")
    expect_all("a copied bundle, and a new one")
    for code in "cloned", "forked":
        same(code, server.problems(code), [])

    def warns(device):
        return "cannot deliver" in str(device.problems("former_key"))

    expect(not warns(server), "a copy without a conflict warns")
    record(boot(pond, "D", offline=True), None)
    pond.kill()
    lake = card("lake", pond)
    rig.dunlin("device", "revoke", "pond", "--dir", server.dir / "authority")
    approve(boot(lake, "E"), "--new", "--yes")
    rig.eventually(lambda: expect(warns(lake) and warns(server), "the revocation hides a reading"))
    expect_all("unsent entries beyond a revocation")
