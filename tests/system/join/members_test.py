"""Refuses, readmits, replaces and revokes devices through the gateway of a real server."""
# check: long packages=python3-cryptography
import contextlib
import datetime
import os
import signal
import sqlite3

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from tests.support.joiner import PEM, Joiner
from tests.support.rig import Failure, Node, Server, expect, same


@pytest.fixture(scope="module")
def server(module_rig):
    return Server(module_rig).start()


@pytest.fixture(autouse=True)
def commands_ask_the_gateway(server, monkeypatch):
    monkeypatch.setenv("DUNLIN_DIR", str(server.data))


def start_device(rig, folder, token, *options):
    rig.dunlin("join", token, "--data-dir", folder, *options)
    device = Node(rig, "agent", folder)
    device.config.write_text(f'node.data_dir = "{device.data}"\n')
    return device.start()


def expect_readings(server, wanted):
    query = "SELECT n FROM air WHERE device = 'pond' ORDER BY n"
    server.rig.eventually(lambda: same(query, server.sql(query), [[n] for n in wanted]))


def refusals_of(server, device):
    return [(each["reason"], each["may_readmit"])
            for each in server.ask("/v1/refusals")["refusals"] if each["node"] == device.id]


def expect_refused(server, device, reason, may_readmit, words):
    server.rig.eventually(lambda: same("the refusal", refusals_of(server, device), [(reason, may_readmit)]))
    server.rig.eventually(lambda: expect(words in str(server.problems("device_refused")), words))
    if not may_readmit:
        same("readmitting", server.status_of("/v1/members/readmit", {"node": device.id}), 403)


def change_members(server, *statement):
    with contextlib.closing(sqlite3.connect(server.dir / "authority/members.db")) as members, members:
        members.execute(*statement)


def expired_copy(server, old):
    """Lets a certificate expire in the authority's list, and returns it as PEM."""
    key = serialization.load_pem_private_key((server.dir / "authority/authority.key").read_bytes(), None)
    times = [datetime.datetime(year, 1, 1) for year in (2020, 2021)]
    copy = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 1, *times,
                                   list(old.extensions)).sign(key, hashes.SHA256())
    change_members(server, "UPDATE members SET certificate = ? WHERE certificate = ?",
                   [each.public_bytes(serialization.Encoding.DER) for each in (copy, old)])
    return copy.public_bytes(PEM)


def expect_turned_away(server, device):
    with contextlib.suppress(Failure), device.connect(server.broker_port):
        device = None
    expect(device, "the broker admits the device")


def test_deep_json_is_refused(server):
    deep = '{"sensor": %s}' % ("[" * 140_000 + "]" * 140_000)
    for path in "/v1/sensors/attach", "/v1/join-tokens":
        same(f"deep JSON at {path}", server.status_of(path, deep), 400)


def test_tokens_fail(server):
    twin, first, second, late = (Joiner(server.rig, name) for name in ["Lake", "first", "second", "x"])
    same("a free name", Joiner(server.rig, "lake").join(server.token), "ok")
    same("a taken name", twin.join(server.token), "name_taken")
    expect_refused(server, twin, "name_taken", False, "name is taken")
    once = server.ask("/v1/join-tokens", {"uses": 1})["token"]
    same("two uses", [first.join(once), second.join(once)], ["ok", "token_used_up"])
    expect_refused(server, second, "token_used_up", False, "used up")
    same("another token", (second.join(server.token), refusals_of(server, second)), ("ok", []))
    brief = server.ask("/v1/join-tokens", {"name": "late"})
    change_members(server, "UPDATE tokens SET until = until - 2 * 86400000000 WHERE id = ?", [brief["id"]])
    same("too late", late.join(brief["token"]), "token_expired")
    expect_refused(server, late, "token_expired", True, "join code has expired")
    server.rig.dunlin("device", "readmit", "late")
    same("readmitted", late.join(brief["token"]), "ok")
    late.connect(server.broker_port).close()


def test_the_broker_refuses(server):
    rig = server.rig
    old, lost = Joiner(rig, "old"), Joiner(rig, "lost")
    same("joining", [old.join(server.token), lost.join(server.token)], ["ok", "ok"])
    key = old.file.read_bytes().partition(b"-----END CERTIFICATE-----\n")[2]
    old.file.write_bytes(expired_copy(server, old.certificate) + key)
    expect_turned_away(server, old)
    expect_refused(server, old, "expired", True, '"old" is refused')
    rig.dunlin("device", "readmit", "old", "--dir", server.dir / "authority")
    # An authority from an older backup lacks a member.
    change_members(server, "DELETE FROM members WHERE name = 'lost'")
    change_members(server, "UPDATE access_list SET stamp = ''")
    rig.dunlin("fleet", "publish", "--dir", server.dir / "authority")
    rig.eventually(expect_turned_away, server, lost)
    expect_refused(server, lost, "unknown", True, "not in its list of devices")
    server.ask("/v1/members/readmit", {"node": lost.id})
    lost.connect(server.broker_port).close()


def an_expired_agent_returns(server, pond):
    pond.kill()
    file = pond.data / "node.crt"
    file.write_bytes(expired_copy(server, x509.load_pem_x509_certificate(file.read_bytes())))
    pond.start().write("air n=2i")
    expect_refused(server, pond, "expired", True, '"pond" is refused')
    server.ask("/v1/members/readmit", {"node": pond.id})
    expect_readings(server, [1, 2])
    server.rig.eventually(lambda: same("the refusal", refusals_of(server, pond), []))


def replace_and_revoke(server, pond):
    rig = server.rig
    made = server.ask("/v1/members/replace", {"node": pond.id})
    expect(made["complete"], made["note"])
    used = Node(rig, "agent", "used", "broker.url = 'mqtt://127.0.0.1:1'").start()
    used.write("scale kg=77")
    used.stop()
    (rig.folder / "board").mkdir()
    (rig.folder / "board/agent.toml").write_text(f'node.data_dir = "{used.data}"\n')
    done = rig.run("dunlin", "join", made["token"], "--dir", "board", "--no-start")
    expect(done.returncode and "has earlier readings" in done.stderr and "--yes" in done.stderr, done)
    spare = start_device(rig, "spare", made["token"])
    spare.write("air n=3i")
    expect_readings(server, [1, 2, 3])
    expect_refused(server, pond, "revoked", False, "It is revoked")
    same("again", server.status_of("/v1/members/replace", {"node": pond.id}), 409)
    gateway = server.ask("/v1/status")["self"]
    same("a gateway", server.status_of("/v1/members/revoke", {"node": gateway}), 403)
    # The revocation must reach the gateway, although the broker dies with it.
    broker = int((server.dir / "authority/broker/mosquitto.pid").read_text())
    os.kill(broker, signal.SIGSTOP)
    try:
        rig.dunlin("device", "revoke", "pond")
    finally:
        os.kill(broker, signal.SIGKILL)
    rig.eventually(lambda: expect(Node.knows(server, spare)["revoked"], "not revoked"))
    expect_readings(server, [1, 2, 3])


def test_an_agent_expires_returns_and_is_replaced(server):
    pond = start_device(server.rig, "pond", server.token, "--name", "pond")
    pond.write("air n=1i")
    expect_readings(server, [1])
    an_expired_agent_returns(server, pond)
    replace_and_revoke(server, pond)
