"""Repeats the comparison of README.md, and leaves its figures and chart in build/comparison."""
# check: long preset=release targets=shipped,dunlin-bench packages=influxdb,victoria-metrics -- -s
import subprocess
import sys
from xml.etree import ElementTree

from tests.bench.comparison import ROWS
from tests.support.rig import BIN, ROOT


def test_the_comparison_runs_and_draws_each_row():
    folder = ROOT / "build/comparison"
    subprocess.run([sys.executable, "-m", "tests.bench.comparison", BIN, folder], cwd=ROOT, check=True)
    drawn = set(ElementTree.parse(folder / "comparison.svg").getroot().itertext())
    assert {label for *_, label in ROWS} <= drawn
