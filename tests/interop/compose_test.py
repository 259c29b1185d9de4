"""Runs a gateway and Debian's Prometheus with the settings and files of docker/monitoring.yaml.

Only addresses, paths and intervals differ from the containers. tests/install/docker runs those.
"""
# check: medium packages=prometheus,python3-yaml
import json
import time
from datetime import datetime
from urllib.parse import urlencode

import pytest
import yaml

from tests.support.rig import ROOT, Client, Node, Refused, expect, same

DOCKER = ROOT / "docker"
SERVICES = yaml.safe_load((DOCKER / "monitoring.yaml").read_text())["services"]
HOUR, DAY = 3600, 86400


class Compose:
    def __init__(self, rig):
        self.rig, self.gateway, self.port = rig, Node(rig, "gateway", "server"), rig.free_port()
        self.now = int(time.time())
        self.replacements = {
            "0.0.0.0:7380": f"127.0.0.1:{self.gateway.port}",
            "server:7380": f"127.0.0.1:{self.gateway.port}",
            "prometheus:9090": f"127.0.0.1:{self.port}",
            "/tmp/token": "token",
            "=/prometheus": "=tsdb",
            "/etc/prometheus/rules": str(DOCKER / "prometheus/rules"),
            "/etc/prometheus/": "",
            "_interval: 15s": "_interval: 1s",
            "$$": "$",
        }
        for volume in SERVICES["server"]["volumes"]:
            source, target, _ = volume.split(":")
            self.replacements[target] = str(self.copy(source, "mounted.toml"))
        self.start_gateway()
        self.token = self.gateway.dunlin("token", "add", "monitoring", "--read")

    def local(self, text):
        for old, new in self.replacements.items():
            text = text.replace(old, new)
        return text

    def copy(self, source, name):
        (self.rig.folder / name).write_text(self.local((DOCKER / source).read_text()))
        return self.rig.folder / name

    def start_gateway(self, **more):
        environment = SERVICES["server"]["environment"]
        self.gateway.start(**{key: self.local(value) for key, value in environment.items()}, **more)

    def start_prometheus(self):
        self.copy("prometheus/prometheus.yml", "prometheus.yml")
        *shell, script = SERVICES["prometheus"]["entrypoint"]
        self.rig.start("prometheus", *shell,
                       f"{self.local(script)} --web.listen-address=127.0.0.1:{self.port}",
                       DUNLIN_READ_TOKEN=self.token)
        self.rig.eventually(lambda: same("the sink", self.sink()["state"], "up"))

    def write(self, *readings):
        """Takes pairs of a line and its age in seconds."""
        self.gateway.write("\n".join(f"{line} {(self.now - age) * 10**6}" for line, age in readings))

    def sink(self):
        [sink] = self.gateway.records("/v1/sinks")
        return sink

    def series(self, query):
        return Client(self.port).ask("/api/v1/query?" + urlencode({"query": query}))["data"]["result"]

    def values(self, query):
        return sorted(float(each["value"][1]) for each in self.series(query))

    def await_values(self, query, wanted):
        self.rig.eventually(lambda: same(query, self.values(query), wanted))

    def panel(self, title):
        panels = json.loads((DOCKER / "grafana/dashboards/sensors.json").read_text())["panels"]
        [found] = [each for each in panels if each["title"] == title]
        return found["targets"][0]["expr"].replace("$field", "t")

    def dashboard_shows_the_sensors(self):
        for title, wanted in {"Readings": [-18, 5, 21], "Lowest": [-18], "Typical": [5], "Highest": [21]}.items():
            same(title, self.values(self.panel(title)), wanted)
        for title, ages in {"Age of the newest value": [0, HOUR, 20 * HOUR], "Oldest": [20 * HOUR]}.items():
            found = self.series(self.panel(title))
            same(title, sorted(round(self.now - each["value"][0] + float(each["value"][1])) for each in found), ages)


