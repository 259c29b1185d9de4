"""Shows the effect of the settings that no test of a feature covers."""
# check: medium targets=shipped,test-gpio-chip packages=openssl
import base64
import contextlib
import json
import os
import socket
import socketserver
import ssl
import subprocess
import termios
import threading

from tests.support.rig import BIN, TIMEOUT_SECONDS, Client, Node, expect, same
from tests.system.settings.helpers import await_rows, await_text, errors_of, start_broker

SAMPLES_TRACK = 1


def samples_log(node):
    return next(log for log in node.knows(node)["logs"] if log["track"] == SAMPLES_TRACK)


def test_keys_without_effect_are_refused(rig):
    rig.dunlin("fleet", "init", "any")
    pem = "'fleet/broker/fleet.crt'"
    hook = "[[channel]]\nname = 'a'\ntype = 'webhook'\nurl = 'http://localhost'\n"
    for role, valid, needless in [
        ("agent", "[broker]\n", f"ca_file = {pem}"),
        ("agent", "[broker]\nurl = ['mqtt://localhost', 'mqtt://[::1]']\n", f"ca_file = {pem}"),
        ("agent", "[http]\n", "allow_loopback = true"),
        ("agent", "[http]\n", "trusted_proxies = ['10.0.0.1']"),
        ("agent", "[http]\n", "hosts = ['a']"),
        ("agent", "[http]\n", "anonymous_writes = true"),
        ("agent", "", "[[track]]\nname = 'sample'"),
        ("agent", "", "[[stream]]\nname = 'door*'"),
        ("agent", "[[input]]\ntype = 'model'\n", "start = '2026-06-01'"),
        ("agent", "[[input]]\ntype = 'csv'\nfile = 'a'\nfollow = true\n", "interval = '1s'"),
        ("gateway", "[[track]]\nname = 'samples'\n", "urgent = true"),
        ("gateway", "[[stream]]\nname = 'a*'\n[[track]]\nname = 'samples'\nmax_age = '1d'\n",
         "max_bytes = '1MB'"),
        ("gateway", hook, f"ca_file = {pem}"),
        ("gateway", hook, f"cert_file = {pem}"),
        ("gateway", hook, f"key_file = {pem}"),
        ("gateway", hook, f"password_file = {pem}"),
        ("gateway", f"{hook}token_file = {pem}\n", "username = 'a'"),
        ("gateway", "[[sink]]\nname = 'a'\ntype = 'postgresql'\nurl = 'postgresql://a/b'\n"
         "plain = true\n", f"ca_file = {pem}"),
    ]:
        valid = "node.data_dir = 'data'\n" + valid
        same(valid, errors_of(rig, role, valid), "")
        expect("has no effect" in errors_of(rig, role, valid + needless), valid + needless)


def test_a_channel_needs_the_right_to_manage(rig):
    rig.dunlin("fleet", "init", "any")
    for name, rights in [("plain", []), ("managing", ["--manage"])]:
        rig.dunlin("device", "add", name, "--gateway", *rights)
        errors = errors_of(rig, "gateway", f"""
            node = {{data_dir = "data", bundle = "{name}.bundle"}}
            channel = [{{name = "a", type = "webhook", url = "http://localhost"}}]""")
        expect(not errors if rights else "may manage" in errors, f"{name}: {errors}")


def test_the_broker_sees_the_options_of_each_connection(rig):
    url = start_broker(rig)
    Node(rig, "agent", "pond", f"""
        node.fleet = "valley"
        broker = {{url = "{url}", protocol = 4, keep_alive = "77s", qos = 0}}
        [[input]]
        type = "mqtt"
        url = "{url}"
        topics = ["a"]
        client_id = "ear"
        protocol = 4
        persistent_session = false""").start()
    await_text(rig, "broker.log", "(p2, c1, k77)", " as ear (p2, c1",
               "q0, r1, m0, 'dunlin/v1/valley/default/hello/")


