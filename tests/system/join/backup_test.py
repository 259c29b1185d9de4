"""Makes the one backup in all three ways, and restores homes and servers from it."""
# check: long root
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.rig import BIN, Client, Member, Node, Server, expect, same

ADA = {"name": "ada", "password": "a long password of hers"}
GATEWAY_USER = 7380
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives the gateway its own user")


@pytest.fixture(scope="module")
def server(module_rig):
    return Server(module_rig).start()


def finished(node):
    def check():
        state = node.ask("/v1/backup")
        expect(not state["running"] and (state["saved"] or state["error"]), state)
        return state
    return node.rig.eventually(check)


def press_button(node):
    node.ask("/v1/backup", method="POST")
    return finished(node)


def only_backup(state):
    same("the error", state["error"], "")
    found = [each for each in Path(state["folder"]).glob("dunlin-*") if (each / "gateway").exists()]
    same("the number of backups", len(found), 1)
    return found[0]


def files_in(folder):
    return {str(each.relative_to(folder)) for each in folder.rglob("*") if ".db-" not in each.name}


def start_restored(rig, name):
    node = Member(rig, name, rig.folder / name / "gateway.toml", rig.folder / name / "gateway")
    rig.start_node("gateway", name, node.config, DUNLIN_HTTP__LISTEN="127.0.0.1:0")
    rig.eventually(node.ask, "/v1/status")
    return node


def test_a_restored_home_records_with_its_passwords(rig):
    def records(node, value):
        for stream in "attic", "cellar":
            subprocess.run(["mosquitto_pub", "-p", str(port), "-u", "home", "-P", "tides", "-t", stream,
                            "-m", json.dumps({"t": value})], check=True)
            expect(node.sql(f"SELECT 1 FROM {stream} WHERE t = {value}"), f"{stream} lacks {value}")

    port = rig.free_port()
    subprocess.run(["mosquitto_passwd", "-b", "-c", rig.folder / "users", "home", "tides"], check=True)
    (rig.folder / "mqtt.conf").write_text(f"listener {port} 127.0.0.1\npassword_file users\nuser root\n")
    rig.start_broker("mqtt.conf", port)
    login = {"type": "mqtt", "url": f"mqtt://127.0.0.1:{port}", "username": "home"}
    (rig.folder / "mqtt.password").write_text("tides\n")
    (rig.folder / "mqtt.password").chmod(0o600)
    (rig.folder / "home.d").mkdir()
    (rig.folder / "home.d/attic.toml").write_text("[[input]]\n" + "".join(
        f"{key} = {json.dumps(value)}\n" for key, value in
        {**login, "topics": ["attic"], "stream": "attic", "password_file": "mqtt.password"}.items()))
    home = Node(rig, "gateway", "home", 'backup.folder = "nightly"').start()
    nightly = finished(home)
    home.ask("/v1/inputs", {"scope": f"device:{home.id}", "name": "cellar", "input": {
        **login, "topics": ["cellar"], "stream": "cellar", "password": "tides"}})
    rig.eventually(records, home, 1)
    same("a stranger's button", Client(home.port).status_of("/v1/backup", method="POST"), 403)
    home.ask("/v1/users", {**ADA, "role": "administrator", "confirm": True})
    saved = only_backup(press_button(home))
    same("the folder", str(saved.parent), nightly["folder"])
    home.dunlin("server", "backup", "by-hand")
    same("the files", files_in(rig.folder / "by-hand"), files_in(saved))
    expect(not (saved / "users").exists(), "the backup has a file that no setting names")

    home.kill()
    shutil.rmtree(home.data)
    (rig.folder / "mqtt.password").unlink()
    # Without that line, the name was that of the old machine.
    (saved / "gateway.toml").write_text((saved / "gateway.toml").read_text().replace('node.name = "home"', ""))
    foreign = saved.with_name("dunlin-00000000-2020-01-01")
    foreign.mkdir()
    said = rig.run("dunlin", "server", "restore", saved.parent, "--dir", "new-home").stderr
    expect(saved.name in said and foreign.name in said, said)
    foreign.rmdir()
    said = rig.dunlin("server", "restore", saved.parent, "--dir", "new-home")
    expect("dunlin-gateway run --config" in said, said)
    home = start_restored(rig, "new-home")
    same("the old readings", home.sql("SELECT DISTINCT device, t FROM cellar"), [["home", 1]])
    rig.eventually(records, home, 2)
    home.ask("/v1/sign-in", ADA)
    same("problems", home.ask("/v1/status")["problems"], [])