def test_each_reading_reaches_prometheus_once_and_the_dashboard_shows_slow_sensors(rig):
    compose = Compose(rig)
    compose.write(("air,room=hall t=21", 0))  # waits for Prometheus
    compose.start_prometheus()
    compose.await_values("dunlin_reading", [21])
    compose.write(("air,room=hall t=20", 2 * HOUR), ("air,room=hall t=19", 29 * DAY),
                  ("air,room=cellar t=5", HOUR), ("air,room=freezer t=-18", 20 * HOUR))
    compose.await_values("sum(count_over_time(dunlin_reading[30d]))", [5])
    compose.await_values("count(dunlin_node_info)", [1])
    same("the readings", compose.values("sum_over_time(dunlin_reading[30d])"), [-18, 5, 60])
    compose.dashboard_shows_the_sensors()

    # Scraping the readings as well doubles nothing.
    compose.gateway.stop()
    compose.start_gateway(DUNLIN_HTTP__READINGS="*.*")
    compose.await_values("dunlin_reading_latest", [-18, 5, 21])
    same("the readings", compose.values("sum_over_time(dunlin_reading[30d])"), [-18, 5, 60])
    compose.dashboard_shows_the_sensors()


def test_refused_readings_stay_listed_until_the_server_takes_them(rig):
    compose = Compose(rig)
    compose.replacements["window: 30d"] = "window: 0s"
    compose.start_prometheus()
    same("at first", [compose.sink()[f"refused_{key}"] for key in ("readings", "reason", "at")], [0, None, None])

    def refuses(count, reason):
        sink = compose.sink()
        same("refused", sink["refused_readings"], count)
        expect(reason in sink["refused_reason"], sink)
        return sink

    compose.write(("air t=1", -DAY))  # is never sent again
    rig.eventually(refuses, 1, "future")
    compose.write(("air t=2", 2 * DAY), ("air t=3", 3 * DAY))  # wait for a better configuration
    rig.eventually(refuses, 3, "out_of_order_time_window")
    rig.stop("prometheus")
    rig.eventually(lambda: same("the sink", compose.sink()["state"], "down"))
    before = compose.sink()
    compose.gateway.stop()
    compose.start_gateway()
    same("the time", rig.eventually(refuses, 3, before["refused_reason"])["refused_at"], before["refused_at"])
    said = compose.gateway.dunlin("sink", "list")
    when, reason = said.partition("monitoring: 3 readings were refused, last at ")[2].split(": ", 1)
    same("the command", (datetime.fromisoformat(when).timestamp(), reason),
         (before["refused_at"] // 10**6, before["refused_reason"]))

    del compose.replacements["window: 30d"]
    compose.start_prometheus()
    compose.await_values("sum_over_time(dunlin_reading[30d])", [5])
    rig.eventually(lambda: same("refused", compose.sink()["refused_readings"], 1))


def test_grafanas_data_source_for_prometheus_is_told_to_choose_influxdb(rig):
    gateway = Node(rig, "gateway", "server").start()
    token = gateway.dunlin("token", "add", "grafana", "--read")
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    for headers in {}, {"Authorization": f"Bearer {token}"}, {"Authorization": "Bearer wrong"}:
        grafana = Client(gateway.port, headers)
        # "Save & test" shows the error of an answer only if its status is 200.
        for answer in (grafana.ask("/api/v1/query", "query=1%2B1&time=4", headers=form),
                       grafana.ask("/metrics/api/v1/query?query=1%2B1&time=4")):
            expect(answer["status"] == "error" and "choose the data source InfluxDB" in answer["error"], answer)
        with pytest.raises(Refused, match="^400 .*InfluxDB"):
            grafana.ask("/api/v1/query_range", "query=up", headers=form)
        with pytest.raises(Refused, match="^404 .*remote_write"):
            grafana.ask("/api/v1/write", "x", headers={"X-Prometheus-Remote-Write-Version": "0.1.0"})
