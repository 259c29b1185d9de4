"""Runs the built programs in a temporary folder, for the tests that are written in Python."""
import contextlib
import http.client
import http.server
import json
import os
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("DUNLIN_BIN", ROOT / "build/check/bin")).resolve()
TIMEOUT_SECONDS = int(os.environ.get("DUNLIN_TIMEOUT", 120))


class Failure(Exception):
    """The programs do not do what the test expects, or not yet."""


class Refused(Failure):
    """A request got an error. `status` is 0 if it got no complete answer."""

    def __init__(self, status, text):
        super().__init__(f"{status} {text}")
        self.status = status


def expect(condition, complaint):
    if not condition:
        raise Failure(complaint)


def same(what, found, wanted):
    expect(found == wanted, f"{what}: found {found!r:.600}, wanted {wanted!r:.600}")


class Rig(contextlib.ExitStack):
    """Owns a folder and its processes. After a failure, it prints the end of their logs."""

    def __init__(self):
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="dunlin-")))
        self.running = {}
        self.push(self._print_logs)

    def _print_logs(self, kind, *_):
        for log in sorted(self.folder.glob("*.log")) if kind else []:
            for line in log.read_text(errors="replace").splitlines()[-8:]:
                print(f"  {log.stem}: {line:.300}")

    def free_port(self):
        """Reserves a port. Only a server that names it and sets SO_REUSEADDR can take it."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def start(self, name, *command, **environment):
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                       cwd=self.folder, env={**os.environ, **environment})
        self.running[name] = process
        self.callback(process.wait)
        self.callback(process.kill)

    def start_broker(self, config, port):
        def listens():
            with socket.socket() as probe:
                expect(probe.connect_ex(("127.0.0.1", port)) == 0, "the broker does not listen")
        self.start("broker", shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", config)
        self.eventually(listens)

    def stop(self, name):
        """Asks a process to end, and returns its exit code."""
        if process := self.running.pop(name, None):
            process.terminate()
            return process.wait(TIMEOUT_SECONDS)

    def kill(self, name):
        if process := self.running.pop(name, None):
            process.kill()
            process.wait()

    def run(self, program, *arguments):
        return subprocess.run([BIN / program, *map(str, arguments)], cwd=self.folder, text=True,
                              capture_output=True, input="", timeout=TIMEOUT_SECONDS + 60)

    def dunlin(self, *arguments):
        done = self.run("dunlin", *arguments)
        expect(done.returncode == 0, f"dunlin {arguments}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def supervise(self):
        """Raises RuntimeError for a fault that no waiting can heal."""
        for name, process in list(self.running.items()):
            if process.poll() is not None and self.running.get(name) is process:
                raise RuntimeError(f"{name} has ended with the code {process.returncode}")

    def eventually(self, check, *arguments):
        """Repeats a check until it raises no Failure, and returns its result."""
        began = time.monotonic()
        while True:
            self.supervise()
            try:
                return check(*arguments)
            except Failure:
                waited = time.monotonic() - began
                if waited > TIMEOUT_SECONDS:
                    raise
                time.sleep(min(0.03 + waited / 8, 1))

    def receiver(self, answer=b""):
        """Serves HTTP. Returns its URL, and the list of posted bodies. Refuses more than 1 MiB."""
        bodies = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                with contextlib.suppress(OSError):
                    length = int(self.headers["Content-Length"])
                    body = self.rfile.read(length)
                    if taken := len(body) == length <= 1 << 20:
                        bodies.append(body)
                    self.send_response_only(200 if taken else 413)
                    self.end_headers()
                    self.wfile.write(answer)

        server = self.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}/", bodies


class Client:
    """Asks a node on a port of this machine, or on the path of a Unix socket."""

    def __init__(self, address, headers=None):
        self.address, self.headers = address, headers or {}

    @contextlib.contextmanager
    def open(self, path, body=None, method=None, headers=None):
        """Sends a request, a dict as JSON, and yields the unread response. Raises Refused."""
        is_port = isinstance(self.address, int)
        kind = "text/plain" if isinstance(body, str) else "application/json"
        body = json.dumps(body) if isinstance(body, dict) else body
        try:
            with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
                connection.sock = socket.socket(socket.AF_INET if is_port else socket.AF_UNIX)
                connection.sock.settimeout(TIMEOUT_SECONDS)
                connection.sock.connect(("127.0.0.1", self.address) if is_port else self.address)
                connection.request(method or ("POST" if body else "GET"), path, body,
                                   {"Content-Type": kind, **self.headers, **(headers or {})})
                with connection.getresponse() as response:
                    if response.status >= 300:
                        raise Refused(response.status, f"{path:.100}: {response.read(500)}")
                    yield response
        except (OSError, http.client.HTTPException) as error:
            raise Refused(0, f"{path:.100}: {error!r}") from None

    def ask(self, *request, **options):
        with self.open(*request, **options) as response:
            return json.loads(response.read() or "{}")

    def status_of(self, *request, **options):
        """Returns the status of a request, and drops its answer."""
        try:
            with self.open(*request, **options) as response:
                while response.read(1 << 16):
                    pass
                return response.status
        except Refused as refusal:
            return refusal.status

    def sql(self, statement):
        return self.ask("/v1/sql", {"sql": statement}).get("rows")

    def records(self, path):
        answer = self.ask(path)
        return [dict(zip(answer["columns"], row)) for row in answer["rows"]]

    def write(self, lines):
        answer = self.ask("/v1/readings?precision=us", lines)
        expect(not answer.get("refused"), answer)


class Node(Client):
    """An agent or a gateway. Its own requests use its Unix socket, so they have all rights."""

    def __init__(self, rig, role, name, settings=""):
        self.rig, self.role, self.name, self.port = rig, role, name, rig.free_port()
        self.data, self.config = rig.folder / name, rig.folder / f"{name}.toml"
        super().__init__(f"{self.data}/dunlin.sock")
        self.config.write_text(f'node.name = "{name}"\nnode.data_dir = "{self.data}"\n'
                               f'http.listen = "127.0.0.1:{self.port}"\n{settings}')

    def start(self, **environment):
        self.rig.start(self.name, BIN / f"dunlin-{self.role}", "run", "--config", self.config,
                       **environment)
        self.id = self.rig.eventually(self.ask, "/v1/status")["self"]
        return self

    def kill(self):
        self.rig.kill(self.name)

    def dunlin(self, *arguments):
        return self.rig.dunlin(*arguments, "--config", self.config)

    def knows(self, node):
        """Returns the item of /v1/nodes about a node."""
        found = self.ask(f"/v1/nodes?node={node.id}")["nodes"]
        expect(found, f"{self.name} does not know {node.name}")
        return found[0]

    def problems(self, code):
        return [each for each in self.ask("/v1/status")["problems"] if each["code"] == code]
