"""Runs the comparison of README.md, and draws it as FOLDER/comparison.svg.

    python3 -m tests.bench.comparison BIN_DIR FOLDER [RUN...]

FOLDER keeps the figures of each run. If you name runs, the others are not repeated. A missed bound
is no error here, because the chart shows the rows that Dunlin loses, too.
"""
import html
import json
import math
import subprocess
import sys
from pathlib import Path

RIVALS = {"vmagent": "vmagent 1.79, through an outage of six hours", "influxdb": "InfluxDB 1.6",
          "victoria": "VictoriaMetrics 1.79", "pipe": "plain MQTT with an SQLite outbox"}
# The rival, the run, its figure, and the label. More is better only for the unit 1/s.
ROWS = [
    ("vmagent", "outage", "outage_newest_after", "on return: time to the newest reading"),
    ("vmagent", "outage", "outage_backlog_after", "on return: time to the whole backlog"),
    ("vmagent", "outage", "outage_link_for_a_reading", "on return: bytes sent for a reading"),
    ("vmagent", "outage", "outage_memory", "offline: memory"),
    ("vmagent", "outage", "outage_processor_time", "offline: processor time"),
    ("vmagent", "outage", "outage_written_for_a_reading", "offline: bytes written for a reading"),
    ("influxdb", "home", "home_deleted_dashboard", "a home after a month: dashboard"),
    ("influxdb", "home", "home_disk_for_a_point", "the home: disk for a point"),
    ("influxdb", "home", "home_processor_time_for_a_request", "the home: processor time for a request"),
    ("influxdb", "home", "home_written_for_a_request", "the home: bytes written for a request"),
    ("influxdb", "fleet", "fleet_dashboard", "200 reporting devices: dashboard"),
    ("influxdb", "fleet", "fleet_worst_panel", "the devices: Dunlin's worst panel"),
    ("influxdb", "fleet", "fleet_processor_time_for_a_reading", "the devices: processor time for a reading"),
    ("influxdb", "fleet", "fleet_written_for_a_reading", "the devices: bytes written for a reading"),
    ("influxdb", "single", "single_writes", "single points from 16 clients"),
    ("victoria", "home", "home_processor_time", "the home: processor time for the month"),
    ("victoria", "ingest", "trucks_processor_time", "1,000 trucks: processor time for six hours"),
    ("pipe", "batches", "readings_per_second", "readings at full speed"),
    ("pipe", "batches", "wire_bytes_per_reading", "at full speed: bytes sent for a reading"),
    ("pipe", "trickle", "wire_bytes_per_reading", "lone readings: bytes sent for each"),
    ("pipe", "trickle", "latency_p50", "lone readings: median latency"),
]
WIDTH, LINE, AXIS, PER_DOUBLING = 860, 24, 620, 34
GOOD, BAD = "#1b6ca8", "#c8551b"


def commands(programs):
    replicate = [programs / "dunlin-bench", "replicate", "--against", "pipe"]
    return {**{part: [sys.executable, "-m", "tests.bench.influxdb", programs, part]
               for part in ("home", "fleet", "ingest", "single")},
            "outage": [sys.executable, "-m", "tests.bench.outage", programs],
            "batches": [*replicate, "--batch", "1000"],
            "trickle": [*replicate, "--mode", "trickle", "--readings", "100"]}


def measure(command, file):
    done = subprocess.run(command, capture_output=True, text=True)
    print(done.stdout + done.stderr, flush=True)
    if "the answers are empty or differ" in done.stderr or (done.returncode != 0 and "missed: " not in done.stderr):
        sys.exit(f"the run {file.stem} has failed")
    file.write_text(done.stdout)


def figure_in(file, name, system):
    lines = map(json.loads, file.read_text().splitlines())
    return next(each for each in lines if (each["figure"], each["system"]) == (name, system))


def amount(figure):
    return f"{float('%.3g' % figure['value']):,.10g}" + ("/s" if figure["unit"] == "1/s" else " " + figure["unit"])


def text(x, line, words, anchor="start", style=""):
    return f'<text x="{x:.0f}" y="{line * LINE}" text-anchor="{anchor}" {style}>{html.escape(words)}</text>'


def draw_row(line, label, ours, theirs):
    """Draws a bar whose length is the logarithm of the ratio, as far as the chart has room."""
    ratio = (theirs["value"] / ours["value"]) ** (-1 if ours["unit"] == "1/s" else 1)
    length, wins = min(max(PER_DOUBLING * math.log2(ratio), -100), 180), ratio >= 1
    return [text(24, line, label), text(385, line, amount(ours), "end"), text(470, line, amount(theirs), "end"),
            f'<rect x="{AXIS + min(length, 0):.0f}" y="{line * LINE - 12}" width="{max(abs(length), 1):.0f}" '
            f'height="15" fill="{GOOD if wins else BAD}"/>',
            text(AXIS + length + (6 if wins else -6), line, f"{max(ratio, 1 / ratio):.1f}×", "start" if wins else "end")]


def draw(folder):
    line, parts = 1, [text(385, 1, "Dunlin", "end"), text(470, 1, "rival", "end"),
                      text(AXIS - 8, 1, "Dunlin is worse", "end", f'fill="{BAD}"'),
                      text(AXIS + 8, 1, "Dunlin is better", "start", f'fill="{GOOD}"')]
    for system, title in RIVALS.items():
        parts.append(text(12, line := line + 1, f"Against {title}", style='font-weight="bold"'))
        for rival, run, name, label in ROWS:
            if rival == system:
                both = (figure_in(folder / f"{run}.jsonl", name, each) for each in ("dunlin", rival))
                parts += draw_row(line := line + 1, label, *both)
    height = line * LINE + 16
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#222">',
        '<rect width="100%" height="100%" fill="#fff"/>',
        f'<path d="M{AXIS} 10V{height - 8}" stroke="#999"/>', *parts, "</svg>\n"])


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    runs, folder = commands(Path(sys.argv[1]).resolve()), Path(sys.argv[2])
    folder.mkdir(parents=True, exist_ok=True)
    for name, command in runs.items():
        file = folder / f"{name}.jsonl"
        if name in (sys.argv[3:] or runs) or not file.exists():
            measure(command, file)
    (folder / "comparison.svg").write_text(draw(folder))
    print(f"The chart is {folder}/comparison.svg. README.md shows its copy in docs/images.")


if __name__ == "__main__":
    main()
