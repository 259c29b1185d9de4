"""Fills small disks, and checks that the only copy of a reading stays while there is room."""
# check: medium targets=shipped packages=iproute2
import base64
import contextlib
import os
import shutil
import subprocess
import sys
import warnings

import pytest

import dunlin
from tests.support.rig import Node, expect, same
from tests.system.group.peer import Peer

pytestmark = pytest.mark.isolated(side_by_side=True)
MIB = 1 << 20
DEFAULT_LIMIT = 64 * MIB  # on these disks
BLOB_BYTES = 12_000


@pytest.fixture
def mount(rig):
    """Returns a new disk with so many MiB."""
    def mount_disk(mebibytes):
        (disk := rig.folder / "disk").mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "none", disk], check=True)
        rig.callback(subprocess.run, ["umount", "-l", disk])
        return disk
    with warnings.catch_warnings(action="ignore"):
        yield mount_disk


def append(db, numbers, size=BLOB_BYTES):
    for n in numbers:
        db.append("log", n=n, text=base64.b64encode(os.urandom(size)).decode())
    db.flush()


def span(db):
    return db.query("SELECT count(*), min(n), max(n) FROM log").fetchone()


def fill(disk, left):
    with open(disk / "filler", "ab") as filler, contextlib.suppress(OSError):
        os.posix_fallocate(filler.fileno(), 0, filler.tell() + shutil.disk_usage(disk).free - left)


def readings_in(size):
    return size // BLOB_BYTES


def test_a_lone_program_keeps_all_readings_and_gets_an_error_on_a_full_disk(rig, mount):
    disk, taken = mount(84), 0
    with dunlin.open(disk / "data") as db:
        (disk / "filler").write_bytes(bytes(4 * MIB))
        with pytest.raises(dunlin.FullError):
            while True:
                db.append("log", n=taken, text=base64.b64encode(os.urandom(BLOB_BYTES)).decode())
                taken += 1
        assert taken > readings_in(DEFAULT_LIMIT)
        assert span(db) == (taken, 0, taken - 1)
        (disk / "filler").unlink()

        def appends_again():
            with contextlib.suppress(dunlin.FullError):
                return append(db, [taken])
            expect(False, "the disk still counts as full")
        rig.eventually(appends_again)


@pytest.mark.parametrize("kind", ["fleet", "group"])
def test_unconfirmed_readings_grow_to_half_of_the_disk_and_the_file_shrinks_again(rig, mount, key, kind):
    disk, port = mount(170), rig.free_port()
    link = {"broker": f"mqtt://127.0.0.1:{port}"} if kind == "fleet" else {"group": key, "listen": "127.0.0.1:0"}
    size, count = lambda: (disk / "data/log.db").stat().st_size, readings_in(76 * MIB)
    with dunlin.open(disk / "data", **link) as db:
        append(db, range(count))
        assert span(db) == (count, 0, count - 1) and size() > 76 * MIB

        # Another program takes the rest of that half. So new readings replace the oldest ones.
        fill(disk, 60 * MIB)
        grown = size()
        append(db, range(count, count := count + readings_in(8 * MIB)))
        kept, first, last = span(db)
        assert first > 0 and last == count - 1 and kept > readings_in(68 * MIB) and size() < grown + 3 * MIB
        (disk / "filler").unlink()
    if kind == "group":  # a copy begins another epoch
        (disk / "data/log.db").touch()

    db = rig.enter_context(dunlin.open(disk / "data", **link))
    kept = span(db)[0]
    if kind == "fleet":
        assert db.statistics().lost_readings == count - kept
        rig.start_open_broker(port)
        other = rig.enter_context(dunlin.connect(Node(rig, "gateway", "gateway", f'broker.url = "{link["broker"]}"').start().data))
    else:
        other = rig.enter_context(dunlin.open(rig.folder / "neighbour", **link))
    rig.eventually(lambda: expect(size() <= DEFAULT_LIMIT, f"the file has {size()} bytes"))
    rig.eventually(lambda: same("the delivered readings", span(other)[0], kept))


def test_a_chosen_limit_stays_hard(mount):
    disk = mount(100)
    with dunlin.open(disk / "data", max_bytes=4 * MIB) as db:
        append(db, range(count := readings_in(8 * MIB)))
        assert span(db)[1:] > (count // 3, count - 1)
        assert sum(each.stat().st_size for each in (disk / "data").glob("log.db*")) < 4.5 * MIB


def test_tables_grow_beyond_the_default_limit(mount, key):
    disk = mount(600)
    with dunlin.open(disk / "data", group=key, listen="127.0.0.1:0") as db:
        db.execute("CREATE TABLE photos(id INTEGER PRIMARY KEY, data BLOB)")
        for n in range(count := (DEFAULT_LIMIT // 2 + 2 * MIB) // 45_000):
            db.execute("INSERT INTO photos VALUES(?, ?)", [n, os.urandom(45_000)])
        assert db.query("SELECT count(*) FROM photos").fetchone() == (count,)


def test_a_peer_drops_nothing_on_a_low_disk_and_starts_on_a_full_one(rig, mount, key, open_peer):
    disk, link = mount(40), {"group": key, "listen": "127.0.0.1:0"}
    with dunlin.open(disk / "peer", **link) as peer:
        with open_peer("neighbour") as neighbour:
            append(neighbour, range(200), 10)
            neighbour.sync()
        append(peer, range(200, 300), 10)
        fill(disk, 10 * MIB)
        # This much makes the peer look at the disk several times.
        append(peer, range(300, 500))
        assert span(peer) == (500, 0, 499)
    fill(disk, 0)
    (disk / "peer/log.db").touch()  # as after a reboot, the peer must begin an epoch
    with dunlin.open(disk / "peer", **link) as peer:
        assert span(peer) == (500, 0, 499)
        fill(disk, 0)
        append(peer, range(500, 540))
        kept, _, last = span(peer)
        assert last == 539 and kept > 100


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_program_of_a_peer_starts_on_a_full_disk(rig, mount, key, end):
    disk = mount(24)
    peer = Peer(rig, "peer")
    peer.data.symlink_to(disk)
    peer.start(key).put("valve", "open")
    getattr(peer, end)()
    fill(disk, 0)
    peer.start(key).awaits("SELECT value FROM kv", [["open"]])


def test_a_killed_program_opens_its_folder_on_a_full_disk(mount, key):
    disk = mount(24)
    program = (f"import dunlin, os; db = dunlin.open('{disk}', group='{key.read_text().strip()}');"
               "db.append('log', n=1); os._exit(0)")
    subprocess.run([sys.executable, "-c", program], check=True)
    fill(disk, 0)
    with dunlin.open(disk, group=key) as db:
        assert span(db) == (1, 1, 1)


def test_tables_that_have_filled_the_disk_can_be_dropped(rig, mount):
    with dunlin.open(mount(40) / "data") as db:
        db.execute("CREATE TABLE photos(id INTEGER PRIMARY KEY, data BLOB)")
        with pytest.raises(dunlin.FullError):
            for n in range(1000):
                db.execute("INSERT INTO photos VALUES(?, ?)", [n, os.urandom(40_000)])
        assert n > 100
        db.execute("DROP TABLE photos")

        def writes_again():
            with contextlib.suppress(dunlin.FullError):
                return db.kv.update(valve="open")
            expect(False, "the disk still counts as full")
        rig.eventually(writes_again)
