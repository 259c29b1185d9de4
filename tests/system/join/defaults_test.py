"""Uses each feature of a fleet once, with default settings and an ordinary size.

Most other tests shorten the flush interval, allow anonymous writes, and have three devices. This one
chooses only its ports. Plain SQLite gets the same readings and statements, and gives the answers.
"""
# check: medium
import csv
import json
import random
import re
import shutil
import sqlite3
import ssl
import time
import urllib.request
from pathlib import Path

from tests.support.rig import BIN, Client, expect, same

SHOPS, UNITS = [f"shop-{n:02}" for n in range(25)], [f"unit-{n}" for n in range(8)]
WITH_TABLES = SHOPS[:3]
TOTALS = "SELECT device, unit, count(*), sum(temperature) FROM freezer GROUP BY 1, 2 ORDER BY 1, 2"
STOCK = "SELECT count(*), sum(amount) FROM stock"
NOW, DAY = int(time.time()), 86400


def device(rig, name):
    return Client(f"{rig.folder}/{name}/agent/dunlin.sock")


def measure(rig, model, times, lowest):
    for shop in SHOPS:
        rows = [(shop, unit, at, lowest + random.randrange(16) / 4) for at in times for unit in UNITS]
        model.executemany("INSERT INTO freezer VALUES(?, ?, ?, ?)", rows)
        device(rig, shop).write("\n".join(f"freezer,unit={unit} temperature={value} {at}000000"
                                          for _, unit, at, value in rows))


def agrees(rig, model, node, query):
    wanted = [list(row) for row in model.execute(query)]
    rig.eventually(lambda: same(query, node.sql(query), wanted))


def is_quiet(server):
    server.rig.eventually(lambda: same("problems", server.ask("/v1/status")["problems"], []))


def devices_join_at_once_and_deliver_three_days(server, model):
    rig = server.rig
    for shop in SHOPS:
        if shop in WITH_TABLES:
            (rig.folder / shop / "agent.d").mkdir(parents=True)
            (rig.folder / shop / "agent.d/tables.toml").write_text("[tables]")
        rig.start(shop, BIN / "dunlin", "join", server.token, "--name", shop, "--dir", shop, "--foreground")
    rig.eventually(lambda: same("devices", server.sql("SELECT count(DISTINCT device) FROM host"), [[len(SHOPS)]]))
    measure(rig, model, range(NOW - 3 * DAY, NOW, 600), -22)
    agrees(rig, model, server, TOTALS)


def a_token_scrapes_the_metrics_over_https(server):
    request = urllib.request.Request(f"https://127.0.0.1:{server.https_port}/metrics", headers={
        "Authorization": "Bearer " + server.dunlin("token", "add", "prometheus", "--read")})
    tls = ssl.create_default_context(cafile=server.dir / "authority/authority.crt")
    page = urllib.request.urlopen(request, context=tls).read().decode()
    same("devices", sorted(re.findall(r'dunlin_node_info{.*name="(shop-\d+)"', page)), SHOPS)


def a_setting_and_a_command_reach_all_devices(server):
    server.dunlin("setting", "set", "--fleet", "input.host.interval=20s")
    for shop in SHOPS:
        server.rig.eventually(lambda: expect("applied" in server.dunlin("setting", "diff", shop), f"{shop} waits"))
        server.dunlin("label", "add", shop, "shops")
    same("done", sorted(re.findall(r"(\S+) +done", server.dunlin("command", "run", "--label", "shops", "flush"))), SHOPS)


def all_freezers_thaw_and_each_is_reported_once(server, model):
    rig = server.rig
    url, bodies = rig.receiver()
    server.ask("/v1/channels/ops", {"type": "webhook", "url": url}, "PUT")
    server.dunlin("rule", "add", "warm", "freezer.temperature > -15", "--notify", "ops")
    for state, lowest in ("firing", -9), ("ok", -22):
        measure(rig, model, [int(time.time())], lowest)
        rig.eventually(lambda: same(
            state, sum(each["count"] for each in map(json.loads, bodies) if each["state"] == state),
            len(SHOPS) * len(UNITS)))


