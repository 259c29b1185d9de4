"""Tests `dunlin server offer`, and the line for devices up to its checks.

tests/install/packages/devices_test.sh installs with that line.
"""
# check: medium
import http.client
import os
import random
import socket
import subprocess

from tests.support.rig import BIN, TIMEOUT_SECONDS, expect

ARCHIVE = "dunlin-agent_1.0_arm64.tar.gz"


def make(rig, name, size):
    """Makes a package or an archive with random content."""
    tree = rig.folder / "tree"
    for folder in ("DEBIAN", "dunlin/a"):
        (tree / folder).mkdir(parents=True, exist_ok=True)
    (tree / "DEBIAN/control").write_text("Package: dunlin\n")
    (tree / "dunlin/a/target").write_bytes(random.randbytes(size))
    subprocess.run(["dpkg-deb", "--nocheck", "-b", tree, name] if name.endswith("deb") else
                   ["tar", "-czf", name, "-C", tree, "dunlin"], cwd=rig.folder, check=True, capture_output=True)


def offer(rig, server, *names, size=100):
    """Offers these files, and returns the command's result. Makes those that are missing."""
    for name in set(names) - set(os.listdir(rig.folder)):
        make(rig, name, size)
    return subprocess.run([BIN / "dunlin", "server", "offer", "--dir", server.dir, *names], cwd=rig.folder,
                          capture_output=True, text=True, umask=0o077)


def begin(server, path):
    connection = http.client.HTTPConnection("127.0.0.1", server.https_port, timeout=TIMEOUT_SECONDS)
    connection.request("GET", path, headers={"Host": "gate.test"})  # so loopback gives no rights
    return connection.getresponse()


def get(server, path):
    answer = begin(server, path)
    return answer.status, answer.read()


def test_only_offered_files_are_served_without_tls(rig, server):
    expect(get(server, "/install/install.sh")[0] == 404, "there is a script without an offer")
    offer(rig, server, ARCHIVE, size=17_000_000)
    content = (rig.folder / ARCHIVE).read_bytes()
    behind_one_router = [begin(server, f"/install/{ARCHIVE}") for _ in range(50)]
    expect(all(each.read() == content for each in behind_one_router), "a download differs")
    (rig.folder / "part").write_bytes(content[:12345])
    subprocess.run(["curl", "-fsS", "--noproxy", "*", "-C", "-", "-o", rig.folder / "part",
                    f"http://127.0.0.1:{server.https_port}/install/{ARCHIVE}"], check=True)
    expect((rig.folder / "part").read_bytes() == content, "a resumed download differs")
    (server.dir / "offer/dunlin.secret").write_text("secret")
    for path in ("dunlin.secret", "../gateway/node.key", "..%2fgateway%2fnode.key", "../v1/nodes", ""):
        expect(get(server, f"/install/{path}")[0] >= 400, f"{path} is served")
    # Over plain HTTP, this machine's programs could read everything on the other port.
    for path in ("/v1/nodes", "/metrics", "/", "/v1/authority"):
        status, body = get(server, path)
        expect(status == 400 and b"https://" in body, f"{path} is served without TLS")
    for second in (b"GET /v1/nodes", b"POST /install/install.sh"):
        with socket.create_connection(("127.0.0.1", server.https_port), TIMEOUT_SECONDS) as client:
            client.sendall(b"".join(each + b" HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
                                    for each in (b"GET /install/install.sh", second)))
            said = client.makefile("rb").read()
        expect(said.count(b"HTTP/1.1 200") == 1 and b"needs TLS" in said, f"{second} passes after a download")


def test_a_file_replaces_only_its_other_versions(rig, server):
    pair = ["dunlin_2.0_amd64.deb", "dunlin-agent_2.0_amd64.deb"]
    offer(rig, server, ARCHIVE, "dunlin_1.0_amd64.deb", "dunlin-agent_1.0_amd64.deb")
    offer(rig, server, *pair, "dunlin-gateway_2.0_amd64.deb")
    (rig.folder / "dunlin-agent_cut_armhf.tar.gz").write_bytes((rig.folder / ARCHIVE).read_bytes()[:-30])
    subprocess.run(["tar", "-czf", "dunlin-agent_other_armhf.tar.gz", "tree/DEBIAN"], cwd=rig.folder, check=True)
    for names, error in ((["dunlin-agent_cut_armhf.tar.gz"], "cannot unpack"),
                         (["dunlin-agent_other_armhf.tar.gz"], "cannot unpack"),
                         (["dunlin_3.0_amd64.deb", pair[1]], "give both"),
                         ([ARCHIVE, "dunlin-agent_2.0_arm64.tar.gz"], "only one"),
                         (["dunlin-agent_'1_arm64.tar.gz"], "give the packages")):
        said = offer(rig, server, *names).stderr
        expect(error in said, f"{names}: {said}")
    files = sorted(os.listdir(server.dir / "offer"))
    expect(files == sorted([*pair, ARCHIVE, "install.sh"]), files)


def test_the_line_runs_only_the_script_that_it_names(rig, server):
    expect("install_command" not in server.ask("/v1/join-tokens", {}), "there is a line without an offer")
    offer(rig, server, ARCHIVE)
    lines = [server.ask("/v1/join-tokens", {})["install_command"],
             rig.dunlin("fleet", "token", "--install", "--dir", server.dir)]
    (rig.folder / "tmp").mkdir()

    def run(line):  # as a first Pi Zero, which the script refuses before it changes anything
        (rig.folder / "uname").write_text('#!/bin/sh\n[ "$1" = -s ] && echo Linux || echo armv6l\n')
        (rig.folder / "uname").chmod(0o755)
        done = subprocess.run(line, shell=True, capture_output=True, text=True,
                              env={"PATH": f"{rig.folder}:/usr/bin:/bin", "TMPDIR": rig.folder / "tmp"})
        expect(done.returncode == 1 and not os.listdir(rig.folder / "tmp"), done)
        return done.stdout + done.stderr

    for line in lines:
        expect("this is Linux on armv6l. Nothing was installed." in run(line), "the script has not run")
    (server.dir / "offer/install.sh").write_text("echo forged")
    expect(run(lines[0]).splitlines()[1:] == ["Wrong checksum. Get a new line from the server."], "a forged script has run")
