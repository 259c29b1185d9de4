"""Runs examples/micro with a real server: on the Cortex-M in QEMU, and on Linux with each Mbed TLS.

RELEASE=trixie gives the board the lwIP and Mbed TLS of that release.
"""
# check: long packages=gcc-arm-none-eabi,libnewlib-arm-none-eabi,qemu-system-arm,procps -- -s
import base64
import collections
import contextlib
import functools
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
import threading
from pathlib import Path

import pytest

from tests.support.rig import BIN, ROOT, TIMEOUT_SECONDS, Server, expect, same

PROFILE, EXAMPLE = ROOT / "firmware-profiles/qemu-cortex-m", ROOT / "examples/micro"
HOST_RELEASE = platform.freedesktop_os_release()["VERSION_CODENAME"]
RELEASE = os.environ.get("RELEASE") or HOST_RELEASE
BUILD = ROOT / "build/cortex-m" / RELEASE
FIRMWARE = BUILD / "thermometer.elf"
LIBRARY, CLIENT = BUILD / "dunlin/libdunlin_micro.a", BUILD / "dunlin/libdunlin_micro_client.a"
MBEDTLS = {"2.28": "bookworm", "3.6": "trixie", "4": None}  # the release of Debian that has a version
anywhere = pytest.mark.parametrize("board", ["cortex-m", *MBEDTLS], indirect=True)
on_linux = pytest.mark.parametrize("board", MBEDTLS, indirect=True)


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


@pytest.fixture(scope="module")
def firmware():
    build(PROFILE, BUILD, f"-DSOURCES={sources_of(RELEASE)}")


@pytest.fixture(scope="module")
def linux_programs():
    """Builds the folder linux/ with a version of Mbed TLS, and returns the folder of its programs."""
    @functools.cache
    def built_with(version):
        programs = ROOT / "build/micro" / f"mbedtls-{version}"
        build(ROOT / "tests/system/micro/linux", programs, *find_mbedtls(version))
        return programs
    return built_with


def find_mbedtls(version):
    """Returns the options with which CMake finds this version."""
    if release := MBEDTLS[version]:
        installed = release == HOST_RELEASE
        return [] if installed else [f"-DMBEDTLS_SOURCES={sources_of(release)}/mbedtls"]
    if not shutil.which("micromamba"):
        pytest.skip("Debian lacks Mbed TLS 4, and micromamba is missing to get it from conda-forge")
    prefix = ROOT / "build/mbedtls4"
    if not (prefix / "include/psa").exists():
        run("micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", "mbedtls=4")
    return [f"-DCMAKE_PREFIX_PATH={prefix}"]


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


def test_the_library_fits(firmware):
    flash, ram = flash_and_ram(LIBRARY)
    at_most("library, bytes of flash", flash, 32_000)
    symbols = run("arm-none-eabi-nm", "-S", FIRMWARE)
    agent, stack = int(re.search(r"(\w+) b agent\n", symbols)[1], 16), library_stack()
    at_most(f"library, bytes of RAM (agent {agent}, stack {stack})", ram + agent + stack, 8_000)
    at_most("client, bytes of flash", flash_and_ram(CLIENT)[0], 6_000)


def test_the_library_needs_only_psa_crypto_and_string_functions(firmware):
    used, defined = (set(run("arm-none-eabi-nm", "-j", option, LIBRARY).split())
                     for option in ("--undefined-only", "--defined-only"))
    allowed = (r"psa_\w+|mem(chr|cmp|cpy|move|set)|str(chr|n?cmp|n?len)"
               r"|__aeabi_(?!unwind|atexit)\w+")
    assert "memcpy" in used
    assert [name for name in used - defined if not re.fullmatch(allowed, name)] == []


def test_the_example_fits(firmware):
    flash, ram = flash_and_ram(FIRMWARE)
    at_most("example, bytes of flash", flash, 160_000)
    at_most("example, bytes of RAM with stack and pools", ram, 64_000)


class Board:
    """A device with its own server. `command` starts the device in the rig's folder."""

    def __init__(self, rig, command, host="localhost"):
        self.rig, self.command, self.host = rig, command, host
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
            pytest.fail(f"{error}; the board has said:\n{self.serial.read_text()[-3000:]}")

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
        assert (self.arrived() - self.stored()).total() <= self.power_cuts
        assert not re.search(r"reading \d+: (?!ok)[^:]*;", self.serial.read_text())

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


