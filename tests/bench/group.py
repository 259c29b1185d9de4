#!/usr/bin/env python3
"""Measures groups of dunlin-agent on loopback. It needs root, because it counts the bytes of a network of its own.
It takes half an hour, because the cost of a write shows only against long windows of idle traffic.

usage: python3 -m tests.bench.group BIN_DIR
"""
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from tests.support.isolation import FIRST_PROCESS, UNSHARE
from tests.support.rig import Rig
from tests.system.group.peer import Peer, make_key


def new_peer(rig, name):
    """Returns a peer without sensors."""
    (rig.folder / name).mkdir()
    (rig.folder / name / "agent.toml").write_text('node.data_dir = "."\n')
    return Peer(rig, name)


def start_group(rig, size):
    key = make_key(rig)
    peers = [new_peer(rig, f"p{n}").start(key) for n in range(size)]
    peers[0].put("first", "1")
    for peer in peers:
        peer.awaits_links(size - 1)
        peer.awaits("SELECT count(*) FROM kv", [[1]])
    return peers


def seconds_until(began, holds):
    while True:
        try:
            if holds():
                return time.monotonic() - began
        except AssertionError:  # the peer does not answer yet
            pass
        time.sleep(0.01)


def latency(rig):
    """Returns the p99 of the time from the start of a write until a peer's event has it, in ms."""
    peers, began, delays = start_group(rig, 10), {}, []

    def watch(peer):
        with peer.open("/v1/changes?table=kv") as events:
            ready.release()
            for line in events:
                event = json.loads(line.removeprefix(b"data:")) if b"{" in line else {}
                key = (event.get("after") or {}).get("key")
                if key == "end":
                    return
                if key in began and began[key][1] is not peer:
                    delays.append(time.monotonic() - began[key][0])
    ready = threading.Semaphore(0)
    watchers = [threading.Thread(target=watch, args=[peer]) for peer in peers]
    for watcher in watchers:
        watcher.start()
        ready.acquire()
    for n in range(200):
        began[f"k{n}"] = time.monotonic(), peers[n % 10]
        peers[n % 10].put(f"k{n}", "x" * 20)
        time.sleep(0.1)
    peers[0].put("end", "1")
    for watcher in watchers:
        watcher.join()
    assert len(delays) == 200 * 9, len(delays)
    return 1000 * sorted(delays)[len(delays) * 99 // 100]


def agreement(rig):
    """Returns the seconds from the start of two peers until each has the other's key."""
    key, peers = make_key(rig), [new_peer(rig, name) for name in "ab"]
    for peer in peers:
        peer.start(key).put(peer.name, "1")
        peer.stop()
    began = time.monotonic()
    for peer in peers:
        peer.start(key)
    return seconds_until(began, lambda: all(peer.sql("SELECT count(*) FROM kv") == [[2]] for peer in peers))


def newcomer(rig):
    """Returns the seconds from the start of a new peer until it has 100,000 rows."""
    first, = start_group(rig, 1)
    first.sql("CREATE TABLE stock(id INTEGER PRIMARY KEY, name TEXT, amount REAL)")
    for n in range(0, 100_000, 500):
        first.sql("INSERT INTO stock VALUES " + ",".join(f"({i}, 'item {i}', {i * 0.37})" for i in range(n, n + 500)))
    second, began = new_peer(rig, "new"), time.monotonic()
    second.start("group.key")
    return seconds_until(began, lambda: second.sql("SELECT count(*) FROM stock") == [[100_000]] or time.sleep(0.1))


def bytes_on_loopback(seconds, action=lambda: None):
    """Returns the bytes of all packets in this time, with the headers of IP and TCP."""
    def count():
        fields = next(line for line in Path("/proc/net/dev").read_text().splitlines() if "lo:" in line).split()
        return int(fields[1])
    before = count()
    action()
    time.sleep(seconds)
    return count() - before


def traffic(rig):
    """Returns the idle bytes a second that each of 30 peers sends and receives, and the cost of a write."""
    peers = start_group(rig, 30)
    time.sleep(600)  # new links compare more often, until their period has grown to 300 s
    idle_seconds = 600
    idle = bytes_on_loopback(idle_seconds) / idle_seconds

    # The baseline is one TCP packet of TLS for each peer, with only the write's message, and its ACK.
    def messages():
        return peers[0].metric('dunlin_bytes_total{direction="sent",lane="live",message="segments"}')
    before, writes, pause = messages(), 50, 12  # a comparison follows a write after 10 s
    total = sum(bytes_on_loopback(pause, lambda: peers[0].put("key", "x" * 20)) for _ in range(writes))
    once = 29 * ((messages() - before) / writes + 21 + 2 * 52)
    return 2 * idle / 30, (total - idle * pause * writes) / writes / once


def main():
    if "DUNLIN_ISOLATED" not in os.environ:
        environment = {**os.environ, "DUNLIN_ISOLATED": "1", "DUNLIN_TRUST_CLOCK": "1"}
        sys.exit(subprocess.call([*UNSHARE, *FIRST_PROCESS, sys.executable, "-m", __spec__.name, *sys.argv[1:]],
                                 env=environment))
    for measure, names in ((latency, ["a write is visible at each of 10 peers, p99 in ms (goal 100)"]),
                           (agreement, ["two peers find each other and agree, in s (goal 3)"]),
                           (newcomer, ["a new peer gets 100,000 rows, in s (goal 5)"]),
                           (traffic, ["30 idle peers, bytes a second of each (goal 2000)",
                                      "bytes of one write among 30, times sending it to each once (goal 4)"])):
        with Rig(sys.argv[1]) as rig:
            figures = measure(rig)
        for name, figure in zip(names, figures if isinstance(figures, tuple) else [figures]):
            print(f"{figure:8.2f}  {name}", flush=True)


if __name__ == "__main__":
    main()
