"""Kills programs, agents and gateways at random moments, and finds each taken reading once."""
# check: short targets=shipped,test-kernel packages=faketime,iproute2
import collections
import contextlib
import itertools
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time

import pytest

import dunlin
from tests.support.machine import Machine
from tests.support.rig import Client, Node, expect, same

SEED = int(os.environ.get("DUNLIN_SEED", "1"))
KILLS = 8
# Names each reading before and after its append. Entries end within the second kind of append.
LOGGER = """
import dunlin, itertools, os, sys
db = dunlin.open(sys.argv[1], **({"group": sys.argv[3], "listen": "127.0.0.1:0"} if sys.argv[3:] else {}))
for n in itertools.count(int(sys.argv[2])):
    db.append("air" if n % 3 else "door", n=n, text="x" * (n % 700), tags={"side": str(n % 2)})
    os.write(1, b"%d\\n" % n)
"""


@pytest.fixture
def dice():
    print(f"DUNLIN_SEED={SEED} repeats the choices, but not the timing")
    return random.Random(SEED)


def check_once(stored, taken):
    """`stored` may also have readings whose append had not returned."""
    counts = collections.Counter(stored)
    same("the lost readings", sorted(set(taken) - set(counts)), [])
    same("the doubled readings", [n for n, count in counts.items() if count > 1], [])


def numbers(member, stream):
    rows = member.sql(f"SELECT group_concat(CAST(value AS INTEGER)) FROM samples WHERE stream = '{stream}' AND field = 'n'")
    return [int(n) for n in (rows[0][0] or "").split(",") if n]


def log_until_killed(folder, first, readings, how=signal.SIGKILL, group=()):
    """Returns the numbers of the taken readings, which are at least `readings`."""
    with subprocess.Popen([sys.executable, "-c", LOGGER, folder, str(first), *group], stdout=subprocess.PIPE) as logger:
        taken = [int(logger.stdout.readline()) for _ in range(readings)]
        logger.send_signal(how)
        return taken + [int(line) for line in logger.stdout]


def logged(db):
    return [n for n, in db.query("SELECT value FROM samples WHERE field = 'n'")]


def test_a_program_keeps_what_it_has_appended(rig, dice):
    taken = []
    for life in range(KILLS):
        taken += log_until_killed(rig.folder / "data", life * 1_000_000, dice.randrange(1, 600),
                                  dice.choice([signal.SIGKILL, signal.SIGTERM]))
    with dunlin.open(rig.folder / "data") as db:
        check_once(logged(db), taken)
        assert db.query("SELECT count(*) FROM air WHERE length(text) != n % 700 OR side != CAST(n % 2 AS TEXT)").fetchone() == (0,)


@pytest.mark.isolated
def test_a_killed_peer_delivers_what_it_has_appended(rig, dice, key, open_peer):
    neighbour, taken = open_peer("neighbour"), []
    for life in range(KILLS):
        taken += log_until_killed(rig.folder / "peer", life * 1_000_000, dice.randrange(1, 600),
                                  group=[key.read_text().strip()])
    open_peer("peer")
    rig.eventually(lambda: check_once(logged(neighbour), taken))


@pytest.mark.isolated
def test_a_query_of_a_killed_peer_says_that_readings_wait(rig, key):
    log_until_killed(rig.folder / "peer", 0, 20, group=[key.read_text().strip()])
    assert "next start will add the last" in rig.run("dunlin", "sql", "--data-dir", "peer", "SELECT * FROM samples").stderr


@pytest.mark.parametrize("role", ["agent", "gateway"])
def test_a_node_keeps_what_its_inputs_and_handles_have_confirmed(rig, dice, role):
    port, broker_port = rig.free_port(), rig.free_port()
    rig.start_open_broker(broker_port, "max_queued_messages 1000000\n")  # the sender may outrun a busy node
    broker = f"mqtt://127.0.0.1:{broker_port}"
    node = Node(rig, role, "node", f'broker.url = "{broker}"\n'
                f'[[input]]\ntype = "http"\nlisten = "127.0.0.1:{port}"\n'
                f'[[input]]\ntype = "mqtt"\nurl = "{broker}"\ntopics = ["queued"]\n').start()
    archive = Node(rig, "gateway", "archive", f'broker.url = "{broker}"').start() if role == "agent" else node
    publisher = rig.start("publisher", "mosquitto_pub", "-p", str(broker_port), "-q", "1", "-t", "queued", "-l",
                          options={"stdin": subprocess.PIPE, "bufsize": 0})

    def is_subscribed():
        publisher.stdin.write(b'{"other": 0}\n')
        expect(node.sql("SELECT 1 FROM samples WHERE stream = 'queued'"), "no message has come")
    rig.eventually(is_subscribed)

    sensor, handle = Client(port), rig.enter_context(dunlin.connect(node.data))
    taken, done = {"http": [], "handle": [], "queued": []}, threading.Event()

    def send():
        for n in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            if sensor.status_of("/", {"n": n}) != 200:
                done.wait(0.05)
                continue
            taken["http"].append(n)
            publisher.stdin.write(b"".join(b'{"n": %d}\n' % (5 * n + i) for i in range(5)))
            taken["queued"] += range(5 * n, 5 * n + 5)
            with contextlib.suppress(dunlin.Error):
                handle.append("handle", n=n)
                taken["handle"].append(n)
    sender = threading.Thread(target=send)
    sender.start()
    try:
        for _ in range(KILLS):
            goal = len(taken["handle"]) + dice.randrange(1, 20)
            rig.eventually(lambda: expect(len(taken["handle"]) >= goal, "too few readings"))
            node.kill()
            node.start()
    finally:
        done.set()
        sender.join()
    handle.flush()
    for stream, confirmed in taken.items():
        rig.eventually(lambda: check_once(numbers(archive, stream), confirmed))


