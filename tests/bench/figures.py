"""Prints the figures of a benchmark as JSON lines, and lists those that miss their bounds."""
import json
import math

missed = []


def figure(name, system, value, unit, at_most=None, at_least=None):
    line = {"figure": name, "value": round(value, 3), "unit": unit, "system": system}
    if at_most or at_least:
        line["bound"] = at_most or at_least
        if not (value <= at_most if at_most else value >= at_least):
            missed.append(f"missed: {name} of {system} is {value:g}, and its bound is {line['bound']}")
    print(json.dumps(line), flush=True)


def compare(name, values, unit, rival, **bound):
    """Prints the value of each system, and Dunlin's as a multiple of the rival's."""
    for system, value in values.items():
        figure(name, system, value, unit)
    figure(name, f"dunlin/{rival}", values["dunlin"] / values[rival] if values[rival] else math.inf, "1", **bound)


def compare_costs(name, costs, values, **bound):
    """Prints the Server.costs() of each system beside VictoriaMetrics. The bound is for the processor time."""
    def each(key, divisor=1):
        return {system: found[key] / divisor for system, found in costs.items()}

    compare(f"{name}_processor_time", each("seconds"), "s", "victoria", **bound)
    compare(f"{name}_disk_for_a_value", each("disk", values), "B", "victoria")
    compare(f"{name}_written_for_a_value", each("written", values), "B", "victoria")
    compare(f"{name}_memory", each("megabytes"), "MB", "victoria")
