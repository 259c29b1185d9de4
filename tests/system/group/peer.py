"""Starts peers of a group with the command that users take."""
import re

from tests.support.rig import Member


def make_key(rig, name="group.key"):
    rig.dunlin("group", "create", name)
    return name


class Peer(Member):
    """`prefix` goes before the command. With `listen`, the peer uses only the network of that address."""

    def __init__(self, rig, name, role="agent", listen="127.0.0.1:0", prefix=()):
        super().__init__(rig, name, rig.folder / name / f"{role}.toml", rig.folder / name)
        self.role, self.listen, self.prefix = role, listen, prefix

    def start(self, key, *options, **environment):
        if self.listen:
            environment["DUNLIN_GROUP__LISTEN"] = self.listen
        if self.role == "gateway":
            environment.setdefault("DUNLIN_HTTP__LISTEN", "127.0.0.1:0")
            environment.setdefault("DUNLIN_BACKUP__FOLDER", "")
        self.rig.start(self.name, *self.prefix, self.rig.programs / f"dunlin-{self.role}", "peer", self.name,
                       "--key", key, "--name", self.name, *options, **environment)
        status = self.rig.eventually(self.ask, "/v1/status")
        self.id, self.port = status["self"], status["group"]["port"]
        return self

    @property
    def links(self):
        return self.ask("/v1/status")["group"]["links"]

    def metric(self, series):
        with self.open("/metrics") as page:
            return float(re.search(rf"^{re.escape(series)} (\S+)", page.read().decode(), re.M)[1])

    def put(self, key, value):
        with self.open(f"/v1/kv/{key}", value, "PUT") as answer:
            assert answer.status == 204

    def awaits(self, sql, rows):
        def check():
            assert self.sql(sql) == rows, f"{self.name}: {sql}"
        self.rig.eventually(check)

    def awaits_links(self, links):
        def check():
            assert self.links == links, f"the links of {self.name}"
        self.rig.eventually(check)
