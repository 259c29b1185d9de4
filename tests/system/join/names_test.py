"""Renames the devices of a real server, and then joins, replaces and revokes by name."""
# check: long
import contextlib
import json
import sqlite3

from tests.support.rig import Node, expect, same


def join(server, folder, token, *options):
    rig = server.rig
    rig.dunlin("join", token, "--data-dir", folder, *options)
    device = Node(rig, "agent", folder)
    device.config.write_text(f'node.data_dir = "{device.data}"\n')
    device.start(DUNLIN_BOARD_SERIAL=folder).write(f'air n=1i,board="{folder}"')
    # A replaced board's readings have the successor's id, so the id does not show an arrival.
    count = f"SELECT count(*) > 0 FROM air WHERE board = '{folder}'"
    rig.eventually(lambda: same(count, server.sql(count), [[1]]))
    return device


def at_authority(server, *words):
    return server.rig.dunlin(*words, "--dir", server.dir / "authority")


def members(server):
    listed = json.loads(at_authority(server, "fleet", "show", "--json"))["members"]
    return {each["node"]: (each["name"], each["revoked"]) for each in listed}


def archived(server):
    return "".join(each.read_text() for each in (server.data / "sinks").rglob("stream_air/*.csv"))


def names_stay_reserved(server):
    for name in "pond", "POND", "pi":
        done = server.rig.run("dunlin", "join", server.token, "--data-dir", f"late-{name}", "--name", name)
        expect(done.returncode != 0 and f"the name {name}" in done.stderr, done.stderr)


def a_sink_that_selects_the_former_name_gets_the_new_one(server, pi, lake):
    def delivers():
        pi.write("air n=2i")
        expect("pond" in archived(server), archived(server))
    server.rig.eventually(delivers)
    expect(lake.id not in archived(server), archived(server))


def a_replacement_continues_the_new_name(server, pi):
    pi.kill()
    made = server.ask("/v1/members/replace", {"node": pi.id})
    same("the name", made["name"], "pond")
    pi.id = join(server, "spare", made["token"]).id
    same("devices", server.sql("SELECT DISTINCT device FROM air ORDER BY 1"), [["lake"], ["pond"]])
    server.rig.eventually(lambda: same("the successor", members(server)[pi.id], ("pond", False)))


def the_authority_revokes_by_the_shown_name(server, pi, lake):
    at_authority(server, "device", "revoke", "pond")
    same("members", [members(server)[each.id] for each in (pi, lake)], [("pond", True), ("lake", False)])


def a_token_passes_the_name_of_a_revoked_device_on(server):
    done = server.rig.run("dunlin", "join", server.token, "--data-dir", "stranger", "--name", "pond")
    expect("is taken" in done.stderr, done.stderr)
    join(server, "third", at_authority(server, "fleet", "token", "pond"))
    server.dunlin("device", "replace", "pond", "pond")
    same("devices", server.sql("SELECT DISTINCT device FROM air ORDER BY 1"), [["lake"], ["pond"]])


def an_authority_without_the_names_asks_the_gateway(server, lake):
    server.dunlin("device", "rename", "lake", "sea")
    server.rig.eventually(lambda: same("lake", members(server)[lake.id], ("sea", False)))
    with contextlib.closing(sqlite3.connect(server.dir / "authority" / "members.db")) as db, db:
        db.execute("DELETE FROM names")
    at_authority(server, "device", "revoke", "sea")
    same("lake", members(server)[lake.id], ("lake", True))


def test_a_renamed_device_is_known_by_its_new_name(server):
    server.stop()
    with server.config.open("a") as config:
        config.write('[[sink]]\nname = "archive"\ntype = "files"\ncompression = "none"\n'
                     'devices = ["pi"]\n')
    server.start()
    pi, lake = (join(server, each, server.token, "--name", each) for each in ("pi", "lake"))
    server.dunlin("device", "rename", "pi", "pond")
    names_stay_reserved(server)
    a_sink_that_selects_the_former_name_gets_the_new_one(server, pi, lake)
    a_replacement_continues_the_new_name(server, pi)
    the_authority_revokes_by_the_shown_name(server, pi, lake)
    a_token_passes_the_name_of_a_revoked_device_on(server)
    an_authority_without_the_names_asks_the_gateway(server, lake)