def tls_server(rig):
    """Demands the certificate `own.crt`. Returns its port, and what each client says first."""
    tls, said = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations(rig.folder / "own.crt")
    tls.load_cert_chain(rig.folder / "own.crt", rig.folder / "own.key")

    def listen(client, *_):
        with contextlib.suppress(OSError), tls.wrap_socket(client, server_side=True) as secured:
            said.append(first := secured.recv(1 << 16))
            # An MQTT client waits for this refusal.
            secured.sendall(b"\x20\x02\0\x05" if b"MQTT\x04" in first else b"\x20\x03\0\x87\0")

    server = rig.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), listen))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    rig.callback(server.shutdown)
    return server.server_address[1], said


def test_each_client_signs_in(rig):
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
                   " -subj /CN=a -addext subjectAltName=IP:127.0.0.1 -out own.crt"
                   " -keyout own.key".split(), cwd=rig.folder, check=True, capture_output=True)
    port, said = tls_server(rig)
    (rig.folder / "url").write_text(f"https://127.0.0.1:{port}")
    tls, wanted = "ca_file = 'own.crt', cert_file = 'own.crt', key_file = 'own.key'", []

    def login(way):
        """Returns the keys of a new login, and notes what the server must hear."""
        secret = f"secret{len(wanted):02}"
        (rig.folder / secret).write_text(secret)
        wanted.append({"mqtt": f"ada\0\x08{secret}".encode(), "bearer": f"Bearer {secret}".encode(),
                       "basic": base64.b64encode(f"ada:{secret}".encode())}[way])
        url = f"url = 'mqtts://127.0.0.1:{port}'" if way == "mqtt" else "url_file = 'url'"
        key = "token_file" if way == "bearer" else "username = 'ada', password_file"
        return f"{tls}, {url}, {key} = '{secret}'"

    Node(rig, "agent", "pond", f"broker = {{{login('mqtt')}}}").start()
    prometheus = f"type = 'prometheus', url = '{rig.receiver()[0]}'"
    gate = Node(rig, "gateway", "gate", f"""
        input = [{{type = 'mqtt', topics = ['a'], {login('mqtt')}}}]
        consensus = {{{login('bearer')}}}
        channel = [{{name = 'a', type = 'mqtt', group_wait = 0, protocol = 4, {login('mqtt')}}},
                   {{name = 'b', type = 'webhook', group_wait = 0, {login('basic')}}}]
        sink = [{{name = 'a', type = 'home_assistant', {login('mqtt')}}},
                {{name = 'b', type = 'clickhouse', {login('basic')}}},
                {{name = 'c', type = 'prometheus', {login('bearer')}}},
                {{name = 'd', {prometheus}, query = {{{login('basic')}}}}},
                {{name = 'e', {prometheus}, query = {{{login('bearer')}}}}}]""").start()
    gate.ask("/v1/rules/warm", {"condition": "air.t > 0", "scope": "fleet", "notify": "a,b"}, "PUT")
    gate.write("air t=1")
    wanted.append(b"MQTT\x04")
    rig.eventually(lambda: same(
        "unheard", [each for each in wanted if each not in b"".join(said)], []))


def test_only_plain_allows_unencrypted_servers(rig):
    sink = "[[sink]]\nname = 'a'\ntype = 'prometheus'\n"
    for section in ["[consensus]", "[[channel]]\nname = 'a'\ntype = 'webhook'", sink,
                    sink + "url = 'https://a.test'\n[sink.query]"]:
        text = f"node.data_dir = 'data'\n{section}\nurl = 'http://a.test'\n"
        expect("is not encrypted" in errors_of(rig, "gateway", text), section)
        same(section, errors_of(rig, "gateway", text + "plain = true"), "")


def test_home_assistant_gets_its_topics(rig):
    Node(rig, "gateway", "gate", f"""
        [[sink]]
        name = "home"
        type = "home_assistant"
        url = "{start_broker(rig)}"
        protocol = 4
        interval = "10ms"
        discovery_prefix = "found"
        topic = "values" """).start().write("air t=1")
    await_text(rig, "broker.log", "(p2, ", "'found/", "'values/")


