"""Runs inputs and sinks with default settings, a default mosquitto, and ordinary sizes."""
# check: medium packages=ruby,nats-server,prometheus
import csv
import gzip
import json
import os
import shutil
import socket
import socketserver
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.rig import TIMEOUT_SECONDS, Client, Node, expect, same
from tests.system.settings.helpers import await_rows, await_text, start_broker


def is_quiet(node):
    problems = node.ask("/v1/status")["problems"]
    same("problems", [each["cause"] for each in problems], [])


def connect(rig, address, family=socket.AF_INET):
    link = rig.enter_context(socket.socket(family))
    rig.eventually(lambda: expect(link.connect_ex(address) == 0, f"{address} does not listen"))
    return link


def publish(url, lines):
    subprocess.run(["mosquitto_pub", "-L", url, "-l"], input=lines, text=True, check=True,
                   timeout=TIMEOUT_SECONDS)


def messages(count):
    """Returns lines of JSON from 100 sensors, which count in the field n."""
    return [json.dumps({"room": f"r{n % 100}", "n": n, "t": 21.5}) + "\n" for n in range(count)]


def await_messages(node, stream, count):
    await_rows(node, f"SELECT count(*), sum(n) FROM stream_{stream}", [[count, sum(range(count))]])


def start_programs(rig, **commands):
    inputs = (f"[[input]]\ntype = 'exec'\nstream = '{name}'\ncommand = {json.dumps(command)}\n"
              for name, command in commands.items())
    return Node(rig, "gateway", "pond", "".join(inputs)).start(PYTHONUNBUFFERED="")


def test_a_program_needs_no_flush(rig):
    source = '#include <stdio.h>\n#include <unistd.h>\nint main() { puts("7"); pause(); }'
    subprocess.run("cc -x c - -o sensor".split(), input=source, text=True, cwd=rig.folder, check=True)
    python = "import time; print(7); time.sleep(999)"
    commands = {"c": ["./sensor"],
                "python": ["/usr/bin/python3", "-c", python],
                "perl": ["perl", "-le", "print 7; sleep"],
                "ruby": ["ruby", "-e", "puts 7; sleep"],
                "colours": ["sh", "-c", f"/usr/bin/python3 -c '{python}' | jq -C '{{value: .}}'"],
                "pipeline": ["sh", "-c", "./sensor | grep 7 | cut -c 1 | sed s/x//"],
                "prompt": ["sh", "-c", "read -r password </dev/tty; printf '7\\r\\n'; sleep 999"]}
    node = start_programs(rig, **commands)
    for name in commands:
        await_rows(node, f"SELECT value FROM stream_{name}", [[7]])
    is_quiet(node)


def test_the_status_says_why_a_script_crashes(rig):
    node = start_programs(rig, a=["/usr/bin/python3", "-c", "import adafruit_dht"])
    rig.eventually(lambda: expect("No module named" in str(node.ask("/v1/status")), node.ask("/v1/status")))


def test_a_stop_keeps_the_whole_lines_of_a_program_and_a_crash_ends_it(rig):
    script = "trap 'printf \"2\\n3\"; exit' TERM; echo $$ >pid; echo 1; sleep 999 & wait"
    node = start_programs(rig, a=["sh", "-c", script])
    await_rows(node, "SELECT value FROM a", [[1]])
    rig.running["pond"].terminate()
    rig.running.pop("pond").wait()
    await_rows(node.start(), "SELECT value FROM a ORDER BY time", [[1], [2], [1]])
    node.kill()
    program = Path("/proc", (rig.folder / "pid").read_text().strip(), "exe")
    rig.eventually(lambda: expect(not program.exists(), "the program still runs"))


