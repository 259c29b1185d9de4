"""Runs examples/micro with a real server: on the Cortex-M in QEMU, and on Linux with each Mbed TLS.

DUNLIN_BIN names the programs. RELEASE=trixie gives the board the lwIP and Mbed TLS of that release.
"""

import base64
import collections
import contextlib
import hashlib
import os
import platform
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import threading
import unittest
from pathlib import Path

from tests.support.rig import BIN, ROOT, TIMEOUT_SECONDS, Rig, Server, expect, same

PROFILE, EXAMPLE = ROOT / "firmware-profiles/qemu-cortex-m", ROOT / "examples/micro"
HOST_RELEASE = platform.freedesktop_os_release()["VERSION_CODENAME"]
RELEASE = os.environ.get("RELEASE") or HOST_RELEASE
BUILD = ROOT / "build/cortex-m" / RELEASE
FIRMWARE = BUILD / "thermometer.elf"
LIBRARY, CLIENT = BUILD / "dunlin/libdunlin_micro.a", BUILD / "dunlin/libdunlin_micro_client.a"


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, **options)
    assert done.returncode == 0, f"{command}\n{(done.stdout + done.stderr).decode()}"
    return done.stdout.decode()


def build(project, folder, *options):
    run("cmake", "-S", project, "-B", folder, "-G", "Ninja", *options)
    run("ninja", "-C", folder, f"-j{os.cpu_count()}")


def sources_of(release):
    folder = ROOT / "build/cortex-m" / release / "sources"
    run(PROFILE / "sources", folder, release)
    return folder


def setUpModule():
    build(PROFILE, BUILD, f"-DSOURCES={sources_of(RELEASE)}")


def at_most(what, size, limit):
    print(f"{what}: {size} (limit {limit})", flush=True)
    assert 0 < size <= limit, what


def flash_and_ram(*files):
    text, data, bss = map(int, run("arm-none-eabi-size", "-t", *files).splitlines()[-1].split()[:3])
    return text + data, data + bss


def library_stack():
    """Returns the bytes of the deepest path in GCC's call graph, without Mbed TLS and the port."""
    graph = "".join(file.read_text() for file in BUILD.glob("dunlin/*/dunlin_micro.dir/*.ci"))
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
        at_most("library, bytes of flash", flash, 32_000)
        symbols = run("arm-none-eabi-nm", "-S", FIRMWARE)
        agent, stack = int(re.search(r"(\w+) b agent\n", symbols)[1], 16), library_stack()
        at_most(f"library, bytes of RAM (agent {agent}, stack {stack})", ram + agent + stack, 8_000)
        at_most("client, bytes of flash", flash_and_ram(CLIENT)[0], 6_000)

    def test_the_library_needs_only_psa_crypto_and_string_functions(self):
        used, defined = (set(run("arm-none-eabi-nm", "-j", option, LIBRARY).split())
                         for option in ("--undefined-only", "--defined-only"))
        allowed = (r"psa_\w+|mem(chr|cmp|cpy|move|set)|str(chr|n?cmp|n?len)"
                   r"|__aeabi_(?!unwind|atexit)\w+")
        self.assertIn("memcpy", used)
        self.assertEqual([name for name in used - defined if not re.fullmatch(allowed, name)], [])

    def test_the_example_fits(self):
        flash, ram = flash_and_ram(FIRMWARE)
        at_most("example, bytes of flash", flash, 160_000)
        at_most("example, bytes of RAM with stack and pools", ram, 64_000)