def test_only_the_stream_of_an_urgent_track_leaves_at_once(rig):
    broker = f'broker.url = "{start_broker(rig)}"\n'
    gate = Node(rig, "gateway", "gate", broker).start()
    pond = Node(rig, "agent", "pond", broker + """
        link.send_interval = "1d"
        stream = [{name = "door", track = "alarms"}]
        track = [{name = "alarms", urgent = true}, {name = "samples"}]""").start()
    for count in (1, 2, 3):
        pond.write("door open=1")
        await_rows(gate, "SELECT count(*) FROM door", [[count]])
    pond.write("air t=1")
    same("entries of the default track", samples_log(pond)["head"], 1)


def test_a_mirror_follows_one_track(rig):
    broker = f'broker.url = "{start_broker(rig)}"\n'
    gate = Node(rig, "gateway", "gate", broker).start()
    pond = Node(rig, "agent", "pond", broker + """
        stream = [{name = "door", track = "alarms"}]
        track = [{name = "alarms"}]""").start()
    pond.write("air t=1")
    await_rows(gate, "SELECT t FROM air", [[1]])
    mirror = Node(rig, "agent", "mirror", broker + 'follow = [{node = "pond", track = "alarms"}]')
    pond.write("door open=1")
    await_rows(mirror.start(), "SELECT stream FROM samples", [["door"]])


def test_a_full_track_follows_its_own_policy(rig):
    pond = Node(rig, "agent", "pond", f"""
        broker.url = "mqtt://127.0.0.1:{rig.free_port()}"
        track = [{{name = "samples", max_bytes = "4KiB", overflow = "refuse_new"}}]""").start()
    rig.eventually(lambda: same("status", pond.status_of(
        "/v1/readings", f'air note="{os.urandom(1500).hex()}"'), 507))


def test_a_later_track_replaces_single_keys(rig):
    pond = Node(rig, "agent", "pond", f"""
        broker.url = "mqtt://127.0.0.1:{rig.free_port()}"
        track = [{{name = "samples", flush_interval = "1d"}},
                 {{name = "samples", flush_readings = 4}}]
        input = [{{type = "model", speed = 0, readings = 12}}]""").start()
    rig.eventually(lambda: same("entries", samples_log(pond)["head"], 3))


def test_a_pattern_chooses_the_retention_on_a_gateway(rig):
    gate = Node(rig, "gateway", "gate", """
        track = [{name = "samples", max_age = "1s"}, {name = "forever"}]
        stream = [{name = "energy*", track = "forever"}]""")
    gate.start(DUNLIN_TEST_PACK_FILE="pack")
    gate.write("energy_hall v=1 1700000000000000\nair v=1 1700000000000000")

    def expired():
        (rig.folder / "pack").touch()
        same("streams", gate.sql("SELECT stream FROM samples"), [["energy_hall"]])
    rig.eventually(expired)


def test_only_the_acks_of_the_archive_count(rig):
    broker = f'broker.url = "{start_broker(rig)}"\n'
    gate = Node(rig, "gateway", "gate", broker).start()
    archives = {"other": f"gateways = ['{'a' * 32}']", "two": "acks = 2",
                "named": f"gateways = ['{gate.id}']"}
    agents = [Node(rig, "agent", name, f"{broker}archive.{keys}").start()
              for name, keys in archives.items()]
    for count, agent in enumerate(agents, 1):
        agent.write("air t=1")
        await_rows(gate, "SELECT count(*) FROM air", [[count]])
    rig.eventually(lambda: same("unacknowledged entries", [
        samples_log(agent)["unacked_entries"] for agent in agents], [1, 1, 0]))


def test_the_table_quota_bounds_a_device(rig):
    rig.dunlin("fleet", "init", "any", "--port", rig.free_port())
    for quota, fits in [("64KiB", False), ("1MiB", True)]:
        rig.dunlin("device", "add", quota)
        pond = Node(rig, "agent", quota,
                    f'node.bundle = "{quota}.bundle"\nstorage.table_quota = "{quota}"\n[tables]')
        pond.start().sql("INSERT INTO kv VALUES('first', 1)")
        rows = [f"INSERT INTO kv VALUES('{key}', randomblob(10000))" for key in range(10)]
        same(quota, all(pond.status_of("/v1/sql", {"sql": row}) == 200 for row in rows), fits)


