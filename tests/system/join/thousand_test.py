"""Joins 1,000 devices with one token from one address, from which a stranger keeps guessing.

No device gets a second attempt, at the gateway or at the broker. All stay connected. The test
prints the time, which docs/guides/scale.md reports.
"""
# check: long packages=python3-cryptography -- -s
import collections
import resource
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from tests.support.joiner import Joiner
from tests.support.rig import Server, expect, same

DEVICES = 1000


def join(server, number):
    device = Joiner(server.rig, f"meter-{number}")
    same(device.name, device.join(server.token), "ok")
    return device.connect(server.broker_port)


def guess(server, done):
    parts, _, addresses = server.token.partition("@")
    answers = collections.Counter()
    while not done.wait(0.05):
        answers[Joiner(server.rig, "stranger").join(f"{parts[:-32]}{32 * '0'}@{addresses}")] += 1
    return answers


def test_a_thousand_devices_join_while_a_stranger_guesses(rig):
    resource.setrlimit(resource.RLIMIT_NOFILE, 2 * [resource.getrlimit(resource.RLIMIT_NOFILE)[1]])
    server, pool = Server(rig).start(), rig.enter_context(ThreadPoolExecutor(33))
    done, began = threading.Event(), time.monotonic()
    stranger = pool.submit(guess, server, done)
    try:
        links = list(pool.map(lambda number: join(server, number), range(DEVICES)))
    finally:
        done.set()
    print(f"{DEVICES} devices joined in {time.monotonic() - began:.0f} s; {stranger.result()}")
    for link in links:
        link.sendall(b"\xc0\x00")
        expect(link.recv(2), "the broker has dropped a device")
    expect(set(stranger.result()) <= {"token_unknown", "busy"}, "the stranger has joined")
    same("uses", [each["used"] for each in server.ask("/v1/join-tokens")["tokens"]], [DEVICES])
    same("refusals", server.ask("/v1/refusals"), {"refusals": []})
    [token] = server.ask("/v1/join-tokens")["tokens"]
    same("Events", server.records("/v1/timeline?kind=member")[0]["detail"],
         f"with the token {token['id']}")
