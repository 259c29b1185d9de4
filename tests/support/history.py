"""Lets days pass for real programs, and asks Prometheus's engine which alerts they would raise."""
import bisect
import collections
import json
import mmap
import re
import subprocess
import time

from tests.support.rig import ROOT, expect

MINUTE, HOUR = 60, 3600
STEP = 4 * MINUTE  # between scrapes and evaluations; the rules need less than five minutes
RULES = [ROOT / "docker/prometheus/rules" / name for name in ("recording.yml", "alerts.yml")]


class Clock:
    """The clock of all programs that have its `environment`. It needs the library test-skip."""

    def __init__(self, rig):
        path = rig.folder / "skipped"
        path.write_bytes(bytes(8))
        with path.open("r+b") as file:
            self.skipped = memoryview(mmap.mmap(file.fileno(), 8)).cast("q")
        self.start = time.time()
        self.environment = {"LD_PRELOAD": f"{rig.programs}/test-skip.so", "TEST_SKIPPED": str(path)}

    @property
    def now(self):
        """The seconds since `start`."""
        return time.time() + self.skipped[0] - self.start

    def skip(self, seconds):
        self.skipped[0] += max(0, round(seconds))


class History:
    """What one Prometheus has scraped. `targets` maps members to their further labels."""

    def __init__(self, clock, targets):
        self.clock, self.targets = clock, targets
        self.times, self.pages = [], []
        self.names = set(re.findall(r"\w+", "".join(each.read_text() for each in RULES)))

    def scrape(self):
        page = {}
        for member, more in self.targets.items():
            target = f'job="dunlin",instance="{member.name}"{more}'
            page[f"up{{{target}}}"] = float(bool(member.process))
            if member.process:
                with member.open("/metrics") as answer:
                    text = answer.read().decode()
                for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.MULTILINE):
                    # A message that is under way during a skip suggests a wrong clock.
                    if name in self.names and 'code="clock_skew"' not in labels:
                        page[f"{name}{{{target},{labels}}}"] = self.adapt(name, float(value))
        self.times.append(self.clock.now)
        self.pages.append(page)

    def adapt(self, name, value):
        if name.endswith("disk_free_bytes"):
            return 1e11  # other tests fill this machine's disk
        is_time = name.endswith(("_timestamp_seconds", "_time_seconds"))
        return value - self.clock.start if is_time else value  # promtool begins in 1970

    def values(self, series):
        """Between two scrapes, times and counters move evenly, and all else stays."""
        moves = re.match(r"dunlin_\w+_(seconds|total)\{", series)
        last = None
        for at in range(0, int(self.times[-1]), STEP):
            after = max(1, bisect.bisect(self.times, at))
            value, then = (self.pages[each].get(series) for each in (after - 1, after))
            if moves and value is not None and then is not None:
                began, ended = self.times[after - 1:after + 1]
                value += (then - value) * max(0, at - began) / (ended - began)
            yield f"{value:.3f}" if value is not None else "_" if last is None else "stale"
            last = value

    def alerts(self, file):
        """Returns the labels of each alert that fired, its first and last time, and its gaps in seconds."""
        end = int(self.times[-1]) // STEP * STEP - STEP
        times = f'timestamp(ALERTS{{alertstate="firing"}})[{end}s:{STEP}s]'
        query = " or ".join(f'label_replace({each}_over_time({times}), "of", "{each}", "", "")'
                            for each in ("min", "max", "count"))
        file.write_text(json.dumps({
            "rule_files": list(map(str, RULES)), "evaluation_interval": f"{STEP}s",
            "group_eval_order": re.findall(r"- name: (\S+)", "".join(each.read_text() for each in RULES)),
            "tests": [{"interval": f"{STEP}s",
                       "input_series": [{"series": each, "values": " ".join(self.values(each))}
                                        for each in sorted(set().union(*self.pages))],
                       "promql_expr_test": [{"expr": query, "eval_time": f"{end}s", "exp_samples": []}]}]}))
        # promtool shows a result only if it differs from the expected one.
        done = subprocess.run(["promtool", "test", "rules", file], check=False, capture_output=True, text=True)
        said = done.stdout + done.stderr
        expect(done.returncode == 0 or "got: " in said, said)
        found = collections.defaultdict(dict)
        for text, value in re.findall(r"\{(.*?)\} ([\d.E+]+)", said.partition("got: ")[2]):
            labels = dict(re.findall(r'(\w+)="(.*?)"', text))
            kind = labels.pop("of")
            found[tuple(labels.items())][kind] = float(value)
        return [(dict(labels), each["min"], each["max"], each["max"] - each["min"] - (each["count"] - 1) * STEP)
                for labels, each in found.items()]
