"""Gives the tests of the Python package their handles."""
import pytest

import dunlin


@pytest.fixture(params=["open", "agent", "gateway"])
def db(request, rig, start_node):
    """Each kind of handle, because they all take the same calls."""
    if request.param == "open":
        handle = dunlin.open(rig.folder / "data")
    else:
        handle = dunlin.connect(start_node(request.param, "node", "[tables]" * (request.param == "agent")).data)
    with handle:
        yield handle


@pytest.fixture
def key(rig):
    """The path of a group's key."""
    rig.dunlin("group", "create", "group.key")
    return rig.folder / "group.key"


@pytest.fixture
def open_peer(rig, key):
    """Opens the folder of a peer, which looks for the others on loopback: open_peer("a")."""
    def open_folder(name, online=True):
        options = {"group": key, "listen": "127.0.0.1:0"} if online else {}
        return rig.enter_context(dunlin.open(rig.folder / name, name=name, **options))
    return open_folder
