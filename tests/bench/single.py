"""The part `single` of influxdb.py: many clients write one point at a time."""
import selectors
import socket
import time

from tests.bench.figures import compare
from tests.bench.servers import Server


def single_writes(server, duration, clients=16):
    """Returns the writes a second. One thread plays all clients, so that it takes little time."""
    sent = 0

    def send(link, client):
        nonlocal sent
        sent += 1
        line = f"climate,room=r{client} t={sent % 300 / 10} {1_700_000_000 + sent}"
        link.sendall("POST /write?db=home&precision=s HTTP/1.1\r\nHost: localhost\r\n"
                     f"Content-Length: {len(line)}\r\n\r\n{line}".encode())

    with selectors.DefaultSelector() as waiting:
        end = time.monotonic() + duration
        for client in range(clients):
            link = socket.create_connection(("127.0.0.1", server.port))
            waiting.register(link, selectors.EVENT_READ, client)
            send(link, client)
        while waiting.get_map():
            for key, _ in waiting.select():
                answer = key.fileobj.recv(4096)
                assert answer.startswith(b"HTTP/1.1 204") and answer.endswith(b"\r\n\r\n"), answer
                if time.monotonic() < end:
                    send(key.fileobj, key.data)
                else:
                    waiting.unregister(key.fileobj).fileobj.close()
    assert server.query("SELECT count(t) FROM climate")[0]["values"][0][1] == sent
    return round(sent / duration)


def single(options):
    rates = {}
    for name in "dunlin", "influxdb":
        with Server(name, options.programs) as server:
            rates[name] = single_writes(server, options.seconds)
    compare("single_writes", rates, "1/s", "influxdb", at_least=1)
