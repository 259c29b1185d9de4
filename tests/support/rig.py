"""Runs the built programs in a temporary folder, for the tests that are written in Python."""
import contextlib
import http.client
import http.server
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("DUNLIN_BIN", ROOT / "build/check/bin")).resolve()
TIMEOUT_SECONDS = int(os.environ.get("DUNLIN_TIMEOUT", 120))


class Failure(AssertionError):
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
    """Owns a folder and its processes. A `folder` that the caller names must exist, and stays."""

    living = []  # conftest.py shows their logs when a test fails

    def __init__(self, programs=BIN, folder=None):
        super().__init__()
        self.programs = Path(programs).resolve()
        self.folder = Path(folder or self.enter_context(tempfile.TemporaryDirectory(prefix="dunlin-")))
        self.running = {}
        Rig.living.append(self)
        self.callback(Rig.living.remove, self)
        self.push(lambda failed, *_: print(self.ends_of_logs()) if failed else None)

    def ends_of_logs(self):
        return "\n".join(f"{log.stem}: {line:.300}" for log in sorted(self.folder.glob("*.log"))
                         for line in log.read_text(errors="replace").splitlines()[-8:])

    def free_port(self):
        """Reserves a port. Only a server that names it and sets SO_REUSEADDR can take it."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def start(self, name, *command, options=None, **environment):
        """Starts a process that logs to NAME.log, and returns it. `options` are those of Popen."""
        with (self.folder / f"{name}.log").open("a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **(options or {})}
            process = subprocess.Popen(command, cwd=self.folder, env={**os.environ, **environment}, **options)
        process.leads_group = options.get("start_new_session")
        self.running[name] = process
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def start_node(self, role, name, config, programs=None, prefix=(), nightly=False, **more):
        """Starts an agent or a gateway, and does not wait for it. `prefix` goes before the command.

        Use Node, unless the configuration comes from elsewhere or the node must not serve HTTP.
        A gateway saves nightly backups only with `nightly`, or if its file mentions them. They would
        cost each test time, and room on its small disks.
        """
        file = self.folder / config
        if role == "gateway" and not nightly and not (file.is_file() and b"backup" in file.read_bytes()):
            more.setdefault("DUNLIN_BACKUP__FOLDER", "")
        program = (programs or self.programs) / f"dunlin-{role}"
        return self.start(name, *prefix, program, "run", "--config", config, **more)

    def await_port(self, port):
        def listens():
            with socket.socket() as probe:
                expect(probe.connect_ex(("127.0.0.1", port)) == 0, f"nothing listens on port {port}")
        self.eventually(listens)

    def start_broker(self, config, port):
        self.start("broker", shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", config)
        self.await_port(port)

    def start_open_broker(self, port, settings=""):
        """Starts a broker that needs no certificate or password."""
        (self.folder / "open.conf").write_text(
            f"listener {port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n{settings}")
        self.start_broker("open.conf", port)

    def stop(self, name, how=signal.SIGTERM):
        """Signals a process, or its whole group if it has a session. Returns its exit code."""
        if process := self.running.pop(name, None):
            if process.poll() is None:
                (os.killpg if process.leads_group else os.kill)(process.pid, how)
            return process.wait(TIMEOUT_SECONDS)

    def kill(self, name):
        self.stop(name, signal.SIGKILL)

    def run(self, program, *arguments):
        return subprocess.run([self.programs / program, *map(str, arguments)], cwd=self.folder, text=True,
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
        """Repeats a check until none of its assertions fails, and returns its result."""
        began = time.monotonic()
        while True:
            self.supervise()
            try:
                return check(*arguments)
            except AssertionError:
                waited = time.monotonic() - began
                if waited > TIMEOUT_SECONDS:
                    raise
                time.sleep(min(0.03 + waited / 8, 1))

    def receiver(self, answer=b"", host="127.0.0.1"):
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

        server = self.enter_context(http.server.ThreadingHTTPServer((host, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        return f"http://{host}:{server.server_port}/", bodies


class Client:
    """Asks a node on a port of this machine, or on the path of a Unix socket.

    `source` is the client's own address, such as 127.0.0.2.
    """

    def __init__(self, address, headers=None, source=None):
        self.address, self.headers, self.source = address, headers or {}, source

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
                if self.source:
                    connection.sock.bind((self.source, 0))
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


class Member(Client):
    """What Node and Server share. Its own requests use its Unix socket, so they have all rights."""

    def __init__(self, rig, name, config, data):
        super().__init__(f"{data}/dunlin.sock")
        self.rig, self.name, self.config, self.data = rig, name, config, data

    @property
    def process(self):
        """None while the member is stopped."""
        return self.rig.running.get(self.name)

    def stop(self):
        return self.rig.stop(self.name)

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
        """Returns the problems and the notices with this code."""
        status = self.ask("/v1/status")
        return [each for each in status["problems"] + status.get("notices", []) if each["code"] == code]


class Node(Member):
    """An agent or a gateway. `settings` add to [node] and [http] only with dotted keys."""

    def __init__(self, rig, role, name, settings=""):
        super().__init__(rig, name, rig.folder / f"{name}.toml", rig.folder / name)
        self.role, self.port = role, rig.free_port()
        self.configure(settings)

    def configure(self, settings):
        self.config.write_text(f'node.name = "{self.name}"\nnode.data_dir = "{self.data}"\n'
                               f'http.listen = "127.0.0.1:{self.port}"\n{settings}')

    def start(self, **more):
        """Takes the arguments of Rig.start_node(), and waits until the node answers."""
        self.rig.start_node(self.role, self.name, self.config, **more)
        self.id = self.rig.eventually(self.ask, "/v1/status")["self"]
        return self


class Server(Member):
    """Runs `dunlin server --dir`. `prefix` goes before the command."""

    def __init__(self, rig, name="server", prefix=(), programs=None):
        self.dir = rig.folder / name
        super().__init__(rig, name, self.dir / "gateway.toml", self.dir / "gateway")
        self.command = [*prefix, (programs or rig.programs) / "dunlin", "server", "--dir", self.dir]
        self.broker_port, self.https_port = rig.free_port(), rig.free_port()
        rig.folder.chmod(0o755)

    def start(self, *options):
        """Starts the server on free ports of the loopback interface."""
        return self.start_with("--host", "127.0.0.1", "--broker-port", self.broker_port,
                               "--https-port", self.https_port, *options,
                               DUNLIN_HTTP__LISTEN="127.0.0.1:0")

    def start_with(self, *options, **environment):
        """Starts the server with only these options. Sets `said` and `setup_code`."""
        log = self.rig.folder / f"{self.name}.log"
        log.write_text("")
        self.rig.start(self.name, *self.command, *map(str, options), **environment)
        self.rig.callback(self.stop)
        self.rig.eventually(lambda: expect("The server is ready." in log.read_text(), "not ready"))
        self.said = log.read_text()
        self._token = (re.findall(r"dunlin join (\S+@\S+)", self.said) or [None])[0]
        self.setup_code = (re.findall(r"#setup=(\w+)", self.said) or [None])[-1]
        return self

    @property
    def token(self):
        """The join token that this start has printed, or else a new one."""
        self._token = self._token or self.rig.dunlin("fleet", "token", "--uses", 100, "--dir", self.dir)
        return self._token
