#!/usr/bin/env python3
"""Compares a gateway without a broker with VictoriaMetrics and InfluxDB, through their common API.

    tests/bench/influxdb.py BIN_DIR [ingest] [single] [memory] [--minutes N]

ingest  processor time for six hours of 1,000 trucks, until the files are compacted
single  writes of one point each from 16 clients, a second
memory  peak memory with a year of 500 series, one point in N minutes, while a dashboard refreshes

Needs Debian's influxdb and victoria-metrics. Exits with 1 if a figure misses its promise.
"""
import argparse
import concurrent.futures
import contextlib
import http.client
import json
import math
import os
import random
import selectors
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Server(contextlib.AbstractContextManager):
    def __init__(self, name, programs):
        self.name, self.port, self.folder = name, free_port(), tempfile.TemporaryDirectory()
        here, address = self.folder.name, f"127.0.0.1:{self.port}"
        settings = {
            "dunlin": f'[node]\ndata_dir = "{here}/data"\n[http]\nlisten = "{address}"\n',
            "influxdb": f'reporting-enabled = false\nbind-address = "127.0.0.1:{free_port()}"\n'
            f'[meta]\ndir = "{here}/meta"\n[monitor]\nstore-enabled = false\n'
            f'[data]\ndir = "{here}/data"\nwal-dir = "{here}/wal"\nquery-log-enabled = false\n'
            'cache-snapshot-write-cold-duration = "5s"\n'
            f'[http]\nbind-address = "{address}"\nlog-enabled = false\n',
        }
        with open(f"{here}/settings.toml", "w") as file:
            file.write(settings.get(name, ""))
        self.command = {
            "dunlin": [f"{programs}/dunlin-gateway", "run", "--config", f"{here}/settings.toml"],
            "influxdb": ["influxd", "-config", f"{here}/settings.toml"],
            "victoria": ["victoria-metrics", f"-storageDataPath={here}/data",
                         f"-httpListenAddr={address}"],
        }[name]
        self.start()
        if name != "victoria":
            self.query("CREATE DATABASE home")

    def start(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL,
                                        stderr=subprocess.DEVNULL)
        for _ in range(1200):
            with contextlib.suppress(OSError):
                return self.request("GET", "/ping")
            time.sleep(0.1)
        sys.exit(f"{self.name} does not answer")

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def __exit__(self, *_):
        self.stop()
        self.folder.cleanup()

    def request(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 600)) as link:
            link.request(method, path, body)
            reply = link.getresponse()
            answer = reply.read()
        if reply.status >= 300:
            sys.exit(f"{self.name}: {path}: {answer}")
        return answer

    def write(self, body):
        self.request("POST", "/write?db=home&precision=s", body)

    def query(self, text):
        answer = self.request("POST", "/query?db=home&epoch=ms&q=" + urllib.parse.quote(text))
        (result,) = json.loads(answer)["results"]
        if "error" in result:
            sys.exit(f"{self.name}: {text}: {result['error']}")
        return result.get("series", [])

    def seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as file:
            user, system = file.read().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def peak_megabytes(self):
        with open(f"/proc/{self.process.pid}/status") as file:
            return int(file.read().partition("VmHWM:")[2].split()[0]) * 1024 / 1e6

    def settle(self):
        """Waits until the server has been nearly idle for 12 s, so that its compaction counts."""
        if self.name == "victoria":
            self.request("GET", "/internal/force_flush")
        while True:
            before = self.seconds()
            time.sleep(12)
            if self.seconds() - before < 0.25:
                return


def truck_bodies():
    dice = random.Random(1)
    start = int(time.time()) - 7 * 3600
    tags = [f"name=truck_{n},fleet=fleet_{n % 4},driver=driver_{n % 50},model=model_{n % 3},"
            f"version=v{n % 5},capacity={1500 + n % 3 * 500},tank={150 + n % 2 * 150},thirst={12 + n % 8}"
            for n in range(1000)]
    states = [[dice.uniform(20, 80) for _ in range(8)] for _ in tags]
    steps = [0.005, 0.005, 10, 10, 5, 5, 5, 0.01]
    lines = []
    for now in range(start, start + 6 * 3600, 10):
        for n, state in enumerate(states):
            state[:] = [abs(value + step * (2 * dice.random() - 1)) for value, step in zip(state, steps)]
            lines.append("readings,%s latitude=%.5f,longitude=%.5f,elevation=%.0f,velocity=%.0f,"
                         "heading=%.0f,grade=%.0f,consumption=%.1f %d" % (tags[n], *state[:7], now))
            lines.append("diagnostics,%s fuel=%.1f,load=%d,status=0i %d" % (tags[n], state[7], n * 7, now))
        if len(lines) >= 10_000:
            yield "\n".join(lines).encode()
            lines.clear()


def ingest(options):
    bodies, seconds = list(truck_bodies()), {}
    for name in "dunlin", "victoria":
        with Server(name, options.programs) as server:
            for body in bodies:
                server.write(body)
            print(f"{name}: {server.seconds():.1f} s until the last answer")
            server.settle()
            seconds[name] = server.seconds()
    print(f"processor seconds to ingest: {seconds}")
    return seconds["dunlin"] <= seconds["victoria"]


