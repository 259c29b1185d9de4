"""Generates the line protocol for ingest.py. All times are in seconds."""
import collections
import gzip
import random
import time

LINES_IN_A_BODY, PERIOD = 10_000, 10


class Load:
    """The requests for some lines, and what a server must have afterwards."""

    def __init__(self, lines, headers=None):
        self.bodies, self.headers, self.values = [], headers or {}, 0
        self.readings, batch = collections.Counter(), []  # by stream
        for line in lines:
            self.readings[line.partition(",")[0]] += 1
            self.values += line.partition(" ")[2].count("=")
            batch.append(line)
            if len(batch) == LINES_IN_A_BODY:
                self.add_body(batch)
        if batch:
            self.add_body(batch)

    def add_body(self, lines):
        body = ("\n".join(lines) + "\n").encode()
        self.bodies.append(gzip.compress(body, 1) if "Content-Encoding" in self.headers else body)
        lines.clear()


def times(count):
    """Returns times that end on a full hour, at least one hour ago."""
    end = int(time.time()) // 3600 * 3600 - 3600
    return range(end - count * PERIOD, end, PERIOD)


def truck_lines(trucks, when, seed):
    """Trucks with eight tags report ten values in two measurements."""
    dice = random.Random(seed)
    tags = [f"name=truck_{n},fleet=fleet_{n % 4},driver=driver_{n % 50},model=model_{n % 3},"
            f"version=v{n % 5},capacity={1500 + n % 3 * 500},tank={150 + n % 2 * 150},thirst={12 + n % 8}"
            for n in range(trucks)]
    states = [[dice.uniform(20, 80) for _ in range(8)] for _ in tags]
    steps = [0.005, 0.005, 10, 10, 5, 5, 5, 0.01]
    readings = ("readings,{} latitude={:.5f},longitude={:.5f},elevation={:.0f},velocity={:.0f},"
                "heading={:.0f},grade={:.0f},consumption={:.1f} {}")
    for now in when:
        for n, state in enumerate(states):
            state[:] = [abs(value + step * (2 * dice.random() - 1)) for value, step in zip(state, steps)]
            yield readings.format(tags[n], *state[:7], now)
            yield f"diagnostics,{tags[n]} fuel={state[7]:.1f},load={n * 7},status=0i {now}"


def meter_lines(series, fields, values, seed):
    """Each field of each meter takes a random walk. There are about `values`, and at least two times."""
    dice = random.Random(seed)
    levels = [[dice.randrange(1000) for _ in range(fields)] for _ in range(series)]
    for now in times(max(2, values // (series * fields))):
        for n, own in enumerate(levels):
            own[:] = [level + dice.randint(-4, 4) for level in own]
            text = ",".join(f"f{field}={level / 10}" for field, level in enumerate(own))
            yield f"meter,block=b{n % 50},id=m{n} {text} {now}"


def shuffled(lines, seed):
    lines = list(lines)
    random.Random(seed).shuffle(lines)
    return lines


# Each shape takes the options of influxdb.py.
SHAPES = {
    "ten_fields": lambda o: Load(meter_lines(o.series, 10, o.values, o.seed)),
    "one_field": lambda o: Load(meter_lines(o.series, 1, o.values, o.seed)),
    "many_series": lambda o: Load(meter_lines(o.many_series, 1, o.values, o.seed)),
    "gzip": lambda o: Load(meter_lines(o.series, 10, o.values, o.seed), {"Content-Encoding": "gzip"}),
    "out_of_order": lambda o: Load(shuffled(meter_lines(o.series, 10, o.values, o.seed), o.seed)),
}
