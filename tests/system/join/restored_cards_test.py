"""Restores old images of cards, whose unsent entries then move to a new log."""
# check: long
import json
import os
import shutil

import pytest

from tests.support.rig import Node, Server, expect, same

START = 1_700_000_000_000_000


@pytest.fixture(scope="module")
def server(module_rig):
    return Server(module_rig).start()


def joined(server, name, settings=""):
    device = Node(server.rig, "agent", name, settings)
    server.rig.dunlin("join", server.token, "--data-dir", device.data, "--name", name)
    return device.start()


def boot(device, image=None, offline=False):
    device.kill()
    if image:
        shutil.rmtree(device.data)
        shutil.copytree(image, device.data)
    away = {"DUNLIN_BROKER__URL": f"mqtts://127.0.0.1:{device.rig.free_port()}"} if offline else {}
    return device.start(**away)


def image_of(device):
    device.kill()
    return shutil.copytree(device.data, device.rig.folder / os.urandom(8).hex(),
                           ignore=shutil.ignore_patterns("*.sock"))


def point(device, lines):
    device.ask("/write?db=home&precision=u", lines)


def await_values(server, query, values):
    server.rig.eventually(lambda: same(query, [row[0] for row in server.sql(query)], values))


def test_corrections_cover_the_backlog(server):
    device, query = joined(server, "pond"), "SELECT v FROM air ORDER BY time"
    device.write("air v=1i")
    image = image_of(device)
    boot(device).write("air v=2i")
    await_values(server, query, [1, 2])
    boot(device, image, offline=True)
    for v in 3, 4:
        device.write(f"air v={v}i")
    server.rig.eventually(lambda: expect(server.problems("offline"), "the device seems online"))
    for where, warns in ("time < 5", False), ("v IN (1, 3, 5)", True):
        answer = server.ask("/v1/sql", {"sql": "DELETE FROM air WHERE " + where})
        same(where, "clock of pond" in json.dumps(answer), warns)
    server.sql("UPDATE air SET v = v + 100 WHERE v > 0")
    boot(device, offline=True).write("air v=5i")
    boot(device).write("air v=6i")
    await_values(server, query, [102, 104, 5, 6])


def test_the_last_write_of_a_point_wins(server):
    device, query = joined(server, "barn"), "SELECT v FROM p ORDER BY time"
    point(device, f"p v=1 {START}")
    await_values(server, query, [1])
    first = image_of(device)
    point(boot(device, offline=True), f"p v=2 {START}")
    second = image_of(device)
    point(boot(device, first), f"p v=3 {START}\np v=4 {START + 1}")
    await_values(server, query, [3, 4])
    boot(device, second, offline=True)
    point(device, f"p v=5 {START + 1}")
    for v in 6, 7, 8:
        point(device, f"p v={v} {START + 2}")
    boot(device)
    await_values(server, query, [3, 5, 8])
    await_values(server, "SELECT sum(v) FROM p", [16])


def test_a_loss_keeps_its_time_and_count(server):
    device = joined(server, "shed", 'storage.max_bytes = "1MiB"')

    def fill(first, end):
        for batch in range(first, end, 100):
            point(device, "\n".join(f'big x="{os.urandom(400).hex()}" {START + i}'
                                    for i in range(batch, batch + 100)))

    def check():
        count = server.sql("SELECT count(*) FROM big")[0][0]
        answer = server.ask("/v1/sql", {"sql": f"SELECT x FROM big WHERE time = {START + 650}"})
        same("the lost reading", answer["rows"], [])
        expect(f" {3500 - count} readings" in json.dumps(answer).replace(",", ""), (count, answer))

    boot(device, offline=True)
    fill(0, 500)
    image = image_of(device)
    boot(device)
    fill(500, 600)
    await_values(server, "SELECT count(*) FROM big", [600])
    boot(device, image, offline=True)
    fill(600, 3500)
    boot(device)
    server.rig.eventually(check)


def test_rows_that_are_read_again_cause_a_warning(server):
    rig = server.rig
    file, query = rig.folder / "logger.csv", "SELECT DISTINCT v FROM logger ORDER BY v"
    file.write_text("time,v\n")

    def add(v):
        with file.open("a") as rows:
            rows.write(f"{START // 10**6 + v},{v}\n")

    def warns():
        return "may count twice" in json.dumps(server.ask("/v1/sql", {"sql": query}))

    add(1)
    device = joined(server, "mill", f'[[input]]\ntype = "csv"\nstream = "logger"\nfile = "{file}"\n'
                                    'time = "time"\nfollow = true\n')
    await_values(server, query, [1])
    image = image_of(device)
    add(2)
    boot(device)
    await_values(server, query, [1, 2])
    expect(not warns(), "a restart causes a warning")
    same("after restores without files", server.problems("readings_repeated"), [])
    boot(device, image, offline=True)
    rig.eventually(lambda: same("the card", device.sql(query)[-1:], [[2]]))
    boot(device)
    rig.eventually(lambda: expect(warns(), "the answer does not warn"))
    rig.eventually(lambda: expect(server.problems("readings_repeated"), "the status is silent"))


