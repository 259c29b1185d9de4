"""Tests that alarms ring: default rules, hours, odd series and renames. Each test counts all messages."""
# check: medium packages=tzdata
import json
import time
from urllib.parse import urlencode

import pytest

from tests.support.rig import Node, Refused, expect, same

TRACK = '[[track]]\nname = "samples"\nflush_interval = "50ms"\n'


class Home:
    def __init__(self, rig, settings=""):
        url, self.messages = rig.receiver()
        channel = f'[[channel]]\nname = "ops"\ntype = "webhook"\nurl = "{url}"\ngroup_wait = 0\n'
        self.rig, self.gate = rig, Node(rig, "gateway", "gate", settings + channel + TRACK).start()

    def add(self, name, condition, scope="fleet"):
        body = {"condition": condition, "scope": scope, "notify": "ops"}
        return self.gate.ask(f"/v1/rules/{name}", body, method="PUT")["condition"]

    def rules(self, column="state"):
        return {each["rule"]: each[column] for each in self.gate.records("/v1/rules")}

    def has(self, column, **wanted):
        self.rig.eventually(lambda: same(column, {name: self.rules(column).get(name) for name in wanted}, wanted))

    def write(self, lines, stream, count):
        self.gate.write(lines)
        self.rig.eventually(lambda: same(stream, self.gate.sql(f"SELECT count(*) FROM {stream}"), [[count]]))

    def hears(self, rule, *wanted):
        """Waits for exactly these alerts, each as its state and the values of its tags."""
        def found():
            alerts = [each for body in map(json.loads, self.messages) for each in body.get("alerts", [body])]
            return [" ".join([each["state"], *each["tags"].values()]) for each in alerts if each["rule"] == rule]
        self.rig.eventually(lambda: same(f"the messages of {rule}", sorted(found()), sorted(wanted)))

    def rename(self, **body):
        return self.gate.ask("/v1/corrections", body)


def test_default_rules_come_once(rig):
    home = Home(rig)
    long_ago = (int(time.time()) - 90 * 86400) * 10**6
    home.write(f"old water_leak=true {long_ago}\nair smoke=0.3\ncar battery=3.1", "car", 1)
    home.gate.write("".join(f"hall,sensor={n} t=20\n" for n in range(9)) + "hall,sensor=z smoke=true")
    home.has("state", smoke="firing")
    same("the rules", home.rules("condition"), {"smoke": "*.smoke == true"})
    home.hears("smoke", "firing z")

    home.add("silent", "hall missing for 1d")
    home.gate.dunlin("rule", "remove", "smoke")
    home.gate.stop()
    home.gate.start()
    home.gate.write("attic smoke=true\nsump water_leak=true")
    home.gate.ask("/v1/readings", {"stream": "zigbee", "columns": ["battery"], "units": {"battery": "%"}, "rows": [[4]]})
    home.hears("water-leak", "firing")
    home.hears("low-battery-zigbee", "firing")
    same("the rules", sorted(home.rules()), ["low-battery-zigbee", "silent", "water-leak"])
    expect("default_rules" not in str(home.gate.ask("/v1/timeline")), "the record shows as a setting")
    home.gate.dunlin("stream", "rename", "zigbee", "zb", "--yes")
    home.gate.write("hall battery_low=true")
    home.hears("low-battery", "firing")
    expect("low-battery-zb" not in home.rules(), "a renamed stream has got a second rule")


def test_detectors_of_gas_get_rules_and_a_burner_gets_none(rig):
    home = Home(rig)
    home.write("boiler gas=true,carbon_monoxide=1i,flood=true\nzigbee2mqtt,sensor=hall t=20", "zigbee2mqtt", 1)
    home.gate.dunlin("stream", "rename", "zigbee2mqtt", "zb", "--yes")
    home.gate.write("zigbee2mqtt,sensor=hall carbon_monoxide=true,gas=true\ncellar carbon_monoxide=true\n"
                    "esphome gas_alarm=true,co_alarm=true\nsump flood=1,batV=2.9\nshelly gas_alarm=true")
    wanted = {"carbon-monoxide": "zb.carbon_monoxide == true", "gas-leak": "zb.gas == true",
              "carbon-monoxide-cellar": "cellar.carbon_monoxide == true", "flood-sump": "sump.flood == true",
              "esphome-gas-leak": "esphome.gas_alarm == true", "esphome-carbon-monoxide": "esphome.co_alarm == true",
              "shelly-gas-leak": "shelly.gas_alarm == true"}
    home.has("state", **dict.fromkeys(wanted, "firing"))
    home.hears("carbon-monoxide", "firing hall")
    home.hears("gas-leak", "firing hall")
    same("the rules", home.rules("condition"), wanted)

    home.gate.dunlin("stream", "rename", "cellar", "basement", "--yes")
    home.gate.write("hall water_leak=true")
    home.hears("water-leak", "firing")
    same("the rules after a rename", set(home.rules()), {*wanted, "water-leak"})
    expect("boiler" not in str(home.gate.ask("/v1/alerts")), "the boiler raises an alarm")