class WithServer(unittest.TestCase):
    """`command` starts the device in the rig's folder."""
    host = "localhost"

    def setUp(self):
        self.rig = self.enterContext(Rig())
        self.server = Server(self.rig)
        self.start_server()
        self.authority, self.serial = self.server.dir / "authority", self.rig.folder / "board.log"
        self.rig.dunlin("device", "add", "board", "--micro", "--dir", self.authority)
        self.power_cuts = 0

    def start_server(self):
        self.server.start_with("--host", self.host, "--broker-port", self.server.broker_port,
                               "--https-port", self.server.https_port,
                               DUNLIN_HTTP__LISTEN="127.0.0.1:0")

    def boot(self):
        self.rig.start("board", *self.command)

    def cut_power(self):
        self.rig.kill("board")
        self.power_cuts += 1

    def until(self, check):
        try:
            self.rig.eventually(check)
        except Exception as error:
            self.fail(f"{error}; the board has said:\n{self.serial.read_text()[-3000:]}")

    def says(self, text, times=1):
        wanted = self.serial.read_text().count(text) + times
        self.until(lambda: expect(self.serial.read_text().count(text) >= wanted, f"no '{text}'"))

    def state(self):
        return next(n["state"] for n in self.server.ask("/v1/nodes")["nodes"] if n["name"] == "board")

    def stored(self):
        return collections.Counter(map(int, re.findall(r"reading (\d+): ok", self.serial.read_text())))

    def arrived(self):
        return collections.Counter(row[0] for row in self.server.sql("SELECT number FROM stream_air"))

    def expect_each_reading_once(self):
        self.says("ok; online")
        stored = self.stored()
        self.until(lambda: same("missing readings", stored - self.arrived(), {}))
        # A cut may come between storing a reading and printing its line.
        self.assertLessEqual((self.arrived() - self.stored()).total(), self.power_cuts)
        self.assertNotRegex(self.serial.read_text(), r"reading \d+: (?!ok)[^:]*;")

    def expect_spare_memory(self):
        """Only the board has fixed pools."""

    @contextlib.contextmanager
    def pose_as_broker(self, identity):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{identity}.crt", f"{identity}.key")
        context.set_alpn_protocols(["mqtt"])
        with socket.create_server(("127.0.0.1", self.server.broker_port)) as listener:
            listener.settimeout(TIMEOUT_SECONDS)
            self.boot()
            plain = listener.accept()[0]
            plain.settimeout(TIMEOUT_SECONDS)
            with context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False) as peer:
                yield peer

    def flood(self, peer, data):
        def send():
            with contextlib.suppress(OSError):
                while True:
                    peer.sendall(data * 10000)
        threading.Thread(target=send, daemon=True).start()


class Anywhere:
    def test_readings_arrive_once_through_outages_and_power_cuts(self):
        self.boot()
        self.expect_each_reading_once()
        self.assertEqual(self.server.sql("SELECT room, temperature FROM stream_air WHERE number = 1"),
                         [["cellar", 12.1]])

        broker = run("pgrep", "-P", str(self.rig.running["server"].pid), "mosquitto")
        os.kill(int(broker), signal.SIGKILL)  # the server starts it again
        self.until(lambda: expect(not Path(f"/proc/{int(broker)}").exists(), "the broker lives"))
        self.says("ok;")
        self.expect_each_reading_once()

        # Without the will, the gateway would need more than five minutes to notice.
        self.until(lambda: same("state", self.state(), "up"))
        self.cut_power()
        self.until(lambda: same("state", self.state(), "down"))

        self.rig.dunlin("device", "renew", "board.credentials", "--dir", self.authority)
        self.server.stop()
        self.boot()  # this boot never learns the time
        self.says("ok; the broker is unreachable")
        self.cut_power()
        self.boot()
        self.says("ok; the broker is unreachable")
        self.start_server()
        self.expect_each_reading_once()
        self.expect_spare_memory()

    def test_the_device_gets_past_a_dead_server(self):
        def address(port, zeros):
            host = self.host.encode() + bytes(zeros)
            return bytes([0x40 + len(host)]) + host + b"\x19" + port.to_bytes(2)

        def with_checksum(data):
            return data + hashlib.sha256(data).digest()[:4]

        # `device add` writes only one address of loopback.
        file, alive = self.rig.folder / "board.credentials", address(self.server.broker_port, 1)
        first = file.read_bytes()[:-4].replace(alive, address(self.rig.free_port(), 2))
        file.write_bytes(with_checksum(with_checksum(first) + b"\x83\x02" + alive))
        self.assertEqual(file.read_bytes().count(alive), 1)
        self.boot()
        self.expect_each_reading_once()

    def test_a_revoked_device_says_why_it_is_offline(self):
        self.boot()
        self.expect_each_reading_once()
        self.rig.dunlin("device", "revoke", "board", "--dir", self.authority)
        self.says("our certificate may be expired or revoked")

    def test_recording_goes_on_with_wrong_and_hostile_brokers(self):
        self.server.stop()
        self.rig.dunlin("fleet", "init", "default", "--broker", self.host, "--dir", "twin")
        # The first has the right authority and address, and the second has the right names.
        for identity in self.server.dir / "gateway/node", self.rig.folder / "twin/broker/broker":
            with self.pose_as_broker(identity) as peer:
                self.assertRaises(OSError, peer.do_handshake)
                self.says("ok; the server is not the broker of this fleet")
                self.cut_power()

        genuine = self.authority / "broker/broker"
        with self.pose_as_broker(genuine) as peer:
            self.says("ok;", 2)  # while the handshake gets no answer
            with socket.fromfd(peer.fileno(), socket.AF_INET, socket.SOCK_STREAM) as plain:
                plain.settimeout(TIMEOUT_SECONDS)
                self.flood(plain, b"\x15\x03\x03\x00\x02\x01\x5a")  # a warning that TLS skips
                self.says("ok;", 3)
                self.cut_power()

        with self.pose_as_broker(genuine) as peer:
            peer.recv(4096)
            self.assertEqual(peer.selected_alpn_protocol(), "mqtt")
            os.write(peer.fileno(), b"\x17\x03\x03\xff\xff" + bytes(100))
            self.says("ok; a TLS record is too large")
            self.cut_power()

        with self.pose_as_broker(genuine) as peer:
            for answer in b"\x20\x02\x00\x00", b"\x90\x03\x00\x01\x00":  # CONNACK, SUBACK
                peer.recv(4096)
                peer.sendall(answer)
            peer.sendall(b"\x30\x80\x80\x01" + bytes(16384))
            self.flood(peer, b"\x30\x7f\x00\x01" + bytes(125))
            self.says("ok; online", 3)
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            peer.shutdown(socket.SHUT_RDWR)
        self.start_server()
        self.expect_each_reading_once()


