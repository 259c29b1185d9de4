"""A real Prometheus watches a group, with the configuration of docs/guides/peers.md."""
# check: medium packages=prometheus
import json
import pathlib
import re
import urllib.parse

from tests.support.rig import Client, expect, same
from tests.system.group.peer import Peer, make_key

ROOT = pathlib.Path(__file__).parents[3]


def test_prometheus_sees_a_healthy_group_a_firing_rule_and_a_peer_that_is_away(rig):
    guide = (ROOT / "docs/guides/peers.md").read_text()
    config = re.search(r"# /etc/prometheus/prometheus.yml\n(.*?)```", guide, re.DOTALL)[1]
    config = config.replace("15s", "1s").replace("/usr/share/dunlin", str(ROOT / "docker"))
    key = make_key(rig)
    gate, pond = Peer(rig, "raspberrypi", "gateway"), Peer(rig, "pond")
    for peer, address in ((gate, "192.168.1.20:7381"), (pond, "192.168.1.21:7381")):
        listen = f"127.0.0.1:{rig.free_port()}"
        peer.start(key, DUNLIN_HTTP__LISTEN=listen)
        token = rig.dunlin("token", "add", "--data-dir", peer.name, "prometheus", "--read")
        (rig.folder / f"{peer.name}.token").write_text(token)
        config = config.replace(address, listen)
    (rig.folder / "prometheus.yml").write_text(config)
    port = rig.free_port()
    rig.start("prometheus", "prometheus", "--config.file", rig.folder / "prometheus.yml",
              "--storage.tsdb.path", rig.folder / "prometheus", "--web.listen-address", f"127.0.0.1:{port}")

    def awaits(query, wanted):
        def check():
            answer = Client(port).ask("/api/v1/query?" + urllib.parse.urlencode({"query": query}))
            same(query, [float(each["value"][1]) for each in answer["data"]["result"]], wanted)
        rig.eventually(check)

    panels = json.loads((ROOT / "docker/grafana/dashboards/fleet.json").read_text())["panels"]
    queries = {each["title"]: each["targets"][0]["expr"] for each in panels if "targets" in each}
    awaits(queries["Gateways or peers up"], [2])
    awaits(queries["Agents up"], [2])
    awaits("count(dunlin:node:info)", [2])
    awaits('ALERTS{alertname!~".*DiskFilling"}', [])  # the disk of this machine may be nearly full

    gate.dunlin("rule", "add", "leak", "water.level > 5")
    gate.write("water level=0")
    rig.eventually(lambda: same("the state", gate.records("/v1/rules")[0]["state"], "ok"))
    gate.write("water level=9")
    gate.write("water level=0")
    awaits('dunlin_rule_fired{rule="leak"}', [1])

    gate.dunlin("rule", "add", "hot", "air.temperature > 40")
    pond.write("air temperature=42")
    firing = f'ALERTS{{alertname="DunlinRuleFiring", rule="hot", node="{pond.id}"}}'
    awaits(firing, [1])
    gate.dunlin("rule", "silence", "hot", "--for", "1h")
    awaits("dunlin_rule_silenced", [1])

    pond.stop()
    awaits(queries["Agents away"], [1])
    awaits(f'count(dunlin:node:unknown{{node="{pond.id}"}})', [1])
    awaits('ALERTS{alertname="DunlinGatewayDown"}', [])
    status = gate.dunlin("status")
    expect(re.search(r"pond.*: The peer is away", status), status)
