"""A writer that speaks InfluxDB's protocols loses nothing, or the status says why."""
# check: medium
import contextlib
import gzip
import http.client
import json
import signal
import socket
import ssl
import time

from tests.support.rig import TIMEOUT_SECONDS, Client, Node, expect, same

JUNE = 1_780_272_000  # 2026-06-01T00:00:00Z
V3 = "/api/v3/write_lp?db=home"


def post(port, path, body, headers=None, tls=None, method="POST"):
    """Returns the response, with its body in `text`."""
    options = {"timeout": TIMEOUT_SECONDS}
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=tls, **options) if tls else
                            http.client.HTTPConnection("127.0.0.1", port, **options)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        response.text = response.read().decode()
        return response


def telegraf_of(gate):
    token = gate.dunlin("token", "add", "telegraf", "--write").split()[-1]
    return {"Authorization": f"Bearer {token}", "User-Agent": "Telegraf"}


def refusals(node):
    return [f"{each['cause']} {each['advice']}" for each in node.problems("writes_refused")]


def test_a_gateway_that_stands_still_loses_no_point(rig, start_node):
    gate = start_node("gateway", "gate")
    headers, writers, points = telegraf_of(gate), 150, 20
    paths = ["/write?db=home", "/api/v2/write?bucket=home", V3]
    connections = [http.client.HTTPConnection("127.0.0.1", gate.port, TIMEOUT_SECONDS) for _ in range(writers)]

    def send(writer, batch):
        lines = "".join(f"cpu,host=h{writer} n={n}i {JUNE + n}000000000\n"
                        for n in range(batch * points, (batch + 1) * points))
        connections[writer].request("POST", paths[writer % 3], lines.encode(), headers)

    def finish(writer, batch):
        """Like Telegraf, drops a batch after a 4xx, and repeats it after any other failure."""
        for _ in range(10):
            with contextlib.suppress(OSError, http.client.HTTPException):
                response = connections[writer].getresponse()
                response.read()
                if response.status < 500:
                    return response.status
                same("the refusal", (response.status, response.getheader("Retry-After")), (503, "5"))
            connections[writer].close()
            send(writer, batch)

    for writer in range(writers):
        rig.callback(connections[writer].close)
        send(writer, 0)
        same("the first batch", finish(writer, 0), 204)
    gate.process.send_signal(signal.SIGSTOP)
    for writer in range(writers):
        send(writer, 1)
    gate.process.send_signal(signal.SIGCONT)
    same("the last answers", {finish(writer, 1) for writer in range(writers)}, {204})
    same("points", gate.sql("SELECT count(*), count(DISTINCT host || ' ' || n) FROM cpu"),
         [[2 * writers * points] * 2])
    same("refused writers", refusals(gate), [])


def test_version_3_takes_line_protocol(rig):
    for role in "gateway", "agent":
        node = Node(rig, role, role, "broker.url = 'mqtt://127.0.0.1:1'" if role == "agent" else "").start()
        headers = telegraf_of(node)

        def write(query, lines):
            response = post(node.port, V3 + query, gzip.compress(lines.encode()), headers | {"Content-Encoding": "gzip"})
            return response.status, json.loads(response.text or "{}")
        same("no token", post(node.port, V3, "a v=1").status, 401)
        same("no database", post(node.port, "/api/v3/write_lp", "a v=1", headers).status, 400)
        for n, name in enumerate(["second", "millisecond", "microsecond", "nanosecond"]):
            for query in "", "&precision=auto&no_sync=true", f"&precision={name}&accept_partial=false":
                same(query, write(query, f"a,n={n},q={len(query)} v=1 {JUNE * 1000**n}"), (204, {}))
        same("times", node.sql("SELECT time, _db, count(*) FROM a GROUP BY 1, 2"), [[JUNE * 10**6, "home", 12]])
        same("wrong values", [write(each, "a v=1")[0] for each in ("&precision=day", "&accept_partial=0")], [400, 400])

        good = "".join(f"b v={n} {JUNE + n}\n" for n in range(10_000))  # more than one piece
        status, answer = write("&accept_partial=false", good + "b v")
        same("all or none", (status, answer["error"], answer["data"]["line_number"]),
             (400, "parsing failed for write_lp endpoint", 10_001))
        status, answer = write("", f"b v\nb v=-1 {JUNE - 1}")
        same("a part", (status, answer["error"], [each["line_number"] for each in answer["data"]]),
             (400, "partial write of line protocol occurred", [1]))
        same("stored", node.sql("SELECT v FROM b"), [[-1]])
        expect('this machine ("Telegraf")' in node.problems("lines_refused")[0]["cause"], "the status lacks the writer")
        same("all", (write("&accept_partial=false", good)[0], node.sql("SELECT count(*) FROM b")), (204, [[10_001]]))
        same("too much to hold", write("&accept_partial=false", "#" * (11 << 20))[0], 413)


