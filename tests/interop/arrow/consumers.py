"""Reads results with pyarrow, Polars, DuckDB and pandas, on each route. arrow_test.sh runs this file."""
import os
import pty
import subprocess
from datetime import UTC, datetime, timedelta

import duckdb
import pandas
import polars
import pyarrow
import pyarrow.parquet
import pytest

import dunlin
from tests.support.rig import BIN, ROOT, Node, Refused

ARROW = "application/vnd.apache.arrow.stream"
NOON = datetime(2025, 3, 1, 12, tzinfo=UTC)
COUNT = 20_000
AIR = [(NOON + timedelta(seconds=n), ["hall", "Küche"][n % 2], n / 10 if n % 7 else None,
        2**60 + n if n % 3 else None, n % 4 == 0 if n % 5 else None) for n in range(1, COUNT) if n % 105]
NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 100000) "
LAST = 99_999  # far behind the first batch


def post_air(node):
    for first in range(0, len(AIR), 1000):
        node.ask("/v1/readings", {
            "stream": "air", "columns": ["time", "room", "t", "n", "open"], "precision": "s",
            "types": ["tag", "double:Cel", "int64", "bool"],
            "rows": [[int(time.timestamp()), *rest] for time, *rest in AIR[first:first + 1000]]})
    node.write("pump level=1.5 1000000\npump level=\"E4\" 2000000\npump,id=2 level=\"E5\" 1000000")


@pytest.fixture(scope="module")
def nodes(module_rig):
    started = {role: Node(module_rig, role, role).start() for role in ("agent", "gateway")}
    closed = Node(module_rig, "agent", "own").start()
    for node in *started.values(), closed:
        post_air(node)
    closed.stop()
    return started | {"own": module_rig.enter_context(dunlin.open(closed.data)),
                      "connected": module_rig.enter_context(dunlin.connect(started["gateway"].data))}


def body_of(node, sql, path="/v1/sql?format=arrow", **headers):
    with node.open(path, {"sql": sql}, headers=headers) as answer:
        assert answer.headers["Content-Type"] == ARROW
        return answer.read()


def command(*arguments, stdout=subprocess.PIPE):
    return subprocess.run([BIN / "dunlin", "sql", "--format", "arrow", *arguments], stdout=stdout,
                          stderr=subprocess.PIPE, timeout=120, check=False)


def table_of(nodes, route, sql):
    gateway = nodes["gateway"]
    if route in ("own", "connected"):
        table = pyarrow.table(nodes[route].query(sql))
    elif route in ("files", "url"):
        target = ["--data-dir", gateway.data] if route == "files" else ["--url", f"http://127.0.0.1:{gateway.port}"]
        table = pyarrow.ipc.open_stream(command(sql, *target).stdout).read_all()
    else:
        body = body_of(gateway, sql) if route == "gateway" else body_of(nodes[route], sql, "/v1/sql", Accept=ARROW)
        table = pyarrow.ipc.open_stream(body).read_all()
        assert polars.read_ipc_stream(body).equals(polars.DataFrame(table))
    table.validate(full=True)
    return table


def rows_of(table):
    return list(zip(*(column.to_pylist() for column in table.columns)))


ROUTES = ["own", "connected", "files", "url", "gateway", "agent"]


@pytest.mark.parametrize("route", ROUTES)
def test_readings_have_their_types(nodes, route):
    sql = "SELECT time, room, t, n, open FROM air"
    table = table_of(nodes, route, sql)
    assert list(map(str, table.schema.types)) == ["timestamp[us, tz=UTC]", "string", "double", "int64", "bool"]
    assert table.field("t").metadata == {b"unit": b"Cel"}
    assert sorted(rows_of(table)) == AIR
    assert table_of(nodes, route, sql + " WHERE t < 0") == table.slice(0, 0)
    for ours, theirs in ("Europe/Berlin", "Europe/Berlin"), ("UTC-5", "-05:00"):
        days = table_of(nodes, route, f"SELECT time FROM air('1d', '{ours}')")["time"]
        assert (days.type.tz, days[0].as_py().hour) == (theirs, 0)
    days = polars.DataFrame(table_of(nodes, route, "SELECT time FROM air('1d', '+05:30')"))
    assert days["time"][0] == NOON - timedelta(hours=17.5)


@pytest.mark.parametrize("route", ROUTES)
def test_a_column_takes_a_type_that_loses_nothing(nodes, route):
    table = table_of(nodes, route, f"VALUES (1, 1, {2**53 + 1}, x'00ff', NULL, '', 'a'), "
                                   "(2.5, 'E4', 0.5, 'ü', NULL, NULL, CAST(x'ff' AS TEXT))")
    assert rows_of(table) == [(1.0, "1", str(2**53 + 1), b"\0\xff", None, "", b"a"),
                              (2.5, "E4", "0.5", "ü".encode(), None, None, b"\xff")]
    assert rows_of(table_of(nodes, route, "SELECT level FROM pump WHERE id IS NULL ORDER BY time")) == [("1.5",), ("E4",)]
    late = table_of(nodes, route, NUMBERS + f"SELECT iif(i = {LAST}, 0.5, NULL), iif(i = {LAST}, 2, 0.5), "
                                            f"iif(i = {LAST}, 2.0, i) FROM n")
    assert (late.num_rows, rows_of(late.slice(LAST))) == (LAST + 1, [(0.5, 2, 2)])


