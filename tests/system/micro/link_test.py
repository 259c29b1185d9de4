"""Compares a day's link bytes of agent/micro with those of plain MQTT with JSON.

Both use the same broker and TLS. Neither pays for its first connect or for keep-alives.
"""
# check: long targets=shipped,test-micro packages=faketime,python3-paho-mqtt -- -s
import json
import math
import random
import time

from tests.support.rig import Server, expect, same
from tests.system.micro.device import DECIMAL, INTEGER, Device, link_bytes

FIELDS = [("temperature", DECIMAL, 2), ("humidity", DECIMAL, 1), ("light", INTEGER),
          ("battery", DECIMAL, 3)]
chance = random.Random(65)
DAY = [[round(chance.gauss(20 + 5 * math.sin(minute / 229), 0.2), 2), round(chance.gauss(50, 0.5), 1),
        chance.randint(900, 999), round(chance.gauss(3.912, 0.003), 3)] for minute in range(1440)]


class Clock:
    """The server's clock, which is `ahead` of the real one by so many seconds."""

    def __init__(self, rig):
        self.folder, self.ahead = rig.folder, 0
        self.let_pass(0)

    def let_pass(self, seconds):
        """Advances the clock, and returns the seconds."""
        self.ahead += seconds
        (self.folder / "next").write_text(f"+{self.ahead:.3f}")
        (self.folder / "next").rename(self.folder / "clock")
        return seconds

    def a_minute(self):
        time.sleep(0.005)  # the gateway tells a device the time only once in a real second
        return self.let_pass(60 + chance.random() / 50)


def introduced(server, name, **options):
    device = Device(server, name, {"air": FIELDS}, **options)
    device.append("air", *DAY[0])
    device.deliver()
    return device


def await_readings(server, device, count):
    query = f"SELECT count(*) FROM air WHERE device = '{device.name}'"
    server.rig.eventually(lambda: same(query, server.sql(query), [[count]]))


def on_an_open_connection(server, clock):
    device = introduced(server, "pond")
    before = link_bytes(device.client)
    device.published.clear()
    for minute, values in enumerate(DAY, 1):
        device.advance(clock.a_minute())
        device.append("air", *values)
        device.work()
        if minute % 240 == 0:
            device.work_until("an Ack", lambda: device.status().settled)
    await_readings(server, device, 1 + len(DAY))
    same("pushes and reports", [device.published["live"], device.published["gossip"]], [144, 6])
    return (link_bytes(device.client) - before) / len(DAY)


def plain(device, together):
    """Sends one message at QoS 0 for each reading, and `together` of them in one TLS record."""
    topic, names = b"sensors/pond/air", ["time", *(name for name, *_ in FIELDS)]
    packets = []
    for values in DAY[:together]:
        text = json.dumps(dict(zip(names, [int(time.time()), *values])), separators=",:")
        packets.append(bytes([0x30, 2 + len(topic) + len(text), 0, len(topic)]) + topic + text.encode())
    client = device.dial()
    before = link_bytes(client)
    client.socket().sendall(b"".join(packets))
    return (link_bytes(client) - before) / together


def wake(server, clock, device):
    device.sleep(clock.ahead)
    for values in DAY[:10]:
        device.sleep(clock.a_minute())
        device.append("air", *values)
    device.connect()
    connect = link_bytes(device.client)
    device.work_until("an Ack", lambda: device.status().settled)
    await_readings(server, device, 11)
    return link_bytes(device.client), connect


def test_a_reading_takes_half_the_bytes_of_plain_mqtt(rig):
    clock = Clock(rig)
    server = Server(rig, prefix=[
        "env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME_NO_CACHE=1",
        f"FAKETIME_TIMESTAMP_FILE={rig.folder}/clock", "FAKETIME_DONT_FAKE_MONOTONIC=1",
        "FAKETIME_FORCE_MONOTONIC_FIX=0"]).start()
    sleeper = introduced(server, "shed", sleeps=True)
    sleeper.disconnect()
    single, joined = plain(sleeper, 1), plain(sleeper, 10)
    ours = on_an_open_connection(server, clock)
    print(f"a reading on an open connection: {ours:.1f} B")
    print(f"plain MQTT, each reading at once: {single:.1f} B; Dunlin takes {ours / single:.0%}")
    print(f"plain MQTT, ten messages together: {joined:.1f} B; Dunlin takes {ours / joined:.0%}")
    print("a wake with ten readings: %d B, of which connecting takes %d B" % wake(server, clock, sleeper))
    expect(ours <= joined / 2, "a reading takes more than half the bytes of plain MQTT")
