"""Restores an old backup of a server, while a second gateway remembers what came later."""
# check: long root packages=python3-cryptography
import json
import os
import shutil
import subprocess

import pytest

from tests.support.joiner import Joiner
from tests.support.rig import Failure, Node, expect, same

ADA = {"name": "ada", "password": "a long password of hers"}


def start_node(rig, role, name, token):
    rig.dunlin("join", token, "--data-dir", name, "--name", name)
    node = Node(rig, role, name)
    node.config.write_text(f'node.data_dir = "{node.data}"\nhttp.listen = "127.0.0.1:0"\n')
    return node.start()


def at_authority(server, *arguments):
    return server.rig.dunlin(*arguments, "--dir", server.dir / "authority")


def fails(rig, words, *arguments):
    done = rig.run("dunlin", *arguments)
    expect(done.returncode != 0 and words in done.stderr, f"{arguments}: {done.stderr}")


def joined(server, name, token=None):
    device = Joiner(server.rig, name)
    same(name, device.join(token or server.token), "ok")
    return device


def is_refused(server, device, reason):
    try:
        device.connect(server.broker_port).close()
    except Failure:
        pass
    same(device.name, [each["reason"] for each in server.ask("/v1/refusals")["refusals"]
                       if each["node"] == device.id], [reason])


def both_show(server, second, *names):
    for each in server, second:
        server.rig.eventually(lambda: same(each.name, each.sql("SELECT device FROM air ORDER BY 1"),
                                           [[name] for name in names]))


def a_failed_restore_blocks_no_other(server):
    rig = server.rig
    shutil.copytree(rig.folder / "backup", rig.folder / "bad")
    (rig.folder / "bad/authority/members.db").unlink()
    fails(rig, "members.db", "server", "restore", "bad", "--dir", server.dir)
    expect("access tokens" in rig.dunlin("server", "restore", "backup", "--dir", server.dir), "silent")


def a_revocation_takes_effect_before_the_authority_has_caught_up(server, second):
    fails(server.rig, "not published", "device", "revoke", "b", "--invalidate-all", "--dir", server.dir / "authority")
    server.start()
    both_show(server, second, "c", "d", "e")
    expect("fork_detected" not in (server.rig.folder / "second.log").read_text(), "the log has forked")


def lost_revocations_return(server, stolen):
    server.rig.eventually(is_refused, server, stolen, "revoked")


def tokens_and_sessions_have_ended(server, old_token):
    same("an old token", Joiner(server.rig, "x").join(old_token), "token_unknown")
    accounts = json.loads((server.rig.folder / "backup/gateway/users.json").read_text())["users"]
    same("sessions", [each["sessions"] for each in accounts], [{}])
    server.ask("/v1/sign-in", ADA)


def later_members_can_be_revoked_or_readmitted(server, late):
    rig = server.rig
    for each in late:
        rig.eventually(is_refused, server, each, "unknown")
    at_authority(server, "device", "revoke", late[0].id)
    server.ask("/v1/members/revoke", {"node": late[1].id})
    for each in late[:2]:
        rig.eventually(is_refused, server, each, "revoked")
    other = joined(server, late[2].name)
    fails(rig, f"dunlin device revoke {other.id}", "device", "readmit", late[2].id, "--dir", server.dir / "authority")
    at_authority(server, "device", "revoke", other.id, "--invalidate-all")
    at_authority(server, "device", "readmit", late[2].id)
    rig.eventually(late[2].connect, server.broker_port).close()


def a_fork_heals_after_a_rollback_that_the_folder_does_not_show(server, second):
    authority = server.dir / "authority"
    rig = server.rig
    subprocess.run(["flock", authority, "cp", authority / "log.db", rig.folder / "old.db"], check=True)
    at_authority(server, "device", "revoke", "c", "--invalidate-all")
    both_show(server, second, "d", "e")
    server.stop()
    shutil.copy(rig.folder / "old.db", authority / "log.db")
    fails(rig, "not published", "device", "revoke", "d", "--invalidate-all", "--dir", authority)
    server.start()
    both_show(server, second, "e")
    for each in server, second:
        rig.eventually(lambda: expect("lacks revocations" not in str(each.ask("/v1/status")), "gaps"))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives the gateway its own user")
