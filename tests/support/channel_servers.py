"""Servers on the loopback interface for each protocol of channels, which misbehave on request."""
import contextlib
import json
import socketserver
import threading
import time
from dataclasses import dataclass


@dataclass
class Limit:
    """Tells the client to slow down. Only HTTP has `header` (Retry-After) and `body`."""

    header: str | None = None
    body: dict | None = None
    status: int = 429


TAKE, REFUSE, HANG = "take", "refuse", "hang"


class ChannelServer(socketserver.ThreadingTCPServer):
    """Asks `decide(number, message)` about each message: TAKE, REFUSE, HANG or a Limit.

    It never answers the step `silent_at`: "connect", or a command of SMTP.
    """

    daemon_threads = True

    def __init__(self, rig, decide, silent_at=None):
        super().__init__(("127.0.0.1", 0), socketserver.StreamRequestHandler)
        self.decide, self.silent_at, self.port = decide, silent_at, self.server_address[1]
        self.times, self.taken = [], []  # of all messages; the messages that it took
        self.hanging = []  # the connections that wait for an answer
        self.timeout, self.closing = 0.2, False
        threading.Thread(target=self.serve, daemon=True).start()
        rig.callback(setattr, self, "closing", True)

    def serve(self):
        with self:
            while not self.closing:
                self.handle_request()

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError, EOFError), request.makefile("rb") as source:
            if self.silent_at == "connect":
                self.hang(source)
            self.talk(source, request.sendall)

    def hang(self, source):
        self.hanging.append(source)
        try:
            source.read()
        finally:
            self.hanging.remove(source)
        raise EOFError

    def verdict(self, message):
        self.times.append(time.monotonic())
        verdict = self.decide(len(self.times), message)
        if verdict == TAKE:
            self.taken.append(message.decode(errors="replace"))
        return verdict


class HttpServer(ChannelServer):
    scheme = "http"

    def talk(self, source, send):
        length = 0
        while line := source.readline().strip().lower():
            if line.startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        verdict = self.verdict(source.read(length))
        if verdict == HANG:
            self.hang(source)
        answer = verdict if isinstance(verdict, Limit) else Limit(status=200 if verdict == TAKE else 400)
        header = f"Retry-After: {answer.header}\r\n" if answer.header else ""
        send(f"HTTP/1.1 {answer.status} -\r\nConnection: close\r\n{header}\r\n{json.dumps(answer.body)}".encode())


class MailServer(ChannelServer):
    """It has no mailbox "gone"."""

    scheme = "smtp"

    def talk(self, source, send):
        send(b"220 test ESMTP\r\n")
        for line in source:
            command = line[:4].decode()
            if command == self.silent_at:
                self.hang(source)
            code = 221 if command == "QUIT" else 550 if b"<gone@" in line else 250
            if command == "DATA":
                send(b"354 go on\r\n")
                lines = []
                while (line := source.readline()) not in (b".\r\n", b""):
                    lines.append(line)
                verdict = self.verdict(b"".join(lines))
                if verdict == HANG:
                    self.hang(source)
                code = 451 if isinstance(verdict, Limit) else 250 if verdict == TAKE else 554
            send(b"%d -\r\n" % code)


class MqttServer(ChannelServer):
    """Speaks as much MQTT 5 as a channel needs, and returns the messages that it takes."""

    scheme = "mqtt"

    @staticmethod
    def number(read):
        value = shift = 0
        while byte := read(1):
            value, shift = value | (byte[0] & 127) << shift, shift + 7
            if byte[0] < 128:
                return value
        raise EOFError

    @staticmethod
    def packet(head, body):
        size, rest = [], len(body)
        while rest > 127:
            size.append(rest & 127 | 128)
            rest >>= 7
        return bytes([head, *size, rest]) + body

    def talk(self, source, send):
        while head := source.read(1):
            kind, body = head[0] >> 4, source.read(self.number(source.read))
            if kind == 1:  # CONNECT
                send(self.packet(0x20, b"\0\0\0"))
            elif kind == 8:  # SUBSCRIBE
                send(self.packet(0x90, body[:2] + b"\0\1"))
            elif kind == 12:  # PINGREQ
                send(self.packet(0xD0, b""))
            elif kind == 3:  # PUBLISH: the topic, an id, the properties and the message
                at = 2 + int.from_bytes(body[:2])
                message = body[at + 3 + body[at + 2]:]
                verdict = self.verdict(message)
                if verdict == TAKE:
                    send(self.packet(0x30, body[:at] + b"\0" + message))
                if verdict != HANG:  # "quota exceeded", "success" or "not authorized"
                    reason = 0x97 if isinstance(verdict, Limit) else 0 if verdict == TAKE else 0x87
                    send(self.packet(0x40, body[at:at + 2] + bytes([reason, 0])))
