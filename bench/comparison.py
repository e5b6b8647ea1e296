"""Compares two builds of super node. All results are printed, and the page has those of the five loads."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Any

from bench.loads import OTHER, OURS
from bench.markdown import number, ratios, spread, table

# The labels of CPU times, by case and figure.
COSTS = {
    "scoring": {
        "leader": "a probed turn, from the log entry to MongoDB, µs",
        "apply": "the part that every node does, µs",
        "mongod": "`mongod` for that turn, µs",
        "reported": "scoring a reported turn, µs",
        "join": "applying a JOIN, µs",
    },
    "idle": {
        "idle_ms": "three idle nodes, ms per second",
        "status_ms": "`super-node status`, ms",
    },
}
_PERIODS = {
    "close_s": "closing a period, s",
    "before_cpu_ms": "longest step before a period ends, CPU ms",
    "closing_cpu_ms": "longest step while closing a period, CPU ms",
    "paying_cpu_ms": "longest step while paying a period, CPU ms",
}


def section(results: Mapping[str, Any]) -> str:
    """Return a table of the figures that were measured for both builds."""
    head = ["", OURS, OTHER, "ratio"]
    return f"## Compared with the other build\n\n{table(head, _rows(results['cases']))}"


def five_loads(found: Mapping[str, Any], against: str) -> list[str]:
    """Return the page's comparison with `against`, the other build of the run that measured `found`."""
    rows = []
    for load, systems in found.items():
        theirs = systems[OTHER]["rate"]
        rows.append([load, number(median(theirs)), spread(ratios(systems[OURS]["rate"], theirs))])
    return [
        f"The same rounds also measured the release that was the previous one at that run: {against}.",
        table(["load", "that release, per second", "super node ÷ that release"], rows),
    ]


def _rows(cases: Mapping[str, Any]) -> Iterator[list[str]]:
    both = {case: found for case, found in cases.items() if OTHER in found}
    for case in filter(both.get, COSTS):
        for key, label in COSTS[case].items():
            yield _row(label, both[case][OURS][key], both[case][OTHER][key])
    for found in cases.get("periods", {}).get("sizes", ()):
        if OTHER in found:
            for key, label in _PERIODS.items():
                yield _row(label, [found[key]], [found[OTHER][key]])
    if found := both.get("million"):
        label = f"longest step with {found['followers']:,} followers, CPU ms"
        yield _row(label, [found["step_cpu_ms"]], [found[OTHER]["step_cpu_ms"]])
    for found in cases.values():
        for load, systems in found.get("loads", found).items():
            if isinstance(systems, Mapping) and OTHER in systems:
                yield _row(f"{load}, per second", systems[OURS]["rate"], systems[OTHER]["rate"])


def _row(label: str, ours: Sequence[float], theirs: Sequence[float]) -> list[str]:
    return [label, number(median(ours)), number(median(theirs)), spread(ratios(ours, theirs))]
