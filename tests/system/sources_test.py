"""With default settings, each source has its own series, and each reading the right time."""
# check: short
import http.server
import json
import socket
import threading
import time

from tests.support.rig import Client, Node, same

CHICAGO = "CST6CDT,M3.2.0,M11.1.0"


def serve(rig, answer, host="127.0.0.1"):
    """Returns the URL of a sensor that answers with this JSON."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

    server = rig.enter_context(http.server.ThreadingHTTPServer((host, 0), Handler))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    rig.callback(server.shutdown)
    return f"http://{host}:{server.server_port}/"


def poller(url, keys="type = 'http_poller'"):
    return f"[[input]]\nurl = '{url}'\n{keys}\n"


def await_rows(rig, node, query, rows):
    rig.eventually(lambda: same(query, node.sql(query), rows))


def test_meters_keep_their_series_through_new_addresses_and_neighbours(rig):
    def plug(host, watts):
        return poller(serve(rig, {"switch:0": {"apower": watts}}, host), "preset = 'shelly_http'")

    node = Node(rig, "gateway", "home", poller(serve(rig, {"power": 3000})) + plug("127.0.0.2", 5)).start()
    await_rows(rig, node, "SELECT count(*) FROM latest('*', 'power')", [[2]])
    node.stop()
    node.configure(poller(serve(rig, {"power": 100}), "type = 'http_poller'\nid = 'garage'")
                   + poller(serve(rig, {"power": 3001})) + plug("127.0.0.3", 6))
    node.start()
    await_rows(rig, node, "SELECT source, power FROM http_poller('latest') ORDER BY power",
               [["garage", 100], [None, 3001]])
    await_rows(rig, node, "SELECT sensor, power FROM shelly('latest')", [["127.0.0.2", 6]])


def test_senders_and_files_share_a_series_only_if_asked(rig):
    port, joined, udp = rig.free_port(), rig.free_port(), rig.free_port()
    for name, value in ("freezer", -18), ("kitchen", 22):
        (rig.folder / f"{name}.csv").write_text(f"time,t\n1700000000,{value}\n1700000060,{value}\n")
    node = Node(rig, "gateway", "home", f"""input = [
        {{type = 'http', listen = '127.0.0.1:{port}'}},
        {{type = 'http', listen = '127.0.0.1:{joined}', stream = 'joined', join_sources = true}},
        {{type = 'socket', listen = 'udp://127.0.0.1:{udp}'}},
        {{type = 'csv', file = '{rig.folder}/*.csv', time = 'time'}}]""").start()
    rig.await_port(port)
    rig.await_port(joined)
    for source, value in ("127.0.0.2", -18), ("127.0.0.3", 22):
        for each in port, joined:
            assert Client(each, source=source).status_of("/", {"t": value}) == 200
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.bind((source, 0))
            sender.sendto(b'{"t": %d}' % value, ("127.0.0.1", udp))
    for stream in "http", "socket":
        await_rows(rig, node, f"SELECT sender, t FROM {stream} ORDER BY t", [[None, -18], ["127.0.0.3", 22]])
    await_rows(rig, node, "SELECT t FROM joined('latest')", [[22]])
    await_rows(rig, node, "SELECT DISTINCT file, t FROM csv ORDER BY t", [[None, -18], ["kitchen", 22]])
    node.stop()
    node.start()
    rig.await_port(port)
    assert Client(port, source="127.0.0.3").status_of("/", {"t": 23}) == 200
    await_rows(rig, node, "SELECT t FROM http('latest') ORDER BY t", [[-18], [23]])
    for path, value in ("/cellar", 11), ("/cellar/?try=2", 12):
        assert Client(port, source="127.0.0.3").status_of(path, {"t": value}) == 200
    await_rows(rig, node, "SELECT t FROM http WHERE sender = 'cellar' ORDER BY t", [[11], [12]])


def test_outside_utc_the_status_asks_for_the_zone(rig):
    port, local = rig.free_port(), "2026-06-01 12:00"
    (rig.folder / "log.csv").write_text(f"time,t\n{local},1\n")
    prices = serve(rig, [{"time": local, "price": 1}, {"time": "2026-06-01 13:00", "price": 2}])
    node = Node(rig, "gateway", "home", f"""input = [
        {{type = 'http', listen = '127.0.0.1:{port}', time = 'time'}},
        {{type = 'http_poller', url = '{prices}', time = 'time'}},
        {{type = 'csv', file = 'log.csv', time = 'time', follow = true}}]""").start(TZ=CHICAGO)
    rig.await_port(port)
    began = time.time()
    assert Client(port).status_of("/", {"time": local, "t": 1}) == 200
    node.ask("/v1/readings?stream=api", {"time": local, "t": 1})
    node.ask("/v1/readings?stream=api", {"timestamp": "2026-06-01T07:00:00-05:00", "t": 2})
    await_rows(rig, node, "SELECT time / 1000000 FROM api", [[1780315200]] * 2)
    await_rows(rig, node, f"SELECT time / 1000000 >= {int(began)} FROM http", [[1]])

    def asking():
        causes = [each["cause"] for each in node.ask("/v1/status")["problems"]]
        return sorted(each.split()[2] for each in causes if "`timezone`" in each)
    rig.eventually(lambda: same("inputs that ask", asking(), ["csv", "http", "http_poller"]))
    assert node.sql("SELECT DISTINCT stream FROM latest('*') ORDER BY 1") == [["api"], ["http"]]
