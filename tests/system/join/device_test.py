"""Tests `dunlin join` and renewals, also behind tinyproxy."""
# check: long root packages=openssl,iproute2,util-linux,tinyproxy-bin,faketime
import contextlib
import os
import select
import signal
import socket
import ssl
import subprocess

import pytest

from tests.support.rig import BIN, TIMEOUT_SECONDS, Client, Node, Server, expect, same

HIDDEN = "plant.invalid"  # only the proxy resolves this name
PASSWORD = "open-sesame"
pytestmark = pytest.mark.isolated


@pytest.fixture
def server(rig):
    subprocess.run("ip address add 192.0.2.1/32 dev lo".split(), check=True)
    made = Server(rig)
    return made.start_with("--host", HIDDEN, "--host", "192.0.2.1", "--https-port", made.https_port,
                           "--broker-port", made.broker_port, DUNLIN_HTTP__LISTEN="127.0.0.1:0")


def stop(rig, folder):
    for file in (rig.folder / folder).glob("*.pid"):
        with contextlib.suppress(OSError):
            process = os.pidfd_open(int(file.read_text()))
            file.unlink()
            signal.pidfd_send_signal(process, signal.SIGKILL)
            select.select([process], [], [])


def join(rig, folder, *arguments, says="first reading", code=0, prefix=()):
    rig.callback(stop, rig, folder)
    done = subprocess.run([*prefix, BIN / "dunlin", "join", "--dir", folder, *map(str, arguments)],
                          cwd=rig.folder, text=True, capture_output=True)
    said = done.stdout + done.stderr
    expect(done.returncode == code and says in said and PASSWORD not in said, said)


def token(server, *options):
    return server.rig.dunlin("fleet", "token", "--dir", server.dir / "authority", *options)


def has(node, name, stream="host"):
    expect(node.sql(f"SELECT 1 FROM stream_{stream} WHERE device = '{name}' LIMIT 1"), f"no {name}")


def start_proxy(rig, port, *open_ports):
    rig.kill("proxy")
    (rig.folder / "hosts").write_text(f"127.0.0.1 {HIDDEN} other.invalid\n")
    (rig.folder / "proxy.conf").write_text(
        f"Port {port}\nListen 127.0.0.1\nTimeout 600\nBasicAuth ada {PASSWORD}\n"
        + "".join(f"ConnectPort {each}\n" for each in open_ports))
    rig.start("proxy", "unshare", "-m", "sh", "-c",
              "mount --bind hosts /etc/hosts && exec tinyproxy -d -c proxy.conf")
    rig.eventually(lambda: expect(Client(port).status_of("/"), "the proxy does not listen"))


def test_a_running_device_keeps_its_key_and_readings(rig, server):
    config = rig.folder / "old/agent.toml"
    config.parent.mkdir()
    config.write_text('node = {name = "old", fleet = "mine", cell = "shed", data_dir = "agent"}\n'
                      'broker.url = "mqtt://127.0.0.1:1"\n[[input]]\ntype = "host"\n')
    rig.start_node("agent", "old", config)
    rig.eventually(rig.dunlin, "reading", "append", "past", "level=1", "--config", config)
    key = (rig.folder / "old/agent/node.key").read_text()
    for _ in range(2):
        join(rig, "old", server.token)
    rig.eventually(has, server, "old", "past")
    same("the key", (rig.folder / "old/agent/node.key").read_text(), key)


def test_each_failure_names_its_cause(rig, server):
    short = token(server, "--expires", "1s")
    join(rig, "pond", server.token, "--name", "pond")
    has(server, "pond")
    join(rig, "new", server.token, "--name", "pond", code=1, says="name_taken")
    rig.eventually(lambda: join(rig, "new", short, "--name", "pond", code=1, says="token_expired"))
    join(rig, "new", server.token.split("@")[0] + "@198.51.100.1:1", "--timeout", "0s", code=1,
         says="Network is unreachable")
    join(rig, "new", server.token, prefix=["faketime", "+60 years"], code=1, says="clock")
    join(rig, "new", server.token, "--name", "new", "--timeout", "5s", code=1,
         prefix=["env", "DUNLIN_BROKER__URL=mqtts://127.0.0.1:1"],
         says="broker: 127.0.0.1:1: Connection refused")


def test_the_default_name_fits_the_folder_and_the_machine(rig, server):
    Node(rig, "agent", "probe", 'broker.url = "mqtt://127.0.0.1:1"\n').start().stop()
    said = rig.dunlin("join", server.token, "--data-dir", "probe")
    expect("probe is a member" in said, said)
    host = socket.gethostname()
    join(rig, "both", token(server, host, "--role", "gateway"), "--no-start", says=f"{host} is a")
    join(rig, "both", server.token, "--no-start", says=f"{host}-agent is a")


def test_a_rule_on_its_way_is_no_problem(rig, server):
    join(rig, "slow", server.token, "--name", "slow")
    agent = int((rig.folder / "slow/agent.pid").read_text())
    os.kill(agent, signal.SIGSTOP)
    server.dunlin("rule", "add", "load", "host.load_1 > 500", "--device", "slow")
    rig.eventually(lambda: expect("not confirmed" in str(server.ask("/v1/rules")), "no instance"))
    same("the problems", server.problems("rule_problem"), [])
    os.kill(agent, signal.SIGCONT)


