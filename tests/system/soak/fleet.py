"""The gateways and agents of the soak, each with its own disk, clock and link."""

import json
import pathlib
import shutil
import signal
import threading
import time

from tests.support.rig import ROOT
from tests.system.soak.servers import Broker, ClickHouse, Link, PostgreSQL, Webhook
from tests.system.soak.support import WITH_CHILDREN, eventually, request, run, stop


class Node:
    def __init__(self, fleet, name, role, cells, old):
        self.fleet, self.name, self.role, self.cells, self.old = fleet, name, role, cells, old
        self.device = name  # the name in queries, which a replacement changes
        self.port = 7400 + len(fleet.nodes)
        self.link = Link()
        self.disk = pathlib.Path(name).absolute()
        self.data = self.disk / "data"
        self.config = f"{self.disk}.toml"
        self.more_config = ""
        self.unpacked = None  # the programs of a node that runs from an archive
        self.id = None
        self.process = None
        self.clock_offset_seconds = 0
        self.disk_full = False
        self.kills_in_a_row = 0
        self.retired = False  # revoked or replaced
        self.sensors = threading.RLock()  # hold it to pause the node's sensors
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=192m", "soak", self.disk)

    def start(self):
        pathlib.Path(self.config).write_text(self._configuration())
        environment = {}
        if self.clock_offset_seconds:
            library = run("faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD").strip()
            environment.update(LD_PRELOAD=library, FAKETIME=f"{self.clock_offset_seconds:+}",
                               FAKETIME_DONT_FAKE_MONOTONIC="1", FAKETIME_FORCE_MONOTONIC_FIX="0")
        programs = self.fleet.previous if self.old else self.fleet.programs
        process = self.fleet.rig.start_node(self.role, self.name, self.config, self.unpacked or programs,
                                            options=WITH_CHILDREN, **environment)
        known = eventually(self.ask, "/v1/nodes")["nodes"]
        self.id = self.id or next(each["node"] for each in known if each["name"] == self.name)
        self.process = process

    def stop(self, how=signal.SIGKILL):
        self.process = None
        self.kills_in_a_row = self.kills_in_a_row + 1 if how == signal.SIGKILL else 0
        stop(self.fleet.rig, self.name, how)

    def ask(self, path, body=None):
        return json.loads(request(self.port, path, body))

    def records(self, path):
        """Returns the rows of an endpoint as dicts."""
        answer = self.ask(path)
        return [dict(zip(answer["columns"], row)) for row in answer["rows"]]

    def sql(self, query):
        return self.ask("/v1/sql", {"sql": query}).get("rows")

    def dunlin(self, *arguments):
        return run(self.fleet.programs / "dunlin", *arguments, "--config", self.config)

    def _configuration(self):
        text = f"""
            [node]
            data_dir = "{self.data}"
            bundle = "{self.disk}.bundle"
            [broker]
            url = "mqtts://127.0.0.1:{self.link.port}"
            {"" if self is self.fleet.metered else 'keep_alive = "10s"'}
            [http]
            listen = "127.0.0.1:{self.port}"
            anonymous_writes = true
            [storage]
            min_free_bytes = "8MiB"
            {'overflow = "refuse_new"' if self.role == "agent" else ""}
            [[track]]
            name = "samples"
            flush_interval = "500ms"
            """
        if self.role == "agent":
            text += "[tables]\n" if self is not self.fleet.metered else ""
            text += '[[input]]\ntype = "host"\ninterval = "10s"\n'
        elif self.cells != "west":
            text += '[[channel]]\nname = "ops"\ntype = "webhook"\ngroup_wait = 0\n'
            text += f'url = "{self.fleet.webhook.url}"\n'
            for output in self.fleet.outputs:
                text += f'[[sink]]\nname = "{output.name}"\ntype = "{output.name}"\n'
                text += f'url = "{output.url}"\nstreams = ["!host"]\ntables = ["notes", "totals"]\n'
        return text + self.more_config


class Fleet:
    """Lives in the working directory. The cell west has the nodes of the previous release."""

    name = "fleet"

    def __init__(self, rig, previous):
        self.rig, self.programs, self.previous = rig, rig.programs, previous
        self.nodes = []
        self.broker, self.webhook = Broker(rig), Webhook()
        self.outputs = [PostgreSQL(rig), ClickHouse(rig)]
        self.authority("fleet", "init", "soak", "--broker", "127.0.0.1")
        # These two never restart, so that a leak has time to show. The operator works at the desk.
        self.desk = self.add("gateway", "desk", "north,west")
        self.steady = self.add("agent", "steady")
        self.add("gateway", cells="north,west")
        self.add("agent")
        self.add("agent")
        self.metered = self.add("agent", "metered")
        self.metered.more_config = f"""
            [link]
            budget = "5MB/month"
            billing_day = {min(time.gmtime().tm_mday, 28)}
            [[track]]
            name = "alarms"
            urgent = true
            [[stream]]
            name = "door"
            track = "alarms"
            """
        self.portable = self.add("agent", "portable")
        run("tar", "-xf", self.pack("first"))
        self.portable.unpacked = rig.folder / "dunlin/bin"
        if previous:
            self.add("gateway", "old-gateway", "west", old=True)
            self.add("agent", "old-agent", "west", old=True)

    def start(self):
        for server in [self.broker, *self.outputs, *self.nodes]:
            server.start()

    def authority(self, *arguments):
        return run(self.programs / "dunlin", *arguments, "--dir", "fleet")

    def add(self, role, name=None, cells="north", old=False):
        """Admits a node, but does not start it."""
        node = Node(self, name or f"{role}-{len(self.nodes)}", role, cells, old)
        rights = ["--gateway", "--host", "localhost"] if role == "gateway" else []
        if role == "gateway" and not old:
            rights.append("--manage")
        self.authority("device", "add", node.name, "--cell", cells, *rights)
        self.nodes.append(node)
        return node

    def running(self, role=None):
        """Returns the running members."""
        return [node for node in self.nodes
                if node.process and not node.retired and role in (None, node.role)]

    def pack(self, name):
        """Makes an archive like `./package`, but for this machine's libraries."""
        top = pathlib.Path(name, "dunlin")
        scripts = ROOT / "packaging/archive"
        mapped = pathlib.Path("/proc/self/maps").read_text().split()
        files = {"bin/dunlin-agent": scripts / "dunlin-agent",
                 "a/bin/dunlin-agent": scripts / "start",
                 "a/bin/dunlin-updater": scripts / "start",
                 "a/libexec/dunlin-agent": next(word for word in mapped if "/ld-linux" in word)}
        for file in [self.programs / "dunlin-agent", self.programs / "dunlin-updater"]:
            files[f"a/lib/dunlin/{file.name}"] = file
        for path, source in files.items():
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, top / path)
        (top / "current").symlink_to("a")
        (top / "a/target").write_text("archive/test\n")
        (top / "a/version").write_text(run(self.programs / "dunlin-agent", "version").split()[1])
        (top / "a/name").write_text(name)
        run("tar", "-cf", f"{name}.tar", "-C", name, "dunlin")
        shutil.rmtree(name)
        return f"{name}.tar"
