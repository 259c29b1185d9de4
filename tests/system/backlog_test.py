"""Tests backlogs: their episodes reach a channel once, and an offline device says what waits."""
# check: medium packages=mosquitto
import json
import time
from datetime import datetime

from tests.support.rig import Node, expect, same

MINUTE = 60 * 10**6
TRACK = '[[track]]\nname = "samples"\nflush_interval = "50ms"\n'


def test_each_backlog_gives_one_message_with_its_true_times(rig):
    url, bodies = rig.receiver()
    port = rig.free_port()
    rig.start_open_broker(port)
    broker = f'[broker]\nurl = "mqtt://127.0.0.1:{port}"\n'
    channel = f'[[channel]]\nname = "ops"\ntype = "webhook"\nurl = "{url}"\ngroup_wait = 0\ntimeout = "4s"\n'
    gate, second = (Node(rig, "gateway", name, broker + channel + TRACK).start() for name in ("gate", "second"))
    pond = Node(rig, "agent", "pond", broker + TRACK).start()
    start = (int(time.time()) // 60 - 300) * MINUTE

    def lines(unit, *warm, minutes=range(299), stream="freezer"):
        return "\n".join(f"{stream},unit={unit} t={-5 if any(m in each for each in warm) else -18} {start + m * MINUTE}"
                         for m in minutes)

    def minute(text):
        return text and (int(datetime.fromisoformat(text).timestamp()) * 10**6 - start) // MINUTE

    def hears(*wanted):
        found = [(each["rule"], each["tags"]["unit"], each["state"],
                  *((minute(each["began"]), minute(each["ended"]), each["unnotified_episodes"])
                    if "arrived late" in each["text"] else ()))
                 for each in map(json.loads, bodies) if each["rule"] != "@problems"]
        same("the messages", sorted(found), sorted(wanted))

    gate.write(lines("formula", minutes=[0], stream="cellar"))
    rig.eventually(lambda: same("readings", gate.sql("SELECT count(*) FROM cellar"), [[1]]))
    rules = {"warm": "freezer.t > -15 for 10m", "hot": "freezer.t > 0", "twice": "cellar.t * 2 > -30 for 10m"}
    for name, condition in rules.items():
        gate.dunlin("rule", "add", name, condition, "--notify", "ops")
    gate.sql(f"UPDATE fleet_rules SET time = {start + 5 * MINUTE}")
    gate.dunlin("rule", "silence", "warm", "--tag", "unit=silenced", "--for", "1h")
    rig.eventually(lambda: same("the rules", second.sql("SELECT max(time) FROM fleet_rules"), [[start + 5 * MINUTE]]))

    gate.write("freezer,unit=overtaken t=-18\nfreezer,unit=firing t=5")
    heard = [("hot", "firing", "firing")]
    rig.eventually(hears, *heard)
    file = rig.folder / "import.lp"
    file.write_text((lines("imported", range(10, 25), minutes=range(28)) + "\n" +
                     lines("imported-open", range(10, 28), minutes=range(28))).replace("\n", "000\n") + "000\n")
    gate.dunlin("reading", "import", file)
    batches = [lines("plain", range(30, 150)),
               lines("overtaken", range(30, 150), minutes=range(100, 299)),
               lines("overtaken", range(30, 150), minutes=range(100)),
               lines("several", range(30, 50), range(60, 65), range(70, 90), range(100, 120)),
               lines("open", range(30, 200), minutes=range(200)),
               lines("short", range(30, 39)),
               lines("before", range(-20, 3), minutes=range(-30, 299)),
               lines("silenced", range(30, 150)),
               lines("firing", range(30, 39)).replace("t=-5", "t=5"),
               lines("formula", range(30, 150), stream="cellar")]
    for batch in batches:
        gate.write(batch)
    pond.write(lines("device", range(30, 150)))
    gate.stop()
    gate.start()
    heard += [("warm", "plain", "ok", 30, 150, 0), ("warm", "overtaken", "ok", 30, 150, 0),
              ("warm", "several", "ok", 100, 120, 2), ("warm", "device", "ok", 30, 150, 0),
              ("twice", "formula", "ok", 30, 150, 0), ("warm", "open", "firing")]
    rig.eventually(hears, *heard)
    rig.eventually(lambda: same("what fires", sorted(each["rule"] for each in gate.records("/v1/alerts")), ["hot", "warm"]))
    same("the start of the open episode", [minute(each["began"]) for each in map(json.loads, bodies)
                                           if (each["rule"], each["state"]) == ("warm", "firing")], [30])

    # The message of a further episode shows that the repeated batches have been searched, too.
    gate.write("freezer,unit=firing t=-18\nfreezer,unit=open t=-18")
    heard += [("warm", "open", "ok")]
    for batch in batches:
        gate.write(batch)
    gate.write(lines("plain", range(180, 200), minutes=range(180, 200)))
    heard += [("hot", "firing", "ok"), ("hot", "firing", "ok", 30, 39, 0), ("warm", "plain", "ok", 180, 200, 0)]
    rig.eventually(hears, *heard)


def test_the_later_of_two_readings_with_one_time_counts_also_after_a_restart(rig):
    gate = Node(rig, "gateway", "gate", f'[broker]\nurl = "mqtt://127.0.0.1:{rig.free_port()}"\n')
    at, epochs = int(time.time()) * 10**6 - 100 * MINUTE, []
    # Each start begins an epoch with a random id. This goes on until one has a lower id than the one before.
    while epochs == sorted(epochs):
        gate.stop()
        gate.start()
        run = len(epochs)
        gate.write(f"freezer t={run} {at}")
        [[epoch]] = gate.sql(f"SELECT epoch FROM stream_freezer WHERE t = {run}")
        epochs.append(int.from_bytes(bytes.fromhex(epoch), signed=True))
    same("the episodes", [each["value"] for each in gate.records("/v1/episodes?condition=freezer.t>-1")], [str(run)])
    same("the latest value", gate.sql("SELECT t FROM freezer('latest')"), [[run]])


def test_an_offline_device_counts_its_readings_and_forecasts_when_it_drops_some(rig):
    port = rig.free_port()
    pond = Node(rig, "agent", "pond", f'storage.max_bytes = "1MiB"\n[broker]\nurl = "mqtt://127.0.0.1:{port}"\n' + TRACK).start()
    start, count = (int(time.time()) - 30 * 86400) * 10**6, 0

    def write(readings):
        """Writes one reading a second."""
        nonlocal count
        pond.ask("/write?db=pond&precision=u",
                 "\n".join(f"air t={n * n * 7919 % 100003}i,h={n * n * n % 99991}i {start + n * 10**6}"
                           for n in range(count, count + readings)))
        count += readings

    def backlog():
        return pond.ask("/v1/status").get("backlog", {})

    write(3)
    rig.eventually(lambda: same("readings", backlog().get("readings"), 3))
    same("the forecast", backlog()["room_seconds"], None)
    expect("3 readings wait for a gateway. It is too early" in pond.dunlin("status"), pond.dunlin("status"))
    for _ in range(10):
        write(2000)
    pond.stop()
    pond.start()
    first = rig.eventually(lambda: expect(backlog(), "no backlog") or backlog())
    same("the readings after a restart", first["readings"], count)
    expect("the room lasts about" in pond.dunlin("status"), pond.dunlin("status"))
    forecast = count + first["room_seconds"]
    while not pond.problems("lost"):
        expect(count < 2 * forecast, f"nothing is dropped after {count} readings, but the forecast was {forecast}")
        write(2000)
    expect(0.85 < count / forecast < 1.15, f"the room has lasted {count} s, and not {forecast}")
    rig.eventually(lambda: expect("The room for them is full." in pond.dunlin("status"), backlog()))

    rig.start_open_broker(port)
    Node(rig, "gateway", "gate", f'[broker]\nurl = "mqtt://127.0.0.1:{port}"\n').start()
    rig.eventually(lambda: same("the backlog with a gateway", backlog(), {}))