def test_a_second_gateway_serves_https(rig, server):
    server.write("first level=1")
    port = rig.free_port()
    join(rig, "two", token(server, "two", "--role", "gateway"), "--https-port", port,
         says="is connected")
    rig.eventually(has, Client(f"{rig.folder}/two/gateway/dunlin.sock"), "server", "first")
    tls = ssl.create_default_context(cafile=rig.folder / "two/gateway/fleet.crt")
    tls.verify_flags = ssl.VERIFY_DEFAULT
    with socket.create_connection(("127.0.0.1", port)) as connection:
        tls.wrap_socket(connection, server_hostname="192.0.2.1").close()


def test_all_goes_through_a_proxy(rig, server):
    port, hidden = rig.free_port(), server.token.split(",")[0]
    url = f"http://ada:{PASSWORD}@127.0.0.1:{port}"
    # The device would learn this address from the list of servers, and use it without the proxy.
    subprocess.run("ip address del 192.0.2.1/32 dev lo".split(), check=True)
    join(rig, "far", hidden, "--proxy", url, "--timeout", "0s", code=1, says="reach the proxy")
    start_proxy(rig, port, server.https_port)
    join(rig, "far", hidden, "--proxy", f"127.0.0.1:{port}", code=1, says="needs a login")
    join(rig, "far", hidden, "--name", "far", "--timeout", "5s",
         prefix=["env", f"https_proxy={url}"], code=1, says="forbids CONNECT")
    start_proxy(rig, port, server.https_port, server.broker_port)
    for broker, cause in [(f"{HIDDEN}:{server.https_port}", "is no broker"),
                          (f"other.invalid:{server.broker_port}", "does not name")]:
        stop(rig, "far")
        rig.start("far", BIN / "dunlin", "join", "--foreground", "--dir", "far",
                  DUNLIN_BROKER__URL=f"mqtts://{broker}")
        rig.eventually(lambda: expect(cause in (rig.folder / "far.log").read_text(), cause))
        rig.kill("far")
    join(rig, "far")  # without the variable, like a service
    has(server, "far")
    rig.dunlin("node", "renew", "--now", "--data-dir", "far/agent")
    expect(PASSWORD not in (rig.folder / "far/agent.log").read_text(), "the log has the password")
    rig.kill("proxy")
    subprocess.run("ip address add 192.0.2.1/32 dev lo".split(), check=True)
    join(rig, "near", server.token, "--name", "near", prefix=["env", f"https_proxy={url}"])


def test_an_expired_device_asks_until_it_is_readmitted(rig, server):
    bundle = rig.folder / "late.bundle"
    subprocess.run(["faketime", "3 days ago", BIN / "dunlin", "device", "add", "late", "--days", "1",
                    "--dir", server.dir / "authority", "--out", bundle],
                   check=True, capture_output=True)
    bundle.write_text(bundle.read_text().replace(HIDDEN, "192.0.2.1"))
    (rig.folder / "late.toml").write_text(
        'node = {bundle = "late.bundle", data_dir = "late"}\n[[input]]\ntype = "host"\n')
    rig.start_node("agent", "late", "late.toml")
    device = Client(f"{rig.folder}/late/dunlin.sock")
    rig.eventually(lambda: expect("renewal_failed" in str(device.ask("/v1/status")), "no problem"))
    server.ask("/v1/members/readmit", {"node": device.ask("/v1/status")["self"]})
    rig.eventually(has, server, "late")
    rig.eventually(lambda: same("problems", server.problems("certificate_expired"), []))


def test_root_leaves_the_files_to_their_owner(rig, server):
    data = rig.folder / "private/data"
    data.parent.mkdir(0o700)
    data.mkdir()
    os.chown(data, 61999, 61999)
    rig.dunlin("join", server.token, "--name", "owned", "--data-dir", data)
    rig.dunlin("node", "renew", "--now", "--data-dir", data)
    same("the owners", {file.stat().st_uid for file in data.iterdir()}, {61999})


def test_only_the_fleets_broker_is_offered_alpn(rig, server):
    """The listener never speaks MQTT, so some connections are those of the agent's diagnosis."""
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=foreign"
                   " -addext subjectAltName=IP:127.0.0.1 -keyout foreign.key -out foreign.crt".split(),
                   cwd=rig.folder, check=True, capture_output=True)
    rig.dunlin("join", server.token, "--name", "alpn", "--data-dir", "alpn")
    for identity, keys, wanted in [(server.dir / "authority/broker/broker", "", "mqtt"),
                                   (rig.folder / "foreign", "broker.ca_file = 'foreign.crt'", None)]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{identity}.crt", f"{identity}.key")
        context.set_alpn_protocols(["mqtt"])
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(TIMEOUT_SECONDS)
            (rig.folder / "alpn.toml").write_text(
                f"node.data_dir = 'alpn'\nbroker.url = 'mqtts://127.0.0.1:{listener.getsockname()[1]}'\n{keys}")
            rig.start_node("agent", "alpn", "alpn.toml")
            for _ in range(3):
                with context.wrap_socket(listener.accept()[0], server_side=True) as peer:
                    same(identity.name, peer.selected_alpn_protocol(), wanted)
            rig.kill("alpn")
