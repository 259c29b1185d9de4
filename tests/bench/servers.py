"""Runs a gateway, VictoriaMetrics or InfluxDB behind their common API, and measures its costs."""
import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
import time
import urllib.parse

from tests.support.rig import Node, Rig

NO_LOG = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}  # a log would count as written bytes


class Server(contextlib.AbstractContextManager):
    def __init__(self, name, programs, settings=""):
        self.name, self.rig = name, Rig(programs)
        self.gateway = None
        if name == "dunlin":
            self.gateway = Node(self.rig, "gateway", name, settings)
        self.port = self.gateway.port if self.gateway else self.rig.free_port()
        self.data = self.rig.folder / name
        self.start()
        if name != "victoria":
            self.query("CREATE DATABASE home")

    def rival_command(self):
        address = f"127.0.0.1:{self.port}"
        if self.name == "victoria":
            return "victoria-metrics", f"-storageDataPath={self.data}", f"-httpListenAddr={address}"
        (self.rig.folder / "influxdb.toml").write_text(
            f'reporting-enabled = false\nbind-address = "127.0.0.1:{self.rig.free_port()}"\n'
            f'[meta]\ndir = "{self.data}/meta"\n'
            f'[data]\ndir = "{self.data}/data"\nwal-dir = "{self.data}/wal"\n'
            f'[http]\nbind-address = "{address}"\n')
        return "influxd", "-config", "influxdb.toml"

    def start(self, **environment):
        if self.gateway:
            self.process = self.gateway.start(options=NO_LOG, **environment).process
        else:
            self.process = self.rig.start(self.name, *self.rival_command(), options=NO_LOG, **environment)
        self.rig.await_port(self.port)

    def stop(self):
        self.rig.stop(self.name)

    def __exit__(self, *_):
        self.rig.close()

    def request(self, method, path, body=None, as_operator=False, headers=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 600)) as link:
            if as_operator and self.name == "dunlin":
                link.sock = socket.socket(socket.AF_UNIX)
                link.sock.connect(self.gateway.address)
            link.request(method, path, body, headers or {})
            reply = link.getresponse()
            answer = reply.read()
        if reply.status >= 300:
            sys.exit(f"{self.name}: {path}: {answer}")
        return answer

    def write(self, body, precision="s", headers=None):
        self.request("POST", f"/write?db=home&precision={precision}", body, headers=headers)

    def ask(self, text):
        return self.request("POST", "/query?db=home&epoch=ms&q=" + urllib.parse.quote(text),
                            as_operator=text.startswith("DELETE"))

    def query(self, text):
        (result,) = json.loads(self.ask(text))["results"]
        if "error" in result:
            sys.exit(f"{self.name}: {text}: {result['error']}")
        return result.get("series", [])

    def seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as file:
            user, system = file.read().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def megabytes(self, kind):
        with open(f"/proc/{self.process.pid}/status") as file:
            return int(file.read().partition(f"{kind}:")[2].split()[0]) * 1024 / 1e6

    def peak_megabytes(self):
        return self.megabytes("VmHWM")

    def written_bytes(self):
        with open(f"/proc/{self.process.pid}/io") as file:
            return int(file.read().partition("write_bytes:")[2].split()[0])

    def disk_bytes(self):
        """Leaves out holes in files, and the statistics that InfluxDB keeps about itself."""
        files = [path.stat() for path in self.data.rglob("*")
                 if path.is_file() and "_internal" not in path.parts]
        return sum(min(file.st_size, file.st_blocks * 512) for file in files)

    def costs(self):
        """Returns what the server has used since its start."""
        return {"seconds": self.seconds(), "disk": self.disk_bytes(), "written": self.written_bytes(),
                "megabytes": self.peak_megabytes()}

    def settle(self):
        """Waits until the server has been nearly idle for 12 s, so that its compaction counts."""
        if self.name == "victoria":
            self.request("GET", "/internal/force_flush")
        # InfluxDB gathers statistics about itself even when it is idle.
        used, idle = [], 1 if self.name == "influxdb" else 0.25
        while len(used) < 13 or used[-1] - used[-13] >= idle:
            used.append(self.seconds())
            time.sleep(1)

    def restart(self):
        """Restarts the server. InfluxDB first packs its WAL, as it would after ten idle minutes."""
        if self.name == "influxdb":
            self.stop()
            self.start(INFLUXDB_DATA_CACHE_SNAPSHOT_WRITE_COLD_DURATION="1s")
            self.settle()
        self.stop()
        self.start()


class Agent(Server):
    """An agent in the rig of another server. It has the same measures."""

    def __init__(self, rig, settings):
        self.name, self.rig, self.gateway = "agent", rig, Node(rig, "agent", "agent", settings)
        self.port, self.data = self.gateway.port, self.gateway.data
        self.start()


def start_broker(rig):
    """Returns the setting that connects a node to it."""
    rig.start_open_broker(port := rig.free_port())
    return f'broker.url = "mqtt://127.0.0.1:{port}"\n'
