"""One fleet serves a baker and a butcher, and neither may learn anything of the other.

Each name of a customer has the word "bake" or "butch", and each value has certain digits. The test
sends every operation of docs/reference/openapi.yaml, and many questions, as a limited viewer and
with a limited token. It searches all answers, errors and events for the other's words and digits.
It also checks that the baker's answers are the same before and after the butcher arrives.
"""
# check: medium packages=python3-yaml
import concurrent.futures
import json
import re
import shutil
import threading
import time
from http.client import HTTPConnection
from urllib.parse import urlencode

import yaml

from tests.support.rig import ROOT, Client, Node, Server, expect, same

API = yaml.safe_load((ROOT / "docs/reference/openapi.yaml").read_text())
PASSWORD = "correct horse"
DAY = 86_400_000_000
BEGIN = int(time.time()) // 3600 * 3_600_000_000 - 3 * DAY

SQL = [
    "SELECT * FROM freezer ORDER BY time", "SELECT count(*), avg(t) FROM freezer",
    "SELECT * FROM stream_freezer ORDER BY time DESC LIMIT 3", "SELECT min(time), max(time) FROM freezer",
    "SELECT * FROM freezer('1d') ORDER BY time", "SELECT * FROM freezer('all', 'by=')",
    "SELECT * FROM freezer('latest')", "SELECT * FROM series('freezer', '*', '1d')",
    "SELECT * FROM gaps('freezer', '*', '2d') WHERE NOT ongoing", "SELECT * FROM device_labels",
    "SELECT DISTINCT stream, device, field, tags FROM samples ORDER BY 1, 2, 3, 4",
    "SELECT DISTINCT stream, device, tags FROM latest('*') ORDER BY 1, 2, 3",
    f"SELECT value_at('freezer', 't', {BEGIN + 1}, 'device=NAME-pi')",
    "SELECT count(*) FROM freezer WHERE device = 'NAME-pi'", "SELECT count(*) FROM freezer WHERE node = 'NODE'",
    "SELECT count(*) FROM freezer WHERE room = 'NAME-room'", "SELECT NAME_field FROM freezer ORDER BY time",
    "SELECT * FROM NAME_stream", "SELECT * FROM latest('NAME_strea')", "SELECT * FROM latest('freezer', 'x')",
    "SELECT * FROM NAME_table", "SELECT * FROM 'NAME_view'", "SELECT * FROM temp.NAME_view",
    "SELECT present_name('NODE', ''), present_node('NODE') = 'NODE'", "SELECT rowid FROM freezer",
    "SELECT _rowid_ FROM samples", 'SELECT * FROM "stream_@reports"', "SELECT * FROM nodes",
    "SELECT count(*) FROM logs", "SELECT count(*) FROM (SELECT 1 AS id) NATURAL JOIN logs",
    "SELECT count(*) FROM (SELECT 1 AS id) JOIN segments USING (id)", "SELECT 1 WHERE 1 IN revocations",
    "SELECT * FROM streams", "SELECT * FROM history_series", "SELECT * FROM tables.fleet_labels",
    "SELECT * FROM fleet_metadata", "SELECT * FROM sqlite_schema", "SELECT * FROM pragma_table_list",
    "SELECT * FROM pragma_page_count", "PRAGMA table_list", "PRAGMA page_count",
    "EXPLAIN QUERY PLAN SELECT * FROM logs", "EXPLAIN QUERY PLAN SELECT * FROM NAME_stream",
    "EXPLAIN SELECT * FROM logs", "; SELECT * FROM logs", "DELETE FROM freezer", "DELETE FROM fleet_labels",
]
INFLUXQL = [
    "SELECT * FROM freezer", "SELECT mean(t) FROM freezer GROUP BY *", "SELECT count(*) FROM /r/ GROUP BY _label",
    "SELECT t FROM freezer WHERE _label = 'NAME'", "SELECT t FROM freezer WHERE _device = 'NAME-pi'",
    "SHOW DATABASES", "SHOW MEASUREMENTS", "SHOW SERIES FROM /r/", "SHOW TAG KEYS FROM /r/",
    "SHOW FIELD KEYS FROM /r/", "SHOW TAG VALUES FROM /r/ WITH KEY =~ /./", "SHOW RETENTION POLICIES",
    "SHOW TAG VALUES WITH KEY IN (_label, _device)", "SHOW RETENTION POLICIES ON NAME_db",
    "SHOW SERIES CARDINALITY FROM /r/", "SHOW MEASUREMENT CARDINALITY", "DROP MEASUREMENT freezer",
]
PATHS = [
    "/v1/series?stream=freezer&bucket=1d&completeness=always", "/v1/series?stream=freezer&points=5&group_by=room",
    "/v1/series?stream=freezer&bucket=1d&original=true", "/v1/series?stream=freezer&bucket=1d&label=NAME",
    "/v1/series?stream=freezer&bucket=1d&node=NODE", "/v1/series?stream=NAME_strea", "/v1/series?stream=NAME_view",
    "/v1/series?stream=freezer&fields=NAME_fiel", "/v1/series?stream=freezer&tag.NAME_ta=x", "/v1/metadata",
    "/v1/completeness", "/v1/completeness?device=NAME-pi", "/v1/completeness?stream=NAME_stream",
    "/v1/fields", "/v1/fields?node=NODE", "/v1/limits?node=NODE&stream=freezer&tag.room=NAME-room",
]
EXPORTS = [{"stream": "freezer"}, {"stream": "freezer", "devices": ["NAME-p"]}, {"stream": "NAME_view"},
           {"stream": "freezer", "every": "1d"}, {"stream": "NAME_strea"}]
