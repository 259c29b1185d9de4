"""Tests accounts over HTTP, over HTTPS, and behind nginx and Caddy."""
# check: long packages=openssl,nginx-light,caddy,faketime
import contextlib
import http.client
import json
import re
import shutil
import ssl
import subprocess

import pytest

from tests.support.rig import BIN, ROOT, Client, Node, expect, same

PASSWORD = "correct horse"
READ, APPEND = ("/v1/status",), ("/write?db=home", "air t=1")
CHANGE, ADMINISTER = ("/v1/sql", {"sql": "DELETE FROM kv"}), ("/v1/users",)
NOTHING = [401] * 4


@pytest.fixture(autouse=True)
def own_logins_and_password_file(rig, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(rig.folder))
    (rig.folder / "password").touch(0o600)
    (rig.folder / "password").write_text(PASSWORD)


def rights(client, prefix=""):
    return [client.status_of(prefix + path, *body) for path, *body in (READ, APPEND, CHANGE, ADMINISTER)]


def bearer(port, answer):
    return Client(port, {"Authorization": f"Bearer {answer['token']}"})


def sign_in(gate, name, password=PASSWORD):
    return bearer(gate.port, Client(gate.port).ask("/v1/sign-in", {"name": name, "password": password}))


def add(gate, name, role):
    gate.dunlin("user", "add", name, "--role", role, "--password-file", "password")
    return sign_in(gate, name)


def refused(rig, words, *arguments):
    done = rig.run("dunlin", *arguments)
    expect(done.returncode != 0 and words in done.stderr, f"{arguments}: {done.stdout}{done.stderr}")
    return done.stderr


@contextlib.contextmanager
def ending(client):
    """Expects that the block ends a client's open stream, and all its rights."""
    with client.open("/v1/stream") as stream:
        yield
        same("rights afterwards", rights(client), NOTHING)
        with contextlib.suppress(ConnectionResetError):
            expect(not all(stream.readline() for _ in range(50)), "the stream goes on")


def test_only_an_administrator_gives_an_input_its_address(rig):
    gate = Node(rig, "gateway", "gate").start()
    ada, eve, vic = (add(gate, *each) for each in [("ada", "administrator"), ("eve", "operator"), ("vic", "viewer")])
    scope = "device:" + ada.ask("/v1/status")["self"]
    meter = {"type": "modbus", "url": "tcp://127.0.0.1:1", "register": [{"field": "a", "address": 1}]}

    def saving(**changes):
        return "/v1/inputs", {"scope": scope, "name": "meter", "input": meter | changes}
    same("a new URL", [each.status_of(*saving()) for each in (vic, eve, ada)], [403, 403, 200])
    same("another interval", eve.status_of(*saving(interval="1min")), 200)
    same("another URL", eve.status_of(*saving(url="tcp://127.0.0.1:2")), 403)
    for key, value in ("input.meter.url", "tcp://a"), ("input.meter", "{type = 'serial', port = '/dev/ttyS0'}"):
        same(key, eve.status_of("/v1/settings", {"scopes": [scope], "settings": {key: value}}), 403)
    same("a test", [each.status_of("/v1/inputs/test", {"name": "meter"}) for each in (vic, eve, ada)], [403, 403, 200])
    same("the log", ["log" in each.ask("/v1/system") for each in (vic, eve)], [False, True])


