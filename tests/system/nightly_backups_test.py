"""A gateway saves nightly backups by default, and no restore of one undoes a revocation."""
# check: medium packages=python3-cryptography
import fcntl
import json
import os
import shutil

import pytest

from tests.support.joiner import Joiner
from tests.support.rig import Client, Failure, Member, Node, expect, same

PASSWORD, NEW_PASSWORD = "a long password of hers", "some other unrelated words"


def back_up(node):
    """Presses the console's button, and returns the backup."""
    def finished():
        state = node.ask("/v1/backup")
        expect(not state["running"] and (state["saved"] or state["error"]), state)
        return state

    node.ask("/v1/backup", method="POST")
    state = node.rig.eventually(finished)
    same("the error", state["error"], "")
    return max((node.rig.folder / state["folder"]).glob("dunlin-*[0-9]"))


def older_copy(backup):
    """Makes the backup of an earlier night. The lock keeps an update of the credentials out."""
    folder = os.open(backup.parent, os.O_RDONLY)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        return shutil.copytree(backup, backup.with_name(backup.name[:-10] + "2020-01-01"))
    finally:
        os.close(folder)


def restore_gateway(rig, backup, name):
    """Restores a lone gateway in the folder `name`, and starts it."""
    rig.dunlin("server", "restore", backup, "--dir", name)
    node = Member(rig, name, rig.folder / name / "gateway.toml", rig.folder / name / "gateway")
    node.port = rig.free_port()
    rig.start_node("gateway", name, node.config, DUNLIN_HTTP__LISTEN=f"127.0.0.1:{node.port}")
    rig.eventually(node.ask, "/v1/status")
    return node


def add_token(node, name):
    return node.ask("/v1/tokens", {"name": name, "read": True, "confirm": True})["token"]


def statuses(node, *tokens):
    return [Client(node.port, {"Authorization": f"Bearer {each}"}).status_of("/v1/status") for each in tokens]


def test_a_lone_gateway_saves_a_backup_without_configuration(rig):
    home = Node(rig, "gateway", "home").start(nightly=True)
    expect(home.ask("/v1/backup")["nightly"], "nightly backups are off")
    rig.eventually(lambda: expect(home.ask("/v1/backup")["saved"], "no backup"))
    home.write("air t=21.5")
    rig.eventually(lambda: same("readings", home.sql("SELECT count(*) FROM samples WHERE stream = 'air'"), [[1]]))
    back_up(home)
    home.kill()
    home.data.rename(rig.folder / "former")
    restored = restore_gateway(rig, "former/backups", "restored")
    same("readings", restored.sql("SELECT device, t FROM air"), [["home", 21.5]])


def test_an_empty_folder_turns_the_backups_of_a_lone_gateway_off(start_node):
    expect(not start_node("gateway", "home", 'backup.folder = ""').ask("/v1/backup")["nightly"], "they are on")


@pytest.mark.parametrize("last", ["token", "user", "password"])
def test_a_crash_after_a_revocation_leaves_it_in_all_backups(rig, last):
    home = Node(rig, "gateway", "home").start(nightly=True)
    kept, stolen = add_token(home, "kept"), add_token(home, "stolen")
    for name in "ada", "former":
        home.ask("/v1/users", {"name": name, "password": PASSWORD, "role": "viewer"})
    newest = back_up(home)
    older = older_copy(newest)
    saved_at = older.stat().st_mtime_ns
    changes = {"token": ("/v1/tokens/stolen", None, "DELETE"), "user": ("/v1/users/former", None, "DELETE"),
               "password": ("/v1/users/ada", {"password": NEW_PASSWORD})}
    home.ask(*changes[last])
    home.kill()
    # Without its neighbour, the older backup has to know of the revocation by itself.
    alone = older.rename(rig.folder / "alone")
    restored = restore_gateway(rig, alone, "restored")
    same("tokens", statuses(restored, kept, stolen), [200, 401 if last == "token" else 200])
    for name, password, works in (("former", PASSWORD, last != "user"), ("ada", PASSWORD, last != "password"),
                                  ("ada", NEW_PASSWORD, last == "password")):
        same((name, password), Client(restored.port).status_of("/v1/sign-in", {"name": name, "password": password}),
             200 if works else 401)
    for file in "tokens.json", "users.json":
        same(file, (newest / "gateway" / file).read_text(), (alone / "gateway" / file).read_text())
    same("the time of the backup", alone.stat().st_mtime_ns, saved_at)


