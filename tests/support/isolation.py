"""Runs a test that has the marker `isolated` in namespaces of its own. It needs root.

A second pytest runs only that test, with its fixtures. The test has its own mounts, host name and
network, in which only loopback exists. The kernel ends all its processes with it.

The marker takes these keywords:
  prepare       a function that runs first, outside, where it can reach the network
  side_by_side  True starts all chosen tests with this keyword at once; use it if they mostly wait
"""
import os
import subprocess
import sys
import tempfile
from xml.etree import ElementTree

import pytest

UNSHARE = ["setpriv", "--pdeathsig", "KILL",
           "unshare", "--net", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"]
# The shell stays as process 1, which reaps the children of killed servers.
FIRST_PROCESS = ["bash", "-ec", 'ip link set lo up; "$@" || exit', "isolated"]


def isolate(items):
    """Replaces the marked tests among pytest's items, unless this is the second pytest."""
    for place, item in enumerate(items):
        marker = item.get_closest_marker("isolated")
        if marker and "DUNLIN_ISOLATED" not in os.environ:
            items[place] = Isolated.from_parent(item.parent, name=item.name, test=item, **marker.kwargs)


class Isolated(pytest.Item):
    """Stands in for a test, and reports its result."""

    def __init__(self, test, prepare=lambda: None, side_by_side=False, **others):
        super().__init__(**others)
        self.test, self.prepare, self.side_by_side = test, prepare, side_by_side
        self.process = None

    def reportinfo(self):
        return self.test.reportinfo()

    def start(self):
        self.prepare()
        self.report = tempfile.NamedTemporaryFile()
        self.config.add_cleanup(self.report.close)
        # A test that runs before its turn must not print into the output of another one.
        self.output = tempfile.TemporaryFile("w+", errors="replace") if self.side_by_side else None
        # No proxy is in reach.
        environment = {name: value for name, value in os.environ.items()
                       if not name.lower().endswith("_proxy")}
        environment.update(DUNLIN_ISOLATED="1", PATH=os.environ["PATH"] + ":/usr/sbin:/sbin")
        self.process = subprocess.Popen(
            [*UNSHARE, *FIRST_PROCESS, sys.executable, "-u", "-m", "pytest", "-qq", "-s",
             f"--junitxml={self.report.name}", f"{self.path}::{self.nodeid.partition('::')[2]}"],
            env=environment, stdout=self.output, stderr=self.output)

    def runtest(self):
        probe = subprocess.run([*UNSHARE, "true"], capture_output=True, text=True)
        if probe.returncode != 0:
            pytest.skip(f"{self.nodeid} needs root and namespaces: {probe.stderr.strip()}")
        together = [each for each in self.session.items if getattr(each, "side_by_side", False)]
        for each in together if self.side_by_side else [self]:
            if not each.process:
                each.start()
        code = self.process.wait()
        if self.output:
            with self.output:
                self.output.seek(0)
                print(self.output.read())
        report = ElementTree.fromstring(self.report.read() or "<none/>")
        if code != 0:
            messages = [each.get("message") for each in report.iter() if each.tag in ("failure", "error")]
            pytest.fail("\n".join(messages) or f"pytest has ended with the code {code}", pytrace=False)
        for skipped in report.iter("skipped"):
            pytest.skip(f"{self.nodeid}: {skipped.get('message')}")
