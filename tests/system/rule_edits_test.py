"""Durations in words, decimal commas, and simultaneous edits, through the API."""
# check: short

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.rig import Refused


def put(gateway, condition, **more):
    return gateway.ask("/v1/rules/warm", {"condition": condition, "scope": "fleet", **more}, "PUT")


def test_durations_in_words_are_stored_as_older_devices_read_them(gateway):
    gateway.write("air t=20")
    for typed, stored in [
        ("air.t > 5 for 1 minute", "air.t > 5 for 1m"),
        ("air.t > 5 for 90 Seconds until < 4", "air.t > 5 for 90s until < 4"),
        ("air.t > 5 for 10 min", "air.t > 5 for 10min"),
        ("air missing for 2weeks", "air missing for 2w"),
        ("air.t > 5 for 1.5 hours on Mon in UTC", "air.t > 5 for 1.5h on Mon in UTC"),
        ("air.door == 'for 1 day' for 3 days", "air.door == 'for 1 day' for 3d"),
        ("increase(air.t, 1 hour) > 5 for 2 minutes", "= increase(air.t, 1h) > 5 for 2m"),
        ("= air.t unchanged for 1 day", "= air.t unchanged for 1d"),
        ("every 5 minutes for 1 hour SELECT '1 hour'", "every 5m for 1h SELECT '1 hour'"),
    ]:
        assert put(gateway, typed)["condition"] == stored
    saved = gateway.ask("/v1/formulas/use", {"formula": "increase(air.t, 1 month) in UTC"}, "PUT")
    assert saved["formula"] == "increase(air.t, 1mo) in UTC"

    for typed, why in [
        ("air.t > 21,5", "has a comma"),
        ("air.t * 0,32 > 5", "has a comma"),
        ("air.t > 5 for 1,5h", "has a comma"),
        ("air.t > 1,840", "can mean 1840 or 1.840"),
        ("air.t > −5", "write the minus"),
        ("air.t > 5 for 1 fortnight", "write the duration"),
        ("air.t > 5 for 1 month", "write the duration"),
    ]:
        with pytest.raises(Refused, match=why):
            put(gateway, typed)


def test_only_one_of_simultaneous_edits_wins(gateway):
    gateway.write("air t=20")
    put(gateway, "air.t > 0", expected=None)
    seen = gateway.ask("/v1/rules/warm")

    def edit(limit):
        body = {"condition": f"air.t > {limit}", "scope": "fleet", "expected": seen}
        return gateway.status_of("/v1/rules/warm", body, "PUT")

    with ThreadPoolExecutor(2) as pool:
        statuses = list(pool.map(edit, [1, 2]))
    assert sorted(statuses) == [200, 409]
    assert gateway.status_of("/v1/rules/warm", {"expected": seen}, "DELETE") == 409
    assert gateway.ask("/v1/rules/warm")["condition"] == f"air.t > {statuses.index(200) + 1}"

    for expected, status in (None, 200), (None, 409), ("air.t * 3", 409), ("air.t * 2", 200):
        body = {"formula": "air.t * 2", "expected": expected}
        assert gateway.status_of("/v1/formulas/twice", body, "PUT") == status
