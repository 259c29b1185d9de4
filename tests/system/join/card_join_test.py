"""Checks the reasons and exit codes by which the scripts of an image judge a failed join."""
# check: medium
import os
import subprocess

from tests.support.rig import BIN, Server, expect, same


def test_a_failed_join_names_its_reason(rig):
    server, other = Server(rig).start(), Server(rig, "other").start()

    def join(token, name, folder):
        done = subprocess.run([BIN / "dunlin", "__card", "join", name, folder], cwd=rig.folder, text=True,
                              capture_output=True, check=False, env={**os.environ, "DUNLIN_TOKEN": token})
        lines = dict(line.split("=", 1) for line in done.stdout.splitlines() if "=" in line)
        expect("--proxy" not in lines.get("cause", ""), done.stdout)
        return done.returncode, lines.get("reason")

    once = rig.dunlin("fleet", "token", "--uses", 1, "--dir", server.dir)
    same("the first join", join(once, "pond", "pond"), (0, None))
    same("the second use", join(once, "shed", "shed"), (1, "token_used_up"))
    same("a namesake", join(server.token, "pond", "twin"), (1, "name_taken"))
    same("another fleet", join(other.token, "pond", "pond"), (10, "other_fleet"))
    rig.dunlin("device", "revoke", "pond", "--invalidate-all", "--dir", server.dir / "authority")
    same("a revoked key", join(server.token, "pond", "pond"), (10, "revoked"))
    other.stop()
    same("no server", join(other.token, "barn", "barn"), (1, "may_need_proxy"))
