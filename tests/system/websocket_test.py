"""Replicates through the WebSockets of mosquitto."""
# check: short packages=openssl
import os
import subprocess

import pytest

from tests.support.rig import Node, expect, same


@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_a_backlog_tables_and_the_will_pass_a_websocket(rig, scheme):
    port, plain_port = rig.free_port(), rig.free_port()
    conf = f"user root\nallow_anonymous true\nlistener {plain_port} 127.0.0.1\n" \
           f"listener {port} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n"
    settings = f'broker.url = "{scheme}://127.0.0.1:{port}/any/path"\n'
    if scheme == "wss":
        subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem"
                       " -out cert.pem -subj /CN=broker -addext subjectAltName=IP:127.0.0.1".split(),
                       cwd=rig.folder, check=True, capture_output=True)
        conf += "certfile cert.pem\nkeyfile key.pem\n"
        trusting, settings = settings, settings + 'broker.ca_file = "cert.pem"\n'
    (rig.folder / "broker.conf").write_text(conf)

    agent = Node(rig, "agent", "pond", settings + "[tables]\n").start()
    for first in range(0, 3000, 500):
        agent.write("".join(f'air n={n}i,text="{os.urandom(500).hex()}"\n' for n in range(first, first + 500)))
    rig.start_broker("broker.conf", port)
    gateway = Node(rig, "gateway", "gateway", f'broker.url = "mqtt://127.0.0.1:{plain_port}"').start()
    rig.eventually(lambda: same("the readings", gateway.sql("SELECT count(DISTINCT n) FROM air"), [[3000]]))
    page = os.urandom(20_000).hex()
    gateway.sql(f"INSERT INTO kv(key, value) VALUES('page', '{page}')")
    rig.eventually(lambda: expect(agent.sql("SELECT value FROM kv") == [[page]], "the agent lacks the page"))
    agent.kill()
    rig.eventually(lambda: same("the state", gateway.knows(agent)["state"], "down"))

    if scheme == "wss":
        agent.configure(trusting)
        agent.start()
        cause = rig.eventually(lambda: expect(found := agent.problems("broker_not_connected"), "no problem") or found)
        assert "certificate" in cause[0]["cause"]
