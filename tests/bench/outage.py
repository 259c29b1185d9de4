"""Compares an agent with vmagent on their common job: to carry readings through an outage.

    python3 -m tests.bench.outage BIN_DIR [--hours N] [--sensors N]

Twenty sensors send four values each, as one request every five seconds. The link is down for six hours of
that, which are replayed at full speed. Each edge is then restarted, and gets a link of 256 kbit/s to its
centre: a gateway behind mosquitto, or VictoriaMetrics. All programs have their default settings.

Needs Debian's victoria-metrics. Prints JSON lines, and exits with 1 if a figure misses its bound.
"""
import argparse
import asyncio
import contextlib
import http.client
import json
import os
import random
import sys
import threading
import time
import urllib.parse

from tests.bench.figures import compare, figure, missed
from tests.bench.servers import Server
from tests.support.rig import Node

PERIOD_MS, LINK_BYTES_PER_SECOND = 5000, 32_000


class SlowLink:
    """Forwards a port at a limited rate, and counts the bytes of both directions."""

    def __init__(self, port, target):
        self.target, self.bytes, self.opened_at, self.busy_until = target, 0, None, 0
        serve = lambda: asyncio.run(self.serve(port))
        threading.Thread(target=serve, daemon=True).start()

    async def serve(self, port):
        await (await asyncio.start_server(self.connect, "127.0.0.1", port, limit=2048)).serve_forever()

    async def connect(self, edge_in, edge_out):
        self.opened_at = self.opened_at or time.monotonic()
        centre_in, centre_out = await asyncio.open_connection("127.0.0.1", self.target)
        await asyncio.gather(self.copy(edge_in, centre_out), self.copy(centre_in, edge_out))

    async def copy(self, source, sink):
        with contextlib.closing(sink), contextlib.suppress(OSError):
            while packet := await source.read(1400):
                self.bytes += len(packet)
                self.busy_until = max(self.busy_until, time.monotonic()) + len(packet) / LINK_BYTES_PER_SECOND
                await asyncio.sleep(self.busy_until - time.monotonic())
                sink.write(packet)


class Edge(Server):
    """An agent or a vmagent. It shares the folder of its centre, and reaches `target` through a SlowLink."""

    def __init__(self, centre, target):
        self.name, self.centre, self.rig, self.target = centre.name, centre, centre.rig, target
        self.link_port, self.port, self.data = self.rig.free_port(), self.rig.free_port(), self.rig.folder / "edge"
        if self.name == "dunlin":
            self.agent = Node(self.rig, "agent", "edge", f'broker.url = "mqtt://127.0.0.1:{self.link_port}"')
            self.port = self.agent.port
        self.start()

    def start(self):
        self.process = self.agent.start().process if self.centre.gateway else self.rig.start(
            "edge", "vmagent", f"-httpListenAddr=127.0.0.1:{self.port}", f"-remoteWrite.tmpDataPath={self.data}",
            f"-remoteWrite.url=http://127.0.0.1:{self.link_port}/api/v1/write")
        self.rig.await_port(self.port)

    def delivered(self, first_ms, last_ms):
        """Counts the readings that the centre has between two times."""
        if self.name == "dunlin":
            found = self.centre.query(f"SELECT count(volts) FROM air WHERE time >= {first_ms}ms AND time <= {last_ms}ms")
            return found[0]["values"][0][1] if found else 0
        self.centre.request("GET", "/internal/force_flush")
        question = {"query": f"sum(count_over_time(air_volts[{last_ms - first_ms + 2000}ms]))",
                    "time": last_ms / 1000 + 1, "nocache": 1}
        found = json.loads(self.centre.request("GET", "/api/v1/query?" + urllib.parse.urlencode(question)))
        return sum(int(each["value"][1]) for each in found["data"]["result"])