def test_only_an_administrator_changes_the_protected_tables(rig):
    gate = Node(rig, "gateway", "gate").start()
    ada, eve = add(gate, "ada", "administrator"), add(gate, "eve", "operator")
    gate.sql("CREATE TABLE notes(id INTEGER PRIMARY KEY, fleet_names TEXT)")
    gate.sql("CREATE VIEW names AS SELECT * FROM fleet_names")
    gate.sql("INSERT INTO fleet_names(node, time, name) VALUES ('a', 1, 'pond')")
    for table in "fleet_names", "fleet_replacements", "fleet_corrections", "fleet_settings":
        cached = f"DELETE FROM {table} WHERE time = 2"
        ada.sql(cached)
        for sql in (cached, f'UPDATE main."{table.upper()}" SET time = 2', f"DELETE FROM '{table}'",
                    f"WITH notes AS (SELECT 2) REPLACE INTO `{table}`(time) SELECT * FROM notes",
                    f"DELETE FROM notes; DELETE FROM [{table}]",
                    f"CREATE TABLE more(id INTEGER PRIMARY KEY); DELETE FROM {table}"):
            same(sql, [eve.status_of("/v1/sql", {"sql": sql, "dry_run": dry}) for dry in (True, False)], [403, 403])
    for sql in ("DELETE FROM names", "DROP TABLE fleet_names", "ALTER TABLE fleet_names RENAME TO mine",
                "ALTER TABLE fleet_names DROP COLUMN name", "CREATE UNIQUE INDEX one ON fleet_names(name)",
                "CREATE INDEX plain ON fleet_names(name)",
                "CREATE TRIGGER t AFTER INSERT ON notes BEGIN DELETE FROM fleet_names; END"):
        expect(eve.status_of("/v1/sql", {"sql": sql}) in (400, 403), sql)
    eve.sql("INSERT INTO notes(fleet_names) VALUES ('see fleet_settings') -- or fleet_corrections")
    eve.sql("INSERT INTO notes(fleet_names) SELECT name FROM fleet_names")
    same("the notes", gate.sql("SELECT fleet_names FROM notes ORDER BY 1"), [["pond"], ["see fleet_settings"]])


def test_the_first_account_closes_loopback(rig):
    gate = Node(rig, "gateway", "gate").start()
    local = Client(gate.port, {"User-Agent": "Telegraf"})
    same("a new gateway", rights(local), [200, 204, 403, 403])
    expect("setup_code" not in local.ask("/v1/session"), "any local client gets the code")
    link = gate.dunlin("console")
    expect(link in (rig.folder / "gate.log").read_text(), "the first start prints another link")
    refused(rig, "Telegraf", "token", "add", "a", "--read", "--config", gate.config)
    setup = {"code": link.partition("#setup=")[2], "name": "Ada", "password": PASSWORD}
    same("setups", [local.status_of("/v1/setup", setup | change) for change in (
        {"code": ""}, {}, {"confirm": True, "password": "short"})], [403, 409, 400])
    with ending(local):
        ada = bearer(gate.port, local.ask("/v1/setup", setup | {"confirm": True}))
        ada.ask(*APPEND)
    expect("Telegraf" in str(gate.problems("writes_refused")), "the status lacks the writer")
    same("a second use", local.status_of("/v1/setup", setup | {"name": "eve"}), 403)

    gate.dunlin("server", "backup", "copy")
    gate.kill()
    (gate.data / "users.json").write_text("{")
    gate.start()
    same("a damaged file", [rights(ada), rights(local)], [NOTHING, NOTHING])
    expect(gate.problems("file_damaged"), "the status is silent")
    gate.kill()
    shutil.rmtree(gate.data)
    gate.dunlin("snapshot", "restore", "copy")
    gate.start()
    same("a session of the backup", rights(ada), NOTHING)
    ada = bearer(gate.port, local.ask("/v1/sign-in", {"name": "ada", "password": PASSWORD}))
    same("after a restore", rights(ada), [200, 204, 200, 200])
    for file in [*gate.data.glob("*.json"), *gate.data.glob("*.db*"), rig.folder / "gate.log"]:
        expect(not re.search(b"dunlin-session|" + PASSWORD.encode(), file.read_bytes()), file)


def test_rights_end_with_the_account(rig):
    gate = Node(rig, "gateway", "gate").start()
    ada, bob = add(gate, "ada", "administrator"), add(gate, "bob", "viewer")
    same("a viewer", rights(bob), [200, 403, 403, 403])
    gate.dunlin("user", "set", "bob", "--role", "operator")
    same("an operator", rights(bob), [200, 204, 200, 403])
    for request in [("/v1/users/bob", {"role": "administrator"}), ("/v1/users/ada", {"password": PASSWORD}),
                    ("/v1/users", {"name": "b", "role": "administrator", "password": PASSWORD}),
                    ("/v1/users/ada", None, "DELETE"), ("/v1/tokens", {"name": "b", "read": True}),
                    ("/v1/password", {"old": "a guess", "new": PASSWORD})]:
        same(request, bob.status_of(*request), 403)
    same("the own account", ada.status_of("/v1/users/ADA", None, "DELETE"), 400)
    with ending(sign_in(gate, "bob")):
        bob.ask("/v1/password", {"old": PASSWORD, "new": "battery staple"})
    with ending(bob):
        bob.ask("/v1/session", None, "DELETE")
    with ending(sign_in(gate, "bob", "battery staple")):
        ada.ask("/v1/users/bob", None, "DELETE")
    token = bearer(gate.port, ada.ask("/v1/tokens", {"name": "door", "read": True}))
    with ending(ada), ending(token):
        gate.dunlin("user", "set", "ada", "--role", "operator")
    gate.dunlin("user", "set", "ada", "--role", "administrator")
    same("the token after a promotion", rights(token), NOTHING)
    events = json.dumps(gate.ask("/v1/timeline"))
    expect('"door"' in events and '"bob"' in events, events)


