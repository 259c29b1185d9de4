"""Runs agent/micro on the host, with Paho as its MQTT client and a clock that a test can advance."""
import collections
import ctypes
import functools
import os
import select
import socket
import ssl
import struct
import time
from ctypes import (CFUNCTYPE, POINTER, byref, c_bool, c_char, c_char_p, c_double, c_int, c_int64,
                    c_size_t, c_uint8, c_uint16, c_uint32, c_uint64, c_void_p)

from paho.mqtt import client as mqtt

from tests.support.rig import BIN, TIMEOUT_SECONDS, Failure, expect

REAL, INTEGER, DECIMAL, BOOL, TEXT, TAG = range(6)
SECTOR_BYTES, RECEIVE_BYTES = 4096, 512


def structure(**fields):
    return type("Structure", (ctypes.Structure,), {"_fields_": list(fields.items())})


def callback(*arguments, result=c_bool):
    return CFUNCTYPE(result, c_void_p, *arguments)


# These types mirror dunlin_micro.h.
Bytes = structure(data=c_void_p, size=c_size_t)
Credentials = structure(fleet=c_char_p, cell=c_char_p, name=c_char_p, broker_host=c_char_p,
                        broker_port=c_uint16, node=c_char * 33, key=Bytes, certificate=Bytes,
                        authority=Bytes, gateways=Bytes,
                        more_brokers=Bytes, broker_count=ctypes.c_uint8)
CALLBACKS = dict(read=callback(c_uint32, c_void_p, c_size_t),
                 program=callback(c_uint32, c_void_p, c_size_t), erase=callback(c_uint32),
                 clock_ms=callback(result=c_uint64), random=callback(c_void_p, c_size_t),
                 publish=callback(c_char_p, c_void_p, c_size_t, c_bool))
Port = structure(context=c_void_p, flash_size=c_uint32, erase_size=c_uint32, program_size=c_uint32,
                 **CALLBACKS)
Field = structure(name=c_char_p, type=c_int, decimals=c_uint8, unit=c_char_p, kind=c_int)
Stream = structure(name=c_char_p, fields=POINTER(Field), field_count=c_size_t)
Config = structure(port=POINTER(Port), credentials=POINTER(Credentials), streams=POINTER(Stream),
                   stream_count=c_size_t, send_interval_s=c_uint32, receive_max=c_uint32,
                   sleeps=c_bool, woke=c_bool)
Value = structure(type=c_int, bits=c_int64)
Status = structure(pending=c_uint64, lost=c_uint64, utc_ms=c_uint64, confirmed=c_bool,
                   settled=c_bool, error=c_int)


@functools.cache
def library():
    return ctypes.CDLL(str(BIN / "test-micro.so"))


def call(name, result, *arguments):
    function = getattr(library(), f"dunlin_micro_{name}")
    function.restype = result
    return function(*arguments)


def succeed(what, result):
    if result != 0:
        raise RuntimeError(f"{what}: {call('explain', c_char_p, result).decode()}")


def content(view):
    return ctypes.string_at(view.data, view.size)


def value(item):
    if isinstance(item, bool):
        return call("bool", Value, c_bool(item))
    if isinstance(item, (int, float)):
        return call("number", Value, c_double(item))
    return call("text", Value, item)


class BrokerContext(ssl.SSLContext):
    """Verifies DUNLIN_MICRO_BROKER_NAME, and sends each write at once."""

    def wrap_socket(self, sock, **options):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return super().wrap_socket(sock, **{**options, "server_hostname": "broker.dunlin.invalid"})


def link_bytes(client):
    """Returns the IP bytes of a connection in both directions, from the kernel's counters.

    A fast test on loopback merges bare TCP acknowledgements. So each packet with data counts with
    one of its own, as on a quiet link. A header has 52 bytes.
    """
    info = client.socket().getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 208)
    received, packets_in, packets_out, sent = struct.unpack("=128xQ16xII40xQ", info)
    return sent + received + 2 * 52 * (packets_in + packets_out)


