"""In a fleet with customers, a device gets the shared tables only by the owner's grant."""
# check: short
import re
import shlex

from tests.support.rig import Node, expect, same


def refused_at(gate, *devices):
    gate.rig.eventually(lambda: same("the refused devices",
                                     sorted(each["node"] for each in gate.problems("tables_not_granted")),
                                     sorted(each.id for each in devices)))


def keys_of(node):
    return [key for key, in node.sql("SELECT key FROM kv ORDER BY key")]


def has_keys(node, *keys):
    node.rig.eventually(lambda: same(f"the keys of {node.name}", keys_of(node), list(keys)))


def test_a_device_needs_a_grant_once_there_are_customers(rig, server):
    def join(name):
        rig.dunlin("join", server.token, "--data-dir", name, "--name", name)
        return Node(rig, "agent", name, "[tables]").start()
    bakery, office = join("bakery"), join("office")
    server.dunlin("kv", "put", "a", "before any customer")
    has_keys(bakery, "a")
    refused_at(server)

    server.dunlin("token", "add", "baker", "--read", "--label", "bakery")
    refused_at(server, bakery, office)
    unasked = rig.run("dunlin", "table", "grant", "office", "--config", server.config)
    expect(unasked.returncode != 0 and "corrections of all customers" in unasked.stderr, unasked.stderr)
    [advice] = [each["advice"] for each in server.problems("tables_not_granted") if each["node"] == office.id]
    server.dunlin("kv", "put", "b", "before the grant")
    server.dunlin(*shlex.split(re.search("`dunlin (.*)`", advice)[1]), "--yes")
    refused_at(server, bakery)
    same("the list", [row[:2] for row in server.ask("/v1/table-grants")["rows"]],
         [["bakery", "refused"], ["office", "granted"]])
    server.write("freezer t=4 1700000000000000")
    server.dunlin("reading", "delete", "freezer", "--reason", "the butcher left it open", "--yes")
    has_keys(office, "a", "b")
    rig.eventually(lambda: same("the reasons", office.sql("SELECT count(*) FROM fleet_corrections"), [[1]]))

    # Neither the end of the last customer nor a restart opens the tables.
    rig.eventually(lambda: expect(server.sql("SELECT 1 FROM fleet_settings WHERE key = 'customers'"), "no record"))
    server.dunlin("token", "revoke", "baker")
    server.stop()
    bakery.stop()
    server.start()
    bakery.start()
    server.dunlin("kv", "put", "c", "after the restart")
    has_keys(office, "a", "b", "c")
    refused_at(server, bakery)
    bakery.dunlin("kv", "put", "d", "by the bakery")
    has_keys(office, "a", "b", "c", "d")
    same("the bakery's keys", keys_of(bakery), ["a", "d"])
    same("its corrections", bakery.sql("SELECT * FROM fleet_corrections"), [])

    # The broker lets a device read no topic on which the changes of others travel.
    rights = (server.dir / "authority/broker/acl").read_text().partition(f"user {bakery.id}\n")[2].partition("\n\n")[0]
    same("the device's topics", set(re.findall(r"topic read dunlin/v1/[^/]+/[^/]+/(.*)", rights.replace(bakery.id, "ID"))),
         {"inbox/ID/+", "authority/+", "hello/ID", "gate/+", "desired/ID", "piece/ID"})

    server.dunlin("table", "revoke", "office")
    refused_at(server, bakery, office)
    server.dunlin("table", "grant", "--fleet", "--yes")
    has_keys(bakery, "a", "b", "c", "d")
    refused_at(server)


def test_the_customers_of_one_gateway_count_at_all(rig, broker, start_node):
    portal, main = (start_node("gateway", name, f"broker.url = '{broker}'") for name in ("portal", "main"))
    portal.dunlin("token", "add", "baker", "--read", "--label", "bakery")
    rig.eventually(lambda: expect(main.sql("SELECT 1 FROM fleet_settings WHERE key = 'customers'"), "no record"))
    portal.stop()
    main.stop()
    main.start()
    main.dunlin("kv", "put", "a", "1")
    device = start_node("agent", "bakery", f"broker.url = '{broker}'\n[tables]")
    refused_at(main, device)
    device.dunlin("kv", "put", "b", "2", "--wait", "gateways=1")
    same("the device's keys", keys_of(device), ["b"])
