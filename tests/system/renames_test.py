"""Tests that a rename sends no message, and keeps each alert's start, silence and acknowledgement."""
# check: medium
import json

import pytest

from tests.support.rig import Node, Refused, expect, same

TRACK = '[[track]]\nname = "samples"\nflush_interval = "50ms"\n'


class Site:
    """A gateway. With `fleet`, also a second one, and a device that takes the readings."""

    def __init__(self, rig, fleet=False):
        url, self.messages = rig.receiver()
        self.rig, self.beats, broker = rig, 0, ""
        channel = f'[[channel]]\nname = "ops"\ntype = "webhook"\nurl = "{url}"\ngroup_wait = 0\n'
        if fleet:
            port = rig.free_port()
            rig.start_open_broker(port)
            broker = f'[broker]\nurl = "mqtt://127.0.0.1:{port}"\n'
        else:
            channel += 'timeout = "2s"\n'  # a withdrawal waits for longer than that
        self.gate = self.source = Node(rig, "gateway", "gate", broker + channel + TRACK).start()
        self.gateways = [self.gate]
        if fleet:
            self.gateways.append(Node(rig, "gateway", "other", broker + channel).start())
            self.source = Node(rig, "agent", "pond", broker + TRACK).start()
        self.add(beat="beat.n > 0")

    def add(self, **conditions):
        for name, condition in conditions.items():
            self.gate.ask(f"/v1/rules/{name}", {"condition": condition, "scope": "fleet", "notify": "ops"}, method="PUT")

    def heard(self, rule=None):
        return [each for each in map(json.loads, self.messages) if each["rule"] == rule or
                (rule is None and each["rule"] != "beat")]

    def hears(self, *wanted):
        """Waits for exactly these messages, and then for a later one, so that a wrong one has come."""
        def check():
            same("messages", sorted({each["id"]: " ".join([each["rule"], each["state"], *each["tags"].values()])
                                     for each in self.heard()}.values()), sorted(wanted))
        self.rig.eventually(check)
        self.beats += 1
        self.source.write(f"beat,number={self.beats} n=1")
        self.rig.eventually(lambda: expect(
            {"number": str(self.beats)} in [each["tags"] for each in self.heard("beat")], "no beat"))
        check()

    def alerts(self, gateway=None):
        return {" ".join([each["rule"], *json.loads(each["tags"]).values()]):
                (each["began"], bool(each["acknowledged_by"]), bool(each["silenced_by"]))
                for each in (gateway or self.gate).records("/v1/alerts") if each["rule"] != "beat"}

    def shows(self, before, **names):
        """Waits until each gateway has the alerts that it had before, with these tags renamed."""
        for gateway, alerts in zip(self.gateways, before, strict=True):
            wanted = {" ".join(names.get(word, word) for word in key.split()): value for key, value in alerts.items()}
            self.rig.eventually(lambda each, those: same(each.name, self.alerts(each), those), gateway, wanted)

    def rename_tag(self, stream, former, value, **more):
        return self.gate.ask("/v1/corrections", {"action": "rename_tag", "streams": [stream], **more,
                                                 "tags": {"unit": [former]}, "set": {"unit": f"'{value}'"}})

    def undo(self, correction, **more):
        self.gate.ask("/v1/corrections/undo", {"id": correction["id"], **more})


def asks_about(request, **wanted):
    with pytest.raises(Refused) as refusal:
        request()
    text = str(refusal.value).replace("\\", "").replace(" ", "")
    for part in ['"needs_confirmation"', *(f'"{kind}":{json.dumps(names)}' for kind, names in wanted.items())]:
        expect(part.replace(" ", "") in text, f"{text} lacks {part}")


