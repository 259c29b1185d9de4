"""Runs two gateways and two agents of the previous release and of this one, and upgrades them in turn.

The script `build` provides the previous programs. DUNLIN_PREVIOUS names their folder or revision.
"""
# check: long
import subprocess

import pytest

from tests.support.rig import BIN, ROOT, Node, expect, same

PROGRAMS = {"old": ROOT / "build/compatibility/previous", "new": BIN}
AGENT_SETTINGS = """
[tables]
[[track]]
name = "samples"
flush_readings = 20
[[input]]
type = "stdin"
format = "line_protocol"
"""


def command_of(rig, release, *arguments):
    done = rig.run(PROGRAMS[release] / "dunlin", *arguments)
    expect(done.returncode == 0, f"dunlin {arguments}: {done.stdout}{done.stderr}")
    return done.stdout


class ReleasedNode(Node):
    """Each node is used through the command line of its own release."""

    def __init__(self, rig, role, name, release):
        super().__init__(rig, role, name, f'node.bundle = "{name}.bundle"' + (AGENT_SETTINGS if role == "agent" else ""))
        self.release = release

    def start(self):
        super().start(programs=PROGRAMS[self.release], options={"stdin": subprocess.PIPE, "text": True})

    def sql(self, statement):
        return command_of(self.rig, self.release, "sql", "--data-dir", self.data, "--format", "csv", statement)

    def numbers(self, query):
        return [int(each or 0) for row in self.sql(query).splitlines()[1:] for each in row.split(",")]

    def shows(self, query, wanted):
        self.rig.eventually(lambda: same(f"{query} on {self.name}", self.numbers(query), wanted))

    def has_readings(self, devices, rounds):
        """Waits until the node has each reading of that many agents exactly once."""
        each = 100 * rounds
        self.shows("SELECT count(*), count(DISTINCT device || '/' || n), sum(n) FROM stream_air",
                   [devices * each, devices * each, devices * each * (each + 1) // 2])


class Fleet:
    """Starts gateways and agents with certificates. Each release is "old" or "new"."""

    def __init__(self, rig, release_of_gateways, release_of_agents):
        self.rig, self.rounds, self.port = rig, 0, rig.free_port()
        self.gateways = [ReleasedNode(rig, "gateway", f"gateway-{n}", release_of_gateways) for n in (1, 2)]
        self.agents = [ReleasedNode(rig, "agent", f"agent-{n}", release_of_agents) for n in (1, 2)]
        self.nodes = self.gateways + self.agents
        command_of(rig, "old", "fleet", "init", "mixed", "--broker", "127.0.0.1", "--port", self.port)
        # The old command line goes first, because the new one may upgrade the fleet's folder.
        for node in sorted(self.nodes, key=lambda each: each.release == "new"):
            rights = ["--gateway", "--host", "localhost"] if node in self.gateways else []
            command_of(rig, node.release, "device", "add", node.name, "--cell", "north", *rights)
        rig.start_broker("fleet/broker/mosquitto.conf", self.port)
        for node in self.nodes:
            node.start()
        rig.eventually(self.gateways[0].sql, "CREATE TABLE notes(id TEXT PRIMARY KEY);"
                                             "CREATE TABLE total(id TEXT PRIMARY KEY, n INTEGER COUNTER)")
        self.gateways[0].sql("INSERT INTO total VALUES('writes', 0)")
        for node in self.nodes:
            node.shows("SELECT n FROM total", [0])

    def write(self):
        """Each agent stores 100 readings. Each node inserts a row and adds 1 to a counter."""
        self.rounds += 1
        for agent in self.agents:
            for n in range(100 * self.rounds - 99, 100 * self.rounds + 1):
                print(f"air n={n}i", file=agent.process.stdin, flush=True)
            agent.has_readings(1, self.rounds)
        for node in self.nodes:
            node.sql(f"INSERT INTO notes VALUES('{node.name}/{self.rounds}'); UPDATE total SET n = n + 1")

    def converge(self):
        for gateway in self.gateways:
            gateway.has_readings(2, self.rounds)
        for node in self.nodes:
            node.shows("SELECT count(*), n FROM notes, total", [4 * self.rounds, 4 * self.rounds])
            log = (self.rig.folder / f"{node.name}.log").read_text().splitlines()
            same(f"the errors of {node.name}", [line for line in log if "level=error" in line], [])

    def upgrade(self, node):
        """The broker is down during an upgrade. So the node has unsent data, and cannot fetch lost data again."""
        held = "SELECT count(*), sum(n), (SELECT count(*) FROM notes), (SELECT n FROM total) FROM stream_air"
        same("the broker's exit code", self.rig.stop("broker"), 0)
        self.write()
        before = node.numbers(held)
        same(f"the exit code of {node.name}", node.stop(), 0)
        node.release = "new"
        node.start()
        node.shows(held, before)  # the node may still be rebuilding its tables
        self.rig.start_broker("fleet/broker/mosquitto.conf", self.port)


@pytest.fixture(scope="module", autouse=True)
def previous_programs():
    subprocess.run([ROOT / "tests/system/compatibility/build", BIN], check=True)


@pytest.mark.parametrize("gateways, agents, upgraded", [
    pytest.param("old", "old", ["gateway-1", "gateway-2", "agent-1", "agent-2"], id="gateways_first"),
    pytest.param("old", "old", ["agent-1", "agent-2", "gateway-1", "gateway-2"], id="agents_first"),
    pytest.param("new", "old", [], id="new_gateways"),
    pytest.param("old", "new", [], id="new_agents")])
def test_a_mixed_fleet_converges(rig, gateways, agents, upgraded):
    fleet = Fleet(rig, gateways, agents)
    fleet.write()
    fleet.converge()
    for name in upgraded:
        fleet.upgrade(next(node for node in fleet.nodes if node.name == name))
        fleet.write()
        fleet.converge()
