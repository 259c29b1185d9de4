"""A gateway reads the meters of python/meter.py."""
# check: long root packages=iproute2,python3-venv
from tests.interop.clients.common import HERE, PYTHON, is_quiet, using
from tests.support.rig import Node, expect, same

# The field, table, address and type of each register, and its value.
REGISTERS = [("degrees:int64", "holding", 1, "s16", -5), ("watts:int64", "holding", 4, "s32", -70000),
             ("total:int64", "holding", 40000, "u64", 2**40),
             ("relay:bool", "coil", 1, "", 1), ("door:bool", "discrete", 1, "", 0),
             *((f"f{n}:double", "input", 2 * n, "float32", n + 0.5) for n in range(80))]


def reads_meters(rig, link, *arguments):
    slaves = ", ".join(f"{n} = 'flat {n}'" for n in range(1, 9))
    settings = f"[[input]]\ntype = 'modbus'\nstream = 'meter'\n{link}\nslaves = {{{slaves}}}\n"
    settings += "[[input.register]]\nfield = 'volts:decimal(1):V'\naddress = 0\n"
    for field, table, address, kind, _ in REGISTERS:
        settings += f"[[input.register]]\nfield = '{field}'\ntable = '{table}'\naddress = {address}\n"
        settings += kind and f"type = '{kind}'\n"
    columns = ", ".join(field.split(":")[0] for field, *_ in REGISTERS)
    wanted = [[f"flat {n}", (2300 + n) / 10, *(each[-1] for each in REGISTERS)] for n in range(1, 9)]
    gateway, since = Node(rig, "gateway", "cellar", settings).start(), 0
    for _ in range(2):
        rig.start("meter", PYTHON, HERE / "python/meter.py", *arguments)
        query = (f"SELECT DISTINCT slave, volts, {columns} FROM meter"
                 f" WHERE time > {since} AND coalesce(volts + {columns.replace(',', '+')}, 0) ORDER BY 1")
        rig.eventually(lambda: same("values", gateway.sql(query), wanted))
        rig.eventually(is_quiet, gateway)
        rig.kill("meter")
        [[since]] = gateway.sql("SELECT max(time) FROM meter")


@using("python")
def test_modbus_tcp(rig):
    reads_meters(rig, "url = 'tcp://127.0.0.1:502'")


@using("python")
def test_modbus_rtu_over_tcp(rig):
    reads_meters(rig, "url = 'rtuovertcp://127.0.0.1:502'", "--rtu")


@using("python")
def test_modbus_serial(rig):
    rig.start("cable", "socat", "pty,rawer,link=near", "pty,rawer,link=far,ignoreeof")
    rig.eventually(lambda: expect((rig.folder / "far").exists(), "no serial line"))
    reads_meters(rig, f"port = '{rig.folder}/near'", "far")