@pytest.mark.parametrize("fleet", [False, True], ids=["alone", "fleet"])
def test_alerts_outlast_renames_and_their_undo(rig, fleet):
    site = Site(rig, fleet)
    gate = site.gate
    site.source.write("hall,unit=top fire=true\ncold,unit=left t=-3\ndoor,unit=back open=false")
    rig.eventually(lambda: same("stored", gate.sql("SELECT count(*) FROM hall, cold, door"), [[1]]))
    gate.sql("CREATE TABLE highest(unit TEXT PRIMARY KEY, t REAL)")
    gate.sql("INSERT INTO highest VALUES ('left', -12)")
    site.add(fire="*.fire == true", warm="cold.t > -12", one="cold.t{unit=left} > -12", door="door.open == true",
             limit="cold.t > limit(highest.t)", formula="every 1s cold.t + 1 > -50")
    gate.dunlin("rule", "silence", "door", "--tag", "unit=back", "--for", "1h")
    sent = ["fire firing top", *(f"{rule} firing left" for rule in ("warm", "one", "limit", "formula"))]
    site.hears(*sent)
    gate.dunlin("rule", "ack", "fire")
    gate.dunlin("rule", "ack", "warm", "--tag", "unit=left")
    # An engine that began anew would take these readings for the starts.
    site.source.write("hall,unit=top fire=true\ncold,unit=left t=-2\ndoor,unit=back open=true")

    def settled(gateway):
        alerts = site.alerts(gateway)
        same("alerts", len(alerts), 6)
        same("acknowledged, silenced", [alerts["fire hall top"][1], alerts["warm left"][1], alerts["door back"][2]],
             [True, True, True])
        return alerts
    before = [rig.eventually(settled, each) for each in site.gateways]

    cellar = site.rename_tag("cold", "left", "cellar")
    site.rename_tag("door", "back", "yard")
    site.shows(before, left="cellar", back="yard")
    gate.sql("ALTER TABLE door RENAME COLUMN unit TO place")
    gate.dunlin("stream", "rename", "hall", "lobby", "--yes")
    gate.dunlin("device", "rename", site.source.name, "barn")
    gate.stop()
    gate.start()
    site.shows(before, left="cellar", back="yard", hall="lobby")
    site.hears(*sent)

    site.undo(cellar)
    site.shows(before, back="yard", hall="lobby")
    site.hears(*sent)
    site.rename_tag("cold", "left", "shed")
    site.shows(before, left="shed", back="yard", hall="lobby")
    site.source.write("cold,unit=left t=-20")
    gate.dunlin("rule", "unsilence", "door", "--tag", "place=yard")
    site.hears(*sent, "door firing yard", *(f"{rule} ok shed" for rule in ("warm", "one", "limit")))
    same("episodes", len({each["episode"] for each in site.heard("warm")}), 1)


def test_a_rename_asks_first_where_a_name_cannot_follow(rig):
    site = Site(rig)
    gate = site.gate
    gate.write("cold,unit=left t=-3\ncold,unit=right t=-20\ncold,unit=spare t=-20")
    rig.eventually(lambda: same("stored", gate.sql("SELECT count(*) FROM cold"), [[3]]))
    gate.sql("CREATE TABLE owners(device TEXT PRIMARY KEY, highest REAL)")
    gate.sql("INSERT INTO owners VALUES ('gate', -12)")
    site.add(own="every 1s SELECT c.device, unit, t FROM cold('latest') c JOIN owners o ON o.device = c.device "
                 "WHERE t > highest")
    site.hears("own firing left")
    site.rename_tag("cold", "left", "cellar")
    rig.eventually(lambda: same("alerts", list(site.alerts()), ["own cellar"]))

    asks_about(lambda: gate.ask("/v1/names", {"node": gate.id, "name": "barn"}), rules=["own"], tables=["owners"])
    asks_about(lambda: gate.sql("ALTER TABLE cold RENAME TO freezer"), rules=["own"])
    asks_about(lambda: site.rename_tag("cold", "cellar", "right"), rules=["own"])
    expect('"own"' in site.rename_tag("cold", "cellar", "right", dry_run=True)["warning"], "the preview is silent")
    gate.dunlin("rule", "silence", "own", "--tag", "unit=spare", "--for", "1h")
    asks_about(lambda: site.rename_tag("cold", "spare", "right"), rules=["own"])
    shelf = site.rename_tag("cold", "right", "shelf")
    site.add(new="cold.t{unit=shelf} > -12")
    asks_about(lambda: site.undo(shelf), rules=["new"])
    site.undo(shelf, confirm=True)
    site.hears("own firing left")

    gate.dunlin("device", "rename", "gate", "barn", "--yes")
    rig.eventually(lambda: same("alerts", site.alerts(), {}))
    site.hears("own firing left", "own withdrawn cellar")


def test_a_rename_asks_first_while_alertmanager_knows_the_alert_by_its_names(rig):
    site = Site(rig)
    gate = site.gate
    url, _ = rig.receiver()
    gate.ask("/v1/channels/manager", {"type": "alertmanager", "url": url, "group_wait": "0s"}, method="PUT")
    gate.write("cold,unit=left t=-3\ncold,unit=right t=-20")
    gate.dunlin("rule", "add", "warm", "cold.t > -12", "--notify", "manager")
    rig.eventually(lambda: same("recorded", gate.sql("SELECT state FROM fleet_alerts WHERE rule = 'warm'"), [["firing"]]))
    asks_about(lambda: site.rename_tag("cold", "left", "cellar"), rules=["warm"])
    asks_about(lambda: gate.ask("/v1/names", {"node": gate.id, "name": "barn"}), rules=["warm"])
    site.rename_tag("cold", "right", "shelf")
