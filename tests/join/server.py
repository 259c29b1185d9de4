"""Runs `dunlin server --dir` for the tests of this folder."""
import re
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from rig import BIN, TIMEOUT_SECONDS, Client, expect  # noqa: E402


class Server(Client):
    """Its own requests use the gateway's Unix socket. `prefix` goes before the command."""

    def __init__(self, rig, name="server", prefix=(), programs=BIN):
        self.rig, self.name, self.dir = rig, name, rig.folder / name
        self.command = [*prefix, programs / "dunlin", "server", "--dir", self.dir]
        self.broker_port, self.https_port = rig.free_port(), rig.free_port()
        self.config = self.dir / "gateway.toml"
        super().__init__(f"{self.dir}/gateway/dunlin.sock")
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

    def stop(self):
        if process := self.rig.running.pop(self.name, None):
            process.terminate()
            return process.wait(TIMEOUT_SECONDS)

    def dunlin(self, *arguments):
        return self.rig.dunlin(*arguments, "--config", self.config)

    def problems(self, code):
        return [each for each in self.ask("/v1/status")["problems"] if each["code"] == code]
