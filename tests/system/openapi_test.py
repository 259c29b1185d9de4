"""Holds docs/reference/openapi.yaml against a real gateway and a real agent.

A node answers an unknown method with 405 and the methods of that path. The test asks so for each
documented path, and for each text in the sources that looks like a path.
"""
# check: medium packages=openapi-specification,python3-jsonschema,python3-yaml
import json
import pathlib
import re
import socket
from http.client import HTTPConnection
from urllib.parse import urlencode

import jsonschema
import pytest
import yaml

from tests.support.rig import ROOT, Client, Node, Rig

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


def test_is_valid_openapi():
    schema = pathlib.Path("/usr/share/openapi-specification/schemas/v3.0/schema.json")
    jsonschema.validate(API, json.loads(schema.read_text()))
    resolved(API)
    names = [operation["operationId"] for operation in OPERATIONS.values()]
    assert sorted(names) == sorted(set(names))


@pytest.fixture(scope="module", params=["gateway", "agent"])
def node(request):
    """A node with all its endpoints. The tests use its Unix socket, which gives all rights."""
    with Rig() as rig:
        if request.param == "gateway":
            for command in "fleet init test", "device add gateway --gateway --manage":
                rig.dunlin(*command.split())
            settings = ("node.bundle = 'gateway.bundle'\nbroker.url = 'mqtts://127.0.0.1:1'\n"
                        "https.listen = '127.0.0.1:0'\nauthority.socket = 'authority.sock'\n")
        else:
            settings = "broker.url = 'mqtt://127.0.0.1:1'\n[tables]\n"
        started = Node(rig, request.param, request.param, settings).start()
        rig.eventually(started.ask, "/v1/kv/")
        yield started


def ask(node, method, path, body=None, headers={}):
    """Returns the response, and its body if that is JSON."""
    connection = HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.settimeout(60)
        connection.sock.connect(node.address)
        connection.request(method, path, body, headers)
        with connection.getresponse() as response:
            is_json = re.match(r"application/(problem\+)?json", response.headers.get_content_type())
            return response, json.load(response) if is_json and response.status != 204 else None


def operations(node):
    return {key: resolved(operation) for key, operation in OPERATIONS.items()
            if node.role == "gateway" or "gateway" not in operation["tags"]}


def test_has_exactly_the_documented_routes(node):
    paths = {re.sub(r"\{\w+\}", "x", path) for path in API["paths"]}
    for folder in "agent", "common", "gateway":
        for source in [*(ROOT / folder).rglob("*.cc"), *(ROOT / folder).rglob("*.h")]:
            paths.update(re.findall(r'"(/[\w./*-]*)"', source.read_text()))
    found = set()
    for path in paths:
        response, _ = ask(node, "PROBE", path)
        assert response.status in (404, 405), path
        for method in re.findall(r"\w+", response.headers.get("Allow", "")):
            found.add((method.replace("HEAD", "GET"), documented_path(path)))
    assert found == set(operations(node))


def test_an_agent_serves_at_most_35_paths():
    assert len({path for (_, path), operation in OPERATIONS.items()
                if "gateway" not in operation["tags"]}) <= 35


def test_takes_the_documented_parameters_and_refuses_others(node):
    for (method, path), operation in operations(node).items():
        if not path.startswith("/v1/") or (method, path) == ("POST", "/v1/readings"):
            continue
        _, refusal = ask(node, method, re.sub(r"\{\w+\}", "x", path) + "?mistyped=1", "")
        taken = re.fullmatch('unknown parameter "mistyped"; this endpoint takes (.*)', refusal["detail"])
        assert taken, (method, path, refusal)
        for each in resolved(API["paths"][path].get("parameters", [])) + operation.get("parameters", []):
            if each["in"] == "query" and each["schema"].get("type") != "object":
                assert each["name"] in taken[1].split(", "), (method, path)


def test_a_gateway_lists_its_main_endpoints_for_clients_that_may_read(gateway):
    with Client(gateway.port).open("/") as response:
        listed = re.findall(r"^(GET|POST) +(/\S*)", response.read().decode(), re.M)
    assert ("GET", "/v1/status") in listed
    assert {(method, documented_path(path)) for method, path in listed} <= set(OPERATIONS)
    assert Client(gateway.port, {"Host": "page.example"}).status_of("/") == 421
    gateway.dunlin("token", "add", "reader", "--read")
    assert Client(gateway.port).status_of("/") == 401
    assert Client(gateway.port, {"Accept": "text/html"}).status_of("/") == 200
    assert Client(gateway.port).status_of("/console.js") == 200


def test_answers_the_examples_as_documented(node):
    """Sends each request whose required parts have examples. Writes go first."""
    order = ["POST", "PUT", "PATCH", "GET", "DELETE"]
    for (method, path), operation in sorted(operations(node).items(), key=lambda each: order.index(each[0][0])):
        parameters = resolved(API["paths"][path].get("parameters", [])) + operation.get("parameters", [])
        kind, content = next(iter(operation.get("requestBody", {}).get("content", {}).items()), ("", None))
        needed = [each for each in parameters if each.get("required")] + ([content] if content else [])
        if "enrolment" in operation["tags"] or any("example" not in each for each in needed):
            continue
        if node.role == "agent" and (method, path) == ("GET", "/query"):
            continue  # an agent knows the example of POST, but no SELECT
        values = {place: {each["name"]: each["example"] for each in parameters
                          if each["in"] == place and "example" in each} for place in ("path", "query")}
        encode = {"application/json": json.dumps, "text/plain": str}.get(kind, urlencode)
        print(method, path)
        response, body = ask(node, method, f"{path.format(**values['path'])}?{urlencode(values['query'])}",
                             content and encode(content["example"]), {"Content-Type": kind} if kind else {})
        assert str(response.status) in operation["responses"], body
        forms = operation["responses"][str(response.status)].get("content", {"*/*": None})
        if "*/*" not in forms:
            assert response.headers.get_content_type() in forms
        if body is not None:
            jsonschema.validate(body, forms[response.headers.get_content_type()]["schema"])
