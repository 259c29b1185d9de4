"""Runs five peers on two networks, without a broker and without any address in their options.

    a, b -- north -- both -- south -- c, d
"""
# check: medium root packages=iproute2,util-linux
import random
import sqlite3
import subprocess

import pytest

from tests.support.rig import same
from tests.system.group.peer import Peer, make_key

NETWORKS = {"north": ["a", "b", "both"], "south": ["both", "c", "d"]}


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)


def build_networks():
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    for name in {name for names in NETWORKS.values() for name in names}:
        ip(f"netns add {name}")
    for number, (network, names) in enumerate(NETWORKS.items()):
        ip(f"link add {network} up type bridge")
        for host, name in enumerate(names, 1):
            ip(f"link add {network}-{name} up master {network} type veth peer name {network} netns {name}")
            ip(f"-n {name} address add 10.0.{number}.{host}/24 dev {network}")
            ip(f"-n {name} link set {network} up")


@pytest.mark.isolated
def test_five_peers_on_two_networks_agree_after_one_has_missed_a_thousand_changes(rig):
    build_networks()
    key = make_key(rig)
    peers = {name: Peer(rig, name, listen=None, prefix=["ip", "netns", "exec", name]).start(key)
             for name in ("a", "b", "both", "c", "d")}
    for name, peer in peers.items():
        peer.awaits_links(4 if name == "both" else 2)
    peers["a"].sql("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER)")
    for peer in peers.values():
        peer.awaits("SELECT count(*) FROM stock", [[0]])
    rig.eventually(lambda: same("d for a", peers["a"].knows(peers["d"])["state"], "remote"))

    # Plain SQLite gets the same statements. They commute, so their order does not matter.
    reference, draw = sqlite3.connect(":memory:"), random.Random(1)
    reference.execute("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER)")
    readings = {name: 0 for name in peers}

    def change(name):
        n = draw.randrange(1, 100)
        sql = f"INSERT INTO stock VALUES('i{draw.randrange(50)}', {n}) ON CONFLICT(item) DO UPDATE SET n = n + {n}"
        peers[name].sql(sql)
        reference.execute(sql)
        if draw.randrange(10) == 0:
            peers[name].write(f"air n={n}i")
            readings[name] += n

    ip("link set south-d down")
    for step in range(1000):
        change(draw.choice(["a", "b", "both", "c"]))
        if step % 20 == 0:
            change("d")
        if step == 500:
            peers["both"].kill()
            peers["both"].start(key)
    peers["d"].awaits_links(0)
    rig.eventually(lambda: same("d for a", peers["a"].knows(peers["d"])["state"], "down"))
    assert peers["a"].ask("/v1/status")["problems"] == [], "an absent peer needs no attention"

    ip("link set south-d up")
    rows = "SELECT item, n FROM stock ORDER BY item"
    for peer in peers.values():
        peer.awaits(rows, [list(row) for row in reference.execute(rows)])
        peer.awaits("SELECT device, sum(n) FROM air GROUP BY 1", [list(each) for each in sorted(readings.items())])
        rig.eventually(lambda: same("the lag", {each["lag_entries"] for each in peer.ask("/v1/nodes")["nodes"]}, {0}))