def test_detectors_ring_in_each_spelling_and_a_concentration_does_not(rig):
    port = rig.free_port()
    rig.start_open_broker(port)
    broker = f'[broker]\nurl = "mqtt://127.0.0.1:{port}"\n'
    home = Home(rig, broker)
    nodes = {"gate": home.gate, "shed": Node(rig, "agent", "shed", broker + TRACK).start()}
    spellings = {"real": ("smoke", "1", "0"), "whole": ("Smoke", "1i", "0i"), "flag": ("SMOKE", "true", "false"),
                 "word": ("smoke", '"ON"', '"OFF"'), "mixed": ("smoke", '"detected"', "0")}

    def write(lines):
        for name, node in nodes.items():
            node.write("\n".join(line.replace(" ", f",at={name} ", 1) for line in lines))

    def with_unit():
        for node in nodes.values():
            node.ask("/v1/readings", {"stream": "ppm", "columns": ["smoke"], "units": {"smoke": "ppm"}, "rows": [[1]]})

    def each(state, times=len(spellings)):
        return [f"{state} {name}" for name in nodes] * times
    with_unit()
    for value in "0", "37.5", "1":
        write([f"air smoke={value}"])
    write(['sump waterLeak="wet"'] + [f"{stream} {field}={on}" for stream, (field, on, _) in spellings.items()])
    home.hears("water-leak", *each("firing", 1))
    home.hears("smoke", *each("firing"))
    same("an alert", {(row["subjects"], row["summary"]) for row in home.gate.records("/v1/alerts?rule=smoke")
                      if "whole" in row["tags"] and row["device"] == "shed"},
         {('["whole.Smoke"]', "shed (whole: shed): Smoke is on.")})

    with_unit()
    write(["air smoke=1", "dust smoke=1"])
    home.hears("smoke", *each("firing", 6))
    write(["dust smoke=37.5"])
    home.hears("smoke", *each("firing", 6), *each("withdrawn", 1))
    write(["dust smoke=1", 'sump waterLeak="dry"'] +
          [f"{stream} {field}={off}" for stream, (field, _, off) in spellings.items()])
    home.hears("water-leak", *each("firing", 1), *each("ok", 1))
    home.hears("smoke", *each("firing", 6), *each("withdrawn", 1), *each("ok"))
    home.has("state", smoke="ok")
    home.has("problems", smoke="")

    home.rename(action="rename_field", streams=["whole"], old_name="Smoke", new_name="fumes")
    nodes["shed"].write("whole,at=shed Smoke=1i")
    home.has("state", smoke="firing")


def test_default_rules_follow_the_channels_until_somebody_edits_them(rig):
    gate = Node(rig, "gateway", "gate", TRACK).start()
    heard = {}

    def add_channel(name):
        url, heard[name] = rig.receiver()
        gate.ask(f"/v1/channels/{name}", {"type": "webhook", "url": url, "group_wait": "0s"}, method="PUT")

    def hears(name, *wanted):
        rig.eventually(lambda: same(name, [f"{each['state']} {each['stream']}" for each in map(json.loads, heard[name])
                                           if each["rule"] == "smoke"], list(wanted)))

    def smoke_has(column, wanted):
        rig.eventually(lambda: same(column, [each[column] for each in gate.records("/v1/rules")
                                             if each["rule"] == "smoke"], [wanted]))
    gate.write("attic smoke=1\nhall smoke=1")
    smoke_has("firing", "attic, hall")
    gate.write("attic smoke=0")
    smoke_has("firing", "hall")
    rig.eventually(lambda: expect("It notifies nobody." in str(gate.problems("rule_firing")), "no word of it"))
    add_channel("phone")
    hears("phone", "firing hall")
    add_channel("mail")
    hears("mail", "firing hall")
    smoke_has("notify", "mail,phone")

    gate.dunlin("rule", "add", "warm", "freezer.t > 0", "--notify", "mail")
    gate.stop()
    gate.start()
    smoke_has("notify", "mail,phone")
    gate.ask("/v1/rules/oven", {"condition": "oven.t > 300", "scope": "label:bakery", "notify": "phone"}, method="PUT")
    smoke_has("notify", "mail")
    gate.write("hall smoke=0")
    hears("phone", "firing hall", "ok hall")
    hears("mail", "firing hall", "ok hall")
    gate.write("hall smoke=1")
    hears("mail", "firing hall", "ok hall", "firing hall")
    hears("phone", "firing hall", "ok hall")
    gate.dunlin("rule", "remove", "oven")
    smoke_has("notify", "mail")

    # The console undoes a deletion like this.
    gate.ask("/v1/rules/smoke", gate.ask("/v1/rules/smoke", method="DELETE")["removed"], method="PUT")
    gate.dunlin("rule", "add", "warm", "freezer.t > 0", "--notify", "phone")
    smoke_has("notify", "mail,phone")
    gate.dunlin("rule", "add", "smoke", "*.smoke == true")
    smoke_has("notify", "")


