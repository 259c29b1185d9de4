"""The planner's ways give the rows of plain SQLite among peers, and after a restart and a restore."""
# check: short
import random
import shutil
import sqlite3

import pytest

from tests.support.rig import Node, expect, same
from tests.system.group.peer import Peer, make_key

HOUR = 3_600_000_000
START = 1_772_409_600_000_000
# The fields are quarters and whole numbers, so their sums are exact in any order.
QUESTIONS = [
    ("totals", "SELECT count(*), count(t), sum(t), min(t), max(n) FROM air"),
    ("totals", f"SELECT device, room, time / {HOUR}, count(*), sum(t) FROM air GROUP BY 1, 2, 3 ORDER BY 1, 2, 3"),
    ("totals", "SELECT room, count(*), sum(n) FROM air WHERE t > 20 GROUP BY room ORDER BY room"),
    ("top", "SELECT time, device, room, t FROM air ORDER BY t DESC, time, device, room LIMIT 7"),
    ("batches with lag", "SELECT device, room, time, n - lag(n) OVER (PARTITION BY device, room ORDER BY time) FROM air"),
    ("batches)", "SELECT time, device, room, t, n FROM air"),
    ("batches)", f"SELECT time, n FROM air WHERE room = 'hall' AND n < 30 AND time >= {START + HOUR}"),
]


class Model:
    """Writes readings to nodes, and keeps them in a plain table."""

    def __init__(self):
        self.db, self.draw = sqlite3.connect(":memory:"), random.Random(1)
        self.db.execute("CREATE TABLE air(time, device, room, t, n)")

    def write(self, node, hour):
        rows = [(START + hour * HOUR + step * HOUR // 12, node.name, room,
                 self.draw.randrange(160) / 4 if self.draw.random() < 0.9 else None, self.draw.randrange(100))
                for step in range(18) for room in ("hall", "attic")]
        self.db.executemany("INSERT INTO air VALUES (?, ?, ?, ?, ?)", rows)
        node.write("\n".join(f"air,room={room} n={n}i{'' if t is None else f',t={t}'} {time}"
                             for time, _, room, t, n in rows))

    def compare(self, node):
        count = "SELECT count(*) FROM air"
        node.rig.eventually(lambda: same("readings", node.sql(count), [list(self.db.execute(count).fetchone())]))
        for way, sql in QUESTIONS:
            plan = str(node.sql("EXPLAIN QUERY PLAN " + sql))
            expect(f"air ({way}" in plan, f"{sql}: {plan}")
            found, wanted = node.sql(sql), [list(row) for row in self.db.execute(sql)]
            order = list if " LIMIT " in sql else lambda rows: sorted(rows, key=str)
            same(f"{node.name}: {sql}", order(found), order(wanted))


def test_peers_answer_for_all_of_their_group(rig):
    key, model = make_key(rig), Model()
    peers = [Peer(rig, "pond").start(key), Peer(rig, "shed").start(key), Peer(rig, "desk", "gateway").start(key)]
    for hour, peer in enumerate(peers):
        model.write(peer, hour)
    for peer in peers:
        model.compare(peer)
    peers[0].stop()
    model.write(peers[1], 4)
    model.compare(peers[0].start(key))


@pytest.mark.parametrize("role", ["agent", "gateway"])
def test_a_restart_and_a_restore_change_no_answer(rig, role):
    node, model, pack_file = Node(rig, role, role), Model(), rig.folder / "pack"

    def start_and_add(hour):
        model.compare(node.start(DUNLIN_TEST_PACK_FILE=str(pack_file)))
        if role == "gateway":
            pack_file.touch()
            rig.eventually(lambda: expect(not pack_file.exists(), "the gateway has not compacted"))
        model.write(node, hour)
        model.compare(node)

    model.write(node.start(), 0)
    node.stop()
    start_and_add(2)
    node.kill()
    start_and_add(4)
    node.dunlin("snapshot", "save", "saved")
    node.stop()
    shutil.rmtree(node.data)
    node.dunlin("snapshot", "restore", "saved")
    start_and_add(6)
