"""What surrounds the nodes: broker, links, the outputs of the sinks, and a webhook."""

import contextlib
import glob
import http.server
import json
import os
import pathlib
import select
import shutil
import signal
import socket

from tests.system.soak.support import WITH_CHILDREN, eventually, in_background, request, run, stop


class Broker:
    name = "broker"
    port = 8883

    def __init__(self, rig):
        self.rig = rig

    def start(self):
        self.rig.start(self.name, "mosquitto", "-c", "fleet/broker/mosquitto.conf", options=WITH_CHILDREN)

    def stop(self):
        stop(self.rig, self.name)


class Link:
    """Relays one node to the broker. Its state is "up", "reset", or "silent" to drop all bytes."""

    def __init__(self):
        self.state = "up"
        listener = socket.create_server(("127.0.0.1", 0))
        self.port = listener.getsockname()[1]
        in_background(self._accept, listener)

    def _accept(self, listener):
        while True:
            in_background(self._relay, listener.accept()[0])

    def _relay(self, node):
        with contextlib.suppress(OSError), node, socket.socket() as broker:
            broker.connect(("127.0.0.1", Broker.port))
            other = {node: broker, broker: node}
            dropped = False
            while self.state == "silent" or (self.state == "up" and not dropped):
                for source in select.select(list(other), [], [], 0.5)[0]:
                    data = source.recv(65536)
                    if not data:
                        return
                    dropped |= self.state != "up"
                    if not dropped:
                        other[source].sendall(data)


class PostgreSQL:
    name = "postgresql"
    url = "postgresql://postgres@127.0.0.1/postgres"
    time = "(extract(epoch FROM time) * 1000000)::bigint"
    points = f"SELECT name, {time}, room, n, v FROM dunlin.stream_power"

    def __init__(self, rig):
        self.rig = rig
        self.programs = os.path.dirname(max(glob.glob("/usr/lib/postgresql/*/bin/postgres")))
        os.mkdir(self.name)
        shutil.chown(self.name, "postgres")
        run(f"{self.programs}/initdb", "-N", "-E", "UTF8", "--locale=C", self.name, user="postgres")

    def start(self):
        command = [f"{self.programs}/postgres", "-D", self.name, "-k", "", "-h", "127.0.0.1", "-F"]
        self.rig.start(self.name, *command, options={"user": "postgres", **WITH_CHILDREN})
        eventually(self.sql, "SELECT 1")

    def stop(self):
        stop(self.rig, self.name, signal.SIGQUIT)  # like a crash, but it also ends the server's children

    def sql(self, query):
        text = run(f"{self.programs}/psql", "-XAt", self.url, "-c", query)
        return [line.split("|") for line in text.splitlines()]


class ClickHouse:
    name = "clickhouse"
    url = "http://127.0.0.1:8123"
    time = "time__us"
    # ClickHouse keeps each write of a point. docs/reference/sinks.md recommends this query.
    points = """SELECT name, time__us, room, n,
                argMax(v, (assumeNotNull(dunlin__logged), seq, row))
                FROM dunlin.stream_power GROUP BY name, time__us, room, n"""

    def __init__(self, rig):
        self.rig = rig
        os.mkdir(self.name)
        pathlib.Path("clickhouse.xml").write_text(f"""<yandex>
            <logger><level>warning</level><console>1</console></logger>
            <listen_host>127.0.0.1</listen_host><http_port>8123</http_port>
            <path>{os.path.abspath(self.name)}/</path><mark_cache_size>100000000</mark_cache_size>
            <merge_tree><old_parts_lifetime>5</old_parts_lifetime></merge_tree>
            <users_config>clickhouse.xml</users_config>
            <profiles><default/></profiles><quotas><default/></quotas>
            <users><default><password/><networks><ip>127.0.0.1</ip></networks>
            <profile>default</profile><quota>default</quota></default></users></yandex>""")

    def start(self):
        self.rig.start(self.name, "clickhouse-server", "--config-file=clickhouse.xml", options=WITH_CHILDREN)
        eventually(self.sql, "SELECT 1")

    def stop(self):
        stop(self.rig, self.name)

    def sql(self, query):
        return [line.split("\t") for line in request(8123, "/", query).splitlines()]


class Webhook:
    """Keeps alerts in the order of arrival. Ignores a repeated id, as a receiver should."""

    def __init__(self):
        self.messages = messages = {}

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                length = int(self.headers["Content-Length"])
                body = self.rfile.read(length)
                if len(body) < length:
                    return  # the gateway was killed
                with open("webhook.log", "ab") as log:
                    log.write(body.strip() + b"\n")
                message = json.loads(body)
                messages.setdefault(message["id"], message)
                self.send_response_only(204)
                self.end_headers()

        server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{server.server_port}/"
        in_background(server.serve_forever)