class CortexM(Board):
    def expect_spare_memory(self):
        self.says("memory: incoming")
        marks = re.findall(r"memory: (.*) (\d+) of (\d+)\n", self.serial.read_text())
        for name, size in sorted({(name, int(size)) for name, _, size in marks}):
            highest = max(int(used) for other, used, _ in marks if other == name)
            at_most(f"high watermark, {name}", highest, size * 9 // 10)


@pytest.fixture
def board(request, rig, linux_programs):
    """The example on the Cortex-M, or on Linux with the version of Mbed TLS that the test names."""
    if request.param == "cortex-m":
        request.getfixturevalue("firmware")
        return CortexM(rig, [PROFILE / "boot", FIRMWARE, "board.credentials", "board.flash"], "127.0.0.1")
    return Board(rig, [linux_programs(request.param) / "thermometer"])


@anywhere
def test_readings_arrive_once_through_outages_and_power_cuts(board):
    board.boot()
    board.expect_each_reading_once()
    assert board.server.sql("SELECT room, temperature FROM stream_air WHERE number = 1") == [["cellar", 12.1]]

    broker = run("pgrep", "-P", str(board.rig.running["server"].pid), "mosquitto")
    os.kill(int(broker), signal.SIGKILL)  # the server starts it again
    board.until(lambda: expect(not Path(f"/proc/{int(broker)}").exists(), "the broker lives"))
    board.says("ok;")
    board.expect_each_reading_once()

    # Without the will, the gateway would need more than five minutes to notice.
    board.until(lambda: same("state", board.state(), "up"))
    board.cut_power()
    board.until(lambda: same("state", board.state(), "down"))

    board.rig.dunlin("device", "renew", "board.credentials", "--dir", board.authority)
    board.server.stop()
    board.boot()  # this boot never learns the time
    board.says("ok; the broker is unreachable")
    board.cut_power()
    board.boot()
    board.says("ok; the broker is unreachable")
    board.start_server()
    board.expect_each_reading_once()
    board.expect_spare_memory()


@anywhere
def test_the_device_gets_past_a_dead_server(board):
    def address(port, zeros):
        host = board.host.encode() + bytes(zeros)
        return bytes([0x40 + len(host)]) + host + b"\x19" + port.to_bytes(2)

    def with_checksum(data):
        return data + hashlib.sha256(data).digest()[:4]

    # `device add` writes only one address of loopback.
    file, alive = board.rig.folder / "board.credentials", address(board.server.broker_port, 1)
    first = file.read_bytes()[:-4].replace(alive, address(board.rig.free_port(), 2))
    file.write_bytes(with_checksum(with_checksum(first) + b"\x83\x02" + alive))
    assert file.read_bytes().count(alive) == 1
    board.boot()
    board.expect_each_reading_once()


@anywhere
def test_a_revoked_device_says_why_it_is_offline(board):
    board.boot()
    board.expect_each_reading_once()
    board.rig.dunlin("device", "revoke", "board", "--dir", board.authority)
    board.says("our certificate may be expired or revoked")


@anywhere
def test_recording_goes_on_with_wrong_and_hostile_brokers(board):
    board.server.stop()
    board.rig.dunlin("fleet", "init", "default", "--broker", board.host, "--dir", "twin")
    # The first has the right authority and address, and the second has the right names.
    for identity in board.server.dir / "gateway/node", board.rig.folder / "twin/broker/broker":
        with board.pose_as_broker(identity) as peer:
            with pytest.raises(OSError):
                peer.do_handshake()
            board.says("ok; the server is not the broker of this fleet")
            board.cut_power()

    genuine = board.authority / "broker/broker"
    with board.pose_as_broker(genuine) as peer:
        board.says("ok;", 2)  # while the handshake gets no answer
        with socket.fromfd(peer.fileno(), socket.AF_INET, socket.SOCK_STREAM) as plain:
            plain.settimeout(TIMEOUT_SECONDS)
            board.flood(plain, b"\x15\x03\x03\x00\x02\x01\x5a")  # a warning that TLS skips
            board.says("ok;", 3)
            board.cut_power()

    with board.pose_as_broker(genuine) as peer:
        peer.recv(4096)
        assert peer.selected_alpn_protocol() == "mqtt"
        os.write(peer.fileno(), b"\x17\x03\x03\xff\xff" + bytes(100))
        board.says("ok; a TLS record is too large")
        board.cut_power()

    with board.pose_as_broker(genuine) as peer:
        for answer in b"\x20\x02\x00\x00", b"\x90\x03\x00\x01\x00":  # CONNACK, SUBACK
            peer.recv(4096)
            peer.sendall(answer)
        peer.sendall(b"\x30\x80\x80\x01" + bytes(16384))
        board.flood(peer, b"\x30\x7f\x00\x01" + bytes(125))
        board.says("ok; online", 3)
        peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        peer.shutdown(socket.SHUT_RDWR)
    board.start_server()
    board.expect_each_reading_once()


@pytest.mark.parametrize("mbedtls", MBEDTLS)
def test_signatures_are_those_of_the_vectors(linux_programs, mbedtls):
    vectors = (ROOT / "tests/support/vectors/keys.txt").read_text().replace("\n  ", "")
    key = base64.b64decode(vectors.split("-----")[2])
    version, *signatures = run(linux_programs(mbedtls) / "sign", "sample", "test", "", input=key).split()
    assert version.startswith(f"{mbedtls}.")
    assert signatures == re.findall(r"\[signature_.*\n.*\nhex = (\w+)", vectors)


@on_linux
def test_recording_goes_on_while_dns_hangs(board):
    (board.rig.folder / "dns-hangs").touch()
    board.boot()
    board.says("ok; connecting", 3)
    (board.rig.folder / "dns-hangs").unlink()
    board.expect_each_reading_once()


@on_linux
def test_a_sleeping_device_delivers_and_is_not_down(board):
    run(board.command[0].with_name("sleeper"), cwd=board.rig.folder, timeout=TIMEOUT_SECONDS)
    assert board.arrived() == {1: 1, 2: 1, 3: 1}
    assert board.state() != "down"


def test_one_command_shows_readings(firmware):
    output = run("env", f"DUNLIN_BIN={BIN}", "timeout", str(TIMEOUT_SECONDS), PROFILE / "run", "3")
    assert len(re.findall(r"gateway: .*cellar", output)) == 3, output


def test_its_program_is_whole_and_needs_only_the_folder_of_the_library(rig):
    page = (ROOT / "docs/guides/microcontrollers.md").read_text()
    blocks = dict(re.findall(r"```\w+ copy=examples/micro/(\S+)\n(.*?)```", page, re.S))
    assert blocks == {file.name: file.read_text() for file in EXAMPLE.iterdir()}
    at_most("example, lines", blocks["thermometer.c"].count("\n"), 80)
    for folder in "agent/micro", "examples/micro":
        shutil.copytree(ROOT / folder, rig.folder / folder)
    build(rig.folder / "examples/micro", rig.folder / "build")
    board = Board(rig, ["stdbuf", "-oL", "build/thermometer"])
    board.boot()
    board.expect_each_reading_once()