@pytest.mark.parametrize(("first", "late", "cast"), [("1", "0.5", "REAL"), ("0.5", "'E4'", "TEXT"),
                                                     ("0.5", str(2**53 + 1), "TEXT"), ("'a'", "x'ff'", "BLOB")])
def test_a_late_value_widens_its_column(nodes, first, late, cast):
    sql = NUMBERS + f"SELECT iif(i = {LAST}, {late}, {first}) AS v FROM n"
    wanted, = nodes["own"].query(f"SELECT CAST({late} AS {cast})").fetchone()
    for route in "own", "url", "agent":
        assert table_of(nodes, route, sql)["v"][LAST].as_py() == wanted


def test_an_agent_sends_more_than_its_file_holds(nodes):
    sql = NUMBERS + f"SELECT zeroblob(1000), iif(i = {LAST}, 0.5, i) FROM n"
    table = pyarrow.ipc.open_stream(body_of(nodes["agent"], sql)).read_all()
    assert (table[1].to_pylist(), table[0][LAST].as_py()) == ([*range(LAST), 0.5], bytes(1000))


def test_a_query_that_fails_late_gives_no_table(nodes):
    sql = NUMBERS + f"SELECT i, abs({-2**63} + ({LAST} - i)) FROM n"
    for route in "own", "connected":
        with pytest.raises(dunlin.InvalidError, match="overflow"):
            nodes[route].query(sql)
    with pytest.raises(Refused, match="overflow"):
        body_of(nodes["agent"], sql)
    failed = command(sql, "--data-dir", nodes["gateway"].data)
    assert (failed.returncode != 0, failed.stdout) == (True, b"")


def test_warnings_reach_the_user(nodes):
    sql, gateway = "SELECT * FROM pump('1d')", nodes["gateway"]
    said = gateway.ask("/v1/sql", {"sql": sql})["completeness"]["note"]
    with gateway.open("/v1/sql?format=arrow", {"sql": sql}) as answer:
        assert answer.headers["Dunlin-Incomplete"] == said != ""
    for target in ["--data-dir", gateway.data], ["--url", f"http://127.0.0.1:{gateway.port}"]:
        assert said.encode() in command(sql, *target).stderr
    for route in "own", "connected":
        with pytest.warns(dunlin.AnswerWarning):
            assert nodes[route].query(sql).warnings


def test_arrow_is_only_for_queries_and_never_for_a_terminal(nodes):
    gateway = nodes["gateway"]
    with pytest.raises(Refused, match="always JSON"):
        body_of(gateway, "DELETE FROM kv")
    assert b"only with SELECT" in command("DELETE FROM kv", "--data-dir", gateway.data).stderr
    ends = pty.openpty()
    refused = command("SELECT 1", "--data-dir", gateway.data, stdout=ends[1])
    for each in ends:
        os.close(each)
    assert refused.returncode != 0 and b"binary" in refused.stderr


@pytest.mark.parametrize("route", ["own", "connected"])
def test_each_library_takes_one_result(nodes, route):
    result = nodes[route].query("SELECT time, room, t, n, open FROM air ORDER BY time")
    assert result.fetchone() == AIR[0]
    assert polars.DataFrame(result).rows() == AIR
    assert duckdb.sql("SELECT room, t, n, open FROM result ORDER BY time").fetchall() == [row[1:] for row in AIR]
    nullable = {pyarrow.int64(): pandas.Int64Dtype(), pyarrow.bool_(): pandas.BooleanDtype()}
    pandas.testing.assert_frame_equal(result.to_pandas(), pyarrow.table(result).to_pandas(types_mapper=nullable.get))
    assert len(pandas.DataFrame.from_arrow(result)) == len(AIR)
    assert result.fetchall() == AIR[1:]


def test_the_guide_writes_parquet(nodes, tmp_path, monkeypatch):
    guide = (ROOT / "docs/guides/analysis.md").read_text()
    lines = guide.partition("```python check=tests/interop/arrow\n")[2].partition("```")[0]
    monkeypatch.chdir(tmp_path)
    names = {}
    exec(lines.replace("connect()", f"connect('{nodes['gateway'].data}')"), names)  # noqa: S102
    names["db"].close()
    assert sorted(rows_of(pyarrow.parquet.read_table("air.parquet").select(["time", "room", "t", "n", "open"]))) == AIR
