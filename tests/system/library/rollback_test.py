"""A peer whose disk returns to an earlier state ends with the same data as its neighbour."""
# check: short packages=iproute2
import subprocess

import pytest

import dunlin
from tests.support.rig import same


def write(db, n):
    db.execute("UPDATE c SET n = n + ?", (10**n,))
    db.kv[f"k{n}"] = n
    db.append("air", n=n)
    db.flush()


def state_of(db):
    return (db.query("SELECT n FROM c").fetchone()[0], sorted(db.kv),
            [n for n, in db.query("SELECT n FROM air ORDER BY n")])


@pytest.mark.isolated
def test_a_peer_that_writes_after_a_rollback_of_its_disk_heals(rig, key):
    def open_peer(path):
        return rig.enter_context(dunlin.open(rig.folder / path, name=path.split("/")[0], group=key, listen="127.0.0.1:0"))

    # An overlay shows the inodes and times of the files below it, and its end undoes all changes.
    disk = rig.folder / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "disk", disk], check=True)
    rig.callback(subprocess.run, ["umount", "--lazy", disk])
    for name in "data", "changes", "work":
        (disk / name).mkdir()
    overlay = ["mount", "-t", "overlay", "snapshot", disk / "data", "-o",
               f"lowerdir={disk}/data,upperdir={disk}/changes,workdir={disk}/work"]

    def run_linked(n):
        with open_peer("disk/data") as peer:
            rig.eventually(lambda: same("the keys", len(peer.kv), n + 1))
            write(peer, n)
            peer.sync()

    with open_peer("neighbour") as neighbour:
        neighbour.execute("CREATE TABLE c(k INTEGER PRIMARY KEY, n INTEGER COUNTER); INSERT INTO c VALUES(1, 0)")
        neighbour.kv["first"] = 0
        run_linked(0)
        if (mounted := subprocess.run(overlay, capture_output=True, text=True, check=False)).returncode != 0:
            pytest.skip(f"the kernel mounts no overlay: {mounted.stderr.strip()}")
        run_linked(1)
        assert neighbour.query("SELECT count(DISTINCT epoch) FROM stream_air").fetchone() == (1,)
    subprocess.run(["umount", disk / "data"], check=True)

    peer = open_peer("disk/data")
    write(peer, 2)
    for db in peer, open_peer("neighbour"):
        rig.eventually(lambda: same("the data", state_of(db), (111, ["first", "k0", "k1", "k2"], [0, 1, 2])))