def test_each_input_of_messages_takes_a_burst(rig):
    url, udp, http = start_broker(rig), rig.free_port(), rig.free_port()
    master, slave = (rig.enter_context(open(fd, "wb")) for fd in os.openpty())
    lines = messages(5000)
    (rig.folder / "lines").write_text("".join(lines))
    (rig.folder / "day.csv").write_text(
        "time,room,n\n" + "".join(f"{1780272000 + n},r{n % 100},{n}\n" for n in range(86400)))
    keys = {"serial": f"type = 'serial'\nport = '{os.ttyname(slave.fileno())}'",
            "exec": "type = 'exec'\ncommand = ['tail', '-n+1', '-f', 'lines']",
            "csv": "type = 'csv'\nfile = 'day.csv'\ntime = 'time'",
            "unix": "type = 'socket'\nsocket = 'in.sock'",
            "udp": f"type = 'socket'\nlisten = 'udp://127.0.0.1:{udp}'",
            "http": f"type = 'http'\nlisten = '127.0.0.1:{http}'",
            "mqtt": f"type = 'mqtt'\nurl = '{url}'\ntopics = ['a']"}
    node = Node(rig, "gateway", "hub", f"broker.url = '{url}'").start()
    Node(rig, "agent", "pond", f"broker.url = '{url}'\n" + "".join(
        f"[[input]]\nstream = '{name}'\ntags = ['room']\n{keys[name]}\n" for name in keys)).start()
    await_messages(node, "csv", 86400)
    await_text(rig, "broker.log", "\ta (QoS 1)")
    publish(f"{url}/a", "".join(lines))
    connect(rig, f"{rig.folder}/in.sock", socket.AF_UNIX).sendall("".join(lines).encode())
    master.write("".join(["\n", *lines]).encode())
    master.flush()
    for stream in "exec", "mqtt", "unix", "serial":
        await_messages(node, stream, len(lines))
    # Each of the 100 sensors reports at the same moment.
    with socket.socket(type=socket.SOCK_DGRAM) as sender, ThreadPoolExecutor(100) as pool:
        for line in lines[:100]:
            sender.sendto(line.encode(), ("127.0.0.1", udp))
        same("answers", set(pool.map(Client(http).status_of, ["/"] * 100, lines)), {200})
    for stream in "udp", "http":
        await_messages(node, stream, 100)
    is_quiet(node)


def test_two_hundred_zigbee_models_fit_into_one_stream(rig):
    url = start_broker(rig)
    keys = f"broker.url = '{url}'\n[[input]]\ntype = 'mqtt'\nurl = '{url}'\npreset = 'zigbee2mqtt'"
    gate, pond = Node(rig, "gateway", "gate", keys), Node(rig, "agent", "pond", keys)

    def listen(run):
        publish(f"{url}/zigbee2mqtt/probe", json.dumps({"run": run}))
        same("inputs", gate.sql(f"SELECT count(DISTINCT device) FROM zigbee2mqtt WHERE run = {run}"),
             [[2]])

    for run in 1, 2:
        for node in gate, pond:
            node.kill()
            node.start()
        rig.eventually(listen, run)
        for model in range(200):
            values = {f"detail_{model}_{n}": 1 for n in range(5)} | {"battery": 1}
            subprocess.run(["mosquitto_pub", "-L", f"{url}/zigbee2mqtt/model{model}", "-m",
                            json.dumps(values)], check=True, timeout=TIMEOUT_SECONDS)
        publish(f"{url}/zigbee2mqtt/cellar", json.dumps({"water_leak": True}))
        await_rows(gate, "SELECT count(water_leak), sum(battery), sum(detail_199_4 * battery) "
                   "FROM zigbee2mqtt GROUP BY device", 2 * [[run, 200 * run, run]])
    await_rows(gate, "SELECT count(DISTINCT field), sum(value) FROM samples "
               "WHERE field GLOB 'detail_*'", [[1000, 4000]])
    same("refusals", gate.problems("readings_refused"), [])


def hangs_up_on_mqtt_5(rig, port):
    """Relays other clients to a port, and returns its own. Many older brokers act like this."""
    def relay(client, *_):
        if b"MQTT\x05" not in client.recv(16, socket.MSG_PEEK | socket.MSG_WAITALL):
            subprocess.run(["socat", "-", f"TCP:127.0.0.1:{port}"], stdin=client, stdout=client)

    server = rig.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    rig.callback(server.shutdown)
    return server.server_address[1]