def requests(first_ms, count, sensor_count):
    dice = random.Random(7)
    walks = {"celsius": (20, 0.03, 2), "percent": (50, 0.1, 1), "hectopascal": (1010, 0.03, 1), "volts": (4, 0.0003, 3)}
    sensors = [{name: usual * dice.uniform(0.98, 1.02) for name, (usual, *_) in walks.items()} for _ in range(sensor_count)]
    for step in range(count):
        at, lines = first_ms + step * PERIOD_MS + dice.randrange(20), []
        for number, values in enumerate(sensors):
            for name, (_, spread, _) in walks.items():
                values[name] += dice.gauss(0, spread)
            fields = ",".join(f"{name}={value:.{walks[name][2]}f}" for name, value in values.items())
            lines.append(f"air,sensor=s{number} {fields} {at}")
        yield "\n".join(lines)


def measure(edge, options):
    request_count = round(options.hours * 3_600_000 / PERIOD_MS)
    readings = request_count * options.sensors
    last_ms = int(time.time() - 300) * 1000
    first_ms = last_ms - (request_count - 1) * PERIOD_MS
    sensor = http.client.HTTPConnection("127.0.0.1", edge.port)
    seconds, written = edge.seconds(), edge.written_bytes()
    for body in requests(first_ms, request_count, options.sensors):
        sensor.request("POST", "/write?db=home&precision=ms", body)
        reply = sensor.getresponse()
        if reply.read() or reply.status != 204:
            sys.exit(f"{edge.name} refuses a request")
    memory = edge.peak_megabytes()
    if edge.name == "dunlin":
        figure("outage_anonymous_memory", "dunlin", edge.megabytes("RssAnon"), "MB", at_most=8)
    # vmagent writes its queue when it stops. A kill would cost it more of this replay than of a real outage.
    edge.process.terminate()
    os.waitid(os.P_PID, edge.process.pid, os.WEXITED | os.WNOWAIT)  # keeps its counters readable
    found = {"processor_time": edge.seconds() - seconds, "memory": memory, "disk_for_a_reading": edge.disk_bytes() / readings,
             "written_for_a_reading": (edge.written_bytes() - written) / readings}
    link = SlowLink(edge.link_port, edge.target)
    edge.start()
    count, progress_at = 0, time.monotonic()
    while count < readings and time.monotonic() < progress_at + 90:
        time.sleep(0.2)
        if "newest_after" not in found and edge.delivered(last_ms, last_ms + 20):
            found["newest_after"] = time.monotonic() - link.opened_at
        if (now := edge.delivered(first_ms, last_ms + 20)) > count:
            count, progress_at = now, time.monotonic()
    if count != readings:
        sys.exit(f"{edge.name} has delivered {count} of {readings} readings")
    return {**found, "backlog_after": progress_at - link.opened_at,
            "link_for_a_reading": link.bytes / count}


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("programs")
    parser.add_argument("--hours", type=float, default=6)
    parser.add_argument("--sensors", type=int, default=20)
    options, results = parser.parse_args(), {}
    for name in ("dunlin", "victoria"):
        with Server(name, options.programs) as centre:
            target = centre.port
            if centre.gateway:
                centre.rig.start_open_broker(target := centre.rig.free_port())
                centre.stop()
                centre.gateway.configure(f'broker.url = "mqtt://127.0.0.1:{target}"')
                centre.start()
            results["vmagent" if name == "victoria" else name] = measure(Edge(centre, target), options)
    for name, unit, bound in [("newest_after", "s", 1), ("backlog_after", "s", 1), ("link_for_a_reading", "B", 1),
                              ("memory", "MB", None), ("disk_for_a_reading", "B", None), ("written_for_a_reading", "B", None),
                              ("processor_time", "s", 1.2)]:
        compare(f"outage_{name}", {system: found[name] for system, found in results.items()}, unit, "vmagent", at_most=bound)
    sys.exit("\n".join(missed) or None)


if __name__ == "__main__":
    main()