# The answers to these requests change with time.
LIVE = ["/v1/status", "/v1/status?node=NODE", "/v1/devices", "/v1/devices?node=NODE", "/v1/alerts",
        "/v1/alerts?state=ended", "/v1/alerts?rule=NAME_rule", "/v1/session"]


class SharedServer(Server):
    """Serves the customers on `port`, and compacts on request."""

    def __init__(self, rig):
        super().__init__(rig)
        self.port = rig.free_port()

    def start(self):
        return self.start_with(
            "--host", "127.0.0.1", "--broker-port", self.broker_port, "--https-port", self.https_port,
            DUNLIN_HTTP__LISTEN=f"127.0.0.1:{self.port}", DUNLIN_TEST_PACK_FILE=str(self.data / "pack"))

    def restart(self, settings):
        self.stop()
        (self.dir / "gateway.d").mkdir(exist_ok=True)
        (self.dir / "gateway.d/test.toml").write_text(settings)
        self.start()

    def compact(self):
        (self.data / "pack").touch()
        self.rig.eventually(lambda: expect(not (self.data / "pack").exists(), "not compacted"))
        same("chunks", self.sql("SELECT count(*) > 0 FROM history_index"), [[1]])


def send(server, headers, method, path, body=None):
    """Returns the status, and the headers and body as one text. Leaves out the body of a stream."""
    connection = HTTPConnection("127.0.0.1", server.port)
    connection.request(method, path, body, headers)
    with connection.getresponse() as response:
        endless = response.headers.get_content_type() in ("text/event-stream", "application/x-ndjson")
        shown = [each for each in response.headers.items() if each[0] not in ("Date", "Content-Length")]
        return response.status, f"{shown} {'' if endless else response.read().decode(errors='replace')}"


def questions(name, node):
    """Returns requests that ask for everything, and for the things of one customer."""
    def about(text):
        return text.replace("NAME", name).replace("NODE", node)
    return ([("POST", "/v1/sql", json.dumps({"sql": about(each)})) for each in SQL] +
            [("POST", "/query?" + urlencode({"db": "home", "q": about(each)})) for each in INFLUXQL] +
            [("POST", "/v1/export", about(json.dumps(each))) for each in EXPORTS] +
            [("GET", about(each)) for each in PATHS])