def test_an_mqtt_input_falls_back_to_3_1_1(rig):
    port = rig.free_port()
    (rig.folder / "nats.conf").write_text(
        f"server_name: a\nlisten: '127.0.0.1:{rig.free_port()}'\njetstream {{store_dir: nats}}\n"
        f"mqtt {{listen: '127.0.0.1:{port}'}}\n")
    rig.start("nats", shutil.which("nats-server") or "/usr/sbin/nats-server", "-c", "nats.conf")
    connect(rig, ("127.0.0.1", port)).close()
    ports = {"refusing": port, "closing": hangs_up_on_mqtt_5(rig, port)}
    node = Node(rig, "gateway", "pond", "".join(
        f"[[input]]\ntype = 'mqtt'\nurl = 'mqtt://127.0.0.1:{ports[name]}'\ntopics = ['{name}']\n"
        for name in ports)).start()

    def arrives(name):
        publish(f"mqtt://127.0.0.1:{port}/{name}", "7\n")
        same(name, node.sql(f"SELECT max(value) FROM {name}"), [[7]])
    for name in ports:
        rig.eventually(arrives, name)
    is_quiet(node)


def write_home(node, n, second):
    """Writes 500 sensors with four fields each."""
    node.ask("/write?db=home&precision=s", "".join(
        f"air,room=r{room} a={n},b={n},c={n},d={n} {second}\n" for room in range(500)))


def test_home_assistant_gets_2000_entities(rig):
    url = start_broker(rig)
    rig.start("heard", "mosquitto_sub", "-L", f"{url}/#", "-v")
    await_text(rig, "broker.log", "Sending SUBACK")
    sink = f"sink = [{{name = 'a', type = 'home_assistant', url = '{url}'}}]"
    node = Node(rig, "gateway", "hub", sink)

    def shows(value):
        lines = (rig.folder / "heard.log").read_text().split("\n")[:-1]
        heard = dict(line.split(" ", 1) for line in lines)
        topics = [json.loads(heard[each])["state_topic"] for each in heard if each.endswith("config")]
        values = [json.loads(heard[each])["value"] for each in topics if each in heard]
        same("entities", (values.count(value), heard.get("dunlin/home/status")), (2000, "online"))
        return lines.count("dunlin/home/status offline")

    for restarts in range(2):
        write_home(node.start(), restarts, int(time.time()) + restarts)
        same("outages", rig.eventually(shows, restarts), restarts)
        is_quiet(node)
        node.kill()


def test_prometheus_and_files_get_2000_series(rig):
    port = rig.free_port()
    rig.start("prometheus", "prometheus", "--config.file=/dev/null", "--storage.tsdb.path=tsdb",
              f"--web.listen-address=127.0.0.1:{port}", "--web.enable-remote-write-receiver")
    rig.eventually(lambda: same("Prometheus", Client(port).status_of("/-/ready"), 200))
    node = Node(rig, "gateway", "hub", f"""
        sink = [{{name = 'a', type = 'prometheus', url = 'http://127.0.0.1:{port}/api/v1/write'}},
                {{name = 'b', type = 'files'}}]""").start()
    for minute in range(30):
        write_home(node, minute, int(time.time()) + 60 * (minute - 30))

    def have_all():
        answer = Client(port).ask("/api/v1/query?query=dunlin_reading[1h]")["data"]["result"]
        same("series and samples", (len(answer), sum(len(each["values"]) for each in answer)),
             (2000, 60000))
        files = node.data.glob("sinks/b/files/stream_air/*.csv.gz")
        try:
            rows = [row for file in files for row in csv.DictReader(gzip.open(file, "rt"))]
        except EOFError:  # the sink is appending
            rows = []
        same("the files", sum(float(row["d"]) for row in rows), 500 * sum(range(30)))
    rig.eventually(have_all)
    is_quiet(node)
