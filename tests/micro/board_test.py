"""Measures the example of firmware-profiles/qemu-cortex-m, and runs it in QEMU with a real server.

DUNLIN_BIN names the programs. RELEASE=trixie takes lwIP and Mbed TLS from that release of Debian.
"""

import contextlib
import json
import os
import platform
import re
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROFILE = ROOT / "firmware-profiles/qemu-cortex-m"
RELEASE = os.environ.get("RELEASE") or platform.freedesktop_os_release()["VERSION_CODENAME"]
BUILD = ROOT / "build/cortex-m" / RELEASE
DUNLIN = Path(os.environ.setdefault("DUNLIN_BIN", str(ROOT / "build/check/bin"))) / "dunlin"
TIMEOUT = int(os.environ.get("DUNLIN_TIMEOUT", 150))
LIBRARY = BUILD / "library.o"


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


def setUpModule():
    run("make", "-s", "-C", PROFILE, f"-j{os.cpu_count()}", f"RELEASE={RELEASE}")


def at_most(what, size, limit):
    print(f"{what}: {size} (limit {limit})", flush=True)
    assert 0 < size <= limit, what


def flash_and_ram(*files):
    text, data, bss = map(int, run("arm-none-eabi-size", "-t", *files).splitlines()[-1].split()[:3])
    return text + data, data + bss


def library_stack():
    """Returns the bytes of the deepest path in GCC's call graph, without Mbed TLS and the port."""
    graph = LIBRARY.with_suffix(".ci").read_text()
    graph = re.sub(r"([CD])1E", r"\g<1>2E", graph)  # constructors and destructors have two names
    assert "(dynamic)" not in graph, "a stack frame has no bound"
    frames = dict(re.findall(r'title: "(.*?)".*\\n(\d+) bytes', graph))
    calls = set(re.findall(r'sourcename: "(.*?)" targetname: "(.*?)"', graph))
    depths = {}

    def depth(function, *callers):
        assert function not in callers, f"{function} is recursive, so its stack has no bound"
        if function not in depths:
            below = [depth(to, function, *callers) for caller, to in calls if caller == function]
            depths[function] = int(frames.get(function, 0)) + max(below, default=0)
        return depths[function]

    deepest = max(depth(function) for function in frames if function.startswith("dunlin_micro_"))
    # The graph lacks calls through pointers, so assume one at the deepest point.
    return deepest + max(map(depth, frames.keys() - depths.keys()), default=0)


class Figures(unittest.TestCase):
    def test_the_library_fits(self):
        flash, ram = flash_and_ram(LIBRARY)
        self.assertEqual(ram, 0, "the library has global state")
        at_most("library, bytes of flash", flash, 32_000)
        symbols = run("arm-none-eabi-nm", "-S", BUILD / "main.o")
        agent, stack = int(re.search(r"(\w+) b agent\n", symbols)[1], 16), library_stack()
        at_most(f"library, bytes of RAM (agent {agent}, stack {stack})", agent + stack, 8_000)

    def test_the_library_needs_no_heap_exceptions_or_libstdcxx(self):
        used, defined = (set(run("arm-none-eabi-nm", "-j", option, LIBRARY).split())
                         for option in ("--undefined-only", "--defined-only"))
        allowed = (r"mbedtls_(?!calloc)\w+|mem(chr|cmp|cpy|move|set)|str(chr|n?cmp|n?len)"
                   r"|__aeabi_(?!unwind|atexit)\w+")
        self.assertIn("memcpy", used)
        self.assertEqual([name for name in used - defined if not re.fullmatch(allowed, name)], [])

    def test_the_example_fits(self):
        flash, ram = flash_and_ram(BUILD / "main.elf")
        at_most("example, bytes of flash", flash, 160_000)
        at_most("example, bytes of RAM with stack and pools", ram, 64_000)


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited in vain for: {what}"
        time.sleep(0.3)
    return result


class Process(subprocess.Popen):
    def __init__(self, log, *command):
        self.log = log
        with log.open("a") as file:
            self.read = file.tell()
            super().__init__(command, stdout=file, stderr=file,
                             env=os.environ | {"DUNLIN_HTTP__LISTEN": "127.0.0.1:0"})

    def says(self, text):
        """Waits for the text to appear after the previous one."""
        def found():
            ended = self.poll() is not None
            at = self.log.read_bytes().find(text.encode(), self.read)
            assert at >= 0 or not ended, f"ended before saying {text}:\n{self.log.read_text()}"
            return at >= 0 and at + len(text)
        self.read = until(f"'{text}' in {self.log}", found)

    def stop(self, how=signal.SIGTERM):
        self.send_signal(how)
        self.wait(TIMEOUT)


