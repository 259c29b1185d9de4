"""Sets up a fleet as a new user would, on machines that are network namespaces."""
# check: long root packages=openssl,iproute2,procps,util-linux,faketime
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.rig import BIN, TIMEOUT_SECONDS, Client, Server, expect, same

SERVER = "https://192.0.2.1:7443"
OWNER = {"name": "ada", "password": "correct horse"}


def attempt(*command):
    return subprocess.run(list(map(str, command)), text=True, capture_output=True,
                          timeout=TIMEOUT_SECONDS + 60)


def run(*command):
    done = attempt(*command)
    expect(done.returncode == 0, f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def refused(text, *command):
    done = attempt(*command)
    expect(done.returncode != 0 and text in done.stderr, f"{command}: {done.stdout}{done.stderr}")


def as_user(number):
    return ["setpriv", f"--reuid={number}", f"--regid={number}", "--clear-groups"]


def machine(rig, name, number):
    """Connects a machine to the network, and returns the words that run a command on it."""
    rig.start(f"machine-{name}", "unshare", "--net", "--uts", "sleep", "infinity")
    pid = rig.running[f"machine-{name}"].pid
    rig.eventually(lambda: same("program", Path(f"/proc/{pid}/comm").read_text(), "sleep\n"))
    run(*f"ip link add {name} up master lan type veth peer name eth0 netns {pid}".split())
    on = ["nsenter", "--net", "--uts", f"--target={pid}"]
    run(*on, "sh", "-ec", f"hostname {name}; ip link set lo up; ip link set eth0 up;"
        f"ip address add 192.0.2.{number}/24 dev eth0")
    return on


def pid_of(server, word):
    return int(run("pgrep", "-P", server.rig.running[server.name].pid, "-f", word))


class Fleet:
    def __init__(self, rig):
        self.rig = rig
        self.office, self.shop, self.spare, self.phone = (
            machine(rig, name, number)
            for number, name in enumerate(["office", "shop", "spare", "phone"], 1))
        self.device = Client(f"{rig.folder}/shop/agent/dunlin.sock")
        self.sent = 0

    def join(self, on, token, name, *options):
        def stop():
            for file in (self.rig.folder / name).glob("*.pid"):
                attempt("kill", "-KILL", file.read_text().strip())
        self.rig.callback(stop)
        run(*on, BIN / "dunlin", "join", token, "--dir", self.rig.folder / name, *options)

    def reading_arrives(self, gateway):
        self.device.write("freezer temperature=-3")
        self.sent += 1
        self.rig.eventually(lambda: same(
            "readings", gateway.sql("SELECT device, count(*) FROM freezer"), [["shop", self.sent]]))

    def browser(self, path, body=None):
        jar = self.rig.folder / "cookies"
        return [*self.phone, "curl", "-sS", "--fail-with-body", "-b", jar, "-c", jar,
                "--cacert", self.server.dir / "authority/authority.crt", SERVER + path,
                "-H", "X-Requested-With: test", *(["--json", json.dumps(body)] if body else [])]

    def two_commands_lead_to_a_reading(self):
        self.server = Server(self.rig, prefix=self.office).start_with()
        self.join(self.shop, self.server.token, "shop")
        same("devices", self.server.sql("SELECT DISTINCT device FROM host"), [["shop"]])
        refused("already runs", *self.server.command)

    def a_second_gateway_joins(self):
        token = self.rig.dunlin("fleet", "token", "--role", "gateway", "--dir", "server/authority")
        self.join(self.spare, token, "spare")
        self.reading_arrives(Client(f"{self.rig.folder}/spare/gateway/dunlin.sock"))

    def a_phone_acknowledges_an_alert(self):
        self.server.dunlin("rule", "add", "warm", "freezer.temperature > -15")
        self.reading_arrives(self.server)
        self.rig.eventually(lambda: expect(self.server.records("/v1/alerts"), "no alert"))
        refused("401", *self.browser("/v1/alerts"))
        expect(f"{SERVER}/#setup={self.server.setup_code}" in self.server.said, "no link")
        run(*self.browser("/v1/setup", {"code": self.server.setup_code, **OWNER}))
        (self.rig.folder / "cookies").unlink()
        refused("401", *self.browser("/v1/acknowledgements", {"rule": "warm"}))
        run(*self.browser("/v1/sign-in", OWNER))
        expect("warm" in run(*self.browser("/v1/alerts")), "the phone sees no alert")
        run(*self.browser("/v1/acknowledgements", {"rule": "warm"}))
        self.rig.eventually(lambda: same(
            "by", [each["acknowledged_by"] for each in self.server.records("/v1/alerts")], ["ada"]))

    def gateway_and_broker_cannot_read_the_key(self):
        gateway, broker = (pid_of(self.server, word) for word in ["dunlin-gateway", "mosquitto"])
        users = [int(run("ps", "-o", "uid=", pid)) for pid in (gateway, broker)]
        folder = self.server.dir
        run(*as_user(users[0]), "cat", folder / "gateway/node.key")
        for user in users:
            for file in folder / "authority/authority.key", f"/proc/{broker}/cwd/../members.db":
                refused("Permission denied", *as_user(user), "cat", file)
            refused("Permission denied", *as_user(user), "touch", folder / "new")
        for file in "gateway/node.key", "run/authority.sock":
            refused("Permission denied", *as_user(users[1]), "stat", folder / file)

    def the_authority_has_no_capabilities(self):
        threads = Path(f"/proc/{pid_of(self.server, 'fleet serve')}/task").glob("*/status")
        same("capabilities", {int(each.read_text().split("CapPrm:")[1].split()[0], 16) for each in threads}, {0})

    def a_container_publishes_a_server_for_localhost(self):
        self.server.stop()
        for name, variables in ("laptop", {}), ("container", {"container": "docker"}):
            server = Server(self.rig, name, self.office).start_with("--host", "localhost", **variables)
            for port in 7443, 8883:
                reached = attempt(*self.phone, "bash", "-c", f": </dev/tcp/192.0.2.1/{port}").returncode == 0
                same(f"{name} is reached on {port}", reached, bool(variables))
            server.stop()

    def failed_programs_are_reported_and_return(self):
        supervisor = self.rig.running["server"]
        for word, code in [("mosquitto", "broker_not_connected"),
                           ("fleet serve", "authority_failing")]:
            supervisor.send_signal(signal.SIGSTOP)
            try:
                os.kill(pid_of(self.server, word), signal.SIGKILL)
                self.rig.eventually(lambda: expect(self.server.problems(code), f"no {code}"))
            finally:
                supervisor.send_signal(signal.SIGCONT)
            self.rig.eventually(lambda: same(code, self.server.problems(code), []))
        os.kill(pid_of(self.server, "dunlin-gateway"), signal.SIGKILL)
        self.reading_arrives(self.server)

    def sighup_reloads_the_settings(self):
        (self.server.dir / "gateway.d/own.toml").write_text('[[input]]\ntype = "host"\n')
        self.rig.running["server"].send_signal(signal.SIGHUP)
        self.rig.eventually(lambda: expect(
            self.server.sql("SELECT 1 FROM host WHERE device = 'server'"), "no new input"))

    def the_authority_extends_the_certificate_of_the_running_broker(self):
        def lasts_25_years():
            return attempt(*self.office, "sh", "-c",
                           "openssl s_client -connect 127.0.0.1:8883 </dev/null |"
                           f"openssl x509 -checkend {25 * 365 * 86400}").stdout.strip()
        same("at first", lasts_25_years(), "Certificate will expire")
        self.rig.start("later", "env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1",
                       "FAKETIME=+11y", "DONT_FAKE_MONOTONIC=1", BIN / "dunlin", "fleet", "serve",
                       "--dir", "server/authority", "--socket", "later.sock")
        self.rig.eventually(lambda: same("later", lasts_25_years(), "Certificate will not expire"))
        self.rig.kill("later")

    def one_backup_restores_everything(self):
        backup, old = self.rig.folder / "backup", self.server
        backup.mkdir()
        run("bash", "-eo", "pipefail", "-c", '"$0" server backup - --dir "$1" | tar -xoC "$2"',
            BIN / "dunlin", old.dir, backup)
        refused("not empty", BIN / "dunlin", "server", "restore", backup, "--dir", old.dir)
        same("exit code", old.stop(), 0)
        shutil.rmtree(old.dir / "authority")
        refused("restore that folder", *old.command)
        self.rig.dunlin("server", "restore", backup, "--dir", "restored")
        self.server = Server(self.rig, "restored", self.office).start_with("--host", "192.0.2.1")
        # The name "office" is gone, but the device knows this address from the list of servers.
        expect("Warning" not in self.server.said, self.server.said)
        expect((self.server.dir / "gateway.d/own.toml").exists(), "the settings are lost")
        self.reading_arrives(self.server)
        run(*self.browser("/v1/sign-in", OWNER))
        expect("warm" in run(*self.browser("/v1/rules")), "the rule is lost")
        self.join(self.shop, self.server.token, "till", "--name", "till")
        expect(self.server.sql("SELECT 1 FROM host WHERE device = 'till'"), "no reading")
        self.gateway_and_broker_cannot_read_the_key()

    def links_of_the_gateway_do_not_get_the_key(self):
        self.server.stop()
        key = self.server.dir / "gateway/node.key"
        run(*as_user(key.stat().st_uid), "ln", "-sf", self.server.dir / "authority/authority.key", key)
        refused("Permission denied", *self.server.command)
        refused("no link", *self.server.command, "backup", self.rig.folder / "poisoned")

    def a_new_gateway_needs_consent(self):
        server = Server(self.rig, "robbed", self.office).start_with()
        expect("clients of a local proxy" in server.said, server.said)
        former = server.ask("/v1/status")["self"]
        revoke = [*self.office, BIN / "dunlin", "device", "revoke", "--dir", server.dir / "authority"]
        refused("is the first server", *revoke, "server")
        refused("is the first server", *revoke, former, "--invalidate-all")
        same("HTTP", server.status_of("/v1/members/revoke", {"node": former}), 403)
        server.stop()
        folder = server.dir / "gateway"
        for file in "fleet.crt", "node.crt":
            run(*as_user(7380), "ln", "-sf", server.dir / "authority/authority.key", folder / file)
            refused(f"{folder / file}: Permission denied", *server.command)
        run(*as_user(7380), "find", folder, "-mindepth", 1, "-delete")
        refused("--admit-gateway", *server.command, "--admit-gateway", "0" * 32)
        node = attempt(*server.command).stderr.partition("--admit-gateway ")[2][:32]
        same("node", server.start_with("--admit-gateway", node).ask("/v1/status")["self"], node)
        expect(f"dunlin device revoke {former}" in server.said, server.said)
        run(*revoke, former, "--invalidate-all")
        refused("is the first server", *revoke, node)
        server.stop()

    def a_lone_gateway_becomes_a_server_without_root(self):
        rig, programs = self.rig, self.rig.folder / "programs/bin"
        for file in "bin/dunlin", "bin/dunlin-gateway", "lib/dunlin/dunlin-mosquitto.so":
            run("install", "-D", BIN.parent / file, programs.parent / file)
        prefix = [*self.office, *as_user(4321)]
        lone = Server(rig, "lone", prefix, programs)
        run("install", "-d", "-o", 4321, lone.dir)
        lone.config.write_text('node.data_dir = "gateway"\n')
        rig.start_node("gateway", "lone", lone.config, programs, prefix)
        node = rig.eventually(lone.ask, "/v1/status")["self"]
        lone.write("air temperature=21")
        lone.dunlin("rule", "add", "cold", "air.temperature < 0")
        lone.ask("/v1/users", {**OWNER, "role": "administrator"})
        lone.stop()
        self.server = lone.start_with()
        expect("one user runs everything" in lone.said and not lone.setup_code, lone.said)
        same("node", lone.ask("/v1/status")["self"], node)
        same("readings", lone.sql("SELECT device, temperature FROM air"), [["office", 21]])
        run(*self.browser("/v1/sign-in", OWNER))
        rig.eventually(lambda: expect("cold" in run(*self.browser("/v1/rules")), "no rule"))


@pytest.mark.isolated
def test_a_new_user_sets_up_a_fleet(rig, monkeypatch):
    monkeypatch.delenv("container", raising=False)
    monkeypatch.setenv("LC_ALL", "C")
    monkeypatch.setenv("RES_OPTIONS", "timeout:1 attempts:1")
    os.umask(0o022)
    run(*"ip link add lan up type bridge".split())
    fleet = Fleet(rig)
    fleet.two_commands_lead_to_a_reading()
    fleet.a_second_gateway_joins()
    fleet.a_phone_acknowledges_an_alert()
    fleet.gateway_and_broker_cannot_read_the_key()
    fleet.the_authority_has_no_capabilities()
    fleet.failed_programs_are_reported_and_return()
    fleet.sighup_reloads_the_settings()
    fleet.the_authority_extends_the_certificate_of_the_running_broker()
    fleet.one_backup_restores_everything()
    fleet.links_of_the_gateway_do_not_get_the_key()
    fleet.a_new_gateway_needs_consent()
    fleet.a_lone_gateway_becomes_a_server_without_root()
    fleet.a_container_publishes_a_server_for_localhost()
