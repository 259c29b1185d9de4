"""Other users of a machine read nothing of a node: neither in its files, nor on its port."""
# check: short
import http.client
import os
import re
import shlex
import signal
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest

import dunlin
from tests.support.rig import Client, Node, expect, same

STRANGER, MEMBER, GROUP = 61001, 61002, 61003
SECRET = "/query?db=dunlin&q=SELECT+code+FROM+door"


@pytest.fixture(autouse=True)
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def open_to_others(folder):
    """Lists what the group or others may use. The group `dunlin` may pass to the socket."""
    def is_open(path):
        mode = path.lstat().st_mode
        return mode & 0o077 and not stat.S_ISSOCK(mode) and not (path == folder and mode & 0o777 == 0o710)
    return sorted(str(each.relative_to(folder)) for each in [folder, *folder.rglob("*")] if is_open(each))


def test_a_program_closes_its_new_folders_and_keeps_its_umask(rig):
    with dunlin.open(rig.folder / "apps/logger") as db:
        db.append("door", code="4711")
        db.kv["password"] = "4711"
        db.flush()
        same("open files", open_to_others(rig.folder / "apps"), [])
    same("the umask", os.umask(0o022), 0o022)


@pytest.mark.parametrize("role, settings", [
    ("agent", "[tables]"), ("gateway", "[[sink]]\nname = 'archive'\ntype = 'files'")], ids=["agent", "gateway"])
def test_a_node_closes_new_and_old_files_but_not_those_of_the_user(rig, role, settings):
    node = Node(rig, role, "node", settings).start()
    node.write('door code="4711"')
    rig.eventually(lambda: expect(role == "agent" or list(node.data.rglob("*.csv*")), "the sink has no file"))
    same("open files", open_to_others(node.data), [])

    node.kill()  # leaves the WAL
    for name in "notes.txt", "log.db.damaged-2026":
        (node.data / name).write_text("4711")
    for each in node.data.iterdir():
        if ".db" in each.name or each.name in ("clock", "last-run", "recent-log", "sinks"):
            each.chmod(0o755 if each.is_dir() else 0o644)
    node.data.chmod(0o755)
    node.start()
    same("open files", open_to_others(node.data), [".", "notes.txt"])


def test_a_sink_shares_its_files_only_with_the_group_of_a_shared_folder(rig):
    private, shared = rig.folder / "private", rig.folder / "shared"
    (private / "stream_old").mkdir(parents=True)
    shared.mkdir()
    shared.chmod(0o2775)
    gate = Node(rig, "gateway", "gate", "".join(
        f"[[sink]]\nname = '{each.name}'\ntype = 'files'\nfolder = '{each}'\n" for each in (private, shared))).start()
    gate.write("air t=21")
    rig.eventually(lambda: same("files", len(list(rig.folder.glob("*/stream_air/*"))), 2))
    same("open files", open_to_others(private), ["."])
    same("modes", [each.stat().st_mode & 0o777 for each in sorted(shared.glob("stream_air*/**/*"))], [0o640])
    same("the shared folder", (shared / "stream_air").stat().st_mode & 0o777, 0o750)


def test_the_folders_of_a_fleet_and_of_a_backup_are_closed(rig, gateway):
    rig.dunlin("fleet", "init", "farm", "--dir", "farm")
    gateway.dunlin("snapshot", "save", "saved")
    # The copy of the user's configuration keeps its mode for a restore, within the closed folder.
    same("open files", [open_to_others(rig.folder / name) for name in ("farm", "saved")], [[], ["gateway.toml"]])


def add_users(rig):
    """Shows this test's processes two more users, of which one is in the group `dunlin`."""
    more = {"passwd": f"eve:x:{STRANGER}:{STRANGER}::/:\nada:x:{MEMBER}:{MEMBER}::/:\n",
            "group": f"dunlin:x:{GROUP}:ada\n"}
    for name, lines in more.items():
        kept = re.sub(r"(?m)^(dunlin|eve|ada):.*\n", "", Path("/etc", name).read_text())
        (rig.folder / name).write_text(kept + lines)
        subprocess.run(["mount", "--bind", rig.folder / name, f"/etc/{name}"], check=True)
    rig.folder.chmod(0o755)


def connect_as(user, port, host="127.0.0.1"):
    os.seteuid(user)
    try:
        return socket.create_connection((host, port))
    finally:
        os.seteuid(0)


def status_for(user, port, path, body=None, host="127.0.0.1", **headers):
    connection = http.client.HTTPConnection("localhost")
    with connect_as(user, port, host) as connection.sock:
        connection.request("POST" if body else "GET", path, body,
                           {name.replace("_", "-"): value for name, value in headers.items()})
        return connection.getresponse().status


