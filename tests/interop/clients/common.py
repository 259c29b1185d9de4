"""What the tests of this folder share."""
import functools
import subprocess
from pathlib import Path

import pytest

from tests.support.rig import ROOT, Server, same

HERE = Path(__file__).resolve().parent
INSTALLED = ROOT / "build/clients"
PYTHON = INSTALLED / "python/bin/python"
URL = "https://localhost:7443"


@functools.cache
def install(client):
    done = subprocess.run([HERE / "install", client], stdout=subprocess.PIPE, text=True)
    if done.returncode == 77:
        pytest.skip(done.stdout.removeprefix("skipped: "))
    print(done.stdout, end="")
    done.check_returncode()


def using(client):
    """Returns a marker that installs a client, and then gives the test a network of its own.

    So all programs keep their default ports, and none reaches the internet or finds real devices.
    """
    return pytest.mark.isolated(prepare=lambda: install(client))


def start_server(rig):
    server = Server(rig).start_with("--host", "localhost")
    server.authority = server.dir / "authority/authority.crt"
    return server


def is_quiet(node):
    problems = node.ask("/v1/status")["problems"]
    same("problems", [each["cause"] for each in problems], [])