def token_of(gate, name):
    secret = gate.dunlin("token", "add", name, "--write")
    return Client(gate.port, {"Authorization": f"Token {secret}"})


def random_note():
    """Returns a line with 4 kB of text."""
    return f'notes text="{base64.b64encode(os.urandom(3000)).decode()}"\n'


def await_over_quota(gate, text):
    gate.rig.eventually(lambda: expect(text in str(gate.problems("over_quota")), f"no {text!r}"))


def test_a_token_is_warned_and_then_refused(rig):
    gate = Node(rig, "gateway", "gate", "quota.bytes_per_day = '10kB'").start()
    garden, house = token_of(gate, "garden"), token_of(gate, "house")
    gate.write("".join(random_note() for _ in range(50)))  # the administrator has no quota
    for _ in range(30):
        garden.write(random_note())
    await_over_quota(gate, "garden has used 85 %")
    same("statuses", [garden.status_of("/v1/readings", random_note()) for _ in range(6)],
         5 * [200] + [507])
    await_over_quota(gate, "garden has used 100 %")
    gate.kill()
    await_over_quota(gate.start(), "garden has used 100 %")
    same("after a crash", garden.status_of("/v1/readings", random_note()), 507)
    house.write(random_note())
    await_rows(gate, "SELECT count(*) FROM notes", [[86]])
    gate.dunlin("token", "revoke", "garden")
    rig.eventually(lambda: same("problems", gate.problems("over_quota"), []))


def test_a_device_over_its_quota_keeps_its_readings(rig):
    broker = f"broker.url = '{start_broker(rig)}'\n"
    gate = Node(rig, "gateway", "gate", broker).start(DUNLIN_QUOTA__BYTES_PER_DAY="2kB")
    pond, spare = Node(rig, "agent", "pond", broker), Node(rig, "gateway", "spare", broker)
    for node in pond, spare:
        node.start().write("".join(random_note() for _ in range(10)))
    await_rows(gate, "SELECT count(*) FROM notes", [[20]])
    await_over_quota(gate, "pond")
    for node in pond, spare:
        node.write(random_note())
    await_rows(spare, "SELECT count(*) FROM notes", [[22]])
    await_rows(gate, "SELECT count(*) FROM notes GROUP BY device ORDER BY device", [[10], [11]])
    rig.eventually(lambda: expect(any(log["missing_entries"] for log in gate.knows(pond)["logs"]),
                                  "the gateway does not know that it lacks readings"))
    spare.kill()
    gate.kill()
    await_rows(gate.start(), "SELECT count(*) FROM notes", [[22]])
    same("problems", gate.problems("over_quota"), [])
    expect(gate.ask("/v1/status")["storage"]["quota_bytes_per_day"] >= 50e6, "a low default")


def test_repeated_texts_take_little_quota(rig):
    gate = Node(rig, "gateway", "gate", "quota = {bytes_per_day = '10kB', series = 90}\n"
                "storage.max_bytes = '1GiB'").start()  # so compaction needs no idle processor
    house = token_of(gate, "house")
    for n in range(30):
        house.write("".join(f'W,entity_id=plug_{plug} value={n},name="{plug:0200}"\n'
                            for plug in range(100)))
    await_over_quota(gate, "quota of 90 series")
    same("problems", len(gate.problems("over_quota")), 1)
    await_rows(gate, "SELECT count(*) FROM W", [[3000]])


