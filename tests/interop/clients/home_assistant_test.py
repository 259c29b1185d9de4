"""Home Assistant writes to the server, and shows its sensors. The tests fill in its dialogs."""
# check: long root packages=iproute2
import re
import subprocess
from urllib.parse import urlencode

import pytest

from tests.interop.clients.common import INSTALLED, URL, is_quiet, start_server, using
from tests.support.rig import TIMEOUT_SECONDS, Client, Node, expect, same

HASS = INSTALLED / "home-assistant/bin/hass"


class HomeAssistant(Client):
    def __init__(self, rig):
        super().__init__(8123)
        self.rig = rig
        (rig.folder / "hass").mkdir()
        (rig.folder / "hass/configuration.yaml").write_text("")
        self.start()

    def start(self):
        self.rig.start("hass", HASS, "--config", "hass", "--skip-pip")
        if not self.headers:
            self.sign_up()
        self.rig.eventually(lambda: same("state", self.ask("/api/config")["state"], "RUNNING"))

    def restart(self):
        self.rig.running["hass"].terminate()
        self.rig.running.pop("hass").wait(TIMEOUT_SECONDS)
        self.start()

    def sign_up(self):
        site = {"client_id": "http://localhost:8123/"}
        user = {"name": "a", "username": "a", "password": "only for this test", "language": "en"}
        code = self.rig.eventually(self.ask, "/api/onboarding/users", site | user)["auth_code"]
        form = urlencode(site | {"grant_type": "authorization_code", "code": code})
        answer = self.ask("/auth/token", form,
                          headers={"Content-Type": "application/x-www-form-urlencoded"})
        self.headers = {"Authorization": f"Bearer {answer['access_token']}"}

    def upload(self, file):
        body = (f'--x\r\nContent-Disposition: form-data; name="file"; filename="{file.name}"\r\n\r\n'
                f"{file.read_text()}\r\n--x--\r\n")
        return self.ask("/api/file_upload", body,
                        headers={"Content-Type": "multipart/form-data; boundary=x"})["file_id"]

    def add_integration(self, name, *forms):
        step = self.ask("/api/config/config_entries/flow", {"handler": name})
        for form in forms:
            step = self.ask(f"/api/config/config_entries/flow/{step['flow_id']}", form)
        expect(step["type"] == "create_entry", step)

    def complaints(self, integrations):
        log = (self.rig.folder / "hass.log").read_text()
        return re.findall(rf"(?:WARNING|ERROR) .*\[homeassistant\.\w+\.(?:{integrations})\b.*", log)


def restart(server):
    server.stop()
    server.start_with()


def writes_500_entities(rig, version, token_key, **form):
    server, home = start_server(rig), HomeAssistant(rig)
    form |= {"url": URL, token_key: server.dunlin("token", "add", "home", "--write"),
             "verify_ssl": True, "ssl_ca_cert": home.upload(server.authority)}
    home.add_integration("influxdb", {"next_step_id": f"configure_v{version}"}, form)
    units = ["°C", "%", "kWh", "µg/m³"]
    forecast = [{"hour": hour, "text": 'rain, "heavy"\nlater sun'} for hour in range(2000)]

    def write(value):
        for n in range(400):
            home.ask(f"/api/states/sensor.s{n}", {"state": value, "attributes": {
                "unit_of_measurement": units[n % 4], "friendly_name": f"Küche {n}", "icon": "",
                "Available (GiB)": 3, "node": 4, "time": "noon", "name": "x", "device": "y",
                "forecast": forecast if n == 0 else None}})
        for n in range(100):  # an entity without a unit gets a measurement of its own
            home.ask(f"/api/states/light.l{n}", {"state": "on", "attributes": {"brightness": value}})
        query = urlencode({"db": "home", "q": "SELECT count(value) FROM /./"
                           f" WHERE value = {value} OR brightness = {value}"})

        def counts():
            series = server.ask(f"/query?{query}")["results"][0].get("series", [])
            return {each["name"]: each["values"][0][1] for each in series}
        wanted = dict.fromkeys(units, 100) | {f"light.l{n}": 1 for n in range(100)}
        rig.eventually(lambda: same("points", counts(), wanted))
        is_quiet(server)

    write(21.5)
    restart(server)
    write(22.5)
    home.restart()
    write(23.5)
    same("complaints", home.complaints("influxdb"), [])


