"""Copies and moves the cards of real agents, and decides on them at a real server."""
# check: long
import shutil

import pytest

from tests.support.rig import Node, Server, expect, same


@pytest.fixture(scope="module")
def server(module_rig):
    return Server(module_rig).start()


def board(rig, folder):
    device = Node(rig, "agent", folder)
    device.config.write_text(f'node.data_dir = "{device.data}"\n')
    return device


def boot(device, serial=None):
    return device.start(DUNLIN_BOARD_SERIAL=f"board-{serial or device.name}")


def shut_down(device):
    process = device.rig.running.pop(device.name)
    process.terminate()
    process.wait()


def join(server, name):
    server.rig.dunlin("join", server.token, "--data-dir", name, "--name", name)
    device = boot(board(server.rig, name))
    device.write("air n=1i")
    expect_readings(server, name, [1])
    shut_down(device)
    return device


def copy_card(device, folder):
    shutil.copytree(device.data, device.rig.folder / folder, ignore=shutil.ignore_patterns("*.sock"))
    return board(device.rig, folder)


def record_offline(server, device, numbers):
    server.stop()
    for n in numbers:  # a segment for each
        boot(device).write(f"air n={n}i\nsoil n={n}i")
        shut_down(device)
    server.start()


def expect_readings(server, name, wanted, stream="air"):
    query = f"SELECT n FROM {stream} WHERE device = '{name}' ORDER BY n"
    server.rig.eventually(lambda: same(query, server.sql(query), [[n] for n in wanted]))


def listed(server):
    return {each["node"]: each for each in server.ask("/v1/refusals")["refusals"]}


def waiting(server, device):
    server.rig.eventually(lambda: expect(device.id in listed(server), f"{device.name} is not listed"))
    return listed(server)[device.id]


def expect_warning(server, words, *arguments):
    done = server.rig.run("dunlin", "device", "approve", *arguments, "--config", server.config)
    expect(done.returncode != 0 and words in done.stderr, done)


def test_a_copy_becomes_a_new_device(server):
    pond = join(server, "pond")
    lake = boot(copy_card(pond, "lake"))
    lake.write("air n=7i")
    boot(pond).write("air n=2i")
    expect_readings(server, "pond", [1, 2])
    same("the refusal", [waiting(server, lake)[key] for key in ("reason", "serial", "original")],
         ["copied", "board-lake", {"node": pond.id, "name": "pond", "revoked": False}])
    server.rig.eventually(lambda: expect(lake.id in str(server.problems("device_copied")), "no problem"))
    expect_warning(server, "pond is online", "pond", "--replacement")
    expect_warning(server, "is taken", "pond", "--new", "--name", "Pond")
    server.dunlin("device", "approve", "pond", "--new", "--name", "lake")
    expect_readings(server, "lake", [7])
    pond.write("air n=3i")
    expect_readings(server, "pond", [1, 2, 3])
    same("problems", server.problems("device_copied"), [])
    server.rig.eventually(lambda: expect("copied from pond" in str(server.ask("/v1/timeline")), "no event"))
    for each in pond, lake:
        shut_down(each)
    # The card of lake breaks, and gets the image of pond again.
    again = boot(copy_card(pond, "again"), "lake")
    again.write("air n=8i")
    same("the board", waiting(server, again)["board_of"], {"node": lake.id, "name": "lake"})
    expect_warning(server, "in the board of lake", "pond", "--replacement")
    server.dunlin("device", "approve", "lake", "--replacement")
    expect_readings(server, "lake", [7, 8])
    boot(pond).write("air n=4i")
    expect_readings(server, "pond", [1, 2, 3, 4])
    for each in pond, again:
        each.kill()


def test_a_moved_card_loses_nothing(server):
    barn = join(server, "barn")
    record_offline(server, barn, [2, 3])
    spare = boot(copy_card(barn, "spare"))
    spare.write("air n=4i")
    waiting(server, spare)
    shut_down(spare)
    server.dunlin("device", "approve", "barn", "--replacement")
    server.stop()
    server.start()
    server.rig.eventually(lambda: expect(Node.knows(server, barn)["revoked"], "not revoked"))
    boot(spare)
    expect_readings(server, "barn", [1, 2, 3, 4])
    expect_readings(server, "barn", [2, 3], "soil")
    same("one device", server.sql("SELECT DISTINCT node FROM air WHERE device = 'barn'"), [[spare.id]])
    # The spare board dies too, and the first card serves as a backup.
    shut_down(spare)
    third = boot(copy_card(barn, "third"))
    third.write("air n=5i")
    expect(waiting(server, third)["original"]["revoked"], "not marked")
    expect_warning(server, "may be stolen", third.id, "--new")
    server.dunlin("device", "approve", third.id, "--replacement", "--yes")
    expect_readings(server, "barn", [1, 2, 3, 4, 5])
    server.rig.eventually(lambda: expect(Node.knows(server, spare)["revoked"], "not revoked"))
    same("problems", server.problems("revocation_incomplete"), [])
    third.kill()


