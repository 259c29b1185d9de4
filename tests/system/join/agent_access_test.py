"""Tests what a device says when people ask it for something that only a gateway has."""
# check: medium packages=iproute2
import pytest

from tests.support.rig import Client, Node, Refused


def refusal_of(client, *request):
    with pytest.raises(Refused) as refused:
        client.ask(*request)
    return refused.value.status, str(refused.value)


def test_a_device_that_had_users_stays_closed_and_shows_its_server_to_those_with_a_token(rig, server):
    rig.dunlin("join", server.token, "--name", "pond", "--dir", "joined", "--no-start")
    pond = Node(rig, "agent", "pond")
    (rig.folder / "joined/agent").rename(pond.data)
    (pond.data / "users.json").write_text('{"users": []}')
    pond.start()
    url = f"https://127.0.0.1:{server.https_port}"
    requests = [("/",), ("/v1/sign-in", {"name": "ada"}), ("/query?q=SELECT+1",), ("/v1/corrections",)]
    for request in [*requests, ("/v1/status",), ("/write?db=home", "air t=1")]:
        status, text = refusal_of(Client(pond.port), *request)
        assert status == 401 and "dunlin token add" in text and url not in text

    reader = Client(pond.port, {"Authorization": "Bearer " + pond.dunlin("token", "add", "ada", "--read")})
    assert reader.status_of("/v1/status") == 200
    for request in requests:
        assert url in refusal_of(reader, *request)[1]
    pond.write("air t=1")
    for command in (["console"], ["user", "list"], ["rule", "list"], ["reading", "delete", "air"],
                    ["sql", "DELETE FROM air"]):
        done = rig.run("dunlin", *command, "--config", pond.config)
        assert done.returncode != 0 and f"on a gateway, at {url}" in done.stderr, command


@pytest.mark.isolated
@pytest.mark.parametrize("unused_gateway", [False, True])
def test_commands_for_a_gateway_find_the_agent_of_this_machine_which_names_its_server(rig, server, unused_gateway):
    rig.dunlin("join", server.token, "--name", "pond", "--dir", "joined", "--no-start")
    pond = Node(rig, "agent", "pond")
    (rig.folder / "joined/agent").rename(pond.data)
    pond.start()
    (rig.folder / "agent.toml").write_text(pond.config.read_text())
    if unused_gateway:  # its package is installed, but it has never run
        (rig.folder / "gateway.toml").write_text('[node]\ndata_dir = "unused"\n')
    for command in (["rule", "list"], ["setting", "show", "pond"], ["label", "list"], ["sink", "list"]):
        done = rig.run("dunlin", *command)
        assert done.returncode != 0, command
        assert f"on a gateway, at https://127.0.0.1:{server.https_port}" in done.stderr, command