def test_http_admits_the_configured_clients(rig):
    for name, keys, statuses in [
            ("usual", "", [401, 401, 401, 401]),
            ("local", "http.allow_loopback = true", [421, 401, 204, 403]),
            ("open", "http.hosts = ['a.test']\nhttp.anonymous_writes = true",
             [200, 401, 204, 200])]:
        gate = Node(rig, "gateway", name, keys).start()
        gate.dunlin("token", "add", "any", "--read")
        client = Client(gate.port)
        same(name, [client.status_of("/v1/status", headers={"Host": "a.test"}),
                    client.status_of("/v1/status", headers={"X-Forwarded-For": "192.0.2.1"}),
                    client.status_of("/write?db=home", "air t=1"),
                    client.status_of("/v1/sql", {"sql": "DELETE FROM kv"})], statuses)


def test_trusted_proxies_name_their_clients(rig):
    gate = Node(rig, "gateway", "gate",
                "http.allow_loopback = true\nhttp.trusted_proxies = ['127.0.0.2']").start()
    gate.dunlin("token", "add", "cellar", "--write", "--from", "192.0.2.1")
    gate.dunlin("token", "add", "any", "--write", "--from", "127.0.0.2")
    for source, hops, status in [("127.0.0.2", "192.0.2.1", 204), ("127.0.0.2", "192.0.2.1, 192.0.2.2", 401),
                                 ("127.0.0.2", "127.0.0.1", 401), ("127.0.0.2", None, 401),
                                 ("127.0.0.3", "192.0.2.1", 401), ("127.0.0.3", None, 204)]:
        client = Client(gate.port, {"X-Forwarded-For": hops} if hops else {}, source)
        same((source, hops), client.status_of("/write?db=home", "air t=1"), status)
    expect("192.0.2.2" in str(gate.problems("writes_refused")), "the status lacks the client")


def test_metrics_show_the_named_readings(rig):
    gate = Node(rig, "gateway", "gate", "http.readings = ['air.shown']").start()
    gate.write("air shown=1,hidden=2")

    def shown():
        with gate.open("/metrics") as response:
            page = response.read()
        same("fields", [b'"shown"' in page, b'"hidden"' in page], [True, False])
    rig.eventually(shown)


def test_the_log_has_its_level_and_format(rig):
    for level in ("info", "error"):
        Node(rig, "gateway", level, f"log = {{level = '{level}', format = 'json'}}").start()
    await_text(rig, "info.log", '"level":"info"')
    expect('"info"' not in (rig.folder / "error.log").read_text(), "the level has no effect")


def test_only_the_newest_backups_stay(rig):
    def await_backups(old):
        def check():
            found = sorted((rig.folder / "saved").glob("dunlin-*[0-9]"))
            expect(len(found) == len(old) + 1 and found[:-1] == old, found)
            return found[-1]
        return rig.eventually(check)

    gate, old = Node(rig, "gateway", "gate", "backup = {folder = 'saved', keep = 2}"), []
    for date in ("2020-01-01", "2020-01-02", "2020-01-03"):
        gate.start()
        newest = await_backups(old)
        gate.kill()
        old = [newest.rename(str(newest)[:-len(date)] + date)]


def test_prometheus_gets_at_most_series_max(rig):
    url, _ = rig.receiver()
    gate = Node(rig, "gateway", "gate",
                f"sink = [{{name = 'a', type = 'prometheus', url = '{url}', series_max = 1}}]")
    gate.start().write("air,room=a t=1\nair,room=b t=1")
    await_text(rig, "gate.log", "series_max")


def test_clickhouse_is_asked_about_its_database(rig):
    url, bodies = rig.receiver(b"1700000000\t100\n")  # its time and uptime
    Node(rig, "gateway", "gate",
         f"sink = [{{name = 'a', type = 'clickhouse', url = '{url}', database = 'ours'}}]").start()
    rig.eventually(lambda: expect(b"ours" in b"".join(bodies), bodies))


def test_etcd_is_asked_below_the_prefix(rig):
    url, bodies = rig.receiver()
    Node(rig, "gateway", "gate", f"consensus = {{url = '{url}', prefix = 'ours/'}}").start()
    rig.eventually(lambda: expect(base64.b64encode(b"ours/head") in b"".join(bodies), bodies))