class Board(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))
        self.work.chmod(0o711)  # root's gateway runs as another user
        self.authority, self.gateway = self.work / "server/authority", self.work / "server/gateway"
        self.credentials = self.work / "board.credentials"
        self.serial = BUILD / f"{self._testMethodName}.log"
        self.serial.write_text("")
        any_port = ("127.0.0.1", 0)
        with socket.create_server(any_port) as one, socket.create_server(any_port) as two:
            self.port, self.https_port = one.getsockname()[1], two.getsockname()[1]
        self.start_server()
        run(DUNLIN, "device", "add", "board", "--micro", "--days", "30", "--dir", self.authority,
            "--out", self.credentials)

    def start_server(self):
        self.server = Process(self.work / "server.log", DUNLIN, "server", "--host", "127.0.0.1",
                              "--dir", self.work / "server", "--broker-port", str(self.port),
                              "--https-port", str(self.https_port))
        self.addCleanup(self.server.stop)
        self.server.says("The server is ready")

    def boot(self, firmware="main.elf"):
        board = Process(self.serial, PROFILE / "boot", BUILD / firmware, self.credentials,
                        self.work / "flash")
        self.addCleanup(board.stop, signal.SIGKILL)
        return board

    def sql(self, query):
        """Returns rows of CSV, and none while the gateway does not know the stream."""
        command = [DUNLIN, "sql", "--data-dir", self.gateway, "--format", "csv", query]
        return subprocess.run(command, capture_output=True, text=True).stdout.split()[1:]

    def state(self):
        answer = run("curl", "-fs", "--noproxy", "*", "--unix-socket", self.gateway / "dunlin.sock",
                     "http://localhost/v1/nodes")
        return next(n["state"] for n in json.loads(answer)["nodes"] if n["name"] == "board")

    def stored(self):
        found = re.findall(r"stored reading (\d+) of boot (\d+)\n", self.serial.read_text())
        return {",".join(reading) for reading in found}

    def store_more(self):
        before = len(self.stored())
        until("more readings", lambda: len(self.stored()) >= before + 3)

    def expect_each_reading_once(self):
        self.store_more()
        stored, query = self.stored(), "SELECT number, boot FROM stream_air"
        until(f"the readings of {self.serial}", lambda: stored <= set(self.sql(query)))
        arrived = self.sql(query)
        self.assertCountEqual(arrived, set(arrived))

    def expect_spare_memory(self, board):
        board.read = self.serial.stat().st_size
        board.says("memory: incoming")
        board.says("\n")
        marks = re.findall(r"memory: (.*) (\d+) of (\d+)\n", self.serial.read_text())
        for name, size in sorted({(name, int(size)) for name, _, size in marks}):
            highest = max(int(used) for other, used, _ in marks if other == name)
            at_most(f"high watermark, {name}", highest, size * 9 // 10)

    def test_readings_arrive_once_through_outages_and_power_cuts(self):
        self.boot("first_reading.elf").says("main has finished")
        board = self.boot()
        self.expect_each_reading_once()
        self.assertEqual(self.sql("SELECT bed, moisture FROM stream_soil"), ["roses,31.5"])

        # Without the will, the gateway would need more than five minutes to notice.
        self.assertEqual(self.state(), "up")
        board.stop(signal.SIGKILL)
        until("the will", lambda: self.state() == "down")

        before = self.credentials.read_bytes()
        run(DUNLIN, "device", "renew", self.credentials, "--dir", self.authority)
        self.assertNotEqual(self.credentials.read_bytes(), before)
        board = self.boot()
        self.expect_each_reading_once()

        self.server.stop()
        for _ in range(2):  # the second of these boots never learns the time
            board.says("offline")
            self.store_more()
            board.stop(signal.SIGKILL)
            board = self.boot()
        board.says("the broker is unreachable")
        self.start_server()
        self.expect_each_reading_once()
        self.expect_spare_memory(board)
        self.assertNotRegex(self.serial.read_text(), "cannot|refused|skipped|lost")

    @contextlib.contextmanager
    def pose_as_broker(self, identity):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{identity}.crt", f"{identity}.key")
        with socket.create_server(("127.0.0.1", self.port)) as listener:
            listener.settimeout(TIMEOUT)
            board = self.boot()
            plain = listener.accept()[0]
        plain.settimeout(TIMEOUT)
        with context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False) as peer:
            yield board, peer

    def test_wrong_brokers_are_refused(self):
        self.server.stop()
        run(DUNLIN, "fleet", "init", "default", "--broker", "127.0.0.1", "--dir", self.work / "twin")
        # The first has the right authority and address, and the second has the right names.
        for identity in self.gateway / "node", self.work / "twin/broker/broker":
            with self.pose_as_broker(identity) as (board, peer):
                self.assertRaises(OSError, peer.do_handshake)
                board.says("the server is not the broker of this fleet")
                board.stop()

    def test_the_board_survives_a_broker_that_misbehaves(self):
        self.server.stop()
        with self.pose_as_broker(self.authority / "broker/broker") as (board, peer):
            peer.recv(4096)
            os.write(peer.fileno(), b"\x17\x03\x03\x40\x00" + bytes(0x4000))
            board.says("a TLS record is too large")
            board.says("connecting")
            board.stop()

        with self.pose_as_broker(self.authority / "broker/broker") as (board, peer):
            for answer in b"\x20\x02\x00\x00", b"\x90\x03\x00\x01\x00":  # CONNACK, SUBACK
                peer.recv(4096)
                peer.sendall(answer)
            peer.sendall(b"\x30\x80\x80\x10" + bytes(262144))
            board.says("skipped a packet of 262144 bytes")
            until("a ping", lambda: peer.recv(4096) == b"\xc0\x00")
            peer.sendall(b"\xd0\x00")
            until("a second ping", lambda: peer.recv(4096) == b"\xc0\x00")
            board.says("the broker does not answer")
        self.start_server()
        self.expect_each_reading_once()
        self.expect_spare_memory(board)


class Guide(unittest.TestCase):
    def test_one_command_shows_readings(self):
        output = run("timeout", str(TIMEOUT), PROFILE / "run", "3")
        self.assertEqual(len(re.findall(r"gateway: .*cellar", output)), 3, output)

    def test_its_code_is_that_of_the_example(self):
        page = (ROOT / "docs/guides/microcontrollers.md").read_text()
        blocks = re.findall(r"```c copy=(\S+)\n(.*?)```", page, re.S)
        self.assertTrue(blocks)
        for path, code in blocks:
            self.assertIn(code, (ROOT / path).read_text())


if __name__ == "__main__":
    unittest.main()
