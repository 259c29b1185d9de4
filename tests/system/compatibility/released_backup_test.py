"""Restores the backup of each release's `dunlin server` (see make.py), and lets a new device join."""
# check: medium packages=xz-utils
import subprocess

import pytest

from tests.support.rig import Client, Server, expect, same
from tests.system.compatibility.fixture import HERE, JOINED_READINGS, PASSWORD, answers, join_and_write, same_board

BACKUPS = sorted(HERE.glob("server-*.txz"))


def test_a_release_has_left_a_backup():
    assert BACKUPS


@pytest.mark.parametrize("path", BACKUPS, ids=lambda path: path.stem)
def test_the_backup_of_a_release_restores(rig, path):
    rig.enter_context(same_board())
    subprocess.run(["tar", "-xf", path], cwd=rig.folder, check=True)
    server, port = Server(rig), rig.free_port()
    rig.dunlin("server", "restore", "backup", "--dir", server.dir)
    server.start_with("--broker-port", server.broker_port, "--https-port", server.https_port,
                      DUNLIN_HTTP__LISTEN=f"127.0.0.1:{port}")
    [listed] = server.ask("/v1/servers")["servers"]
    expect("localhost" in listed["hosts"], f"the list of servers has {listed}")
    join_and_write(server, "well")
    sums, total = "SELECT device, sum(n) FROM air GROUP BY 1 ORDER BY 1", sum(each["n"] for each in JOINED_READINGS)
    answers(server, sums, [[name, total] for name in ("lake", "shed", "well")])
    answers(server, "SELECT DISTINCT device FROM air WHERE device = 'pond'", [["lake"]])
    customer = Client(port, {"Authorization": "Bearer " + (rig.folder / "garden.token").read_text()})
    same("the customer's readings", customer.sql(sums), [["lake", total]])
    same("sign-in", Client(port).status_of("/v1/sign-in", {"name": "ada", "password": PASSWORD}), 200)
