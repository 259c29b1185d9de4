"""The fixtures of all Python tests. tests/support/rig.py has the classes behind them."""
import os
import re

import pytest

from tests.support.isolation import isolate
from tests.support.rig import Node, Rig, Server

WANTED_NAME = os.environ.get("DUNLIN_TEST_NAME", "")  # a regular expression, from `./check -k`


@pytest.fixture
def rig():
    """A temporary folder with its processes, which end with the test."""
    with Rig() as made:
        yield made


@pytest.fixture(scope="module")
def module_rig():
    """A rig for the tests of one file, if its fleet takes too long to start for each of them."""
    with Rig() as made:
        yield made


@pytest.fixture
def broker(rig):
    """The URL of a mosquitto that needs no certificate or password."""
    port = rig.free_port()
    rig.start_open_broker(port)
    return f"mqtt://127.0.0.1:{port}"


@pytest.fixture
def start_node(rig):
    """Starts an agent or a gateway: start_node("agent", "pond", f"broker.url = '{broker}'")."""
    return lambda role, name, settings="": Node(rig, role, name, settings).start()


@pytest.fixture
def gateway(start_node):
    """A lone gateway with default settings."""
    return start_node("gateway", "gateway")


@pytest.fixture
def server(rig):
    """A running `dunlin server`, with its authority, broker and gateway."""
    return Server(rig).start()


@pytest.hookimpl(trylast=True)  # after -k and -m have chosen
def pytest_collection_modifyitems(items):
    items[:] = [each for each in items if re.search(WANTED_NAME, each.name, re.IGNORECASE)]
    isolate(items)


def pytest_sessionfinish(session, exitstatus):
    """Tells CTest that the file was skipped, if none of its tests has run."""
    options, reporter = session.config.option, session.config.pluginmanager.get_plugin("terminalreporter")
    is_inner = hasattr(session.config, "workerinput") or "DUNLIN_ISOLATED" in os.environ
    if is_inner or options.collectonly:
        return
    none_has_the_name = exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and WANTED_NAME
    if none_has_the_name or (exitstatus == pytest.ExitCode.OK and not reporter.stats.get("passed")):
        session.exitstatus = 77


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    """Adds the end of each process's log to the report of a failure."""
    report = (yield).get_result()
    for each in Rig.living if report.failed else []:
        report.sections.append((f"logs in {each.folder}", each.ends_of_logs()))
