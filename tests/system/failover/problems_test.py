"""A lone gateway tells its owner's channels of its own problems, and of their end.

Each message waits two minutes. tests/unit/gateway/rules/problem_alerts_test.cc has the rare cases.
"""
# check: long
import json
import time

from tests.support.rig import Node, expect, same

DELAY_SECONDS = 120


def problems_in(posted):
    return sorted((each["tags"]["code"], each["tags"].get("subject"), each["state"])
                  for message in map(json.loads, list(posted)) for each in message.get("alerts") or [message]
                  if each["rule"] == "@problems")


def test_problems_reach_the_owner_once_and_outlast_a_restart(rig):
    def hears(wanted):
        deadline = time.monotonic() + DELAY_SECONDS
        while len(problems_in(owner)) < len(wanted) and time.monotonic() < deadline:
            time.sleep(1)
        rig.eventually(lambda: same("messages", problems_in(owner), sorted(wanted)))

    def settings(*sinks):
        channels = {"ops": owner_url, "bakery": customer_url, "pager": nowhere}
        return ('[[input]]\nid = "meter"\ntype = "serial"\nport = "/no/port"\n' +
                "".join(f'[[sink]]\nname = "{name}"\ntype = "prometheus"\nurl = "{nowhere}"\n' for name in sinks) +
                "".join(f'[[channel]]\nname = "{name}"\ntype = "webhook"\nurl = "{url}"\n'
                        for name, url in channels.items()))

    (owner_url, owner), (customer_url, customer) = rig.receiver(), rig.receiver()
    nowhere = f"http://127.0.0.1:{rig.free_port()}/"
    home = Node(rig, "gateway", "home", settings("lake", "pond")).start()
    home.write("freezer t=4")
    home.dunlin("rule", "add", "warm", "freezer.t > -15", "--notify", "ops,pager")
    home.dunlin("rule", "add", "bread", "freezer.t > 99", "--notify", "bakery", "--device", "home")
    home.dunlin("rule", "add", "odd", "SELECT abs(-9223372036854775804 - CAST(t AS INTEGER)) FROM freezer")
    now = int(time.time())
    (rig.folder / "old.lp").write_text(f"soil,bed=north wet=1 {now - 86400}\nsoil,bed=south wet=1 {now}\n")
    home.dunlin("rule", "add", "silent", "soil missing for 1s", "--notify", "ops")
    home.dunlin("reading", "import", "old.lp", "--database", "garden", "--precision", "s", "--yes")
    lasting = [("input_failing", "input meter"), ("sink_down", "sink lake"), ("rule_problem", "channel pager"),
               ("rule_problem", "rule silent")]  # it matches nothing but an import
    ending = [("sink_down", "sink pond"), ("rule_problem", "broken rule odd")]
    begun = [(*each, "firing") for each in lasting + ending]
    hears(begun)
    expect("The sink lake is down" in b"".join(owner).decode(), owner)

    home.dunlin("rule", "remove", "odd")
    home.stop()
    home.configure(settings("lake"))
    home.start()
    hears(begun + [(*each, "ok") for each in ending])
    same("messages of the customer", customer, [])
    same("other messages", [each["rule"] for each in map(json.loads, owner) if each["rule"] != "@problems"], ["warm"])