def test_a_connected_flush_fails_if_the_node_has_lost_readings(rig):
    node = Node(rig, "gateway", "node", '[[track]]\nname = "samples"\nflush_interval = "1h"').start()
    with dunlin.connect(node.data) as db:
        db.append("air", n=1)
        node.kill()
        with pytest.raises(dunlin.NotConnectedError):
            db.flush()
        node.start()
        db.flush()
        db.append("air", n=2)
        node.kill()
        (node.data / "log.db.pending").unlink()
        node.start()
        db.append("air", n=3)
        with pytest.raises(dunlin.Error, match="may have lost"):
            db.flush()
        db.append("air", n=4)
        assert logged(db) == [1, 3, 4]
        db.append("air", n=5)
        node.stop()
        db.flush()


def test_a_restored_journal_doubles_no_reading_of_a_fleet(rig, broker):
    gateway = Node(rig, "gateway", "gateway", f'broker.url = "{broker}"').start()
    agent = Node(rig, "agent", "agent", f'broker.url = "{broker}"\n[[track]]\nname = "samples"\nflush_interval = "1h"').start()
    agent.write("air n=1")
    agent.ask("/v1/readings", "air n=2", headers={"Dunlin-Flush": "false"})
    agent.kill()
    shutil.copytree(agent.data, rig.folder / "copy", ignore=shutil.ignore_patterns("*.sock"))
    agent.start()
    rig.eventually(lambda: same("the readings", sorted(numbers(gateway, "air")), [1, 2]))
    agent.stop()
    shutil.rmtree(agent.data)
    shutil.copytree(rig.folder / "copy", agent.data)
    agent.start().write("air n=3")
    rig.eventually(lambda: expect(3 in numbers(gateway, "air"), "the new reading is missing"))
    assert sorted(numbers(gateway, "air")) == [1, 2, 3]


def test_a_copy_of_a_lone_folder_has_all_readings(rig):
    taken = log_until_killed(rig.folder / "data", 0, 20, signal.SIGTERM)
    shutil.copytree(rig.folder / "data", rig.folder / "copy", ignore=shutil.ignore_patterns("*.sock"))
    assert "next start will add the last" in rig.run("dunlin", "sql", "--data-dir", "copy", "SELECT * FROM samples").stderr
    with dunlin.open(rig.folder / "copy") as db:
        check_once(logged(db), taken)


def test_an_input_takes_a_backlog_that_is_larger_than_its_queue(rig, broker):
    node = Node(rig, "gateway", "node", f'[[input]]\ntype = "mqtt"\nurl = "{broker}"\ntopics = ["queued"]').start()

    def publish(lines):
        subprocess.run(["mosquitto_pub", "-p", broker.rpartition(":")[2], "-q", "1", "-t", "queued", "-l"],
                       input="".join(lines), text=True, check=True)

    def is_subscribed():
        publish(['{"other": 0}\n'])
        expect(node.sql("SELECT 1 FROM samples WHERE stream = 'queued'"), "no message has come")
    rig.eventually(is_subscribed)
    node.stop()
    publish(f'{{"n": {n}, "text": "{"x" * 12_000}"}}\n' for n in range(900))
    node.start()
    rig.eventually(lambda: check_once(numbers(node, "queued"), range(900)))


def test_readings_from_before_a_reboot_keep_their_own_boot(rig):
    """The first boot never learns the time, and the clock of the second is an hour further off."""
    machine = Machine(rig, "board", ahead=-3600)
    node = Node(rig, "gateway", "node", '[[track]]\nname = "samples"\nflush_interval = "1h"')
    node.start(**machine.environment).ask("/v1/readings", "air n=1", headers={"Dunlin-Flush": "false"})
    node.kill()
    machine.boot(ahead=-7200)
    node.start(**machine.environment).write("air n=2")
    machine.set_clock(0, ntp=True)

    def hours_ago():
        same("the readings' ages", [round((time.time() - micros / 1e6) / 3600)
                                    for micros, in node.sql("SELECT time FROM air ORDER BY n")], [1, 0])
    rig.eventually(hours_ago)