def test_a_backup_by_hand_gets_the_revocations_of_the_nightly_ones(rig):
    home = Node(rig, "gateway", "home", 'backup.folder = "nightly"').start()
    kept, stolen = add_token(home, "kept"), add_token(home, "stolen")
    back_up(home)
    home.dunlin("server", "backup", "by-hand")
    home.dunlin("token", "revoke", "stolen")
    home.kill()
    shutil.rmtree(home.data)
    home.dunlin("snapshot", "restore", "by-hand")
    same("tokens", statuses(home.start(), kept, stolen), [200, 401])


def test_a_damaged_file_and_another_gateway_spoil_no_backup(rig):
    home, other = (Node(rig, "gateway", name, 'backup.folder = "shared"') for name in ("home", "other"))
    add_token(home.start(), "kept")
    tokens = back_up(home) / "gateway/tokens.json"
    before = tokens.read_text()
    add_token(other.start(), "theirs")
    other.ask("/v1/tokens/theirs", method="DELETE")
    home.ask("/v1/users", {"name": "ada", "password": PASSWORD, "role": "viewer"})
    (home.data / "tokens.json").write_text("{")
    home.ask("/v1/users/ada", method="DELETE")
    same("the users", json.loads(tokens.with_name("users.json").read_text())["users"], [])
    same("the tokens", tokens.read_text(), before)


def revoked_in(rig, backup):
    members = json.loads(rig.dunlin("fleet", "show", "--json", "--dir", backup / "authority"))["members"]
    return sorted(each["name"] for each in members if each["revoked"])


def test_a_restored_server_keeps_revoked_devices_out(server):
    rig, code = server.rig, server.token
    kept, *stolen = devices = [Joiner(rig, name) for name in ("kept", "by-http", "by-command")]
    for each in devices:
        same(each.name, each.join(code), "ok")
    newest = back_up(server)
    older = older_copy(newest)
    rig.dunlin("server", "backup", "by-hand", "--dir", server.dir)

    # A backup that takes long holds this lock, and must not hold up a revocation.
    running = os.open(server.data, os.O_RDONLY)
    rig.callback(os.close, running)
    fcntl.flock(running, fcntl.LOCK_EX)
    server.ask("/v1/backup", method="POST")
    server.ask("/v1/members/revoke", {"node": stolen[0].id, "invalidate_all": True})
    same("revoked", [revoked_in(rig, each) for each in (older, newest)], [["by-http"]] * 2)

    # These commands do not go through the gateway.
    for command in ("device", "revoke", "by-command", "--invalidate-all"), ("fleet", "rotate"):
        rig.dunlin(*command, "--dir", server.dir / "authority")
    same("revoked", [revoked_in(rig, each) for each in (older, newest)], [["by-command", "by-http"]] * 2)
    same("the operator's key", (older / "authority/operator.key").read_text(),
         (server.dir / "authority/operator.key").read_text())
    server.stop()

    # A crash has come between the two steps that replace the authority of a backup.
    (older / "authority").rename(older / "authority.later")
    rig.dunlin("server", "restore", older, "--dir", "elsewhere")
    same("revoked", revoked_in(rig, rig.folder / "elsewhere"), ["by-command", "by-http"])

    for part in "authority", "gateway":
        shutil.rmtree(server.dir / part)
    rig.dunlin("server", "restore", "by-hand", "--dir", server.dir)
    server.start()
    rig.eventually(kept.connect, server.broker_port).close()
    for each in stolen:
        with pytest.raises(Failure):
            each.connect(server.broker_port)
    same("the join token", Joiner(rig, "late").join(code), "token_unknown")


def test_a_restore_keeps_the_readings_of_a_gateway_whose_key_is_revoked(server):
    def start_with_a_new_key():
        said = rig.run("dunlin", "server", "--dir", server.dir, "--host", "127.0.0.1").stderr
        expect("--admit-gateway" in said, said)
        server.start("--admit-gateway", said.split()[-1])

    rig = server.rig
    server.write("air t=21.5")
    rig.eventually(lambda: expect(server.sql("SELECT 1 FROM samples WHERE stream = 'air'"), "no reading"))
    backup = back_up(server)
    server.stop()
    shutil.rmtree(server.data)
    start_with_a_new_key()
    rig.eventually(lambda: same("revoked", revoked_in(rig, backup), ["server"]))
    server.stop()
    for part in "authority", "gateway":
        shutil.rmtree(server.dir / part)
    rig.dunlin("server", "restore", backup, "--dir", server.dir)
    start_with_a_new_key()
    same("readings", server.sql("SELECT t FROM air"), [[21.5]])
