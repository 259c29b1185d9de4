"""Speaks MQTT and docs/reference/wire_format.md with a stolen key, to say what no node would."""
import contextlib
import hashlib
import itertools
import random
import socket
import ssl
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils

from tests.support.rig import TIMEOUT_SECONDS

PROTOCOL, SEGMENT_FORMAT = 5, 2
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
CONTROL_TRACK, SAMPLES_TRACK, TABLES_TRACK = 0, 1, 2


def sha256(data):
    return hashlib.sha256(data).digest()


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def cbor(item):
    def head(major, number):
        if number < 24:
            return bytes([major << 5 | number])
        width = next(each for each in range(4) if number < 1 << (8 << each))
        return bytes([major << 5 | 24 + width]) + number.to_bytes(1 << width)

    if item is None or isinstance(item, bool):
        return {False: b"\xf4", True: b"\xf5", None: b"\xf6"}[item]
    if isinstance(item, int):
        return head(0, item)
    if isinstance(item, list):
        return head(4, len(item)) + b"".join(map(cbor, item))
    major, data = (3, item.encode()) if isinstance(item, str) else (2, item)
    return head(major, len(data)) + data


def definition_id(definition):
    return int.from_bytes(sha256(cbor(definition))[:8])


def counted(text):
    return len(text).to_bytes(2) + text.encode()


class Connection(contextlib.AbstractContextManager):
    """An MQTT 3.1.1 client with a node's certificate. Raises OSError if the broker refuses it."""

    def __init__(self, node):
        tls = ssl.create_default_context(cafile=node.data / "fleet.crt")
        tls.load_cert_chain(node.data / "node.crt", node.data / "node.key")
        plain = socket.create_connection(("127.0.0.1", node.rig.broker_port), TIMEOUT_SECONDS)
        self.socket = tls.wrap_socket(plain, server_hostname="127.0.0.1")
        self._send(0x10, counted("MQTT") + b"\x04\x02\x02\x00" + counted("thief"))
        if self._receive(0x20)[1] != 0:
            raise ConnectionRefusedError()

    def __exit__(self, *_):
        with self.socket, contextlib.suppress(OSError):
            self._send(0xC0, b"")  # the broker answers this ping after all earlier packets
            self._receive(0xD0)

    def _send(self, kind, body):
        self.socket.sendall(bytes([kind]) + varint(len(body)) + body)

    def _receive(self, kind):
        head = self.socket.recv(2)
        if len(head) < 2 or head[0] != kind:
            raise ConnectionResetError()
        return self.socket.recv(head[1])

    def publish(self, topic, payload, retain=False):
        self._send(0x30 | retain, counted(f"dunlin/v1/valley/{topic}") + payload)

    def may_subscribe(self, topic):
        self._send(0x82, b"\x00\x01" + counted(topic) + b"\x00")
        return self._receive(0x90)[2] < 0x80


class Forger(Connection):
    """Kills a node, and continues its logs from where the honest gateway has them."""

    def __init__(self, node):
        node.kill()
        super().__init__(node)
        der = serialization.Encoding.DER
        self.node, self.id = node, bytes.fromhex(node.id)
        self.nonce, self.counter = random.getrandbits(63), itertools.count(1)
        self.key = serialization.load_pem_private_key((node.data / "node.key").read_bytes(), None)
        self.public_key = self.key.public_key().public_bytes(
            der, serialization.PublicFormat.SubjectPublicKeyInfo)
        logs = [log for log in node.rig.gate.knows(node)["logs"] if log["proven"]]
        self.epoch = int(logs[0]["epoch"], 16)
        self.heads = {log["track"]: (log["proven"], bytes.fromhex(log["proven_hash"]))
                      for log in logs if log["epoch"] == logs[0]["epoch"]}
        is_gateway = node.role == "gateway"
        self.cell = "_backbone" if is_gateway else "north"
        certificate = x509.load_pem_x509_certificate((node.data / "node.crt").read_bytes())
        hello = [1, self.id, self.public_key, node.name, int(is_gateway), 1, [], 0, ["columns"],
                 self.nonce, 1, 0, None, certificate.public_bytes(der)]
        self.say("gate" if is_gateway else "hello",
                 [*hello, self.sign(b"dunlin/1 hello" + cbor(hello))])

    def sign(self, text):
        r, s = utils.decode_dss_signature(self.key.sign(text, ec.ECDSA(hashes.SHA256())))
        return r.to_bytes(32) + min(s, P256_ORDER - s).to_bytes(32)

    def say(self, topic, message):
        envelope = [PROTOCOL, 0, self.nonce, next(self.counter), message]
        self.publish(f"{self.cell}/{topic}/{self.node.id}", cbor(envelope))

    def segment(self, track, operation, skip=0):
        """Signs the next entry of a track, after a gap of `skip` entries. Takes no Samples."""
        def constant(number):
            return b"\x00" + varint(2 * number)

        log = self.id + self.epoch.to_bytes(8) + track.to_bytes(8)
        last, before = self.heads.get(track, (0, sha256(b"dunlin/1 log" + log)))
        seq, millis, raw = last + skip + 1, time.time_ns() // 10**6, cbor(operation)
        after = sha256(before + sha256(cbor([seq, millis << 16, [operation]])))
        self.heads[track] = seq, after
        columns = (b"\x00" + constant(1) + constant(0) + constant(len(raw)) + raw
                   + b"\x00" + constant(millis) + constant(0))
        return cbor([SEGMENT_FORMAT, self.id, self.epoch, track, seq, seq, before, 0, 1, len(columns),
                     columns, self.sign(b"dunlin/1 head" + log + seq.to_bytes(8) + after)])

    def push(self, *segments):
        self.say("live", [5, 0, 0, False, list(segments), []])

    def define(self, *definitions):
        change = [4, now := time.time_ns() // 1000, None, [[now, each] for each in definitions], []]
        self.push(self.segment(TABLES_TRACK, change))
