#!/usr/bin/python3 -Bu
"""Makes and renews the credentials of microcontrollers, offline and beside a real server."""
import hashlib
import io
import json
import socket
import ssl
import sys
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from tests.support.joiner import PEM, Joiner
from tests.support.rig import TIMEOUT_SECONDS, Rig, Server, expect, same

BROKER_NAME = "broker.dunlin.invalid"


def read_cbor(source):
    kind, size = divmod(source.read(1)[0], 32)
    if size >= 24:
        size = int.from_bytes(source.read(1 << size - 24))
    if kind == 4:
        return [read_cbor(source) for _ in range(size)]
    return source.read(size) if kind else size


class Micro(Joiner):
    """A device that knows only its file of credentials."""

    def __init__(self, name):
        self.name, self.file = name, rig.folder / f"{name}.pem"
        path = rig.folder / f"{name}.credentials"
        same("the mode", path.stat().st_mode & 0o777, 0o600)
        self.bytes = path.read_bytes()
        source = io.BytesIO(self.bytes)
        *self.head, self.port, self.key, der, self.authority, keys = read_cbor(source)
        source.read(4)
        self.more_brokers = read_cbor(source)[1:] if self.head[-1].endswith(b"\0\0") else []
        self.certificate = x509.load_der_x509_certificate(der)
        self.id = self.certificate.subject.rfc4514_string().removeprefix("CN=")
        self.gateways = {hashlib.sha256(keys[at:at + 91]).hexdigest()[:32]
                         for at in range(0, len(keys), 91)}
        same("the size of the key", len(self.key), 121)
        key = serialization.load_der_private_key(self.key, None)
        self.file.write_bytes(self.certificate.public_bytes(PEM) + key.private_bytes(
            PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))

    def takes_for_broker(self, port):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=self.authority)
        tls.load_cert_chain(self.file)
        try:
            tls.wrap_socket(socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS),
                            server_hostname=BROKER_NAME).close()
            return True
        except ssl.SSLCertVerificationError:
            return False


def says(command, *words):
    said = rig.dunlin(*command.split())
    expect(all(each in said for each in words), f"{command}: {said}")
    return said


def refuses(command, words):
    def files():
        return {each: each.is_file() and each.read_bytes()
                for each in [*rig.folder.iterdir(), rig.folder / "fleet/members.db"]}
    before, done = files(), rig.run("dunlin", *command.split())
    expect(done.returncode != 0 and words in done.stderr, f"{command}: {done.stderr}")
    expect(files() == before, f"{command} has changed files")


def members(folder="fleet"):
    return {each["name"]: each for each in json.loads(says(f"fleet show --json --dir {folder}"))["members"]}


def adds_offline():
    says("fleet init farm --broker 10.0.0.1")
    refuses("device add pond --micro", "no gateway serves the cell default")
    says("device add gate --gateway --cell default,north")
    says("device add far --gateway --cell south")
    says("device add copy --mirror")
    for role in ("--gateway", "--reader", "--mirror", "--operator"):
        refuses(f"device add pond --micro {role}", role)
    refuses(f"device add {'+' * 128} --micro", "shorten the name")
    (rig.folder / "list").write_text("a,north\nb,west\n")
    refuses("device add --list list --micro", "no gateway serves the cell west")
    (rig.folder / "list").write_text("a,north\nb,south\n")
    says("device add --list list --micro")
    says("device add pond --micro --class esp32 --days 30", "pond.credentials", "10.0.0.1:8883")
    pond, known = Micro("pond"), members()
    same("the items", pond.head, [b"dunlin micro", 1, b"farm\0", b"default\0", b"pond\0", b"10.0.0.1\0"])
    same("the class", pond.certified_names()[1], "dunlin:class/esp32")
    same("the gateways", [Micro(each).gateways for each in ("pond", "credentials/a", "credentials/b")],
         [{known[each]["node"]} for each in ("gate", "gate", "far")])
    same("the days", round((known["a"]["valid_until_us"] - known["pond"]["valid_until_us"]) / 864e8), 3620)
    pond.file.chmod(0o600)
    says("device add pond --micro --key pond.pem --out again.credentials --days 30")
    same("the key", Micro("again").key, pond.key)
    refuses("context add home https://127.0.0.1:1 --bundle pond.credentials", "is no bundle")