class Device:
    """A new member of a server's fleet. `streams` maps names to lists of (name, type, decimals)."""

    def __init__(self, server, name, streams, *options, flash_bytes=1 << 20, sleeps=False):
        self.rig, self.name, self.streams, self.sleeps = server.rig, name, streams, sleeps
        self.file = self.rig.folder / f"{name}.credentials"
        self.rig.dunlin("device", "add", name, "--micro", "--dir", server.dir / "authority", *options)
        self.flash = ctypes.create_string_buffer(b"\xff" * flash_bytes, flash_bytes)
        self.wire()
        self.client = None
        self.drops = None  # the link loses the next message with this text in its topic
        self.hears_time = True  # otherwise the link loses each TimeReply
        self.published = collections.Counter()  # messages by each word of their topic
        self.boot()

    # ---- the port ----

    def wire(self):
        self.port = Port(None, len(self.flash), SECTOR_BYTES, 1,
                         *(kind(getattr(self, f"_{each}")) for each, kind in CALLBACKS.items()))

    def _read(self, _, address, out, size):
        return bool(ctypes.memmove(out, byref(self.flash, address), size))

    def _program(self, _, address, data, size):
        erased = self.flash[address:address + size] == b"\xff" * size
        return erased and bool(ctypes.memmove(byref(self.flash, address), data, size))

    def _erase(self, _, address):
        return bool(ctypes.memset(byref(self.flash, address), 0xff, SECTOR_BYTES))

    def _clock_ms(self, _):
        return int(1000 * self.uptime())

    def _random(self, _, out, size):
        return bool(ctypes.memmove(out, os.urandom(size), size))

    def _publish(self, _, topic, payload, size, retain):
        if self.drops and self.drops in topic.decode():
            self.drops = None
            return True
        self.published.update(topic.decode().split("/"))
        return self.client.publish(topic.decode(), ctypes.string_at(payload, size), 0, retain).rc == 0

    # ---- the application ----

    def call(self, name, *arguments):
        succeed(f"{self.name}: {name}", call(name, c_int, self.agent, *arguments))

    def status(self):
        return call("get_status", Status, self.agent)

    def uptime(self):
        return time.monotonic() - self.booted

    def advance(self, seconds):
        self.booted -= seconds

    def boot(self, woke=False):
        """Loses the RAM, and opens the agent with the present `streams` and `file`."""
        self.disconnect()
        if not woke:
            self.booted = time.monotonic()
        self.secret, self.credentials = self.file.read_bytes(), Credentials()
        succeed(self.file, call("read_credentials", c_int, self.secret, c_size_t(len(self.secret)),
                                byref(self.credentials)))
        self.id = self.credentials.node.decode()
        streams = (Stream * len(self.streams))()
        for place, (name, fields) in enumerate(self.streams.items()):
            array = (Field * len(fields))(*((each.encode(), *rest) for each, *rest in fields))
            streams[place] = Stream(name.encode(), array, len(fields))
        self.config = Config(ctypes.pointer(self.port), ctypes.pointer(self.credentials), streams,
                             len(streams), 600, RECEIVE_BYTES, self.sleeps, woke)
        self.agent = ctypes.create_string_buffer(os.urandom(1 << 14))
        self.call("open", byref(self.config))

    def sleep(self, seconds):
        self.disconnect()
        self.advance(seconds)
        self.boot(woke=True)

    def set_time(self, seconds):
        self.call("set_time", c_uint64(int(1000 * seconds)))

    def append(self, stream, *items):
        items = [each.encode() if isinstance(each, str) else each for each in items]
        self.call("append", c_size_t(list(self.streams).index(stream)),
                  (Value * len(items))(*map(value, items)), c_size_t(len(items)))

    # ---- the connection ----

    def dial(self, will=None):
        """Returns a client that the broker has accepted. It uses TLS 1.2, as Mbed TLS 2.28 does."""
        own, pem = self.credentials, self.file.with_suffix(".pem")
        key = ssl.DER_cert_to_PEM_cert(content(own.key)).replace("CERTIFICATE", "EC PRIVATE KEY")
        pem.write_text(key + ssl.DER_cert_to_PEM_cert(content(own.certificate)))
        context = BrokerContext(ssl.PROTOCOL_TLS_CLIENT)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_TICKET
        context.load_verify_locations(cadata=content(own.authority))
        context.load_cert_chain(pem)
        client = mqtt.Client(client_id=self.id, reconnect_on_failure=False)
        client.tls_set_context(context)
        if will:
            client.will_set(*will, retain=True)
        try:
            client.connect(own.broker_host.decode(), own.broker_port, keepalive=900)
        except OSError as error:
            raise Failure(f"{self.name} cannot connect: {error}") from None
        while not client.is_connected():
            expect(client.loop() == 0, f"the broker refuses {self.name}")
        return client

    def connect(self):
        topic, payload = c_char_p(), Bytes()
        self.call("will", byref(topic), byref(payload))
        self.client = self.rig.eventually(self.dial, (topic.value.decode(), content(payload)))
        self.client.on_message = self._receive
        self.client.on_subscribe = lambda *_: call("set_connected", None, self.agent, True)
        self.client.subscribe(call("subscription", c_char_p, self.agent).decode())

    def disconnect(self):
        if self.client:
            self.client.disconnect()
            self.client = None
            call("set_connected", None, self.agent, False)

    def _receive(self, _client, _data, message):
        topic, size = message.topic.encode(), len(message.payload)
        if size > RECEIVE_BYTES:
            raise RuntimeError(f"{self.name} got a message of {size} bytes")
        if not self.hears_time and b"\x08\x50" + bytes.fromhex(self.id) in message.payload[:48]:
            return
        self.call("receive", topic, c_size_t(len(topic)), message.payload, c_size_t(size))

    def work(self, wait_seconds=0):
        """Publishes all that is due, and handles the messages that have come."""
        while self.client:
            while call("poll", c_uint32, self.agent) == 0:
                pass
            succeed(f"{self.name}: poll", self.status().error)
            link = self.client.socket()
            if link and not link.pending() and not select.select([link], [], [], wait_seconds)[0]:
                return
            if not link or self.client.loop(0) != 0:
                self.disconnect()
            wait_seconds = 0

    def work_until(self, what, condition):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        self.work()
        while not condition():
            expect(self.client, f"{self.name} has lost its connection")
            expect(time.monotonic() < deadline, f"{self.name} has waited in vain for {what}")
            self.work(0.05)

    def deliver(self):
        """Connects if need be, and works until the agent says that it may sleep."""
        self.work()
        if self.client:
            call("flush", None, self.agent)
        else:
            self.connect()
        self.work_until("an Ack", lambda: self.status().settled)
