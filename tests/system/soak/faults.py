"""The faults. Each is a generator that breaks something, yields, and repairs it.

A fault ends only after the status has named it.
"""

import collections
import contextlib
import os
import random
import shutil
import signal
import time

from tests.system.soak.support import Failure, eventually, run, say


class Faults:
    def __init__(self, fleet, workload, people, checks, seed):
        self.fleet, self.workload, self.people, self.checks = fleet, workload, people, checks
        self.model, self.desk = workload.model, fleet.desk
        self.random = random.Random(f"{seed}/faults")
        self.counts = collections.Counter()
        self.clock_shown = 0  # the latest time that a wrong clock has shown

    def deck(self, short):
        """Returns the faults of one round in a random order, each with its kind of victim."""
        deck = [(self.kill, "agent"), (self.kill, "gateway"), (self.partition, "any agent"),
                (self.partition, "gateway"), (self.full_disk, "gateway"),
                (self.clock_ahead, "agent"), (self.restore, "agent"), (self.restore, "gateway"),
                (self.restore_output, "postgresql"), (self.restore_output, "clickhouse"),
                (self.revoke, "agent"), (self.replace, "agent")]
        if not short:
            deck += [(self.silent_partition, "agent"), (self.silent_partition, "gateway"),
                     (self.partition, "any agent"), (self.full_disk, "agent"),
                     (self.clock_behind, "agent"), (self.clock_ahead, "gateway"),
                     (self.clock_behind, "gateway"), (self.kill_output, "output"),
                     (self.kill, "metered"), (self.kill_broker, "broker")]
        if not self.counts["new_gateway"]:
            deck.append((self.new_gateway, "fleet"))
        if self.victims("old"):
            deck += [(self.partition, "old"), (self.kill, "old")]
        self.random.shuffle(deck)
        if short:  # these faults stay in the status for two minutes, so they are played first
            deck.sort(key=lambda card: card[0] in (self.full_disk, self.restore_output))
        return deck

    def victims(self, kind):
        fleet = self.fleet
        old = [node for node in fleet.nodes if node.old]
        special = (fleet.desk, fleet.steady, fleet.metered, fleet.portable, *old)
        agents = [node for node in fleet.running("agent") if node not in special]
        return {"agent": agents,
                "any agent": [*agents, fleet.steady, fleet.portable],
                "gateway": [node for node in fleet.running("gateway") if node not in special],
                "old": old,
                "metered": [fleet.metered], "output": fleet.outputs, "broker": [fleet.broker],
                "fleet": [fleet], **{each.name: [each] for each in fleet.outputs}}[kind]

    def play(self, deck):
        """Takes up to three faults from the deck, and lets them overlap."""
        busy = []
        with contextlib.ExitStack() as stack:
            # Without the broker, no status could name a further fault.
            while deck and len(busy) < 3 and self.fleet.broker not in busy:
                free = [each for each in self.victims(deck[-1][1]) if each not in busy]
                # A revocation stays incomplete while a gateway is away.
                if not free or (deck[-1][0] == self.revoke and any(
                        node.role == "gateway" and node in busy for node in self.fleet.nodes)):
                    break
                fault, victim = deck.pop()[0], self.random.choice(free)
                busy.append(victim)
                say(f"{fault.__name__}: {victim.name}")
                self.counts[fault.__name__] += 1
                stack.callback(say, f"end of {fault.__name__}: {victim.name}")
                stack.enter_context(contextlib.contextmanager(fault)(victim))
                self.people.act()
            time.sleep(self.random.uniform(2, 6))  # the faults last this long
            self.people.act()
        # A gateway that starts later would fill the holes of an output, and so hide them.
        for output in self.fleet.outputs:
            if output in busy:
                self.checks.catches_up(output)

    def named(self, code, subject, asked=None):
        eventually(self.checks.problem, asked or self.desk, code, subject, True)

    def cleared(self, code, subject, asked=None):
        eventually(self.checks.problem, asked or self.desk, code, subject, False)

    @contextlib.contextmanager
    def drained(self, node):
        """Pauses a node until the desk has its data, because the fault destroys the node's copy."""
        with self.workload.paused(node):
            eventually(self.checks.delivered, node)
            yield

    def join(self, node):
        node.start()
        eventually(self.checks.has_tables, node)
        self.workload.attach(node)

    def kill(self, node):
        if node is self.fleet.metered:
            eventually(self.checks.wake_metered)
        else:
            self.workload.sensors[node].post("air", 3)  # confirmed just before the kill
            if node.role == "gateway":
                # A later correction may hide the loss of those readings, but not of points.
                with node.sensors:
                    self.workload.sensors[node].write_points()
        node.stop()
        self.named("offline", node)
        yield
        node.start()
        if node is self.fleet.metered:
            eventually(self.checks.wake_metered)
        self.cleared("offline", node)

    def partition(self, node, state="reset"):
        node.link.state = state
        self.named("offline", node)
        self.named("broker_not_connected", node, asked=node)
        yield
        node.link.state = "up"
        self.cleared("offline", node)

    def silent_partition(self, node):
        yield from self.partition(node, "silent")

    def kill_broker(self, broker):
        broker.stop()
        self.named("broker_not_connected", self.desk)
        yield
        broker.start()
        for node in self.fleet.running():
            if node.link.state == "up" and node is not self.fleet.metered:
                self.cleared("broker_not_connected", node, asked=node)

    def full_disk(self, node):
        node.disk_full = True
        with open(node.disk / "ballast", "wb", buffering=0) as ballast:
            def fill():
                with contextlib.suppress(OSError):
                    while True:
                        ballast.write(bytes(1 << 20))
                code = "store_not_writable" if node.role == "gateway" else "disk_low"
                self.checks.problem(node, code, node, True)
            eventually(fill)
        yield
        os.remove(node.disk / "ballast")
        self.cleared("store_not_writable", node, asked=node)
        node.disk_full = False

    def clock_ahead(self, node):
        yield from self._wrong_clock(node, 40)

    def clock_behind(self, node):
        yield from self._wrong_clock(node, -600)

    def _wrong_clock(self, node, seconds):
        self.model.fastest_clock = float("inf")
        node.stop(signal.SIGTERM)
        node.clock_offset_seconds = seconds
        node.start()
        self.named("clock_skew", node)
        yield
        node.stop(signal.SIGTERM)
        self.named("offline", node)
        node.clock_offset_seconds = 0
        self.clock_shown = max(self.clock_shown, time.time() + seconds)
        node.start()
        self.cleared("offline", node)  # only now does the desk know the right clock
        self.cleared("clock_skew", node)
        if not any(each.clock_offset_seconds for each in self.fleet.nodes):
            self.model.clocks_are_right(max(self.clock_shown, time.time()))

    def restore(self, node):
        backup = f"{node.name}.backup"
        node.dunlin("snapshot", "save", backup)
        yield
        with self.drained(node):
            node.stop()
            if self.model.fastest_clock > time.time():
                # Outputs could not order two writes of a point (docs/reference/sinks.md, "Points").
                self.workload.sensors[node].points = []
        self.named("offline", node)
        shutil.rmtree(node.data)
        node.data.mkdir()
        node.dunlin("snapshot", "restore", backup)
        shutil.rmtree(backup)
        self.people.own_notes[node].clear()  # the node lacks its later rows for a while
        node.start()
        self.cleared("offline", node)
        if node in self.model.freezers:
            self.people.set_freezer(node, self.model.freezers[node])

    def kill_output(self, output):
        output.stop()
        self.named("sink_down", output)
        yield
        output.start()
        self.cleared("sink_down", output)

    def restore_output(self, output):
        backup = f"{output.name}.backup"
        with contextlib.contextmanager(self.kill_output)(output):
            run("cp", "-a", output.name, backup)
        yield
        with contextlib.contextmanager(self.kill_output)(output):
            shutil.rmtree(output.name)
            os.rename(backup, output.name)

    def revoke(self, node):
        with self.drained(node):
            eventually(self.fleet.authority, "device", "revoke", node.name,
                       "--gateway", f"http://127.0.0.1:{self.desk.port}")
            node.retired = True
        # The model knows nothing of these writes, so they must appear nowhere.
        with contextlib.suppress(Failure):
            node.ask("/v1/readings", {"stream": "air", "columns": ["n", "v"], "rows": [[-1, 0]]})
            node.sql("UPDATE totals SET amount = amount + 1000000")
        eventually(self.checks.condition, node, "revoked")
        yield
        node.stop()
        self.join(self.fleet.add("agent"))

    def replace(self, node):
        with self.drained(node):
            node.stop()
            node.retired = True
        self.named("offline", node)
        yield
        spare = self.fleet.add("agent")
        self.join(spare)
        eventually(self.desk.dunlin, "device", "replace", node.device, spare.name)
        spare.device = node.device
        self.cleared("offline", node)

    def new_gateway(self, fleet):
        gateway = fleet.add("gateway", cells="north,west")
        self.join(gateway)
        eventually(self.checks.condition, gateway, "ok")
        yield

    def upgrade(self, node):
        with node.sensors:
            node.stop(signal.SIGTERM)
            node.old = False
        self.named("offline", node)
        yield
        node.start()
        self.cleared("offline", node)