# Runs a program that may not use netlink, as the gateway's service does.
WITHOUT_NETLINK = [sys.executable, "-c", """
import ctypes, os, platform, socket, struct, sys
call = {"x86_64": 41, "aarch64": 198}[platform.machine()]
steps = [(0x20, 0, 0, 0), (0x15, 0, 3, call), (0x20, 0, 0, 16), (0x15, 0, 1, socket.AF_NETLINK),
         (6, 0, 0, 0x50000 + 97), (6, 0, 0, 0x7fff0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in steps))
assert ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code))) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""]


@pytest.mark.isolated
@pytest.mark.parametrize("prefix", [[], WITHOUT_NETLINK], ids=["netlink", "proc"])
def test_the_port_lets_only_the_users_of_the_socket_read(rig, prefix):
    add_users(rig)
    gate = Node(rig, "gateway", "gate").start(prefix=prefix, DUNLIN_HTTP__LISTEN="[::]:7380")
    gate.write('door code="4711"')
    for host in "127.0.0.1", "127.0.0.9", "::1", "::ffff:127.0.0.1":
        same(host, [status_for(user, 7380, SECRET, host=host) for user in (0, MEMBER, STRANGER, 61999)],
             [200, 200, 401, 401])
    for path in "/v1/kv", "/v1/status", "/v1/series?stream=door":
        same(path, status_for(STRANGER, 7380, path), 401)
    same("a form", status_for(STRANGER, 7380, "/query", "db=dunlin&q=SELECT+*+FROM+door",
                              Content_Type="application/x-www-form-urlencoded"), 401)
    same("root's proxy", status_for(0, 7380, SECRET, X_Forwarded_For="192.0.2.1"), 401)
    same("a write", status_for(STRANGER, 7380, "/write?db=home", "air t=1"), 204)
    same("monitoring", [status_for(STRANGER, 7380, path) for path in ("/metrics", "/readyz")], [200, 200])

    # The kernel may call a closed socket root's. The stopped gateway asks only after the close.
    gate.process.send_signal(signal.SIGSTOP)
    with connect_as(STRANGER, 7380) as gone:
        gone.sendall(f"GET {SECRET} HTTP/1.1\r\nUser-Agent: gone\r\n\r\n".encode())
    gate.process.send_signal(signal.SIGCONT)
    rig.eventually(lambda: expect('"gone" of an unknown user' in str(gate.problems("reads_refused")).replace("\\", ""),
                                  "the closed connection was not refused"))

    gate.data.chmod(0o700)
    same("a member without a way to the socket", status_for(MEMBER, 7380, SECRET), 401)


@pytest.mark.isolated
def test_the_group_keeps_its_socket(rig):
    add_users(rig)
    gate = Node(rig, "gateway", "gate").start()
    gate.write('door code="4711"')
    program = rig.folder / "dunlin"  # the build's folder may be closed to others
    program.touch()
    subprocess.run(["mount", "--bind", rig.programs / "dunlin", program], check=True)
    try:
        for mode in None, 0o755:  # our new folder, and one of an older release
            if mode:
                gate.data.chmod(mode)
            def query(user, groups):
                return subprocess.run([program, "sql", "SELECT code FROM door", "--data-dir", gate.data],
                                      user=user, group=user, extra_groups=groups, env={},
                                      capture_output=True, text=True, check=False)
            rig.eventually(lambda: expect("4711" in (done := query(MEMBER, [GROUP])).stdout, done.stderr))
            expect(query(STRANGER, []).returncode != 0, "a stranger reads")
    finally:
        subprocess.run(["umount", program], check=True)


@pytest.mark.isolated
def test_a_refused_reader_gets_a_token(rig):
    add_users(rig)
    gate = Node(rig, "gateway", "gate", "http.readings = ['door.*']").start()
    gate.write("door open=1")
    same("metrics with readings", [status_for(user, gate.port, "/metrics", User_Agent="Prometheus/3.5")
                                   for user in (MEMBER, STRANGER)], [200, 401])
    same("a browser", status_for(STRANGER, gate.port, "/v1/status", User_Agent="Mozilla/5.0"), 401)
    [refused] = gate.problems("reads_refused")
    expect('"Prometheus/3.5" of the user eve' in refused["cause"], refused)
    expect('"Prometheus/3.5"' in rig.run("dunlin", "status", "--config", gate.config).stdout, "the status is silent")
    command = shlex.split(re.search("`dunlin (.*)`", refused["advice"])[1])
    same("the command", command, ["token", "add", "prometheus", "--read"])
    same("with the token", status_for(STRANGER, gate.port, "/metrics", User_Agent="Prometheus/3.5",
                                      Authorization=f"Bearer {gate.dunlin(*command)}"), 200)
    same("the status", gate.problems("reads_refused"), [])


def test_the_status_names_the_readers_that_the_first_token_locks_out(rig):
    gate = Node(rig, "gateway", "gate").start()
    prometheus = Client(gate.port, {"User-Agent": "Prometheus/3.5"})
    same("before the token", prometheus.status_of("/metrics"), 200)
    token = gate.dunlin("token", "add", "grafana", "--read")
    for agent, path in ("Mozilla/5.0", "/v1/status"), ("kube-probe/1.33", "/readyz"), ("scanner", "/wp-login.php"):
        same(agent, Client(gate.port, {"User-Agent": agent}).status_of(path), 401)
    same("no readers", gate.problems("reads_refused"), [])

    same("after the token", prometheus.status_of("/metrics"), 401)
    expect('"Prometheus/3.5" of the user' in rig.run("dunlin", "status", "--config", gate.config).stdout,
           "the status is silent")
    with_token = Client(gate.port, {"User-Agent": "Prometheus/3.5", "Authorization": f"Bearer {token}"})
    same("with a token", with_token.status_of("/metrics"), 200)
    same("the status", gate.problems("reads_refused"), [])


def test_our_container_image_trusts_no_user_on_its_port(rig):
    gate = Node(rig, "gateway", "gate").start(container="docker")
    same("a read", Client(gate.port).status_of("/v1/status"), 401)


@pytest.mark.isolated
@pytest.mark.parametrize("role, settings", [("agent", ""), ("agent", "[link]\nbudget = '5MB/month'"),
                                            ("gateway", "[broker]")], ids=["agent", "paid_link", "gateway"])
def test_a_node_without_a_url_leaves_the_broker_of_the_house_alone(rig, role, settings):
    with socket.create_server(("127.0.0.1", 1883)) as house:
        node = Node(rig, role, "node", settings).start()
        node.write("air t=21")
        status = node.ask("/v1/status")
        same("the status", (status["has_broker"], status["problems"]), (False, []))
        node.stop()
        house.setblocking(False)
        with pytest.raises(BlockingIOError):
            house.accept()