def agents_stay_within_8_mb(rig):
    """They have TLS, a setting and a rule, and have answered requests."""
    for shop in SHOPS[len(WITH_TABLES):]:
        status = Path(f"/proc/{rig.running[shop].pid}/status").read_text()
        expect("dunlin-agent" in status and int(re.search(r"RssAnon:\s*(\d+)", status)[1]) * 1024 <= 8e6, status)


def a_table_and_readings_survive_an_outage(server, model):
    rig = server.rig
    (rig.folder / "stock.csv").write_text("item,amount\n" + "".join(f"item-{n},{n}\n" for n in range(2000)))
    model.executemany("INSERT INTO stock VALUES(?, ?)", [(f"item-{n}", n) for n in range(2000)])
    server.dunlin("sql", "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER)")
    server.dunlin("table", "import", "stock", "stock.csv")
    for shop in WITH_TABLES:
        agrees(rig, model, device(rig, shop), STOCK)
    server.stop()
    sale = "UPDATE stock SET amount = amount - 1 WHERE item LIKE '%7'"
    for shop in WITH_TABLES:
        model.execute(sale)
        device(rig, shop).sql(sale)
        rig.dunlin("kv", "put", shop, "open", "--data-dir", f"{shop}/agent")
    measure(rig, model, [int(time.time())], -22)
    server.start()
    agrees(rig, model, server, TOTALS)
    for node in server, *(device(rig, shop) for shop in WITH_TABLES):
        agrees(rig, model, node, STOCK)
        rig.eventually(lambda: same("keys", node.sql("SELECT key FROM kv ORDER BY 1"), [[each] for each in WITH_TABLES]))


def corrections_reach_queries_and_the_export(server, model):
    update = "UPDATE freezer SET temperature = temperature - 0.5 WHERE unit = 'unit-3'"
    server.dunlin("sql", update, "--reason", "calibration")
    server.dunlin("reading", "delete", "freezer", "--where", "temperature > -15", "--yes")
    model.executescript(f"{update}; DELETE FROM freezer WHERE temperature > -15")
    agrees(server.rig, model, server, TOTALS)
    rows = csv.DictReader(server.dunlin("reading", "export", "freezer").splitlines())
    same("the export", sorted((each["name"], each["unit"], float(each["temperature"])) for each in rows),
         sorted(model.execute("SELECT device, unit, temperature FROM freezer")))


def a_backup_restores_the_server_and_its_revocation(server, model):
    rig = server.rig
    rig.dunlin("device", "revoke", SHOPS[-1], "--dir", server.dir)
    rig.kill(SHOPS.pop())
    rig.dunlin("server", "backup", "backup", "--dir", server.dir)
    server.stop()
    shutil.rmtree(server.dir)
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    server.start()
    measure(rig, model, [int(time.time())], -22)
    agrees(rig, model, server, TOTALS)
    agrees(rig, model, server, STOCK)
    same("revoked", sum(each["revoked"] for each in server.ask("/v1/nodes")["nodes"]), 1)


def test_each_feature_works_with_default_settings(rig, server):
    random.seed(1)
    model = sqlite3.connect(":memory:")
    model.executescript("CREATE TABLE freezer(device, unit, time, temperature); CREATE TABLE stock(item, amount)")
    devices_join_at_once_and_deliver_three_days(server, model)
    is_quiet(server)
    a_token_scrapes_the_metrics_over_https(server)
    is_quiet(server)
    a_setting_and_a_command_reach_all_devices(server)
    is_quiet(server)
    all_freezers_thaw_and_each_is_reported_once(server, model)
    is_quiet(server)
    agents_stay_within_8_mb(rig)
    is_quiet(server)
    a_table_and_readings_survive_an_outage(server, model)
    is_quiet(server)
    corrections_reach_queries_and_the_export(server, model)
    is_quiet(server)
    a_backup_restores_the_server_and_its_revocation(server, model)
    is_quiet(server)
