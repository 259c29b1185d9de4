"""Asks the questions of each file *.test and of each random seed by every route (README.md).

The chosen tests share their fleets, because most of the time goes into changing the fleets' states.
So a fixture asks all questions, and each test reports the wrong answers to its file or seed.
"""
# check: short targets=shipped,test-query-api packages=python3-pandas,tzdata -- -m "not long"
# check: long targets=shipped,test-query-api packages=python3-pandas,tzdata -- -m long
import os
from pathlib import Path

import pytest

from tests.support.rig import ROOT
from tests.system.queries import generate, sensors
from tests.system.queries.cases import parse
from tests.system.queries.routes import ROUTES
from tests.system.queries.states import Run

FIRST_SEED = int(os.environ.get("DUNLIN_SEED", 1))
PREFIXES = os.environ.get("DUNLIN_ROUTES", "").split()
FILES = {str(file.relative_to(ROOT)): file for file in sorted(Path(__file__).resolve().parent.glob("*.test"))}
SEEDS = [f"seed_{FIRST_SEED + n}" for n in range(4)]
SENSORS = [f"sensors_{FIRST_SEED + n}" for n in range(3)]
GENERATORS = {"seed": generate, "sensors": sensors}
IN_TURNS, EVERYWHERE = [*FILES, *SEEDS[:3], SENSORS[0]], [*FILES, *SEEDS, *SENSORS]


def name_of(source):
    return Path(source).stem


def cases_of(sources):
    cases = []
    for source in sources:
        kind, _, seed = source.partition("_")
        text = FILES[source].read_text() if source in FILES else GENERATORS[kind].generate(int(seed))
        cases += parse(source, text)
    owners = {"marker": "fleet.py", "padding": "fleet.py"}
    for case in cases:
        for stream in case.streams:
            assert owners.setdefault(stream, case.place) == case.place, f"two cases have the stream {stream}"
    return cases


def play(request, folder, sources, everywhere):
    """Plays the sources of the chosen tests that use a fixture. A test without a source needs all."""
    tests = [test for test in request.session.items if request.fixturename in test.fixturenames]
    if all("source" in test.fixturenames for test in tests):
        sources = [test.callspec.params["source"] for test in tests]
    run = Run(cases_of(sources), folder, everywhere, PREFIXES)
    print(f"The data and the logs are in {folder}.")
    try:
        run.through_all_states()
    except Exception:
        print(*run.complaints(), sep="\n")  # no test will report them
        raise
    print(*run.statistics(), sep="\n")
    assert run.asked, "no route has asked anything"
    return run


@pytest.fixture(scope="module")
def run_in_turns(request, tmp_path_factory):
    return play(request, tmp_path_factory.mktemp("queries"), IN_TURNS, everywhere=False)


@pytest.fixture(scope="module")
def run_everywhere(request, tmp_path_factory):
    return play(request, tmp_path_factory.mktemp("queries"), EVERYWHERE, everywhere=True)


def check_answers(run, source):
    if complaints := list(run.complaints(source)):
        if source not in FILES:
            kind, _, seed = source.partition("_")
            complaints.append(f"`python3 -m {GENERATORS[kind].__name__} {seed}` prints this test.")
        pytest.fail("\n".join([*complaints, f"The data and the logs are in {run.folder}."]), pytrace=False)


@pytest.mark.parametrize("source", IN_TURNS, ids=name_of)
def test_answers(run_in_turns, source):
    check_answers(run_in_turns, source)


@pytest.mark.skipif(bool(PREFIXES), reason="DUNLIN_ROUTES leaves out routes")
def test_each_route_has_asked(run_in_turns):
    assert set(ROUTES) - {route for route, *_ in run_in_turns.asked} == set()


@pytest.mark.long
@pytest.mark.parametrize("source", EVERYWHERE, ids=name_of)
def test_answers_on_each_node_in_each_state(run_everywhere, source):
    check_answers(run_everywhere, source)
