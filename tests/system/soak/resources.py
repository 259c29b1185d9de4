"""Checks that memory, threads, open files and disk stay flat on the nodes that never restart."""

import os
import pathlib

from tests.system.soak.support import eventually, expect, say

# How much each figure may grow after the first round. That round may add three times as much,
# because caches and pools of threads fill on demand.
GROWTH_MAX = {"gateway": {"memory_kib": 32768, "threads": 6, "files": 24, "disk_kib": 8192},
              "agent": {"memory_kib": 4096, "threads": 3, "files": 10, "disk_kib": 4096}}
# The nodes keep all readings, so these may take room beyond that.
READING_BYTES_MAX = 100
# A write-ahead log slowly grows to this size. Only what it takes beyond that counts.
WAL_BYTES_MAX = 8 << 20


def measure(node):
    process = pathlib.Path(f"/proc/{node.process.pid}")
    status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
    disk = os.statvfs(node.disk)
    wals = sum(min(wal.stat().st_size, WAL_BYTES_MAX) for wal in node.data.rglob("*-wal"))
    return {"memory_kib": int(status["RssAnon"].split()[0]),
            "threads": int(status["Threads"]),
            "files": len(os.listdir(process / "fd")),
            "disk_kib": ((disk.f_blocks - disk.f_bfree) * disk.f_frsize - wals) // 1024}


class Resources:
    def __init__(self, node, model):
        self.node, self.model = node, model
        self.first = measure(node), self._readings()
        self.warm = False
        say(f"{node.name} uses {self.first[0]}")

    def check(self):
        """Compares the first round with the start, and all later rounds with the first."""
        figures = eventually(self._flat)
        say(f"{self.node.name} uses {figures}")
        if not self.warm:
            self.first, self.warm = (figures, self._readings()), True

    def _readings(self):
        return sum(self.node.role == "gateway" or r.node is self.node for r in self.model.readings)

    def _flat(self):
        first, readings = self.first
        allowed = {name: growth * (1 if self.warm else 3)
                   for name, growth in GROWTH_MAX[self.node.role].items()}
        allowed["disk_kib"] += (self._readings() - readings) * READING_BYTES_MAX // 1024
        figures = measure(self.node)
        for name, value in figures.items():
            expect(value <= first[name] + allowed[name],
                   f"{name} of {self.node.name} has grown from {first[name]} to {value}")
        return figures
