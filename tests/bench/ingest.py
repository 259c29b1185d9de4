"""The parts `ingest`, `agent` and `shapes` of influxdb.py: bulk writes beside VictoriaMetrics."""
import json
import socket
import urllib.parse

from tests.bench.dashboard import compare_answers, milliseconds
from tests.bench.figures import compare, compare_costs, figure, missed
from tests.bench.loads import PERIOD, SHAPES, Load, times, truck_lines
from tests.bench.servers import Agent, Server, start_broker
from tests.support.rig import Rig, same


def fill(server, load):
    """Writes a load, and returns the costs of this with compaction."""
    for body in load.bodies:
        server.write(body, headers=load.headers)
    server.settle()
    return server.costs()


def expect_readings(dunlin, load):
    for stream, count in load.readings.items():
        same(stream, dunlin.gateway.sql(f"SELECT count(*) FROM {stream}"), [[count]])


def compare_lone_servers(name, load, programs):
    costs = {}
    for system in "dunlin", "victoria":
        with Server(system, programs) as server:
            costs[system] = fill(server, load)
            if server.gateway:
                expect_readings(server, load)
    compare_costs(name, costs, load.values, at_most=0.5)


def truck_times(options):
    return times(round(options.hours * 3600 / PERIOD))


def ingest(options):
    load = Load(truck_lines(options.trucks, truck_times(options), options.seed))
    compare_lone_servers("trucks", load, options.programs)


def shapes(options):
    for name in options.shapes:
        compare_lone_servers(name, SHAPES[name](options), options.programs)


def fill_through_agent(dunlin, broker, load):
    """Returns the costs of agent and gateway together, but only the gateway's disk."""
    path = dunlin.rig.folder / "lines.sock"
    edge = Agent(dunlin.rig, f'{broker}storage.max_bytes = 0\n[[input]]\ntype = "line_protocol"\nsocket = "{path}"\n')
    anonymous = 0
    with socket.socket(socket.AF_UNIX) as link:
        dunlin.rig.eventually(lambda: same("the input's socket", link.connect_ex(str(path)), 0))
        for body in load.bodies:
            link.sendall(body)
            anonymous = max(anonymous, edge.megabytes("RssAnon"))
    figure("trucks_agent_anonymous_memory", "dunlin", anonymous, "MB", at_most=8)
    edge.settle()
    dunlin.settle()
    of_gateway, of_agent = dunlin.costs(), {**edge.costs(), "disk": 0}
    dunlin.rig.eventually(expect_readings, dunlin, load)
    return {key: value + of_agent[key] for key, value in of_gateway.items()}


def truck_questions(when):
    """Returns the name, the InfluxQL, and the path and parameters for VictoriaMetrics of each question."""
    first, last, whole = when.start, when.stop - 1, f"[{when.stop - when.start}s]"
    return [
        ("newest", "SELECT last(latitude) FROM readings GROUP BY \"name\"",
         "query", {"query": "last_over_time(readings_latitude[1h])", "time": last}),
        ("hourly", f"SELECT mean(velocity) FROM readings WHERE time >= {first}s AND time <= {last}s GROUP BY \"name\", time(1h)",
         "query_range", {"query": "avg_over_time(readings_velocity[1h])", "start": min(first + 3599, last), "end": last, "step": "1h"}),
        ("one_truck", "SELECT velocity FROM readings WHERE \"name\" = 'truck_0'",
         "query", {"query": 'readings_velocity{name="truck_0"}' + whole, "time": last}),
        ("by_fleet", 'SELECT mean(load) FROM "diagnostics" GROUP BY fleet',
         "query", {"query": f"avg(avg_over_time(diagnostics_load{whole})) by (fleet)", "time": last})]


def compare_truck_answers(when, dunlin, victoria, influxdb):
    ratios = []
    for name, text, path, parameters in truck_questions(when):
        url = f"/api/v1/{path}?" + urllib.parse.urlencode({**parameters, "nocache": 1})
        compare_answers("trucks", text, dunlin, influxdb)
        if not json.loads(victoria.request("GET", url))["data"]["result"]:
            missed.append(f"the answers are empty or differ at the stage trucks: {parameters['query']}")
        took = {"dunlin": milliseconds(dunlin.ask, text), "victoria": milliseconds(victoria.request, "GET", url),
                "influxdb": milliseconds(influxdb.ask, text)}
        best = min("victoria", "influxdb", key=took.get)
        compare(f"trucks_{name}", took, "ms", best)
        ratios.append(took["dunlin"] / took[best])
    figure("trucks_slowest_answer", "dunlin/best", max(ratios), "1", at_most=0.8)


def agent(options):
    when = truck_times(options)
    load = Load(truck_lines(options.trucks, when, options.seed))
    with Rig(options.programs) as rig:
        broker = start_broker(rig)
        dunlin = rig.enter_context(Server("dunlin", options.programs, broker))
        costs = {"dunlin": fill_through_agent(dunlin, broker, load)}
        victoria, influxdb = (rig.enter_context(Server(name, options.programs)) for name in ("victoria", "influxdb"))
        costs |= {server.name: fill(server, load) for server in (victoria, influxdb)}
        compare_costs("trucks_agent", costs, load.values, at_most=0.5)
        influxdb.restart()
        compare_truck_answers(when, dunlin, victoria, influxdb)