class Customer:
    def __init__(self, server, name, word, digits):
        self.server, self.name, self.word, self.digits = server, name, word, digits
        rig = server.rig
        rig.dunlin("join", server.token, "--data-dir", name, "--name", f"{name}-pi")
        self.device = Node(rig, "agent", name)
        self.device.config.write_text(f'node.data_dir = "{self.device.data}"\n')
        self.id = self.device.start().id
        rig.eventually(server.knows, self.device)
        server.dunlin("user", "add", name, "--label", name, "--password-file", "password", "--yes")
        session = Client(server.port).ask("/v1/sign-in", {"name": name, "password": PASSWORD})["token"]
        token = server.dunlin("token", "add", name, "--read", "--label", name)
        self.credentials = [{"Authorization": f"Bearer {each}"} for each in (session, token)]
        self.viewer = Client(server.port, self.credentials[0])

    def move_in(self):
        name, server, rig = self.name, self.server, self.server.rig
        rig.eventually(server.dunlin, "label", "add", f"{name}-pi", name, f"{name}-vip")
        self.device.write("\n".join(
            f"freezer,room={name}-room,{name}_tag=a t={self.digits},{name}_field={n} {BEGIN + n * DAY // 4}"
            for n in range(9)) + f"\n{name}_stream v={self.digits}\nfreezer,room={name}-room t={self.digits}")
        rig.eventually(lambda: same("readings", server.sql(
            f"SELECT count(*), (SELECT count(*) FROM {name}_stream) FROM freezer WHERE t = {self.digits}"), [[10, 1]]))
        for row in ({"stream": "freezer", "tags": {"room": f"{name}-room"}}, {"stream": f"{name}_stream"},
                    {"stream": "freezer", "device": f"{name}-pi"}, {"stream": "freezer", "field": f"{name}_field"}):
            server.ask("/v1/metadata", row | {"label": f"The {name}'s"})
        if name == "butcher":
            server.ask("/v1/metadata", {"stream": "freezer", "device": "butcher-pi", "field": "t", "unit": "K"})
        else:
            server.ask("/v1/metadata", {"stream": "freezer", "field": "t", "unit": "Cel"})
        server.dunlin("rule", "add", f"{name}_rule", f"freezer.t{{room={name}-room}} > {self.digits - 1}")
        server.sql(f"CREATE TABLE {name}_table(id INTEGER PRIMARY KEY)")
        server.sql(f"CREATE VIEW {name}_view AS SELECT time, t, '{name}' AS shop FROM freezer")
        server.ask("/query?" + urlencode({"q": f"CREATE DATABASE {name}_db WITH DURATION 9d NAME {name}_rp"}), "", "POST")
        server.sql(f"UPDATE freezer SET {name}_field = 7 WHERE device = '{name}-pi' AND time = {BEGIN}")
        rig.eventually(lambda: same("alerts", [each["rule"] for each in self.viewer.records("/v1/alerts")],
                                    [f"{name}_rule"] * 2))

    def follow_events(self):
        """Returns a list that gets the lines of the event stream."""
        rig = self.server.rig
        lines, stream = [], rig.enter_context(self.viewer.open("/v1/stream"))

        def read():
            try:
                for line in stream:
                    lines.append(line.decode())
            except (OSError, AttributeError, ValueError):
                pass  # the gateway or the test has closed the stream
        threading.Thread(target=read, daemon=True).start()
        rig.callback(self.server.stop)  # so that the stream ends
        rig.eventually(lambda: expect(lines, "no event"))
        return lines

    def answers(self, requests):
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            return dict(zip(requests, pool.map(lambda each: send(self.server, self.credentials[1], *each), requests)))

    def expect_hidden_in(self, what, text, asked=""):
        """An error may quote the request."""
        for quoted in sorted(set(re.findall(rf"{self.name}[\w-]*|{self.id}", asked)), key=len, reverse=True):
            text = text.replace(quoted, "")
        found = re.search(rf".{{0,60}}({self.word}|\b{self.digits}\b|{self.id}).{{0,60}}", text, re.IGNORECASE)
        expect(not found, f"{what} shows the {self.name}: {found and found[0]}")


