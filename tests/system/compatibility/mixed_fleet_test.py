#!/usr/bin/env -S python3 -Bu
"""usage: fleet OLD_PROGRAMS GATEWAYS AGENTS [NODE...]

Runs two gateways and two agents with certificates, and upgrades the named nodes in turn. GATEWAYS
and AGENTS are `old` or `new`.
"""
import subprocess
import sys
from pathlib import Path

from tests.support.rig import BIN, Node, Rig, expect, same

PROGRAMS = {"old": Path(sys.argv[1]).resolve(), "new": BIN}
AGENT_SETTINGS = """
[tables]
[[track]]
name = "samples"
flush_readings = 20
[[input]]
type = "stdin"
format = "line_protocol"
"""


def command_of(release, *arguments):
    done = rig.run(PROGRAMS[release] / "dunlin", *arguments)
    expect(done.returncode == 0, f"dunlin {arguments}: {done.stdout}{done.stderr}")
    return done.stdout


class ReleasedNode(Node):
    """Each node is used through the command line of its own release."""

    def __init__(self, role, name, release):
        super().__init__(rig, role, name, f'node.bundle = "{name}.bundle"' + (AGENT_SETTINGS if role == "agent" else ""))
        self.release = release

    def start(self):
        super().start(programs=PROGRAMS[self.release], options={"stdin": subprocess.PIPE, "text": True})

    def sql(self, statement):
        return command_of(self.release, "sql", "--data-dir", self.data, "--format", "csv", statement)

    def numbers(self, query):
        return [int(each or 0) for row in self.sql(query).splitlines()[1:] for each in row.split(",")]

    def shows(self, query, wanted):
        rig.eventually(lambda: same(f"{query} on {self.name}", self.numbers(query), wanted))

    def has_readings(self, devices):
        """Waits until the node has each reading of that many agents exactly once."""
        each = 100 * rounds
        self.shows("SELECT count(*), count(DISTINCT device || '/' || n), sum(n) FROM stream_air",
                   [devices * each, devices * each, devices * each * (each + 1) // 2])


def write():
    """Each agent stores 100 readings. Each node inserts a row and adds 1 to a counter."""
    global rounds
    rounds += 1
    for agent in agents:
        for n in range(100 * rounds - 99, 100 * rounds + 1):
            print(f"air n={n}i", file=agent.process.stdin, flush=True)
        agent.has_readings(1)
    for node in nodes:
        node.sql(f"INSERT INTO notes VALUES('{node.name}/{rounds}'); UPDATE total SET n = n + 1")


def converge():
    for gateway in gateways:
        gateway.has_readings(2)
    for node in nodes:
        node.shows("SELECT count(*), n FROM notes, total", [4 * rounds, 4 * rounds])
        log = (rig.folder / f"{node.name}.log").read_text().splitlines()
        same(f"the errors of {node.name}", [line for line in log if "level=error" in line], [])
    print("ok:", *(f"{node.name} {node.release}," for node in nodes), f"{200 * rounds} readings, {4 * rounds} rows")


def upgrade(node):
    """The broker is down during an upgrade. So the node has unsent data, and cannot fetch lost data again."""
    held = "SELECT count(*), sum(n), (SELECT count(*) FROM notes), (SELECT n FROM total) FROM stream_air"
    same("the broker's exit code", rig.stop("broker"), 0)
    write()
    before = node.numbers(held)
    same(f"the exit code of {node.name}", node.stop(), 0)
    node.release = "new"
    node.start()
    node.shows(held, before)  # the node may still be rebuilding its tables
    rig.start_broker("fleet/broker/mosquitto.conf", port)


with Rig() as rig:
    rounds, port = 0, rig.free_port()
    gateways = [ReleasedNode("gateway", f"gateway-{n}", sys.argv[2]) for n in (1, 2)]
    agents = [ReleasedNode("agent", f"agent-{n}", sys.argv[3]) for n in (1, 2)]
    nodes = gateways + agents
    command_of("old", "fleet", "init", "mixed", "--broker", "127.0.0.1", "--port", port)
    # The old command line goes first, because the new one may upgrade the fleet's folder.
    for node in sorted(nodes, key=lambda each: each.release == "new"):
        rights = ["--gateway", "--host", "localhost"] if node in gateways else []
        command_of(node.release, "device", "add", node.name, "--cell", "north", *rights)
    rig.start_broker("fleet/broker/mosquitto.conf", port)
    for node in nodes:
        node.start()
    rig.eventually(gateways[0].sql, "CREATE TABLE notes(id TEXT PRIMARY KEY);"
                                    "CREATE TABLE total(id TEXT PRIMARY KEY, n INTEGER COUNTER)")
    gateways[0].sql("INSERT INTO total VALUES('writes', 0)")
    for node in nodes:
        node.shows("SELECT n FROM total", [0])
    write()
    converge()
    for name in sys.argv[4:]:
        upgrade(next(node for node in nodes if node.name == name))
        write()
        converge()