def test_the_status_names_each_refused_writer(rig):
    https = rig.free_port()
    gate = Node(rig, "gateway", "gate", f"https.listen = '127.0.0.1:{https}'").start()
    headers = telegraf_of(gate)
    secret = headers["Authorization"].split()[1]
    trusting = ssl.create_default_context(cafile=gate.data / "https.crt")
    prometheus = headers | {"Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "0.1.0"}

    def shows(words):
        found = refusals(gate)
        expect(len(found) == 1 and words in found[0] and "from this machine" in found[0], f"{words}: {found}")
        expect(secret not in found[0], "the status shows the token")

    for words, status, port, path, sent, tls in [
        ("doubled slash", 404, gate.port, "//write?db=home", headers, None),
        ('no POST "/influx/write"', 404, gate.port, "/influx/write?db=home", {"User-Agent": "Telegraf"}, None),
        ('no POST "/ingest/..."', 404, gate.port, f"/ingest/{secret}", headers | {"Content-Encoding": "gzip"}, None),
        ("remote write of Prometheus", 404, gate.port, "/api/v1/write", prometheus, None),
        ("remote write of Prometheus", 404, gate.port, "/write?db=home", prometheus, None),
        ("database is required", 400, gate.port, "/write", headers, None),
        ("invalid precision", 400, gate.port, "/v1/readings?precision=day", headers, None),
        ("multipart", 415, gate.port, "/write?db=home", headers | {"Content-Type": "multipart/mixed"}, None),
        ("needs TLS", 400, https, "/write?db=home", headers, None),
        ("has no TLS", None, gate.port, "/write?db=home", headers, trusting),
        ("does not trust", None, https, "/write?db=home", headers, ssl.create_default_context()),
    ]:
        with contextlib.suppress(ssl.SSLError):
            response = post(port, path, "a v=1", sent, tls=tls)
            same(path, (response.status, words in response.text.replace("\\", "")), (status, True))
        rig.eventually(shows, words)
        # A writer whose refusal comes back after a success stays listed, so each case gets a new list.
        same("the cure", (post(https, "/write?db=home", "a v=1", headers, tls=trusting).status, refusals(gate)), (204, []))
        gate.stop()
        gate.start()


def test_strangers_are_no_writers(rig):
    https = rig.free_port()
    gate = Node(rig, "gateway", "gate", f"https.listen = '127.0.0.1:{https}'").start()
    telegraf_of(gate)
    for port in gate.port, https:
        for probe in b"", b"\r\n\r\n", b"SSH-2.0-x\r\n\r\n", b"PING\r\n\r\n", b"GET /write HTTP/1.0\r\n\r\n":
            with socket.create_connection(("127.0.0.1", port)) as scanner, contextlib.suppress(OSError):
                scanner.sendall(probe)
                scanner.shutdown(socket.SHUT_WR)
                scanner.recv(1)
        for method, path in ("GET", "/robots.txt"), ("GET", "//write"), ("POST", "/cgi-bin/luci"), ("POST", "/"):
            expect(post(port, path, None, method=method).status >= 400, path)
    same("after a scan", refusals(gate), [])

    with contextlib.suppress(ssl.SSLError):
        post(https, "/", None, tls=ssl.create_default_context(), method="GET")
    rig.eventually(lambda: same("a browser's warning", [each["severity"] for each in gate.problems("writes_refused")],
                                ["notice"]))
    accepted = ssl.create_default_context(cafile=gate.data / "https.crt")
    post(https, "/", None, {"Sec-Fetch-Site": "none"}, tls=accepted, method="GET")
    same("after the click", refusals(gate), [])


def test_a_wrong_time_zone_shows(start_node):
    gate = start_node("gateway", "gate")
    hour = round(time.time()) + 3600
    post(gate.port, "/write?db=home&precision=s", "".join(f"price eur=1 {hour + n * 3600}\n" for n in range(5)))
    same("after a forecast", gate.problems("times_uncertain"), [])
    post(gate.port, "/write?db=home&precision=s", f"air t=1 {hour}", {"User-Agent": "Berlin"})
    expect("Berlin" in gate.problems("times_uncertain")[0]["cause"], "the status lacks the writer")


def test_a_writer_may_retry_while_its_secret_cannot_be_checked(start_node):
    gate = start_node("gateway", "gate")
    headers = telegraf_of(gate)
    gate.stop()
    (gate.data / "tokens.json").write_text("{")
    gate.start()
    same("a damaged file of tokens", post(gate.port, "/write?db=home", "a v=1", headers).status, 503)
    same("a reader", Client(gate.port, headers).status_of("/v1/status"), 401)