def test_rows_that_return_to_a_restored_file_cause_a_warning(server):
    rig = server.rig
    file, query = rig.folder / "weir.csv", "SELECT DISTINCT v FROM weir ORDER BY v"
    beginning = f"time,v\n{START // 10**6},1\n"

    def download():
        with file.open("a") as rows:
            rows.write(f"{START // 10**6 + 1},2\n")

    def warns():
        return "may count twice" in json.dumps(server.ask("/v1/sql", {"sql": query}))

    def state():
        with open(f"{device.data}/backlogs") as lines:
            return lines.read().split()

    file.write_text(beginning)
    device = joined(server, "weir", f'[[input]]\ntype = "csv"\nstream = "weir"\nfile = "{file}"\n'
                                    'time = "time"\nfollow = true\n')
    await_values(server, query, [1])
    rig.eventually(lambda: expect('"weir"' not in state(), "the backlog is not confirmed"))
    image, epoch = image_of(device), state()[0]
    download()
    boot(device)
    await_values(server, query, [1, 2])
    device.kill()
    file.write_text(beginning)
    boot(device, image)
    rig.eventually(lambda: expect(state()[0] != epoch, "the restore is not noticed"))
    expect(not warns(), "a warning without repeated rows")
    boot(device)
    download()
    rig.eventually(lambda: expect(warns(), "the answer does not warn"))


def test_a_blank_card_warns_of_rows_without_times(server):
    file, query = server.rig.folder / "gate.csv", "SELECT v FROM gate"
    file.write_text("v\n1\n")

    def warns():
        return "may count twice" in json.dumps(server.ask("/v1/sql", {"sql": query}))

    device = joined(server, "gate", f'[[input]]\ntype = "csv"\nstream = "gate"\nfile = "{file}"\n'
                                    'follow = true\n')
    await_values(server, query, [1])
    expect(not warns(), "the first card causes a warning")
    device.kill()
    for each in [*device.data.glob("log.db*"), device.data / "backlogs"]:
        each.unlink()
    boot(device)
    await_values(server, query, [1, 1])
    server.rig.eventually(lambda: expect(warns(), "the answer does not warn"))


def test_corrections_cover_withheld_readings(server):
    budget = 'link.budget = "500kB/month"'
    alarms = ('\n[[track]]\nname = "alarms"\nflush_readings = 1\nurgent = true\n'
              '[[stream]]\nname = "door"\ntrack = "alarms"\n')
    device, query = joined(server, "pump", budget + alarms), "SELECT count(*) FROM flow"
    device.write("flow v=1i")
    image = image_of(device)
    boot(device).write("flow v=2i")
    boot(device)
    await_values(server, query, [2])
    expect("budget_low" not in str(device.ask("/v1/status")), "a restart counts as a restore")
    epoch = server.sql("SELECT epoch FROM stream_flow WHERE v = 1")[0][0]
    # The broker hides, because restarting the device would summarise the readings before they move.
    device.kill()
    server.stop()
    port, server.broker_port = server.broker_port, server.rig.free_port()
    server.start()
    boot(device, image)
    for _ in range(8):
        device.write("\n".join(f"flow v={int(os.urandom(6).hex(), 16)}i" for _ in range(500)))
    server.sql("UPDATE flow SET v = 0 WHERE v > 1")
    server.stop()
    server.broker_port = port
    server.start()
    device.write("door v=1i")  # an alarm connects at once
    moved = f"SELECT count(*) FROM stream_flow WHERE epoch != '{epoch}'"
    server.rig.eventually(lambda: same("moved readings", device.sql(moved), [[4000]]))
    expect("budget_low" in str(device.ask("/v1/status")), "the budget seems exact")
    device.config.write_text(device.config.read_text().replace(budget, ""))
    boot(device)  # releases the raw readings
    await_values(server, query + " WHERE v = 0", [4001])
    expect("pump" not in str(server.problems("readings_repeated")), "the status warns")