def test_https_with_a_generated_and_an_own_certificate(rig, monkeypatch):
    port = rig.free_port()
    gate = Node(rig, "gateway", "gate", f"https.listen = '127.0.0.1:{port}'\n").start()
    add(gate, "ada", "operator")
    trust = ssl.create_default_context(cafile=gate.data / "https.crt")
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=trust)) as browser:
        browser.request("POST", "/v1/sign-in", json.dumps({"name": "ada", "password": PASSWORD}))
        answer = browser.getresponse()
        same("the body", json.load(answer), {})
        browser.request("POST", "/v1/sql", '{"sql": "SELECT 1"' + " " * 100_000 + "}",
                        {"Cookie": answer.headers["Set-Cookie"].partition(";")[0]})
        same("a long request with the cookie", browser.getresponse().status, 200)

    login = ["login", f"https://localhost:{port}", "--user", "ada", "--password-file", "password"]
    fingerprint = rig.run("dunlin", "console", "--config", gate.config).stderr.split()[-1]
    refused(rig, fingerprint, *login)
    refused(rig, "expected key", *login, "--fingerprint", "0" * 64)
    rig.dunlin(*login, "--fingerprint", fingerprint)
    gate.kill()
    gate.start(DUNLIN_HTTP__HOSTS="new.example.org")
    rig.dunlin("kv", "put", "a", "1")
    refused(rig, "needs an administrator", "user", "list")

    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a "
                   "-addext subjectAltName=DNS:localhost -keyout own.key -out own.crt".split(),
                   cwd=rig.folder, check=True, capture_output=True)
    gate.kill()
    gate.config.write_text(gate.config.read_text() + "https.cert_file = 'own.crt'\nhttps.key_file = 'own.key'")
    gate.start()
    refused(rig, "expected key", "kv", "get", "a")
    refused(rig, "another key", *login)
    monkeypatch.setenv("SSL_CERT_FILE", str(rig.folder / "own.crt"))
    refused(rig, "--fingerprint", "login", f"https://127.0.0.1:{port}", *login[2:])
    rig.dunlin(*login)
    same("the value", rig.dunlin("kv", "get", "a"), "1")
    session = re.search(r"dunlin-session_\w+", (rig.folder / "dunlin/contexts.json").read_text())[0]
    with ending(bearer(gate.port, {"token": session})):
        rig.dunlin("logout")


