"""Makes and renews the credentials of microcontrollers, offline and beside a real server."""
# check: long packages=python3-cryptography
import hashlib
import io
import json
import socket
import ssl

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from tests.support.joiner import PEM, Joiner
from tests.support.rig import TIMEOUT_SECONDS, expect, same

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

    def __init__(self, rig, name):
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


def says(rig, command, *words):
    said = rig.dunlin(*command.split())
    expect(all(each in said for each in words), f"{command}: {said}")
    return said


def refuses(rig, command, words):
    def files():
        return {each: each.is_file() and each.read_bytes()
                for each in [*rig.folder.iterdir(), rig.folder / "fleet/members.db"]}
    before, done = files(), rig.run("dunlin", *command.split())
    expect(done.returncode != 0 and words in done.stderr, f"{command}: {done.stderr}")
    expect(files() == before, f"{command} has changed files")


def members(rig, folder="fleet"):
    return {each["name"]: each for each in json.loads(says(rig, f"fleet show --json --dir {folder}"))["members"]}


def adds_offline(rig):
    says(rig, "fleet init farm --broker 10.0.0.1")
    refuses(rig, "device add pond --micro", "no gateway serves the cell default")
    says(rig, "device add gate --gateway --cell default,north")
    says(rig, "device add far --gateway --cell south")
    says(rig, "device add copy --mirror")
    for role in ("--gateway", "--reader", "--mirror", "--operator"):
        refuses(rig, f"device add pond --micro {role}", role)
    refuses(rig, f"device add {'+' * 128} --micro", "shorten the name")
    (rig.folder / "list").write_text("a,north\nb,west\n")
    refuses(rig, "device add --list list --micro", "no gateway serves the cell west")
    (rig.folder / "list").write_text("a,north\nb,south\n")
    says(rig, "device add --list list --micro")
    says(rig, "device add pond --micro --class esp32 --days 30", "pond.credentials", "10.0.0.1:8883")
    pond, known = Micro(rig, "pond"), members(rig)
    same("the items", pond.head, [b"dunlin micro", 1, b"farm\0", b"default\0", b"pond\0", b"10.0.0.1\0"])
    same("the class", pond.certified_names()[1], "dunlin:class/esp32")
    same("the gateways", [Micro(rig, each).gateways for each in ("pond", "credentials/a", "credentials/b")],
         [{known[each]["node"]} for each in ("gate", "gate", "far")])
    same("the days", round((known["a"]["valid_until_us"] - known["pond"]["valid_until_us"]) / 864e8), 3620)
    pond.file.chmod(0o600)
    says(rig, "device add pond --micro --key pond.pem --out again.credentials --days 30")
    same("the key", Micro(rig, "again").key, pond.key)
    refuses(rig, "context add home https://127.0.0.1:1 --bundle pond.credentials", "is no bundle")


def renews_offline(rig):
    renew, path, first = "device renew pond.credentials", rig.folder / "pond.credentials", Micro(rig, "pond")
    says(rig, renew, "new certificate of the device", "Put pond.credentials on the device")
    expect(members(rig)["pond"]["valid_until_us"] >= members(rig)["a"]["valid_until_us"], "too short")
    says(rig, renew, "no need to renew yet")
    says(rig, "device add second --gateway", "have changed: pond\n")
    expect("certificate" not in says(rig, renew, "new gateway: second"), "the certificate was not due")
    expect("have changed" not in says(rig, "fleet show"), "the advice stays")
    same("the key", Micro(rig, "pond").key, first.key)

    authority = rig.folder / "fleet/authority.crt"
    text = authority.read_text()
    authority.write_text(text.replace("10.0.0.1", "0.0.0.0"))
    refuses(rig, "device add well --micro", "cannot connect to the broker")
    authority.write_text(text.replace("10.0.0.1", "barn"))
    says(rig, "fleet show", "have changed: a, b, pond\n")
    says(rig, renew, "new broker: barn:8883")
    says(rig, f"device add {'+' * 90} --micro --out long")
    refuses(rig, f"device renew long --class {'c' * 64}", "shorten the name")

    (rig.folder / "list").write_text("\n".join("345678"))
    says(rig, "device add --list list --gateway")
    says(rig, renew)
    same("the number of gateways", len(Micro(rig, "pond").gateways), 8)
    says(rig, "device add 9 --gateway")
    refuses(rig, "device add well --micro", "has 9 gateways")
    refuses(rig, f"{renew} --class other", "has 9 gateways")
    path.write_bytes(first.bytes[:-1])
    refuses(rig, renew, "are damaged")


