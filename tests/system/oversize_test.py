"""A node refuses what is too large, tells the sender, and spends little memory on it."""
# check: short
import re
from pathlib import Path


def test_a_reading_with_too_much_text_is_refused_whole(gateway):
    long = "x" * 20_000
    for path in "/write?db=a", "/api/v2/write?bucket=a", "/api/v3/write_lp?db=a":
        assert gateway.status_of(path, f'page n=1,html="{long}"') == 400
    assert gateway.status_of("/v1/readings?stream=page", {"n": 1, "html": long}) == 413
    imported = gateway.ask("/v1/readings?import=1", f'page n=1,html="{long}"')
    assert (imported["stored"], imported["refused"]) == (0, 1)
    assert gateway.status_of("/write?db=a", f'page n=2,html="{long[:16_000]}"') == 204
    assert gateway.sql("SELECT n, length(html) FROM page") == [[2, 16_000]]


def test_a_query_that_doubles_a_text_is_refused_while_it_is_small(gateway):
    def peak_mebibytes():
        status = Path(f"/proc/{gateway.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10

    def doubled(times):
        levels = "".join(f", a{n + 1}(x) AS (SELECT x || x FROM a{n})" for n in range(times))
        return f"WITH a0(x) AS (SELECT 'xxxxxxxx'){levels} SELECT length(x) FROM a{times}"

    before = peak_mebibytes()
    assert gateway.status_of("/v1/sql", {"sql": doubled(30)}) == 413
    assert peak_mebibytes() - before < 128
    assert gateway.sql(doubled(10)) == [[8 << 10]]
