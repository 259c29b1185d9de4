"""Attacks a group without its key, and checks its links with another implementation of TLS."""
# check: short packages=openssl
import contextlib
import hmac
import os
import re
import select
import socket
import subprocess
import threading
from pathlib import Path

from tests.support.rig import same
from tests.system.group.peer import Peer, make_key


def derive(rig, key, use):
    """Computes HKDF-SHA-256 without a salt (RFC 5869)."""
    secret = bytes.fromhex((rig.folder / key).read_text().removeprefix("dunlin-group-")[:64])
    return hmac.digest(hmac.digest(bytes(32), secret, "sha256"), f"dunlin group 1 {use}\1".encode(), "sha256")


def anonymous_kilobytes(peer):
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{peer.process.pid}/status").read_text())[1])


def relay(rig, port, challenge_key=None):
    """Returns a port that leads to `port` once, and the bytes that pass. With a key, it answers the challenge."""
    listener, passed = rig.enter_context(socket.create_server(("127.0.0.2", 0))), bytearray()

    def run():
        with contextlib.suppress(OSError), listener.accept()[0] as near, \
                socket.create_connection(("127.0.0.2", port)) as far:
            if challenge_key:
                far.sendall(hmac.digest(challenge_key, far.recv(16), "sha256")[:16])
            while chunk := (ready := select.select([near, far], [], [])[0][0]).recv(1 << 16):
                passed.extend(chunk)
                (far if ready is near else near).sendall(chunk)
    threading.Thread(target=run, daemon=True).start()
    return listener.getsockname()[1], passed


def test_openssl_needs_the_key_and_gets_forward_secrecy(rig):
    key = make_key(rig)
    peer = Peer(rig, "shed", listen="127.0.0.2:0").start(key)

    def handshake(psk, *options):
        port, _ = relay(rig, peer.port, derive(rig, key, "challenge"))
        return subprocess.run(["openssl", "s_client", "-brief", "-connect", f"127.0.0.2:{port}", "-psk", psk.hex(),
                               "-psk_identity", "dunlin", "-tls1_2", *options],
                              input=b"", capture_output=True, timeout=60).stderr.decode()

    right = derive(rig, key, "tls")
    assert "Ciphersuite: ECDHE-PSK-CHACHA20-POLY1305" in handshake(right)
    assert "ESTABLISHED" not in handshake(os.urandom(32))
    assert "ESTABLISHED" not in handshake(right, "-cipher", "PSK-CHACHA20-POLY1305:PSK-AES128-GCM-SHA256")


def test_a_stranger_sees_no_names_and_a_flood_takes_little_memory(rig):
    key = make_key(rig)
    shed = Peer(rig, "shed", listen="127.0.0.2:0").start(key)
    port, passed = relay(rig, shed.port)
    house = Peer(rig, "house", listen="127.0.0.3:0").start(key, "--peer", f"127.0.0.2:{port}")
    shed.put("door-code", "opensesame")
    house.awaits("SELECT value FROM kv", [["opensesame"]])
    for secret in (b"opensesame", b"house", b"shed", bytes.fromhex(shed.id), bytes.fromhex(house.id)):
        assert len(passed) > 1000 and secret not in passed

    before = anonymous_kilobytes(shed)
    distant = rig.enter_context(socket.create_connection(("127.0.0.2", shed.port), 60, ("127.0.0.9", 0)))
    assert len(distant.recv(100)) == 16
    for n in range(600):
        call = rig.enter_context(socket.create_connection(("127.0.0.2", shed.port), timeout=60))
        assert len(call.recv(100)) == 16
        if n % 2 == 0:  # the others stay silent
            call.sendall(passed[16:32] if n % 4 == 0 else os.urandom(16))
            assert call.recv(100) == b"", "a wrong or a recorded answer ends the call"
        if n == 200:  # that is early enough for the 10 s of a handshake, and later than 64 calls
            assert not select.select([distant], [], [], 0)[0], "the flood has ended a call from another address"
    assert anonymous_kilobytes(shed) - before < 500
    assert len(os.listdir(f"/proc/{shed.process.pid}/fd")) < 120
    late = Peer(rig, "late", listen="127.0.0.4:0").start(key, "--peer", f"127.0.0.2:{shed.port}")
    late.awaits("SELECT value FROM kv", [["opensesame"]])
    assert "level=warn" not in (rig.folder / "shed.log").read_text()


def test_a_new_key_removes_a_peer_and_the_others_keep_their_data(rig):
    key, new_key = make_key(rig), make_key(rig, "new.key")
    a, b, thief = (Peer(rig, name).start(key) for name in ("a", "b", "thief"))
    thief.put("before", "1")
    for peer in (a, b):
        peer.awaits("SELECT key FROM kv", [["before"]])
    for peer in (a, b, thief):
        peer.stop()
    a.start(new_key), b.start(new_key)
    thief.start(key, "--peer", f"127.0.0.1:{a.port}")
    thief.put("stolen", "1")
    a.put("after", "1")
    b.awaits("SELECT key FROM kv ORDER BY 1", [["after"], ["before"]])
    rig.eventually(lambda: same("the refusals", len(thief.problems("peer_unreachable")), 1))
    assert thief.sql("SELECT key FROM kv ORDER BY 1") == [["before"], ["stolen"]]
    assert (a.links, thief.links) == (1, 0)