@using("home-assistant")
def test_home_assistant_writes_version_1(rig):
    writes_500_entities(rig, 1, "password", database="home", username="home")


@using("home-assistant")
def test_home_assistant_writes_version_2(rig):
    writes_500_entities(rig, 2, "token", bucket="home", organization="house")


# Our field and unit, and the unit, device class and state class in Home Assistant.
FIELDS = [("t", "Cel", "°C", "temperature", "measurement"),
          ("humidity", "%", "%", "humidity", "measurement"),
          ("battery", "%", "%", "battery", "measurement"),
          ("pressure", "hPa", "hPa", "pressure", "measurement"),
          ("co2", "[ppm]", "ppm", "carbon_dioxide", "measurement"),
          ("power", "W", "W", "power", "measurement"),
          ("energy", "kW.h", "kWh", "energy", "total_increasing"),
          ("feed", "kg", "kg", "weight", "total_increasing"),
          ("rain", "mm", "mm", "distance", "total_increasing"),
          ("door", "", None, None, None)]


def start_distant_broker(rig):
    """Slows the network down to that of a Wi-Fi.

    On loopback, the kernel would take all retained messages at once, and mosquitto would drop none.
    """
    for command in ["ip link set lo mtu 1500",
                    "tc qdisc add dev lo root tbf rate 20mbit burst 32kb latency 20ms"]:
        subprocess.run(command.split(), check=True)
    rig.callback(subprocess.run, "tc qdisc del dev lo root".split(), check=True)
    rig.start_broker("/dev/null", 1883)


@using("home-assistant")
def test_home_assistant_discovers_2000_entities(rig):
    start_distant_broker(rig)
    server, home = start_server(rig), HomeAssistant(rig)
    home.add_integration("mqtt", {"broker": "localhost", "other_settings": {
        "set_client_cert": False, "set_ca_cert": "off", "transport": "tcp"}})
    for field in "feed", "rain":
        server.ask("/v1/metadata", {"stream": "air", "field": field, "kind": "counter"})
    (server.dir / "gateway.d").mkdir(exist_ok=True)
    (server.dir / "gateway.d/home.toml").write_text(
        "[[sink]]\nname = 'home'\ntype = 'home_assistant'\nurl = 'mqtt://localhost'\n")
    restart(server)

    def write(value):
        server.ask("/v1/readings", {
            "stream": "air", "tags": ["room"], "columns": ["room", *(each[0] for each in FIELDS)],
            "units": {name: unit for name, unit, *_ in FIELDS},
            "rows": [[f"r{room}", *[value] * 9, True] for room in range(200)]})
        rig.eventually(shows, str(value))

    def shows(number, door="on"):
        keys = "unit_of_measurement", "device_class", "state_class"
        states = home.ask("/api/states")
        for name, _, *classes in FIELDS:
            found = [(each["state"], *map(each["attributes"].get, keys)) for each in states
                     if f"_air_{name}_room_" in each["entity_id"]]
            same(name, (len(found), set(found)), (200, {(door if name == "door" else number, *classes)}))

    write(21.5)
    home.restart()
    rig.eventually(shows, "21.5")
    server.stop()
    rig.eventually(shows, "unavailable", "unavailable")
    server.start_with()
    rig.eventually(shows, "21.5")
    write(22.5)
    is_quiet(server)
    same("complaints", home.complaints("mqtt|sensor|binary_sensor|template"), [])
    rig.kill("broker")  # it forgets all messages
    rig.start_broker("/dev/null", 1883)
    write(23.5)


@pytest.mark.isolated
def test_the_sink_restarts_while_the_broker_drops_messages(rig):
    start_distant_broker(rig)
    gateway = Node(rig, "gateway", "hub",
                   "sink = [{name = 'a', type = 'home_assistant', url = 'mqtt://localhost'}]")

    def shows(value):
        command = "mosquitto_sub -C 1 -W 5 -t dunlin/home/+/last/t".split()
        state = subprocess.run(command, capture_output=True, text=True).stdout
        expect(f'"value":{value}' in state, f"the state is {state!r}")

    gateway.start().write("".join(f"air,room=r{n} t=1\n" for n in range(4400)) + "last t=1")
    rig.eventually(shows, 1)
    gateway.kill()
    gateway.start().write("last t=2")
    rig.eventually(shows, 2)
    expect("sink_failed" not in (rig.folder / "hub.log").read_text(), "the sink has failed")
