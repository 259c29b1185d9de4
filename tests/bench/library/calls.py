#!/usr/bin/env python3
"""Compares a get and an append from Python with those of calls.cc. It prints the median of five runs.

usage: PYTHONPATH=BUILD/python python3 tests/bench/library/calls.py BUILD/bin, after building dunlin-bench-calls
"""
import statistics
import subprocess
import sys
import time
from pathlib import Path

import dunlin

BIN = Path(sys.argv[1])
CALLS, KEYS = 100_000, 100


def in_python():
    with dunlin.temporary() as db:
        db.kv.update({f"valve/{n}": "open" for n in range(KEYS)})
        began = time.perf_counter()
        for n in range(CALLS):
            db.kv[f"valve/{n % KEYS}"]
        between = time.perf_counter()
        for n in range(CALLS):
            db.append("air", temperature=20 + n % 50 * 0.1, tags={"room": "kitchen"})
        return [seconds * 1e6 / CALLS for seconds in (between - began, time.perf_counter() - between)]


runs = [[*map(float, subprocess.check_output([BIN / "dunlin-bench-calls"]).split()), *in_python()] for _ in range(5)]
medians = [statistics.median(each) for each in zip(*runs)]
for call, cpp, python in zip(("get", "append"), medians, medians[2:]):
    print(f"{call}: {cpp:.1f} µs in C++, {python:.1f} µs in Python, {python - cpp:.1f} µs more")
