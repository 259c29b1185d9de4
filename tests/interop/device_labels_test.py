"""The joins with the labels of devices in docs/guides/sinks.md work in the real servers."""
# check: medium root packages=clickhouse-server,postgresql,prometheus,iproute2,util-linux
import re
import time
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.rig import Client, expect, same
from tests.system.soak.servers import ClickHouse, PostgreSQL

pytestmark = pytest.mark.isolated(side_by_side=True)

GUIDE = (Path(__file__).parents[2] / "docs/guides/sinks.md").read_text()


def from_guide(start):
    """Returns the block that begins with this text."""
    return re.search(rf"^({re.escape(start)}.*?)\n```", GUIDE, re.MULTILINE | re.DOTALL)[1]


@pytest.fixture
def fleet(rig, broker, start_node, monkeypatch):
    """Starts gateways with these keys of a sink, and devices that the gateways know."""
    rig.folder.chmod(0o755)
    monkeypatch.chdir(rig.folder)
    link = f'broker.url = "{broker}"\n'

    def start(keys, gateways, devices):
        sink = f'[[sink]]\nname = "out"\ndevices = ["!secret"]\n{keys}'
        gates = [start_node("gateway", name, link + sink) for name in gateways]
        agents = [start_node("agent", name, link) for name in devices]
        for agent in agents:
            rig.eventually(gates[0].knows, agent)
        return *gates, *agents
    return start


def test_prometheus_joins_each_reading_once(rig, fleet):
    port = rig.free_port()
    api = f"http://127.0.0.1:{port}/api/v1"
    gate, other, pond, shed, secret = fleet(f'type = "prometheus"\nurl = "{api}/write"\n',
                                            ["gate", "other"], ["pond", "shed", "secret"])
    (rig.folder / "prometheus.yml").write_text(
        "storage: {tsdb: {out_of_order_time_window: 1d}}\n"
        "scrape_configs: [{job_name: dunlin, scrape_interval: 1s, static_configs: "
        f"[{{targets: ['127.0.0.1:{gate.port}', '127.0.0.1:{other.port}']}}]}}]\n")
    rig.start("prometheus", "prometheus", f"--web.listen-address=127.0.0.1:{port}",
              "--storage.tsdb.path=samples", "--config.file=prometheus.yml",
              "--web.enable-remote-write-receiver")
    total = from_guide("sum by (label)")

    def shows(query, wanted, **times):
        path = f"/api/v1/query{'_range' if times else ''}?{urlencode({'query': query, **times})}"
        found = {each["metric"].get("label"): [float(v) for _, v in each.get("values") or [each["value"]]]
                 for each in Client(port).ask(path)["data"]["result"]}
        same(query, found, wanted)

    gate.dunlin("label", "add", "pond,shed,secret", "north")
    gate.dunlin("label", "add", "shed", "cold", "--yes")
    for each in (gate, other):
        rig.eventually(lambda at: same("labels", at.sql("SELECT count(*) FROM fleet_labels"), [[4]]), each)
    # A backlog from before the sink began, of which the first reading is too old for the server.
    then = int(time.time()) // 60 * 60 - 3 * 3600 + 59
    for node, value in ((pond, 1), (shed, 2), (secret, 4)):
        node.write("".join(f"soil moisture={value} {at}000000\n" for at in (then - 3 * 86400, then))
                   + f"soil moisture={value * 10}")
    rig.eventually(lambda: shows(total, {"north": [3] * 5, "cold": [2] * 5},
                                 start=then, end=then + 296, step=74))
    rig.eventually(shows, 'count(dunlin_node_label{label="cold"})', {None: [3]})  # two scrapes and the sinks
    rig.eventually(shows, total, {"north": [30], "cold": [20]})
    shows(f"sum({from_guide('dunlin_reading{field=')})", {None: [30]})
    shows(f'last_over_time(dunlin_node_label{{node="{secret.id}",job=""}}[1d])', {})

    gate.dunlin("label", "remove", "shed", "north", "--yes")
    rig.eventually(shows, total, {"north": [10], "cold": [20]})


@pytest.mark.parametrize("kind", [PostgreSQL, ClickHouse])
def test_the_table_follows_labels_names_and_boards(rig, fleet, kind):
    server = kind(rig)
    server.start()
    server.sql(f"CREATE {'SCHEMA' if kind is PostgreSQL else 'DATABASE'} dunlin")
    server.sql("CREATE VIEW dunlin.device_labels AS SELECT 7 AS mine")
    gate, pond, spare, secret = fleet(f'type = "{kind.name}"\nurl = "{kind.url}"\n',
                                      ["gate"], ["pond", "spare", "secret"])

    def shows(query, *rows):
        rig.eventually(lambda: same(query, sorted(" ".join(row) for row in server.sql(query)), list(rows)))

    rig.eventually(lambda: expect("another table or view" in gate.dunlin("sink", "list"), "no complaint"))
    shows("SELECT * FROM dunlin.device_labels", "7")
    server.sql(f"DROP {'VIEW' if kind is PostgreSQL else 'TABLE'} dunlin.device_labels")

    labels, total = "SELECT name, label FROM dunlin.device_labels", from_guide("SELECT label, ")
    if kind is ClickHouse:
        total = total.replace("JOIN", "ALL INNER JOIN")
    for node, value in ((pond, 1), (spare, 3), (secret, 8)):
        node.write(f"soil moisture={value}\ndevice_labels n=1")
    gate.dunlin("label", "add", "pond,secret", "north", "cold")
    shows(labels, "pond cold", "pond north")
    shows("SELECT name FROM dunlin.stream_device_labels", "pond", "spare")

    gate.dunlin("label", "remove", "pond", "cold")
    gate.dunlin("device", "rename", "pond", "lake")
    shows(labels, "lake north")
    shows(total, "north 1")
    pond.stop()
    gate.dunlin("device", "replace", "lake", "spare")
    shows(total, "north 2")

    gate.stop()
    for file in gate.data.glob("tables.db*"):
        file.unlink()
    server.sql("DROP TABLE dunlin.device_labels")
    gate.start()
    shows(total, "north 2")
    server.stop()