def test_carries_the_list_of_servers(rig):
    says(rig, "fleet init hill --broker one --dir hill")
    says(rig, "device add gate --gateway --dir hill --out hill.bundle")
    authority, renew = rig.folder / "hill/authority.crt", "device renew hut.credentials --dir hill"
    text = authority.read_text()

    def is_outdated_by(*servers):
        words = [f"{number:032x},8883,7443,{hosts}" for number, hosts in enumerate(servers, 1)]
        authority.write_text(f"servers: dunlin-servers/1 1 {' '.join(words)} {'00' * 64}\n{text}")
        return "have changed: hut\n" in says(rig, "fleet show --dir hill")

    is_outdated_by("one,10.0.0.1,one.local,localhost")
    says(rig, "device add hut --micro --dir hill", "one:8883 or 10.0.0.1:8883 or one.local:8883.")
    same("the further brokers", Micro(rig, "hut").more_brokers, [b"10.0.0.1\0", 8883, b"one.local\0", 8883])
    for servers, outdated in [(["one,10.0.0.9,one.local"], False), (["new,10.0.0.1"], False),
                              (["one.local"], False), (["10.0.0.9,one.local,localhost"], True),
                              (["on"], True), (["one,10.0.0.1", "two"], True)]:
        same(servers, is_outdated_by(*servers), outdated)
    says(rig, renew, "new broker: two:8883", "removed broker: one.local:8883")
    expect(not is_outdated_by("one,10.0.0.1", "two") and not is_outdated_by("two"), "needless advice")

    longest = [",".join(f"{server}{host}{'x' * 100}" for host in range(9)) for server in range(8)]
    expect(is_outdated_by(*longest), "no advice")
    says(rig, renew, "new broker: 70x")
    expect(len(Micro(rig, "hut").bytes) <= 4096 and not is_outdated_by(*longest), "a long list does not fit")


def test_works_beside_a_server(rig, server):
    renew = "device renew well.credentials --dir server"
    says(rig, "device add well --micro --dir server", "works only on this machine")
    well = Micro(rig, "well")
    well.connect(well.port).close()
    expect(well.takes_for_broker(well.port), "the device refuses the broker")
    expect(not well.takes_for_broker(server.https_port), "a gateway passes for the broker")

    token, second = says(rig, "fleet token --role gateway --dir server"), Joiner(rig, "second")
    for host in (BROKER_NAME, BROKER_NAME.upper()):
        same(f"joining as {host}", second.join(token, [host]), "invalid_argument")
    same("joining", second.join(token), "ok")
    expect("credentials_outdated" in (rig.folder / "server.log").read_text(), "the log is silent")
    says(rig, renew, "new gateway: second")
    same("the gateways", Micro(rig, "well").gateways, {members(rig, "server")["server"]["node"], second.id})
    says(rig, "device revoke second --invalidate-all --dir server", "have changed: well\n")
    says(rig, "fleet rotate --dir server")
    says(rig, renew, "removed gateway: second", "new certificate of the authority")
    same("the gateways", Micro(rig, "well").gateways, well.gateways)
    expect(well.takes_for_broker(well.port), "old credentials refuse the rotated broker")
    says(rig, "device add third --gateway --dir server", "have changed: well\n")
    expect("have changed" not in says(rig, "device revoke well --invalidate-all --dir server"), "needless advice")
    expect("was revoked" in rig.run("dunlin", *renew.split()).stderr, "a revoked device renews")


def test_credentials_are_added_and_renewed_offline(rig):
    adds_offline(rig)
    renews_offline(rig)