def renews_offline():
    renew, path, first = "device renew pond.credentials", rig.folder / "pond.credentials", Micro("pond")
    says(renew, "new certificate of the device", "Put pond.credentials on the device")
    expect(members()["pond"]["valid_until_us"] >= members()["a"]["valid_until_us"], "too short")
    says(renew, "no need to renew yet")
    says("device add second --gateway", "have changed: pond\n")
    expect("certificate" not in says(renew, "new gateway: second"), "the certificate was not due")
    expect("have changed" not in says("fleet show"), "the advice stays")
    same("the key", Micro("pond").key, first.key)

    authority = rig.folder / "fleet/authority.crt"
    text = authority.read_text()
    authority.write_text(text.replace("10.0.0.1", "0.0.0.0"))
    refuses("device add well --micro", "cannot connect to the broker")
    authority.write_text(text.replace("10.0.0.1", "barn"))
    says("fleet show", "have changed: a, b, pond\n")
    says(renew, "new broker: barn:8883")
    says(f"device add {'+' * 90} --micro --out long")
    refuses(f"device renew long --class {'c' * 64}", "shorten the name")

    (rig.folder / "list").write_text("\n".join("345678"))
    says("device add --list list --gateway")
    says(renew)
    same("the number of gateways", len(Micro("pond").gateways), 8)
    says("device add 9 --gateway")
    refuses("device add well --micro", "has 9 gateways")
    refuses(f"{renew} --class other", "has 9 gateways")
    path.write_bytes(first.bytes[:-1])
    refuses(renew, "are damaged")


def carries_the_list_of_servers():
    says("fleet init hill --broker one --dir hill")
    says("device add gate --gateway --dir hill --out hill.bundle")
    authority, renew = rig.folder / "hill/authority.crt", "device renew hut.credentials --dir hill"
    text = authority.read_text()

    def is_outdated_by(*servers):
        words = [f"{number:032x},8883,7443,{hosts}" for number, hosts in enumerate(servers, 1)]
        authority.write_text(f"servers: dunlin-servers/1 1 {' '.join(words)} {'00' * 64}\n{text}")
        return "have changed: hut\n" in says("fleet show --dir hill")

    is_outdated_by("one,10.0.0.1,one.local,localhost")
    says("device add hut --micro --dir hill", "one:8883 or 10.0.0.1:8883 or one.local:8883.")
    same("the further brokers", Micro("hut").more_brokers, [b"10.0.0.1\0", 8883, b"one.local\0", 8883])
    for servers, outdated in [(["one,10.0.0.9,one.local"], False), (["new,10.0.0.1"], False),
                              (["one.local"], False), (["10.0.0.9,one.local,localhost"], True),
                              (["on"], True), (["one,10.0.0.1", "two"], True)]:
        same(servers, is_outdated_by(*servers), outdated)
    says(renew, "new broker: two:8883", "removed broker: one.local:8883")
    expect(not is_outdated_by("one,10.0.0.1", "two") and not is_outdated_by("two"), "needless advice")

    longest = [",".join(f"{server}{host}{'x' * 100}" for host in range(9)) for server in range(8)]
    expect(is_outdated_by(*longest), "no advice")
    says(renew, "new broker: 70x")
    expect(len(Micro("hut").bytes) <= 4096 and not is_outdated_by(*longest), "a long list does not fit")


def works_beside_a_server():
    server, renew = Server(rig).start(), "device renew well.credentials --dir server"
    says("device add well --micro --dir server", "works only on this machine")
    well = Micro("well")
    well.connect(well.port).close()
    expect(well.takes_for_broker(well.port), "the device refuses the broker")
    expect(not well.takes_for_broker(server.https_port), "a gateway passes for the broker")

    token, second = says("fleet token --role gateway --dir server"), Joiner(rig, "second")
    for host in (BROKER_NAME, BROKER_NAME.upper()):
        same(f"joining as {host}", second.join(token, [host]), "invalid_argument")
    same("joining", second.join(token), "ok")
    expect("credentials_outdated" in (rig.folder / "server.log").read_text(), "the log is silent")
    says(renew, "new gateway: second")
    same("the gateways", Micro("well").gateways, {members("server")["server"]["node"], second.id})
    says("device revoke second --invalidate-all --dir server", "have changed: well\n")
    says("fleet rotate --dir server")
    says(renew, "removed gateway: second", "new certificate of the authority")
    same("the gateways", Micro("well").gateways, well.gateways)
    expect(well.takes_for_broker(well.port), "old credentials refuse the rotated broker")
    says("device add third --gateway --dir server", "have changed: well\n")
    expect("have changed" not in says("device revoke well --invalidate-all --dir server"), "needless advice")
    expect("was revoked" in rig.run("dunlin", *renew.split()).stderr, "a revoked device renews")


with Rig() as rig:
    adds_offline()
    renews_offline()
    carries_the_list_of_servers()
    works_beside_a_server()
