"""Copies, moves and restores the cards of a server's devices, and counts each reading."""
# check: long
import itertools
import shutil

from tests.support.rig import Node, expect, same


def card(rig, folder, source=None, settings=""):
    device = Node(rig, "agent", folder)
    device.config.write_text(f'node.data_dir = "{device.data}"\n{settings}\n[tables]\n')
    if source:
        shutil.copytree(source.data, device.data, ignore=shutil.ignore_patterns("*.sock"))
    return device


def boot(device, serial, offline=False):
    device.kill()
    away = {"DUNLIN_BROKER__URL": f"mqtts://127.0.0.1:{device.rig.free_port()}"} if offline else {}
    return device.start(DUNLIN_BOARD_SERIAL=serial, **away)


class Tally:
    """Knows the readings that the server must have."""

    def __init__(self, server):
        self.rig, self.server, self.numbers, self.wanted = server.rig, server, itertools.count(), []

    def record(self, device, name):
        """Takes a reading that must arrive under `name`, and adds 1 to the counter."""
        n = next(self.numbers)
        device.write(f"air n={n}i")
        self.rig.eventually(device.sql, "UPDATE totals SET n = n + 1")
        if name:
            self.wanted.append([n, name])

    def expect_all(self, step):
        self.rig.eventually(lambda: same(step, self.server.sql("SELECT n, device FROM air ORDER BY n"), self.wanted))
        self.rig.eventually(lambda: same(step, self.server.sql("SELECT n FROM totals"), [[len(self.wanted)]]))


def approve(server, device, *options):
    rig = server.rig
    expect(device.problems("device_copied"), "the copy does not say that it waits")
    rig.eventually(server.dunlin, "device", "approve", device.id, *options)
    rig.eventually(lambda: expect(not (device.data / "original.key").exists(), "the key stays"))
    rig.eventually(lambda: same("the wait", device.problems("device_copied"), []))


def test_each_reading_counts_once_through_copies_and_moves(rig, server, monkeypatch):
    tally = Tally(server)
    server.sql("CREATE TABLE totals(id INTEGER PRIMARY KEY, n INTEGER COUNTER)")
    server.sql("INSERT INTO totals VALUES(1, 0)")
    barn = boot(card(rig, "barn"), "A", offline=True)
    barn.kill()
    early = card(rig, "early", barn)
    rig.dunlin("join", server.token, "--data-dir", barn.data, "--name", "barn")
    boot(barn, "A")
    rig.eventually(lambda: same("the counter", barn.sql("SELECT n FROM totals"), [[0]]))
    tally.record(barn, "barn")
    tally.expect_all("the original")

    first = barn.id
    tally.record(boot(barn, "desk"), None)
    same("the node", boot(barn, "A").id, first)
    expect(barn.problems("former_key"), "the status hides the reading from the desk")
    rig.eventually(lambda: same("the counter", barn.sql("SELECT n FROM totals"), [[1]]))
    tally.record(barn, "barn")
    tally.expect_all("a card goes back into its first board")

    tally.record(boot(barn, "A", offline=True), "barn")
    barn.kill()
    image = card(rig, "image", barn)
    house = boot(card(rig, "house", image, 'node.name = "house"'), "B")
    tally.record(house, "house")
    tally.record(boot(barn, "A"), "barn")
    approve(server, house, "--new")
    tally.record(house, "house")
    tally.expect_all("a new device")

    for _ in range(3):
        tally.record(boot(barn, "A", offline=True), "barn")
    tally.record(boot(barn, "C"), "barn")
    approve(server, barn, "--replacement", "--yes")
    tally.record(barn, "barn")
    tally.expect_all("a replacement")

    barn.kill()
    barn = boot(card(rig, "restored", image), "C")
    tally.record(barn, "barn")
    approve(server, barn, "--replacement", "--yes")
    tally.expect_all("an old image on the replacement")

    tally.record(boot(house, "B", offline=True), "house")
    house.kill()
    for name, device in ("shed", card(rig, "shed", house)), ("early", early):
        monkeypatch.setenv("DUNLIN_BOARD_SERIAL", name)
        rig.dunlin("join", server.token, "--data-dir", device.data, "--name", name)
        boot(device, name)
        rig.eventually(lambda: expect(device.sql("SELECT n FROM totals"), "no counter"))
        tally.record(device, name)
    tally.expect_all("a token for the copy of a copy, and for a card that had not joined")

    # An image keeps such a bundle on its boot partition.
    bundle = rig.folder / "device.bundle"
    bundle.touch(0o600)
    bundle.write_text("".join((house.data / each).read_text()
                              for each in ("board", "node.crt", "fleet.crt", "node.key")))
    pond = card(rig, "pond", settings=f'node.bundle = "{bundle}"\nnode.name = "pond"')
    waiting = boot(pond, "D").id
    same("the node", boot(pond, "D").id, waiting)
    expect(waiting != house.id and pond.problems("device_copied"), "the bundle made a clone")
    bundle.unlink()
    rig.dunlin("device", "add", "pond", "--dir", server.dir / "authority", "--out", bundle)
    boot(pond, "D")
    rig.eventually(lambda: expect(pond.sql("SELECT n FROM totals"), "no counter"))
    tally.record(pond, "pond")
    tally.expect_all("a copied bundle, and a new one")
    for code in "cloned", "forked":
        same(code, server.problems(code), [])

    def warns(device):
        return "cannot deliver" in str(device.problems("former_key"))

    expect(not warns(server), "a copy without a conflict warns")
    tally.record(boot(pond, "D", offline=True), None)
    pond.kill()
    lake = card(rig, "lake", pond)
    rig.dunlin("device", "revoke", "pond", "--dir", server.dir / "authority")
    approve(server, boot(lake, "E"), "--new", "--yes")
    rig.eventually(lambda: expect(warns(lake) and warns(server), "the revocation hides a reading"))
    tally.expect_all("unsent entries beyond a revocation")