def test_postgresql_with_a_ca_file_needs_tls_on_this_machine(rig):
    server = rig.enter_context(socket.create_server(("127.0.0.1", 0)))
    server.settimeout(TIMEOUT_SECONDS)
    url = f"postgresql://a@127.0.0.1:{server.getsockname()[1]}/b?gssencmode=disable"
    Node(rig, "gateway", "gate",
         f"sink = [{{name = 'a', type = 'postgresql', url = '{url}', ca_file = 'ca'}}]").start()
    with server.accept()[0] as connection:
        connection.recv(8)
        connection.sendall(b"N")  # declines TLS
        same("the unencrypted login", connection.recv(100), b"")


def start_inputs(rig, *inputs):
    """Starts a gateway with inputs, each given as the keys of an inline table."""
    return Node(rig, "gateway", "gate", "track = [{name = 'samples', flush_interval = '10ms'}]\n"
                f"input = [{', '.join('{%s}' % each for each in inputs)}]").start()


def test_an_input_drops_rows_and_reads_decimal_commas(rig):
    (rig.folder / "air").write_text("t;unit\n9;junk\n1.250;a\n")
    gate = start_inputs(
        rig, "type = 'csv', file = 'air', decimal = ',', drop_where = 'unit = junk'")
    await_rows(gate, "SELECT t FROM csv", [[1250]])


def test_line_protocol_has_its_precision_and_decimals(rig):
    (rig.folder / "air").write_text("air t=1.5 1700000000\n")
    gate = start_inputs(rig, "type = 'file', file = 'air', format = 'line_protocol', "
                             "precision = 'ms', decimals = 3")
    await_rows(gate, "SELECT time FROM air", [[1700000000_000]])
    expect("decimal(3)" in gate.dunlin("stream", "list"), gate.dunlin("stream", "list"))


def test_numbers_are_cleaned(rig):
    steps = "missing = 5, scale = 10, offset = 1, min = 15, max = 80, deadband = 15"
    for name in ("every", "one"):
        (rig.folder / name).write_text("t\n1\n2\n3\n5\n9\n7\n")
    gate = start_inputs(rig, f"type = 'csv', file = 'every', stream = 'every', {steps}",
                        f"type = 'csv', file = 'one', stream = 'one', clean.t = {{{steps}}}")
    for name in ("every", "one"):
        await_rows(gate, f"SELECT t FROM {name} WHERE t NOT NULL ORDER BY t", [[21], [71]])


def test_thermal_can_leave_out_hwmon(rig):
    for folder, files in [("thermal/thermal_zone0", {"type": "cpu", "temp": "40000"}),
                          ("hwmon/hwmon0", {"name": "disk", "temp1_input": "30000"})]:
        (rig.folder / "class" / folder).mkdir(parents=True)
        for name, text in files.items():
            (rig.folder / "class" / folder / name).write_text(text)
    gate = start_inputs(rig, "type = 'thermal', sys = '.', stream = 'both'",
                        "type = 'thermal', sys = '.', stream = 'zones', hwmon = false")
    await_rows(gate, "SELECT stream, min(value) FROM samples GROUP BY 1",
               [["both", 30], ["zones", 40]])


def test_a_serial_port_gets_its_speed_and_mode(rig):
    ours, theirs = (rig.enter_context(open(end, "rb")) for end in os.openpty())
    start_inputs(rig, f"type = 'serial', port = '{os.ttyname(theirs.fileno())}', baud = 1200, "
                      "mode = '8N2'")

    def is_set():
        _, _, flags, _, _, speed, _ = termios.tcgetattr(ours)
        same("the port", [speed, flags & termios.CSTOPB], [termios.B1200, termios.CSTOPB])
    rig.eventually(is_set)


def test_the_kernel_gets_the_options_of_a_gpio_line(rig):
    (rig.folder / "chip").touch()
    gate = Node(rig, "gateway", "gate", """
        track = [{name = "samples", flush_interval = "10ms"}]
        [[input]]
        type = "gpio"
        chip = "chip"
        edge = "falling"
        bias = "pull_up"
        debounce = "5ms"
        rates = true
        interval = "50ms"
        lines.rain = "17" """).start(LD_PRELOAD=str(BIN / "test-gpio-chip.so"))
    is_input, falling, pull_up = 1 << 2, 1 << 5, 1 << 8  # from linux/gpio.h
    await_text(rig, "chip", f"17 input flags={is_input | falling | pull_up:#x} debounce=5000")
    await_rows(gate, "SELECT max(rain), max(rain_rate) FROM gpio", [[0, 0]])


