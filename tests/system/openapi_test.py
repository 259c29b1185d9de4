#!/usr/bin/python3 -B
"""Holds docs/reference/openapi.yaml against a real gateway and a real agent.

A node answers an unknown method with 405 and the methods of that path. The test asks so for each
documented path, and for each text in the sources that looks like a path. DUNLIN_BIN names the folder
with the programs.
"""
import json
import pathlib
import re
import socket
import sys
import unittest
from http.client import HTTPConnection
from urllib.parse import urlencode

import jsonschema
import yaml

from tests.support.rig import ROOT, Node, Rig

API = yaml.safe_load((ROOT / "docs/reference/openapi.yaml").read_text())
OPERATIONS = {(method.upper(), path): operation for path, item in API["paths"].items()
              for method, operation in item.items() if method != "parameters"}


def resolved(part):
    """Replaces the references in a part of the file, and turns `nullable` into JSON Schema."""
    if isinstance(part, list):
        return [resolved(each) for each in part]
    if not isinstance(part, dict):
        return part
    if "$ref" in part:
        _, components, kind, name = part["$ref"].split("/")
        return resolved(API[components][kind][name])
    nullable = {"type": [part["type"], "null"]} if part.get("nullable") else {}
    return {key: resolved(value) for key, value in part.items()} | nullable


def documented_path(path):
    """Returns the documented path that stands for a path, or else the path itself."""
    below = [each for each in API["paths"] if "{" in each and path.startswith(each.partition("{")[0])]
    return path if path in API["paths"] or not below else below[0]


class Document(unittest.TestCase):
    def test_is_valid_openapi(self):
        schema = pathlib.Path("/usr/share/openapi-specification/schemas/v3.0/schema.json")
        jsonschema.validate(API, json.loads(schema.read_text()))
        resolved(API)
        names = [operation["operationId"] for operation in OPERATIONS.values()]
        self.assertCountEqual(names, set(names))


class Role:
    """The tests of one role. They use the Unix socket, which gives all rights."""

    @classmethod
    def setUpClass(cls):
        rig = cls.enterClassContext(Rig())
        cls.node = Node(rig, cls.role, cls.role, cls.configuration(rig)).start()
        rig.eventually(cls.node.ask, "/v1/kv/")

    @classmethod
    def ask(cls, method, path, body=None, headers={}):
        """Returns the response, and its body if that is JSON."""
        connection = HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(60)
            connection.sock.connect(cls.node.address)
            connection.request(method, path, body, headers)
            with connection.getresponse() as response:
                is_json = re.match(r"application/(problem\+)?json", response.headers.get_content_type())
                return response, json.load(response) if is_json and response.status != 204 else None

    def operations(self):
        return {key: resolved(operation) for key, operation in OPERATIONS.items()
                if self.role == "gateway" or "gateway" not in operation["tags"]}

    def test_has_exactly_the_documented_routes(self):
        paths = {re.sub(r"\{\w+\}", "x", path) for path in API["paths"]}
        for folder in "agent", "common", "gateway":
            for source in [*(ROOT / folder).rglob("*.cc"), *(ROOT / folder).rglob("*.h")]:
                paths.update(re.findall(r'"(/[\w./*-]*)"', source.read_text()))
        found = set()
        for path in paths:
            response, _ = self.ask("PROBE", path)
            self.assertIn(response.status, (404, 405), path)
            for method in re.findall(r"\w+", response.headers.get("Allow", "")):
                found.add((method.replace("HEAD", "GET"), documented_path(path)))
        self.assertEqual(found, set(self.operations()))

    def test_answers_the_examples_as_documented(self):
        """Sends each request whose required parts have examples. Writes go first."""
        order = ["POST", "PUT", "PATCH", "GET", "DELETE"]
        for (method, path), operation in sorted(self.operations().items(), key=lambda each: order.index(each[0][0])):
            parameters = resolved(API["paths"][path].get("parameters", [])) + operation.get("parameters", [])
            kind, content = next(iter(operation.get("requestBody", {}).get("content", {}).items()), ("", None))
            needed = [each for each in parameters if each.get("required")] + ([content] if content else [])
            if "enrolment" in operation["tags"] or any("example" not in each for each in needed):
                continue
            if self.role == "agent" and "management" in operation["tags"] and method != "GET":
                continue  # only the operator's agent may manage
            values = {place: {each["name"]: each["example"] for each in parameters
                              if each["in"] == place and "example" in each} for place in ("path", "query")}
            encode = {"application/json": json.dumps, "text/plain": str}.get(kind, urlencode)
            with self.subTest(f"{method} {path}"):
                response, body = self.ask(method, f"{path.format(**values['path'])}?{urlencode(values['query'])}",
                                          content and encode(content["example"]), {"Content-Type": kind} if kind else {})
                self.assertIn(str(response.status), operation["responses"], body)
                forms = operation["responses"][str(response.status)].get("content", {"*/*": None})
                if "*/*" not in forms:
                    self.assertIn(response.headers.get_content_type(), forms)
                if body is not None:
                    jsonschema.validate(body, forms[response.headers.get_content_type()]["schema"])


class Gateway(Role, unittest.TestCase):
    role = "gateway"

    @staticmethod
    def configuration(rig):
        for command in "fleet init test", "device add gateway --gateway --manage":
            rig.dunlin(*command.split())
        return ("node.bundle = 'gateway.bundle'\nbroker.url = 'mqtts://127.0.0.1:1'\n"
                "https.listen = '127.0.0.1:0'\nauthority.socket = 'authority.sock'\n")


class Agent(Role, unittest.TestCase):
    role = "agent"

    @staticmethod
    def configuration(rig):
        return "broker.url = 'mqtt://127.0.0.1:1'\n[tables]\n"


if __name__ == "__main__":
    unittest.main()