def test_the_token_of_a_replacement_keeps_them_too(server):
    shed = join(server, "shed")
    record_offline(server, shed, [2, 3])
    token = server.ask("/v1/members/replace", {"node": shed.id})["token"]
    moved = boot(copy_card(shed, "moved"))
    shut_down(moved)
    server.rig.dunlin("join", token, "--data-dir", moved.data)
    boot(moved).write("air n=4i")
    expect_readings(server, "shed", [1, 2, 3, 4])
    moved.kill()


def test_the_card_follows_its_older_image(server):
    mill = join(server, "mill")
    image = copy_card(mill, "image")
    record_offline(server, mill, [2])
    for device, n, wanted in (image, 3, [1, 3]), (mill, 4, [1, 2, 3, 4]):
        boot(device, "new-mill").write(f"air n={n}i")
        waiting(server, device)
        server.dunlin("device", "approve", device.id, "--replacement", "--yes")
        expect_readings(server, "mill", wanted)
        shut_down(device)


def test_a_waiting_card_returns_to_its_board(server):
    silo = join(server, "silo")
    boot(silo, "second").write("air n=2i")
    approved = waiting(server, silo)["node"]
    shut_down(silo)
    server.dunlin("device", "approve", approved, "--replacement")
    for serial in "fourth", "silo":
        expect(boot(silo, serial).id != approved, "two boards share a key")
        shut_down(silo)
    boot(silo, "second").write("air n=3i")
    expect_readings(server, "silo", [1, 2, 3])
    same("keys", [each.name for each in silo.data.glob("left-*")], [])
    silo.kill()


def revoke(server, name):
    server.rig.dunlin("device", "revoke", name, "--dir", server.dir / "authority")


def test_a_revocation_cuts_off_unsent_readings(server):
    dam = join(server, "dam")
    record_offline(server, dam, [2])
    waiting(server, boot(dam, "weir"))
    shut_down(dam)
    server.dunlin("device", "approve", "dam", "--new", "--name", "weir")
    revoke(server, "dam")
    for each in boot(dam, "weir"), server:
        server.rig.eventually(lambda: expect("cannot deliver" in str(each.problems("former_key")), "silent"))
    same("the card", dam.sql("SELECT n FROM soil"), [[2]])
    dam.kill()


def test_an_approval_is_revoked_before_its_use(server):
    hut = boot(join(server, "hut"), "cabin")
    waiting(server, hut)
    shut_down(hut)
    server.dunlin("device", "approve", "hut", "--replacement")
    revoke(server, "hut")
    boot(hut, "cabin")
    server.rig.eventually(lambda: expect("was revoked" in str(hut.ask("/v1/status")), "it does not know"))
    hut.kill()


def test_a_dismissed_copy_stays_away(server):
    thief = boot(copy_card(join(server, "well"), "thief"))
    waiting(server, thief)
    shut_down(thief)
    server.dunlin("device", "approve", "well", "--dismiss")
    server.stop()
    server.start()
    boot(thief)
    server.rig.eventually(lambda: expect("dismissed" in str(thief.ask("/v1/status")), "it does not know"))
    expect(thief.id not in listed(server), "listed again")


def test_two_devices_share_a_name(rig):
    port = rig.free_port()
    (rig.folder / "open.conf").write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\n")
    rig.start_broker("open.conf", port)
    broker = f'broker.url = "mqtt://127.0.0.1:{port}"\n'
    gate = Node(rig, "gateway", "gate", broker).start()
    twins = [Node(rig, "agent", each, broker).start(DUNLIN_NODE__NAME="twin") for each in "ab"]
    rig.eventually(lambda: expect(twins[0].id in str(gate.problems("name_shared")), "no warning"))
    shut_down(twins[0])
    twins[0].start()
    rig.eventually(lambda: same("the name", gate.knows(twins[0])["name"], "a"))
    rig.eventually(lambda: same("problems", gate.problems("name_shared"), []))