def single_writes(server, clients=16, duration=10):
    """Returns the writes a second. One thread plays all clients, so that it takes little time."""
    sent = 0

    def send(link, client):
        nonlocal sent
        sent += 1
        line = f"climate,room=r{client} t={sent % 300 / 10} {1_700_000_000 + sent}"
        link.sendall("POST /write?db=home&precision=s HTTP/1.1\r\nHost: localhost\r\n"
                     f"Content-Length: {len(line)}\r\n\r\n{line}".encode())

    with selectors.DefaultSelector() as waiting:
        end = time.monotonic() + duration
        for client in range(clients):
            link = socket.create_connection(("127.0.0.1", server.port))
            waiting.register(link, selectors.EVENT_READ, client)
            send(link, client)
        while waiting.get_map():
            for key, _ in waiting.select():
                answer = key.fileobj.recv(4096)
                assert answer.startswith(b"HTTP/1.1 204") and answer.endswith(b"\r\n\r\n"), answer
                if time.monotonic() < end:
                    send(key.fileobj, key.data)
                else:
                    waiting.unregister(key.fileobj).fileobj.close()
    assert server.query("SELECT count(t) FROM climate")[0]["values"][0][1] == sent
    return round(sent / duration)


def single(options):
    rates = {}
    for name in "dunlin", "influxdb":
        with Server(name, options.programs) as server:
            rates[name] = single_writes(server)
    print(f"single-point writes a second: {rates}")
    return rates["dunlin"] >= rates["influxdb"]


def year_bodies(end, minutes):
    """Yields the points of 500 sensors as Home Assistant names them."""
    dice = random.Random(2)
    heads = [f"{['°C', '%', 'W', 'kWh', 'V'][n % 5]},domain=sensor,entity_id=sensor_{n} value="
             for n in range(500)]
    lines = []
    for now in range(end - 365 * 86400, end, 60 * minutes):
        level = 20 + 8 * math.sin(now / 13751)
        lines += ["%s%.1f %d" % (head, level + dice.random(), now + n % 60) for n, head in enumerate(heads)]
        if len(lines) >= 10_000:
            yield "\n".join(lines).encode()
            lines.clear()


def dashboard(end):
    def panel(value, measurement, where, days, interval, group=""):
        return (f'SELECT {value} FROM "{measurement}" WHERE {where} AND time >= {end - days * 86400}s '
                f"AND time <= {end}s GROUP BY time({interval}){group} fill(null)")

    one, some, each = "entity_id = 'sensor_%d'", "entity_id =~ /^sensor_1.$/", ", entity_id"
    return ['SHOW TAG VALUES FROM "°C" WITH KEY = "entity_id"',
            'SELECT last(value) FROM "°C" GROUP BY entity_id',
            panel("mean(value)", "°C", "domain = 'sensor'", 1, "10m", each),
            panel("mean(value)", "°C", some, 7, "10m", each),
            panel("max(value)", "W", "domain = 'sensor'", 30, "1h"),
            panel("mean(value)", "%", some, 365, "12h", each),
            panel("mean(value)", "V", "domain = 'sensor'", 365, "1d"),
            panel("non_negative_difference(last(value))", "kWh", one % 3, 365, "1d"),
            panel("median(value)", "°C", one % 5, 30, "1h"),
            f"SELECT value FROM \"W\" WHERE {one % 2} AND time >= {end - 7 * 86400}s"]


def memory(options):
    end, peaks = int(time.time()) // 86400 * 86400, {}
    panels = dashboard(end)
    for name in "dunlin", "influxdb":
        with Server(name, options.programs) as server:
            for body in year_bodies(end, options.minutes):
                server.write(body)
            server.settle()
            print(f"{name}: {server.peak_megabytes():.0f} MB while it took the year")
            with open(f"/proc/{server.process.pid}/clear_refs", "w") as file:
                file.write("5")  # the peak counts from now on
            began = time.monotonic()
            with concurrent.futures.ThreadPoolExecutor(len(panels)) as browser:
                for refresh in range(20):
                    server.write(f"W,domain=sensor,entity_id=sensor_2 value=1 {end + refresh}")
                    assert all(browser.map(server.query, panels))
            print(f"{name}: {(time.monotonic() - began) / 20:.2f} s for a refresh")
            peaks[name] = round(server.peak_megabytes(), 1)
    print(f"megabytes while a dashboard refreshes: {peaks}")
    return peaks["dunlin"] <= min(50, peaks["influxdb"] / 3)


def main():
    parts = {part.__name__: part for part in (ingest, single, memory)}
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("programs", type=os.path.abspath)
    parser.add_argument("parts", nargs="*", default=list(parts))
    parser.add_argument("--minutes", type=int, default=10)
    options = parser.parse_args()
    missed = [name for name in options.parts if not parts[name](options)]
    sys.exit("missed: " + ", ".join(missed) if missed else 0)


if __name__ == "__main__":
    main()