def test_weather_stations_send_their_forms(rig):
    def send(request, sender="127.0.0.1"):
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS, (sender, 0)) as link:
            link.sendall(request.encode())
            return int(link.makefile().read().split()[1])

    def post(body, headers=""):
        return f"POST /in/ HTTP/1.1\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}"

    for role in "gateway", "agent":
        port = rig.free_port()
        node = Node(rig, role, role, f"""
            track = [{{name = "samples", flush_interval = "10ms"}}]
            [[input]]
            type = "http"
            listen = "127.0.0.1:{port}"
            path = "/in"
            allow = "127.0.0.1"
            format = "form" """).start()
        first = post("PASSKEY=hunter2&dateutc=2026-03-02+08%3A00%3A00&tempf=1.0")
        rig.eventually(send, first)
        same("a stranger", send(post("tempf=9"), "127.0.0.2"), 403)
        for status, request in [
            (200, first),  # a repetition does not count twice
            (200, "GET /in?PASSWORD=hunter2&dateutc=2026-3-2 8:0:1&tempf=2 HTTP/1.0\n\n"),
            (200, "GET in&dateutc=now&tempf=3&note=5%&& HTTP/1.1 \r\nno header\r\n\r\n"),
            (200, "GET http://pi/in/PASSKEY=hunter2&tempf=4 HTTP/1.1\r\n\r\n"),
            (404, "GET /hunter2?tempf=9 HTTP/1.1\r\n\r\n"),
            (403, "GET /in?tempf=9 HTTP/1.1\r\nAccept-Language: en\r\nAccept-Encoding: gzip\r\n\r\n"),
            (403, post("tempf=9", "Origin: null\r\n")),
            (403, post("tempf=9", "X-Forwarded-For: 127.0.0.1\r\n")),
            (400, post('{"PASSKEY": "hunter2=", "tempf": 9}')),
            (413, post("tempf=9&" * 3000)),
        ]:
            same(request[:80], send(request), status)
        await_rows(node, "SELECT tempf, min(time / 1000000 - 1772438400, 2) FROM http ORDER BY 1",
                   [[1, 0], [2, 1], [3, 2], [4, 2]])
        same("fields", node.sql("SELECT DISTINCT field FROM samples ORDER BY 1"), [["note"], ["tempf"]])
        await_text(rig, f"{role}.log", "`allow` lacks")
        expect("hunter2" not in (rig.folder / f"{role}.log").read_text(), "the log has a secret")


def test_a_setting_from_the_desk_changes_the_running_device(rig):
    broker = f'broker.url = "{start_broker(rig)}"\n'
    gate = Node(rig, "gateway", "gate", broker).start()
    pond = Node(rig, "agent", "pond", broker + 'track = [{name = "samples"}, {name = "samples"}]')
    rig.eventually(gate.knows, pond.start())
    gate.dunlin("setting", "set", "--fleet", "broker.keep_alive=88s", "log.format=json",
                "link.budget=900GB/month", "stream.door.track=alarms", "track.alarms.urgent=true",
                "track.samples.flush_readings=4", "input.a.type=model", "input.a.readings=1")
    await_text(rig, "broker.log", "k88")
    await_text(rig, "pond.log", '"state":"applied"')
    same("budget", pond.knows(pond)["link"]["budget_bytes"], 900 * 10**9)
    pond.write("door open=1\n" + "\n".join(f"air t={n}" for n in range(12)))
    expect(samples_log(pond)["head"] >= 3, json.dumps(pond.knows(pond)))
    await_rows(gate, "SELECT open FROM door", [[1]])
    await_rows(pond, "SELECT count(*) FROM greenhouse_model", [[1]])