def test_a_retirement_that_names_an_absent_tag_covers_one_series_and_follows_a_rename(rig):
    home = Home(rig)
    home.write("garage,sensor=old t=35\ngarage,sensor=old,topic=box t=36", "garage", 2)
    home.add("hot", "garage.t > 30")

    def fires_for(*tags):
        same("alerts", [json.loads(each["tags"]).get("topic") for each in home.gate.records("/v1/alerts?rule=hot")],
             list(tags))
    home.gate.ask("/v1/metadata", {"stream": "garage", "tags": {"sensor": "old", "topic": ""}, "retired": True})
    rig.eventually(fires_for, "box")
    home.rename(action="rename_tag", streams=["garage"], tags={"sensor": ["old"]}, set={"sensor": "'new'"})
    rig.eventually(lambda: expect({"sensor": "new", "topic": ""} in [
        json.loads(each["tags"]) for each in home.gate.records("/v1/metadata") if each["retired"]], "the row stays behind"))
    rig.eventually(fires_for, "box")


def test_a_short_leak_says_that_it_fired(rig):
    home = Home(rig)
    home.write("sink wet=false", "sink", 1)
    home.add("leak", "sink.wet == true")
    home.has("state", leak="ok")
    at = int(time.time() * 10**6)
    home.gate.write(f"sink wet=true {at}\nsink wet=false {at + 1}")
    home.hears("leak", "ok")
    expect(any("FIRED AND ENDED leak" in str(each) for each in home.messages), home.messages)


def test_a_rule_keeps_its_hours(rig):
    home = Home(rig)
    home.write("door open=false,level=0", "door", 1)

    def zone(hour):
        return f"{(hour - time.gmtime().tm_hour + 36) % 24 - 12:+03d}:00"
    for name, hour in ("night", 2), ("noon", 12):
        home.add(name, f"door.open == true between 22:00 and 06:00 in {zone(hour)}")
        home.add(name + "_sum", f"door.level + 1 > 5 between 22:00 and 06:00 in {zone(hour)}")
    home.has("state", night="ok", noon="ok")
    home.gate.write("door open=true")
    home.hears("night", "firing")
    home.gate.write("door open=false,level=9")
    home.hears("night", "firing", "ok")
    home.gate.stop()  # formulas run at the start
    home.gate.start()
    home.hears("night_sum", "firing")
    home.has("state", noon="ok", noon_sum="ok")
    home.hears("noon")
    home.hears("noon_sum")


def test_a_condition_is_refused_if_it_would_never_fire(rig):
    home = Home(rig)
    home.write("pump flags=1i,flow\\ rate=2", "pump", 1)
    for condition, advice in {
            "pump.flags & 1 == 1": "put it in quotes", "pump.flags|1 > 0": "put it in quotes",
            "not pump.flags == 1": "put it in quotes", "time.hour >= 22": "between 22:00 and 06:00",
            "pump.flags == 1 and time.hour >= 22": "between 22:00 and 06:00",
            "pump.flags == 1 for 9h between 22:00 and 06:00 in UTC": "shorter than the hours",
            "pump.flags == 1 between 22 and 6": "write the hours like"}.items():
        with pytest.raises(Refused, match=advice):
            home.add("odd", condition)
    for waits in "pump.pressure > 1", "pump.flow rate > 1", "'time'.hour > 1", "pump.'flags & 1' == 1":
        same("the saved condition", home.add("fine", waits), waits)


