"""What a source revises or sends again counts once."""
# check: short packages=zstd
import gzip
import json
import shutil
import subprocess
import time
from urllib.parse import urlencode

import pytest

from tests.support.rig import Node, expect, same
from tests.system.group.peer import Peer, make_key

HOUR = 3600


def awaits(rig, node, sql, rows):
    rig.eventually(lambda: same(sql, node.sql(sql), rows))


def test_a_revised_forecast_counts_once_also_in_history(rig):
    start = int(time.time()) // HOUR * HOUR
    document, pack = rig.folder / "prices.json", rig.folder / "pack"

    def publish(*prices):
        next_one = rig.folder / "next.json"
        next_one.write_text(json.dumps([{"time": start + hour * HOUR, "euros": each}
                                        for hour, each in enumerate(prices)]) + "\n")
        next_one.replace(document)

    def counts(readings, total):
        awaits(rig, gateway, "SELECT count(*), sum(euros) FROM price", [[readings, total]])
        same("the series", gateway.sql("SELECT count(DISTINCT tags), sum(value) FROM samples WHERE stream = 'price'"),
             [[1, total]])
        same("the hours", gateway.sql("SELECT sum(euros) FROM price('1h', 'sum')"), [[total]])
        query = urlencode({"db": "dunlin", "q": f"SELECT sum(*) FROM price WHERE time < {start + 9 * HOUR}s"})
        same("InfluxQL", gateway.ask(f"/query?{query}")["results"][0]["series"][0]["values"][0][1:], [total])

    def compact():
        pack.touch()
        rig.eventually(lambda: expect(not pack.exists(), "no compaction"))

    publish(1, 2, 3)
    gateway = Node(rig, "gateway", "hub", '[[input]]\ntype = "exec"\nstream = "price"\ninterval = "100ms"\n'
                   f'command = ["cat", "{document}"]\n').start(DUNLIN_TEST_PACK_FILE=str(pack))
    counts(3, 6)
    publish(1, 20, 3, 4)
    counts(4, 28)
    compact()
    counts(4, 28)
    gateway.stop()
    publish(10, 2, 3, 4)
    gateway.start(DUNLIN_TEST_PACK_FILE=str(pack))
    counts(4, 19)
    compact()
    counts(4, 19)
    expect("_ns" not in gateway.dunlin("reading", "export", "price", "--format", "line"), "the export has the mark")


@pytest.mark.parametrize(("kind", "compression"), [("csv", "gzip"), ("line", "zstd"), ("csv", "none")])
def test_the_sink_for_files_writes_a_repeated_point_once(rig, kind, compression):
    gateway = Node(rig, "gateway", "hub", f'[[sink]]\nname = "archive"\ntype = "files"\nformat = "{kind}"\n'
                   f'compression = "{compression}"\ninterval = "50ms"\n').start()
    marks = []

    def text_of(path):
        if compression == "zstd":
            return subprocess.run(["zstd", "-dc", path], capture_output=True, check=False).stdout.decode()
        return (gzip.decompress(path.read_bytes()) if compression == "gzip" else path.read_bytes()).decode()

    def lines_after(*points):
        """Writes the points, and returns how many lines the files have of them all."""
        marks.append(f"mark-{len(marks)}-")
        body = "".join(f"{point} {1_700_000_000 + second}\n"
                       for second, point in [*points, (9, f"air,room={marks[-1]} t=0")])
        same("the status", gateway.status_of("/write?db=home&precision=s", body), 204)

        def written():
            text = "".join(map(text_of, gateway.data.glob("sinks/archive/files/stream_air/*")))
            expect(marks[-1] in text, "the sink has not written")
            return text.count("hall")
        return rig.eventually(written)

    batch = [(1, r'air,room=hall\,\ east t=1,note="a, \"b\" c=d"'), (2, "air,room=hall t=2"), (2, "air,room=hall h=3")]
    assert lines_after(*batch, *batch) == 3
    assert lines_after(*batch) == 3
    assert lines_after((3, "air,room=hall,floor=1 t=2,co2=400")) == 4  # CSV goes on under another header
    gateway.stop()
    gateway.start()
    assert lines_after(*batch, (1, "air,room=hall t=1")) == 5
    # The last line of a point has its value.
    assert lines_after((2, "air,room=hall t=5")) == 6
    assert lines_after((2, "air,room=hall t=2")) == 7


def test_a_restored_peer_reads_the_rows_of_its_file_once(rig):
    key, file = make_key(rig), rig.folder / "logger.csv"
    house, shed = Peer(rig, "house").start(key), Peer(rig, "shed").start(key)
    shed.awaits_links(1)
    shed.stop()
    file.write_text("time,litres\n")
    with shed.config.open("a") as config:
        config.write(f'[[input]]\ntype = "csv"\nstream = "water"\nfollow = true\ntime = "time"\nfile = "{file}"\n'
                     '[[track]]\nname = "samples"\nflush_interval = "100ms"\n')

    def run_until(first, last):
        with file.open("a") as rows:
            rows.writelines(f"{1_700_000_000 + n},{n}\n" for n in range(first, last + 1))
        shed.start(key)
        for peer in shed, house:
            awaits(rig, peer, "SELECT max(litres) FROM water", [[last]])
            same(f"the rows of {peer.name}", peer.sql("SELECT count(*) FROM water"), [[last]])
        shed.stop()

    run_until(1, 2)
    shutil.copytree(shed.data, rig.folder / "backup")
    run_until(3, 2000)
    for last in 2001, 2002:  # the second restore also lacks a whole epoch
        shutil.rmtree(shed.data)
        shutil.copytree(rig.folder / "backup", shed.data)
        run_until(last, last)
