"""Updates an archive of the previous release from a server of this one.

The script `build` provides the previous programs. DUNLIN_PREVIOUS names their folder or revision.
"""
# check: long
import re
import shutil
import subprocess
from pathlib import Path

from tests.support.rig import BIN, ROOT, Server, expect, same

PREVIOUS = ROOT / "build/compatibility/previous"


def version_of(programs):
    return subprocess.check_output([programs / "dunlin-agent", "version"], text=True).split()[1]


def pack(folder, programs, version):
    """Makes an archive like `./package`, but with this machine's libraries."""
    top, scripts = folder / "dunlin", ROOT / "packaging/archive"
    loader = re.search(r"/\S*/ld-linux\S*", Path("/proc/self/maps").read_text())[0]
    for name, source in {"bin/dunlin-agent": scripts / "dunlin-agent", "a/libexec/dunlin-agent": loader,
                         "a/bin/dunlin-agent": scripts / "start", "a/bin/dunlin-updater": scripts / "start"}.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, top / name)
    (top / "a/lib/dunlin").mkdir(parents=True)
    for name in ("dunlin-agent", "dunlin-updater"):
        subprocess.run(["strip", "-o", top / "a/lib/dunlin" / name, programs / name], check=True)
    (top / "a/target").write_text("archive/test\n")
    (top / "a/version").write_text(version + "\n")
    (top / "current").symlink_to("a")
    return shutil.make_archive(folder, "tar", folder, "dunlin")


def test_a_device_is_spared_a_lower_version_and_takes_ours(rig):
    subprocess.run([ROOT / "tests/system/compatibility/build", BIN], check=True)
    server = Server(rig).start()
    pack(rig.folder / "shed", PREVIOUS, version_of(PREVIOUS))
    joined = rig.run(PREVIOUS / "dunlin", "join", server.token, "--name", "shed", "--data-dir", "data")
    same(joined.stderr, joined.returncode, 0)
    config = rig.folder / "shed.toml"
    config.write_text('node.data_dir = "data"\n[[input]]\ntype = "host"\ninterval = "100ms"\n')
    rig.start_node("agent", "shed", config, programs=rig.folder / "shed/dunlin/bin")

    def ask(*arguments):
        return rig.dunlin(*arguments, "--data-dir", server.data)

    def runs(version):
        def announced():
            return [each["capabilities"] for each in server.ask("/v1/nodes")["nodes"] if each["name"] == "shed"]
        rig.eventually(lambda: expect(any(f"dunlin/{version}" in each for each in announced()), announced()))

    def roll_out(name, version, outcome, *options):
        archive = pack(rig.folder / name, BIN, version)
        started = ask("rollout", "start", archive, "shed", "--dir", server.dir / "authority", "--healthy-for", "1s",
                      *options)
        rollout = started.split()[1]
        rig.eventually(lambda: expect(outcome in (listed := ask("rollout", "list", rollout, "-o", "csv")), listed))
        return rollout

    runs(version_of(PREVIOUS))
    lower = roll_out("lower", "0.0.1", "shed,skipped")
    roll_out("ours", version_of(BIN), "shed,kept")
    runs(version_of(BIN))
    reports = ask("sql", "-o", "csv", f"""SELECT count(*) FROM "stream_@reports" WHERE subject = '{lower}'""")
    same("reports about the lower version", reports.split()[-1], "0")
    (rig.folder / "down/dunlin/a").mkdir(parents=True)
    (rig.folder / "down/dunlin/a/note").write_text("This release differs from the running one.")
    roll_out("down", "0.0.1", "shed,kept", "--downgrade")