def operations():
    """Yields a request for each documented operation, and whether it is open to customers."""
    for path, item in API["paths"].items():
        for method, operation in item.items():
            if method == "parameters":
                continue
            parameters = item.get("parameters", []) + operation.get("parameters", [])
            query = {each["name"]: each["example"] for each in parameters
                     if each.get("in") == "query" and "example" in each}
            content = next(iter(operation.get("requestBody", {}).get("content", {}).values()), {})
            body = content.get("example", {})
            yield ((method.upper(), re.sub(r"\{\w+\}", "x", path) + "?" + urlencode(query),
                    None if method == "get" else body if isinstance(body, str) else json.dumps(body)),
                   "customers" in operation["tags"])


def nothing_shows(other, customer):
    server = customer.server
    for headers in customer.credentials:
        for request, is_open in operations():
            if request[:2] == ("DELETE", "/v1/session?"):
                continue
            status, text = send(server, headers, *request)
            # What a stranger may use is no secret.
            if is_open or send(server, {}, *request)[0] == 401 and "sign-in" not in request[1]:
                expect((status != 403) == is_open, f"{request}: {status} {text}")
            if "/console." not in request[1]:
                other.expect_hidden_in(request, text)
        live = [("GET", each.replace("NAME", other.name).replace("NODE", other.id)) for each in LIVE]
        for request in questions(other.name, other.id) + questions(customer.name, customer.id) + live:
            other.expect_hidden_in(request, send(server, headers, *request)[1], str(request).replace("+", " "))


def the_baker_has_all_of_the_bakery(rig, server, baker):
    for statement in "SELECT time, t, baker_field FROM freezer", "SELECT time, t FROM freezer('1d')":
        wanted = sorted(server.sql(f"{statement} WHERE device = 'baker-pi'"), key=str)
        expect(wanted, "no rows")
        same(statement, sorted(baker.viewer.sql(statement), key=str), wanted)
    status = baker.viewer.ask("/v1/status")
    same("the status", (status["devices"], [each[1] for each in status["nodes"]]), (1, ["baker-pi"]))
    same("labels", [each["labels"] for each in baker.viewer.records("/v1/devices")], ["baker"])
    same("names", len(baker.viewer.records("/v1/metadata")), 5)
    same("the unit", baker.viewer.ask("/v1/sql", {"sql": "SELECT t FROM freezer"})["units"], ["Cel"])
    rig.eventually(lambda: same("limits", baker.viewer.ask(
        f"/v1/limits?node={baker.id}&stream=freezer&tag.room=baker-room")["rows"],
        [["baker_rule", "t", ">", baker.digits - 1]]))


def labels_select_devices(server, baker, butcher):
    def influx(statement):
        result, = server.ask("/query?" + urlencode({"db": "home", "q": statement}))["results"]
        return [(each.get("tags"), [row[1] for row in each["values"]]) for each in result.get("series", [])]

    both = {baker.digits, butcher.digits}
    for condition, wanted in (("= 'baker'", {baker.digits}), ("= 'baker-vip'", {baker.digits}), ("= 'bake'", set()),
                              ("!= 'baker'", {butcher.digits}), ("=~ /^(baker|butcher)$/", both),
                              ("!~ /^but/", {baker.digits}), ("= ''", set())):
        found = influx(f"SELECT t FROM freezer WHERE _label {condition}")
        same(condition, {value for _, values in found for value in values}, wanted)
    same("groups", influx("SELECT max(t) FROM freezer GROUP BY _label"),
         [({"_label": f"{each.name},{each.name}-vip"}, [each.digits]) for each in (baker, butcher)])
    same("values", influx("SHOW TAG VALUES FROM freezer WITH KEY = _label"),
         [(None, ["baker", "baker-vip", "butcher", "butcher-vip"])])
    expect("error" in str(server.ask("/query?db=home&q=DELETE+FROM+freezer+WHERE+_label!='x'", "", "POST")),
           "a deletion selects by label")
    same("SQL", server.sql("SELECT label, max(t) FROM freezer JOIN device_labels USING (node)"
                           " WHERE label NOT LIKE '%vip' GROUP BY 1"),
         [[each.name, each.digits] for each in (baker, butcher)])
    for query, wanted in (("label=baker", {"baker-pi"}), ("label=baker&label=butcher-vip", {"baker-pi", "butcher-pi"}),
                          ("label=nobody", set()), (f"label=baker&node={butcher.id}", set())):
        same(query, {each["device"] for each in server.records(f"/v1/series?stream=freezer&{query}")}, wanted)