def test_an_empty_folder_turns_a_servers_nightly_backups_off(rig):
    server = Server(rig)
    server.dir.mkdir()
    server.config.write_text('node.data_dir = "gateway"\nbackup.folder = ""\n')
    expect("backup in" not in server.start().said and not server.ask("/v1/backup")["nightly"], server.said)


def reconfigure(server, folder):
    server.stop()
    (server.dir / "gateway.d/backup.toml").write_text(f'backup.folder = "{folder}"\n')
    (server.dir / "gateway.d/backup.toml").chmod(0o644)
    return finished(server.start())


def as_gateway(*command):
    return subprocess.run(["setpriv", f"--reuid={GATEWAY_USER}", f"--regid={GATEWAY_USER}",
                           "--clear-groups", *command], capture_output=True).returncode == 0


def test_a_server_makes_backups_without_configuration(server):
    nightly = finished(server)
    expect(nightly["nightly"] and f"a backup in {only_backup(nightly).parent}." in server.said, server.said)
    saved = only_backup(press_button(server))
    server.rig.dunlin("server", "backup", "whole", "--dir", server.dir)
    same("the files", files_in(server.rig.folder / "whole"), files_in(saved))
    expect((saved / "authority/authority.key").exists(), "the authority is missing")


@needs_root
def test_a_folder_in_the_data_directory_moves_out_of_the_gateways_reach(server):
    saved = only_backup(reconfigure(server, server.data / "backups"))
    same("the folder", saved.parent, server.dir / "backups")
    expect(not as_gateway("ls", saved), "the gateway can read the backup")


@needs_root
def test_the_gateway_steers_nothing_in_a_folder_that_it_could_write(server):
    rig = server.rig
    shared, victim = rig.folder / "shared", rig.folder / "victim"
    for each in shared, victim:
        each.mkdir()
    (victim / "precious").touch()
    os.chown(shared, GATEWAY_USER, GATEWAY_USER)
    saved = only_backup(reconfigure(server, shared))
    prefix = saved.name[:-10]
    older = shared / f"{prefix}2020-01-01"
    shutil.copytree(saved, older)
    expect(not as_gateway("mv", saved, shared / "mine") and not as_gateway("ls", saved), "in reach")
    for name in "unfinished", "old", "2019-01-01":
        expect(as_gateway("ln", "-s", victim, shared / (prefix + name)), "set-up")
    expect(as_gateway("mkdir", *(shared / f"{prefix}2021-01-1{n}" for n in range(9))), "set-up")
    same("the error", press_button(server)["error"], "")
    same("the link's target", files_in(victim), {"precious"})
    expect(older.exists(), "the gateway has pushed a backup out")

    expect(as_gateway("mkdir", shared / "inner"), "set-up")
    said = rig.run("dunlin", "server", "backup", shared / "inner", "--dir", server.dir).stderr
    expect("choose another folder" in said, said)
    state = reconfigure(server, shared / "inner/nightly")
    same("the folder", state["folder"], str(server.dir / "backups"))
    expect(server.problems("backup_failed") and not files_in(shared / "inner"), state)


def test_gateways_from_one_image_keep_their_backups_apart(server):
    rig = server.rig
    clone = Member(rig, "clone", rig.folder / "clone.toml", rig.folder / "clone")
    clone.config.write_text('node.data_dir = "clone"\nbackup.folder = "mounted"\n')
    for name in ("north", "south"):
        token = rig.dunlin("fleet", "token", name, "--role", "gateway", "--dir", server.dir)
        rig.dunlin("join", token, "--data-dir", clone.data)
        rig.start_node("gateway", "clone", clone.config, DUNLIN_HTTP__LISTEN="127.0.0.1:0")
        same("the error", finished(clone)["error"], "")
        clone.stop()
        shutil.rmtree(clone.data)
    same("the number of backups", len(list(rig.folder.glob("mounted/dunlin-*"))), 2)


def test_a_further_server_travels_as_an_archive(rig):
    server = Server(rig).start()  # this test takes it apart
    rig.dunlin("server", "backup", "whole", "--dir", server.dir)
    server.stop()
    for each in (server.dir / "authority").iterdir():
        if each.name not in ("authority.crt", "server", "broker"):
            each.unlink()
    subprocess.run(["bash", "-eo", "pipefail", "-c",
                    '"$0" server backup - --dir "$1" | "$0" server restore - --dir "$2" >/dev/null',
                    BIN / "dunlin", server.dir, rig.folder / "further"], check=True)
    same("the files", files_in(rig.folder / "further/authority"),
         {each for each in files_in(server.dir / "authority") if not each.endswith(".pid")})
    shutil.rmtree(rig.folder / "whole/authority")
    said = rig.run("dunlin", "server", "restore", "whole", "--dir", "half").stderr
    expect("no complete backup" in said, said)