def test_odd_series_of_one_device_stop_no_rule(rig):
    port = rig.free_port()
    rig.start_open_broker(port)
    broker = f'[broker]\nurl = "mqtt://127.0.0.1:{port}"\n'
    home = Home(rig, broker)
    baker = Node(rig, "agent", "baker", broker + TRACK).start()
    baker.write("water" + "".join(f",t{n}=" + "x" * 250 for n in range(20)) + " total=999\n" +
                "\n".join(f"water,n={n} total=999" for n in range(1100)))
    home.write("water total=500", "water", 1102)
    home.add("own", "water.total * 2 > 300", "device:gate")
    home.hears("own", "firing")
    home.has("problems", own="")
    home.gate.ask("/v1/rules/all", {"condition": "water.total * 2 > 300", "scope": "fleet"}, method="PUT")
    home.has("problems", all="baker: the query returns over 1,000 rows, so the rule skips some")
    expect("gate" in {each["device"] for each in home.gate.records("/v1/alerts?rule=all")}, "the leak is lost")


def test_rules_and_formulas_follow_renames(rig):
    home = Home(rig)
    gate = home.gate
    home.write("cold,unit=left t=-3\ncold,unit=right t=-20", "cold", 2)
    home.add("plain", "cold.t{unit=left} > -12")
    home.add("any", "*.t > -12")
    home.add("formula", "cold.t{unit=left} - cold.t{unit=right} > 5")
    home.add("own", "every 1s SELECT unit, t FROM cold('latest') WHERE unit = 'left' AND t > -12")
    gate.dunlin("formula", "add", "warmer", "cold.t{unit=left} + 1")
    gate.sql("CREATE TABLE highest(unit TEXT PRIMARY KEY, t REAL)")
    gate.sql("INSERT INTO highest VALUES ('left', 1)")
    for rule in "plain", "any", "own":
        home.hears(rule, "firing left")
    home.hears("formula", "firing")

    answer = home.rename(action="rename_tag", streams=["cold"], tags={"unit": ["left"]}, set={"unit": "'cellar'"},
                         confirm=True)
    expect(answer["warning"].endswith('will break until you change them: the rule "own", the table "highest".'), answer)
    home.hears("own", "firing left", "withdrawn cellar")
    gate.dunlin("rule", "remove", "own")
    gate.sql("ALTER TABLE cold RENAME COLUMN t TO celsius")
    last = home.rename(action="rename_stream", streams=["cold"], new_name="freezer")
    same("the view", gate.sql("SELECT DISTINCT value FROM warmer"), [[-2]])
    gate.stop()
    gate.start()
    home.has("state", plain="firing", any="firing", formula="firing")
    home.has("problems", plain="", any="", formula="")
    same("the test of a rule", {each["sensor"] for each in gate.records("/v1/episodes?" + urlencode({"rule": "plain"}))},
         {"cellar"})
    home.hears("formula", "firing")
    gate.write("cold,unit=left t=-19")
    home.hears("plain", "firing left", "ok cellar")

    gate.ask("/v1/corrections/undo", {"id": last["id"]})
    expect(gate.sql("SELECT count(*) FROM warmer") != [[0]], "the value does not follow the undo")
    gate.write("cold,unit=left t=-2")
    home.hears("plain", "firing left", "ok cellar", "firing cellar")


def test_a_rule_follows_a_replaced_sensor_and_then_the_new_owner_of_its_name(rig):
    home = Home(rig)
    home.write("cold,unit=old t=-20", "cold", 1)
    home.add("warm", "cold.t{unit=old} > -12")
    home.write("cold,unit=new t=-3\ncold,unit=other t=-20", "cold", 3)
    sensor, history = ({"stream": "cold", "device": "gate", "tags": {"unit": unit}} for unit in ("new", "old"))
    home.gate.sql("CREATE VIEW mine AS SELECT time, t FROM cold WHERE unit = 'old'")
    answer = home.gate.ask("/v1/sensors/attach", {"sensor": sensor, "history": history})
    expect(answer["warning"].endswith('the view "mine".'), answer)
    home.hears("warm", "firing new")
    home.rename(action="rename_tag", streams=["cold"], tags={"unit": ["other"]}, set={"unit": "'old'"}, confirm=True)
    home.hears("warm", "firing new", "withdrawn new")
    home.gate.write("cold,unit=other t=0")
    home.hears("warm", "firing new", "withdrawn new", "firing old")