def test_a_backup_follows_no_link_of_the_gateway(server):
    for name in "authority.key", "members.db":
        link = server.dir / "gateway" / name
        link.symlink_to(server.dir / "authority" / name)
        fails(server.rig, "no link", "server", "backup", f"with-{name}", "--dir", server.dir)
        link.unlink()


def test_the_status_names_the_changes_that_only_a_device_remembers(server):
    rig = server.rig

    def reports(text):
        rig.eventually(lambda: expect(text in str(server.sql('SELECT * FROM "stream_@reports"')), text))

    def loses(*changes):
        rig.eventually(lambda: same("lost", [each["cause"].split('"')[1] for each in
                                             server.problems("changes_lost")], list(changes)))

    start_node(rig, "agent", "pond", server.token)
    server.dunlin("rule", "add", "old", "air.n > 1")
    reports("air.n > 1")
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    server.dunlin("rule", "remove", "old")
    server.dunlin("rule", "add", "new", "air.n > 2")
    server.dunlin("setting", "set", "pond", "log.level=warn")
    reports("air.n > 2")
    reports("log.level")
    server.stop()
    shutil.rmtree(server.dir)
    said = rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    expect("settings and rules" in said, "no warning")
    server.start()
    loses("log.level (warn); rule new (air.n > 2); the removal of rule old")
    server.dunlin("rule", "remove", "old")
    server.dunlin("setting", "set", "pond", "log.level=error")
    loses("rule new (air.n > 2)")
    (server.dir / "gateway/restore.times").unlink()
    loses()


def test_a_restore_shows_retention_and_spares_or_names_the_files_of_sinks(server):
    rig = server.rig
    server.dunlin("retention", "set", "air", "--raw", "1d", "--hourly", "2d", "--yes")
    inside, beside = server.dir / "gateway/sinks/archive/files", server.dir / "archive"
    for each in inside, beside:
        (each / ".dunlin").mkdir(parents=True)
        (each / "day.csv").write_text("old")
    said = rig.run("dunlin", "server", "backup", "whole", "--dir", server.dir).stderr
    expect(str(inside) in said and str(beside) in said, said)
    (beside / "day.csv").write_text("new")
    server.stop()
    shutil.rmtree(server.dir / "authority")
    command = ["server", "restore", "whole", "--dir", server.dir]
    fails(rig, "not empty", *command)
    shutil.rmtree(server.dir / "gateway")
    said = rig.dunlin(*command)
    for words in "corrections, retention, dashboards", '"air": raw 1d, hourly 2d', str(inside):
        expect(words in said, said)
    same("the sink's file", (beside / "day.csv").read_text(), "new")


def test_an_old_backup_catches_up_with_a_second_gateway(server):
    rig = server.rig
    old_token = server.token
    second = start_node(rig, "gateway", "second", at_authority(server, "fleet", "token", "--role", "gateway"))
    for letter in "abcde":
        start_node(rig, "agent", letter, server.token).write("air n=1i")
    both_show(server, second, *"abcde")
    stolen = joined(server, "stolen")
    server.ask("/v1/setup", {"code": server.setup_code, **ADA})
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    late = [joined(server, f"late-{n}") for n in range(3)]
    for gone in "stolen", "a":
        at_authority(server, "device", "revoke", gone, "--invalidate-all")
    both_show(server, second, *"bcde")
    server.stop()
    shutil.rmtree(server.dir)
    a_failed_restore_blocks_no_other(server)
    a_revocation_takes_effect_before_the_authority_has_caught_up(server, second)
    lost_revocations_return(server, stolen)
    tokens_and_sessions_have_ended(server, old_token)
    later_members_can_be_revoked_or_readmitted(server, late)
    a_fork_heals_after_a_rollback_that_the_folder_does_not_show(server, second)