class CortexM(Anywhere, WithServer):
    command = PROFILE / "boot", FIRMWARE, "board.credentials", "board.flash"
    host = "127.0.0.1"

    def expect_spare_memory(self):
        self.says("memory: incoming")
        marks = re.findall(r"memory: (.*) (\d+) of (\d+)\n", self.serial.read_text())
        for name, size in sorted({(name, int(size)) for name, _, size in marks}):
            highest = max(int(used) for other, used, _ in marks if other == name)
            at_most(f"high watermark, {name}", highest, size * 9 // 10)


class OnLinux(Anywhere):
    @classmethod
    def setUpClass(cls):
        cls.programs = ROOT / "build/micro" / cls.__name__
        cls.command = [cls.programs / "thermometer"]
        build(ROOT / "tests/system/micro/linux", cls.programs, *cls.find_mbedtls())

    @classmethod
    def find_mbedtls(cls):
        installed = cls.release == HOST_RELEASE
        return [] if installed else [f"-DMBEDTLS_SOURCES={sources_of(cls.release)}/mbedtls"]

    def test_signatures_are_those_of_the_vectors(self):
        vectors = (ROOT / "tests/support/vectors/keys.txt").read_text().replace("\n  ", "")
        key = base64.b64decode(vectors.split("-----")[2])
        version, *signatures = run(self.programs / "sign", "sample", "test", "", input=key).split()
        self.assertTrue(version.startswith(self.version), version)
        self.assertEqual(signatures, re.findall(r"\[signature_.*\n.*\nhex = (\w+)", vectors))

    def test_recording_goes_on_while_dns_hangs(self):
        (self.rig.folder / "dns-hangs").touch()
        self.boot()
        self.says("ok; connecting", 3)
        (self.rig.folder / "dns-hangs").unlink()
        self.expect_each_reading_once()

    def test_a_sleeping_device_delivers_and_is_not_down(self):
        run(self.programs / "sleeper", cwd=self.rig.folder, timeout=TIMEOUT_SECONDS)
        self.assertEqual(self.arrived(), {1: 1, 2: 1, 3: 1})
        self.assertNotEqual(self.state(), "down")


class MbedTls2(OnLinux, WithServer):
    version, release = "2.28.", "bookworm"


class MbedTls3(OnLinux, WithServer):
    version, release = "3.6.", "trixie"


@unittest.skipUnless(shutil.which("micromamba"), "Debian lacks Mbed TLS 4, and conda-forge has it")
class MbedTls4(OnLinux, WithServer):
    version = "4."

    @classmethod
    def find_mbedtls(cls):
        prefix = ROOT / "build/mbedtls4"
        if not (prefix / "include/psa").exists():
            run("micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", "mbedtls=4")
        return [f"-DCMAKE_PREFIX_PATH={prefix}"]


class Guide(WithServer):
    command = "stdbuf", "-oL", "build/thermometer"

    def test_one_command_shows_readings(self):
        output = run("env", f"DUNLIN_BIN={BIN}", "timeout", str(TIMEOUT_SECONDS), PROFILE / "run", "3")
        self.assertEqual(len(re.findall(r"gateway: .*cellar", output)), 3, output)

    def test_its_program_is_whole_and_needs_only_the_folder_of_the_library(self):
        page = (ROOT / "docs/guides/microcontrollers.md").read_text()
        blocks = dict(re.findall(r"```\w+ copy=examples/micro/(\S+)\n(.*?)```", page, re.S))
        self.assertEqual(blocks, {file.name: file.read_text() for file in EXAMPLE.iterdir()})
        at_most("example, lines", blocks["thermometer.c"].count("\n"), 80)
        for folder in "agent/micro", "examples/micro":
            shutil.copytree(ROOT / folder, self.rig.folder / folder)
        build(self.rig.folder / "examples/micro", self.rig.folder / "build")
        self.boot()
        self.expect_each_reading_once()


if __name__ == "__main__":
    unittest.main()