def corrections_hold_for_customers(rig, server, baker):
    baker.device.write("freezer,room=baker-room t=86421 %d\nfreezer,room=baker-room,baker_tag=b t=97531" % (BEGIN + 7))
    rig.eventually(lambda: expect("97531" in str(baker.viewer.ask("/v1/alerts")), "no alert shows the reading"))
    server.sql("UPDATE freezer SET t = 1 WHERE device = 'baker-pi' AND time = %d" % (BEGIN + 7))
    [[newest]] = server.sql("SELECT time FROM freezer WHERE t = 97531")
    server.sql(f"DELETE FROM freezer WHERE device = 'baker-pi' AND time = {newest}")
    select = json.dumps({"sql": "SELECT t FROM freezer"})
    originals = [("POST", "/v1/sql?original=true", select), ("POST", "/v1/sql?original=true&limit=99", select),
                 ("POST", "/v1/sql?original=1&format=csv", select),
                 ("GET", "/v1/series?stream=freezer&bucket=1d&values=max&original=true"),
                 ("POST", "/v1/export", json.dumps({"stream": "freezer", "original": True}))]
    expect("97531" in str(server.ask("/v1/sql?original=true", json.loads(select))), "the owner lacks the original")
    live = [("GET", each.replace("NAME", "baker").replace("NODE", baker.id)) for each in LIVE]

    def check():
        for request in originals + questions("baker", baker.id) + live:
            status, text = send(server, baker.credentials[1], *request)
            expect(not re.search(r"\b(86421|97531)\b", text), f"{request} shows a corrected reading: {text:.500}")
            expect(status == 403 or request not in originals, f"{request}: {status}")
    rig.eventually(check)  # the rules take a moment


def warnings_name_only_own_losses(server, baker, butcher):
    server.restart('[[track]]\nname = "samples"\nmax_bytes = 1\n')
    server.compact()
    for client, word in (server, "butcher_stream"), (baker.viewer, "baker_stream"):
        expect(word in str(client.ask("/v1/sql", {"sql": "SELECT count(*) FROM samples"})), f"no warning of {word}")
    nothing_shows(butcher, baker)


def a_spare_reveals_no_history(rig, server, baker, butcher):
    def replace(old, new, *more):
        return rig.run("dunlin", "device", "replace", old, new, "--config", server.config, *more)

    def devices_of_the_baker():
        return baker.viewer.sql("SELECT DISTINCT device FROM latest('*')")

    done = replace("butcher-pi", "baker-pi")
    expect(done.returncode and "label baker would see all readings of the old board" in done.stderr, done)
    # The butcher gives a board back. Its readings stay on the gateway, also without the label.
    board = Customer(server, "butcher2", "butch", 27182)
    board.device.write("butcher_scale kg=77")
    rig.eventually(lambda: same("readings", server.sql("SELECT count(*) FROM butcher_scale"), [[1]]))
    done = replace("baker-pi", "butcher2-pi")
    expect(done.returncode and "label baker would see the earlier readings" in done.stderr, done)
    same("HTTP", server.status_of(f"/v1/replacements/{baker.id}", {"new_node": board.id, "name": "baker-pi"}, "PUT"), 400)
    same("devices", devices_of_the_baker(), [["baker-pi"]])
    same("with consent", replace("baker-pi", board.id, "--yes").returncode, 0)
    rig.eventually(lambda: same("readings", baker.viewer.sql("SELECT kg FROM butcher_scale"), [[77]]))
    server.dunlin("device", "replace", board.id, "--undo")

    expect("empty its data directory, and add it again" in done.stderr, done)
    board.device.stop()
    shutil.rmtree(board.device.data)
    rig.dunlin("join", server.token, "--data-dir", board.name, "--name", "spare")
    board.device.start()
    rig.eventually(lambda: same("state", server.knows(board.device)["state"], "up"))
    board.device.write("host load_1=1")
    rig.eventually(lambda: expect(server.sql("SELECT 1 FROM samples WHERE device = 'spare'"), "no reading"))
    same("an erased board", replace("baker-pi", "spare").returncode, 0)
    butcher.expect_hidden_in("the baker's streams", str(baker.viewer.sql("SELECT * FROM latest('*')")))
    server.dunlin("device", "replace", board.device.id, "--undo")