def start_proxies(rig, nginx_lines, caddy_lines):
    """Returns the ports of nginx and of Caddy."""
    nginx, caddy = rig.free_port(), rig.free_port()
    folders = "".join(f"{kind}_temp_path {rig.folder}/nginx;" for kind in "client_body proxy fastcgi uwsgi scgi".split())
    (rig.folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {rig.folder}/nginx.pid; events {{}}
        http {{ access_log {rig.folder}/access.log; {folders}
          server {{ listen 127.0.0.1:{nginx}; {nginx_lines} }} }}""")
    (rig.folder / "Caddyfile").write_text(f"""{{
          admin off
        }}
        :{caddy} {{
          bind 127.0.0.1
          {caddy_lines}
        }}""")
    rig.start("nginx", shutil.which("nginx") or "/usr/sbin/nginx", "-e", "stderr", "-c", rig.folder / "nginx.conf")
    rig.start("caddy", "caddy", "run", XDG_DATA_HOME=str(rig.folder))
    return nginx, caddy


def test_proxies_as_the_guide_has_them(rig):
    guide = (ROOT / "docs/guides/internet.md").read_text()
    gate = Node(rig, "gateway", "gate", "http." + re.search(r"```toml check=tests/system/join\n(.*)", guide)[1]).start()
    recipes = [re.search(f"```{name} check=tests/system/join\n(.*?)```", guide, re.S)[1].replace("7380", str(gate.port))
               for name in ("nginx", "caddy")]
    ports = start_proxies(rig, *recipes)
    for port in ports:
        rig.eventually(Client(port).ask, "/dunlin/ping")
        same("a stranger before the first user", rights(Client(port), "/dunlin"), NOTHING)
    # Clients on this machine all have one name, so a sensor's token tells their addresses apart.
    gate.dunlin("token", "add", "cellar", "--write", "--from", "127.0.0.7")
    for port in ports:
        for source, status in ("127.0.0.7", 204), ("127.0.0.8", 401):
            client = Client(port, {"X-Forwarded-For": "127.0.0.7"}, source)
            same(source, client.status_of("/dunlin/write?db=home", "air t=1"), status)


def test_proxies_with_their_defaults(rig):
    gate = Node(rig, "gateway", "gate").start()
    add(gate, "ada", "operator")
    login = "/dunlin/v1/sign-in", {"name": "ada", "password": PASSWORD}
    for port in start_proxies(rig, f"location /dunlin/ {{ proxy_pass http://127.0.0.1:{gate.port}/; }}",
                              f"handle_path /dunlin/* {{\n reverse_proxy 127.0.0.1:{gate.port}\n }}"):
        page = Client(port, {"Host": "home.example.org"})
        rig.eventually(page.ask, "/dunlin/ping")
        same("the script", page.status_of("/dunlin/console.js"), 200)
        same("a stranger", [rights(page, "/dunlin"), rights(Client(port), "/dunlin")], [NOTHING, NOTHING])
        for forged in {"Origin": "http://evil.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-site"}:
            same(forged, [page.status_of(*login, method, forged) for method in ("POST", "OPTIONS")], [403, 403])
        page.headers |= {"Origin": "http://home.example.org", "X-Requested-With": "console"}
        page.headers |= bearer(port, page.ask(*login)).headers
        same("an operator", rights(page, "/dunlin"), [200, 204, 200, 403])
        with page.open("/dunlin/v1/stream") as stream:
            expect(stream.readline(), "no live event")
        rig.dunlin("login", f"http://127.0.0.1:{port}/dunlin/", "--user", "ada", "--password-file", "password")
        (rig.folder / "lines").write_text("".join(f"p{port} value={n}.5 {n}\n" for n in range(1, 80_001)))
        rig.dunlin("reading", "import", "lines", "--precision", "s")
        same("the import", rig.dunlin("sql", "-o", "csv", f"SELECT count(*) n FROM p{port}").split(), ["n", "80000"])
    expect("dunlin-session" not in (rig.folder / "access.log").read_text(), "the proxy logs a session")


def test_join_tokens_end_with_their_maker(server):
    server.ask("/v1/users", {"name": "eve", "role": "administrator", "password": PASSWORD})
    port = int(server.ask("/v1/session")["http_url"].rpartition(":")[2])
    before = server.ask("/v1/join-tokens")
    eve = bearer(port, server.ask("/v1/sign-in", {"name": "eve", "password": PASSWORD}))
    eve.ask("/v1/join-tokens", {"uses": 0})
    server.ask("/v1/users/eve", None, "DELETE")
    same("the join tokens", server.ask("/v1/join-tokens"), before)
    [ended] = server.records("/v1/timeline?kind=join_token&text=removed")
    expect("@" in ended["requested_by"], ended)


def test_only_the_first_start_makes_a_join_token(rig, server):
    [token] = server.ask("/v1/join-tokens")["tokens"]
    server.ask(f"/v1/join-tokens/{token['id']}", None, "DELETE")
    server.stop()
    same("the join tokens", server.start().ask("/v1/join-tokens")["tokens"], [])
    advised = re.search("`dunlin (fleet token.*)`", server.said)[1]
    rig.dunlin("join", rig.dunlin(*advised.split()), "--name", "pond", "--data-dir", "pond")


def test_passwords_resist_guessers_and_open_screens(rig):
    gate = Node(rig, "gateway", "gate", "http.trusted_proxies = ['127.0.0.1']").start()
    ada = add(gate, "ada", "administrator")
    for request in [("/v1/users", {"name": "bob", "role": "viewer", "password": "Password1!"}),
                    ("/v1/password", {"old": PASSWORD, "new": "12345678"}),
                    ("/v1/users/Ada", {"password": "battery staple"})]:
        same(request, ada.status_of(*request), 400)
    for _ in range(3):
        Client(gate.port, {"X-Forwarded-For": "192.0.2.7"}).status_of("/v1/sign-in", {"name": "ada", "password": "x"})
    same("lines", (rig.folder / "gate.log").read_text().count("event=sign_in_failed from=192.0.2.7\n"), 3)
    rig.dunlin("login", f"http://127.0.0.1:{gate.port}", "--user", "ada", "--password-file", "password")
    subprocess.run([BIN / "dunlin", "user", "set", "ada", "--password-file", "-"], check=True, text=True,
                   input=f"{PASSWORD}\nbattery staple\n")
    same("the new password", rights(sign_in(gate, "ada", "battery staple")), [200, 204, 200, 200])


def test_a_wall_screen_stays_signed_in(rig):
    gate = Node(rig, "gateway", "gate").start()
    wall, drawer, ada = add(gate, "wall", "viewer"), sign_in(gate, "wall"), add(gate, "ada", "administrator")
    for day, wanted in (20, [200, 200]), (40, [200, 401]), (60, [200, 401]):
        gate.kill()
        gate.start(LD_PRELOAD="/usr/$LIB/faketime/libfaketimeMT.so.1", FAKETIME=f"+{day}d",
                   DONT_FAKE_MONOTONIC="1", FAKETIME_FORCE_MONOTONIC_FIX="0")
        same(f"day {day}", [each.status_of(*READ) for each in (wall, ada)], wanted)
    same("an unused session", drawer.status_of(*READ), 401)


def test_an_operator_hides_no_change(rig):
    gate = Node(rig, "gateway", "gate").start()
    ada, eve = add(gate, "ada", "administrator"), add(gate, "eve", "operator")
    for name in "Operator", "Anonymous":
        same(name, ada.status_of("/v1/users", {"name": name, "role": "viewer", "password": PASSWORD}), 400)

    def tells(kind, story):
        rig.eventually(lambda: same(kind, [f"{each['requested_by']} {each['action']}" for each in
                                           reversed(gate.records(f"/v1/timeline?kind={kind}"))], story))
    insert = "INSERT INTO fleet_settings(scope, key, value, time) VALUES('cell:a', 'log.level', 'warn', 5)"
    same("an operator's SQL", eve.status_of("/v1/sql", {"sql": insert}), 403)
    bob = add(gate, "bob", "administrator")
    for sql in insert, "DELETE FROM fleet_settings", insert, "UPDATE fleet_settings SET time = 4e15":
        bob.ask("/v1/sql", {"sql": sql})
    ada.ask("/v1/settings", {"scopes": ["cell:a"], "settings": {"log.level": "info"}})
    settings = ["bob set", "bob removed", "bob set", "bob set", "ada set"]
    tells("setting", settings)
    logged = [line for line in (rig.folder / "gate.log").read_text().splitlines()
              if "event=change_recorded kind=setting" in line]
    same("authors in the log", [line.split("by=")[1] for line in logged], 4 * ["bob"] + ["ada"])

    replace = "/v1/replacements/" + "a" * 32, {"new_node": "b" * 32, "name": "pond"}, "PUT"
    undo = "/v1/sql", {"sql": "DELETE FROM [Fleet_Replacements]"}
    for request in replace, undo, (replace[0], None, "DELETE"), ("/v1/sql", {"sql": "DELETE FROM fleet_corrections"}):
        same(request, eve.status_of(*request), 403)
    for request in ("/v1/names", {"node": "a" * 32, "name": "pond"}), ("/v1/sql", {"sql": "DELETE FROM fleet_names"}):
        same(request, eve.status_of(*request), 403)
    ada.ask(*replace)
    tells("replacement", ["ada made"])
    ada.ask(*undo)
    tells("replacement", ["ada made", "ada undone"])

    for flood in range(12):
        eve.ask("/v1/sql", {"sql": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)"
                            f" REPLACE INTO fleet_labels(node, label, attached) SELECT 'a', i, {flood} FROM n"})
    gate.kill()
    gate.start()
    rig.eventually(ada.ask, "/v1/sql", {"sql": "DELETE FROM fleet_settings"})
    tells("setting", settings + ["ada removed"])
    same("accounts", len(gate.records("/v1/timeline?kind=user")), 3)
    eve.ask("/v1/rules/late", {"condition": f"f.t > 1{' ' * 496}for 20h", "scope": "fleet"}, "PUT")
    rig.eventually(lambda: expect(gate.records("/v1/timeline?kind=rule&text=20h"), "the end is cut"))
