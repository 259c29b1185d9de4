"""What the tests of this folder share."""
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
from tests.support.rig import ROOT, Rig, Server, same, F401

INSTALLED = ROOT / "build/clients"
PYTHON = INSTALLED / "python/bin/python"
URL = "https://localhost:7443"
TESTS = {}


def test(function):
    TESTS[function.__name__] = function
    return function


def start_server(rig):
    server = Server(rig).start_with("--host", "localhost")
    server.authority = server.dir / "authority/authority.crt"
    return server


def is_quiet(node):
    problems = node.ask("/v1/status")["problems"]
    same("problems", [each["cause"] for each in problems], [])