def access_follows_changes(rig, server, baker):
    count = "SELECT count(DISTINCT device) FROM latest('*')"
    server.dunlin("label", "remove", "baker-pi", "baker")
    same("without a device", (baker.viewer.sql(count), baker.viewer.ask("/v1/status")["nodes"]), ([[0]], []))
    server.dunlin("label", "add", "baker-pi", "baker", "--yes")
    same("with the device", baker.viewer.sql(count), [[1]])
    for path, body in (("/v1/users/baker", {"role": "operator"}), ("/v1/users/baker", {"labels": None}),
                       ("/v1/tokens", {"name": "both", "read": True, "write": True, "labels": ["baker"]})):
        same(body, server.status_of(path, body), 400)
    expect(rig.run("dunlin", "token", "add", "all", "--read", "--label", "", "--config", server.config).returncode,
           "an empty label makes a token")
    server.dunlin("user", "set", "baker", "--label", "butcher")
    same("the old session", baker.viewer.status_of("/v1/status"), 401)


def loopback_does_not_widen_a_token(server, baker):
    server.restart("http.allow_loopback = true\n")
    grafana, devices = Client(server.port, baker.credentials[1]), "SELECT count(DISTINCT device) FROM freezer('latest')"
    same("devices", [each.sql(devices) for each in (Client(server.port), grafana)], [[[2]], [[1]]])
    server.dunlin("token", "revoke", "baker")
    same("the revoked token", grafana.status_of("/v1/sql", {"sql": devices}), 401)


def test_a_customer_learns_nothing_of_another(rig):
    (rig.folder / "password").touch(0o600)
    (rig.folder / "password").write_text(PASSWORD)
    server = SharedServer(rig).start()
    baker = Customer(server, "baker", "bake", 31415)
    baker.move_in()
    # The id is that of no device yet, which must make no difference either.
    asked = questions("baker", baker.id) + questions("butcher", "ab" * 16)
    alone, events = baker.answers(asked), baker.follow_events()

    print("the butcher arrives")
    butcher = Customer(server, "butcher", "butch", 27182)
    butcher.move_in()
    labels_select_devices(server, baker, butcher)
    for stage, change in (("live", lambda: None), ("offline", butcher.device.stop), ("compacted", server.compact)):
        print(stage)
        change()
        for request, answer in baker.answers(asked).items():
            same(f"the baker's answer to {request}", answer, alone[request])
        the_baker_has_all_of_the_bakery(rig, server, baker)
        nothing_shows(butcher, baker)
        nothing_shows(baker, butcher)
    baker.device.write("baker_stream v=1")
    rig.eventually(lambda: expect(f'data: {{"{baker.id}":' in "".join(events), "no event about readings"))
    butcher.expect_hidden_in("the stream of events", "".join(events))
    corrections_hold_for_customers(rig, server, baker)
    warnings_name_only_own_losses(server, baker, butcher)
    a_spare_reveals_no_history(rig, server, baker, butcher)
    access_follows_changes(rig, server, baker)
    loopback_does_not_widen_a_token(server, baker)
