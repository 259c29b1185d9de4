"""Compares a gateway that has ten years of 50 slow sensors with one that has one year.

usage: python3 -m tests.bench.decade BIN_DIR [SECONDS_BETWEEN_READINGS]
Exits with 1 if ten years cost more than 1.5 times as much.
"""
import json, random, sys, time
from urllib.parse import quote
from urllib.request import urlopen

from tests.support.rig import Node, Rig

END = int(time.time()) // 3600 * 3600
DAY = f"time >= {END - 86400}s AND time < {END}s"
PANELS = ["SELECT last(t) FROM air GROUP BY room",
          f"SELECT mean(t) FROM air WHERE {DAY} GROUP BY time(1h), room",
          f"SELECT t FROM air WHERE room = '7' AND {DAY}",
          "SHOW TAG VALUES WITH KEY = room"]


class Gateway(Node):
    def call(self, path, body=None):
        return urlopen(f"http://127.0.0.1:{self.port}{path}", body).read()

    def __enter__(self):
        """Asks far more often than start() does, because the time to start is a figure."""
        self.rig.start_node(self.role, self.name, self.config)
        while self.status_of("/ping") != 204:
            self.rig.supervise()
            time.sleep(0.002)

    def __exit__(self, *error):
        self.stop()

    def settle(self):
        while True:
            time.sleep(2)
            if any(line.startswith(b"dunlin_compaction_pending") and line.endswith(b" 0")
                   for line in self.call("/metrics").splitlines()):
                return

    def fill(self, years, pause):
        values = [f"{random.gauss(20, 3):.1f}" for _ in range(1024)]
        times = range(END - years * 365 * 86400, END, pause)
        with self:
            for i in range(0, len(times), 200):
                lines = (f"air,room={room} t={values[random.getrandbits(10)]} {at}"
                         for at in times[i:i + 200] for room in range(50))
                self.call("/write?db=home&precision=s", "\n".join(lines).encode())
            self.settle()

    def panel(self, query):
        began = time.time()
        assert b"series" in self.call("/query?db=home&q=" + quote(query)), query
        return time.time() - began

    def measure(self):
        began = time.time()
        with self:
            start = time.time() - began
            self.settle()
            dashboard = sum(min(self.panel(query) for _ in range(20)) for query in PANELS)
            with open(f"/proc/{self.process.pid}/status") as status:
                peak = next(int(line.split()[1]) for line in status if line.startswith("VmHWM"))
        return {"start_ms": start * 1000, "dashboard_ms": dashboard * 1000, "memory_mb": peak / 1000}


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    pause = int(sys.argv[2]) if len(sys.argv) > 2 else 1800
    with Rig(sys.argv[1]) as rig:
        young, old = Gateway(rig, "gateway", "young"), Gateway(rig, "gateway", "old")
        young.fill(1, pause)
        old.fill(10, pause)
        runs = [(young.measure(), old.measure()) for _ in range(4)]
    missed = []
    for figure in runs[0][0]:
        one, ten = (min(run[i][figure] for run in runs) for i in (0, 1))
        print(json.dumps({"figure": figure, "one_year": round(one, 1), "ten_years": round(ten, 1),
                          "ratio": round(ten / one, 2)}))
        if ten > 1.5 * one:
            missed.append(figure)
    sys.exit("missed: " + ", ".join(missed) if missed else 0)


if __name__ == "__main__":
    main()
