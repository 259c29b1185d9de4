"""Joins a fleet as docs/reference/http.md says, at a small part of the cost of a real device."""
import contextlib
import functools
import hashlib
import hmac
import http.client
import json
import socket
import ssl

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.rig import TIMEOUT_SECONDS, Failure, same

PEM = serialization.Encoding.PEM


def id_of(key):
    return hashlib.sha256(key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)).hexdigest()[:32]


@functools.cache
def authority_at(address, wanted_id):
    """Makes the first contact, in which the token vouches for the authority, and TLS cannot."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    with contextlib.closing(http.client.HTTPSConnection(address, timeout=TIMEOUT_SECONDS, context=tls)) as gateway:
        gateway.request("GET", "/v1/authority")
        pem = gateway.getresponse().read()
    same("the authority", id_of(x509.load_pem_x509_certificate(pem).public_key()), wanted_id)
    return pem.decode()


class Joiner:
    """A new key that asks for a name."""

    def __init__(self, rig, name):
        self.rig, self.name, self.key = rig, name, ec.generate_private_key(ec.SECP256R1())
        self.id = id_of(self.key.public_key())
        self.file = rig.folder / f"{self.id}.pem"

    def join(self, token, hosts=()):
        """Returns "ok", or the code of the refusal."""
        parts, _, addresses = token.partition("@")
        _, authority_id, token_id, secret = parts.split(".")
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, self.id)])
        request = x509.CertificateSigningRequestBuilder(subject).sign(self.key, hashes.SHA256())
        request = request.public_bytes(PEM).decode()
        proven = "".join(f"{len(each.encode())}:{each}" for each in [request, self.name, *hosts])
        body = {"request": request, "name": self.name, "hosts": hosts, "token": token_id,
                "proof": hmac.new(bytes.fromhex(secret), proven.encode(), "sha256").hexdigest()}
        address = addresses.split(",")[0]
        try:
            self.authority = authority_at(address, authority_id)
            tls = ssl.create_default_context(cadata=self.authority)
            with contextlib.closing(http.client.HTTPSConnection(address, timeout=TIMEOUT_SECONDS, context=tls)) as gateway:
                gateway.request("POST", "/v1/enrol", json.dumps(body), {"Content-Type": "application/json"})
                answer = json.load(gateway.getresponse())
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"no answer for {self.name}: {error!r}") from None
        if "code" in answer:
            return answer["code"]
        pem = json.loads(answer["answer"])["certificate"].encode()
        self.certificate = x509.load_pem_x509_certificate(pem)
        self.file.write_bytes(pem + self.key.private_bytes(
            PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        return "ok"

    def certified_names(self):
        names = self.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        return [str(each.value) for each in names.value]

    def connect(self, broker_port):
        """Returns a socket on which the broker has granted the device's subscription."""
        def send(kind, head, text, tail=b""):
            body = head + len(text).to_bytes(2) + text.encode() + tail
            link.sendall(bytes([kind, len(body)]) + body)

        tls = ssl.create_default_context(cadata=self.authority)
        tls.load_cert_chain(self.file)
        try:
            link = tls.wrap_socket(socket.create_connection(("127.0.0.1", broker_port), TIMEOUT_SECONDS),
                                   server_hostname="broker.dunlin.invalid")
            send(0x10, b"\x00\x04MQTT\x04\x02\x10\x00", self.id)
            same("CONNACK", link.recv(4), b"\x20\x02\x00\x00")
            send(0x82, b"\x00\x01", f"dunlin/v1/+/+/desired/{self.id}", b"\x00")
            same("SUBACK", link.recv(5), b"\x90\x03\x00\x01\x00")
            return link
        except OSError as error:
            raise Failure(f"the broker refuses {self.name}: {error!r}") from None
