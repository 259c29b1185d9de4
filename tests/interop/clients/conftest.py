"""Prepares the network and the environment of the real clients. Each test here is isolated."""
import os
import subprocess

import pytest


@pytest.fixture(autouse=True)
def default_network_and_trust(monkeypatch):
    assert "DUNLIN_ISOLATED" in os.environ, "the test would change this machine's routes"
    subprocess.run("ip route add multicast 224.0.0.0/4 dev lo".split(), check=True)
    # These variables would override whom the clients trust.
    for name in list(os.environ):
        if name.upper().endswith("_CA_BUNDLE"):
            monkeypatch.delenv(name)
