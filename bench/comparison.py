"""The section of the page that compares two builds of super node, from the results of several cases."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Any

from bench.followers import JOINING
from bench.loads import OTHER, OURS
from bench.markdown import number, spread, table, verdict

RATE_GOAL, STEP_GOAL = 1.05, 0.5
# By case and figure: its label, and the highest ratio that reaches its goal.
COSTS: dict[str, dict[str, tuple[str, float | None]]] = {
    "scoring": {
        "leader": ("a probed turn, from the log entry to MongoDB, µs", 0.33),
        "apply": ("the part that every node does, µs", None),
        "mongod": ("`mongod` for that turn, µs", None),
        "reported": ("scoring a reported turn, µs", None),
        "join": ("applying a JOIN, µs", None),
    },
    "idle": {
        "idle_ms": ("three idle nodes, ms per second", 0.5),
        "status_ms": ("`super-node status`, ms", 0.5),
    },
}


def section(results: Mapping[str, Any]) -> list[str]:
    """Return the section's paragraphs, or none if only one build was measured."""
    rows = list(_rows(results["cases"]))
    other = results.get("machine", {}).get("against", "")
    text = (
        f"Both builds are measured in this run{other and f'; the other is {other}'}. Times are CPU times. A "
        "longest step is the maximum of one run of each build. It can vary threefold between runs, so its "
        "ratio is unreliable. The sections below describe the loads."
    )
    head = ["", OURS, OTHER, "ratio", "goal", ""]
    return ["## Compared with the previous release", text, table(head, rows)] if rows else []


def _rows(cases: Mapping[str, Any]) -> Iterator[list[str]]:
    both = {case: found for case, found in cases.items() if OTHER in found}
    for case in filter(both.get, COSTS):
        for key, (label, goal) in COSTS[case].items():
            yield _row(label, both[case][OURS][key], both[case][OTHER][key], goal)
    if found := both.get("periods"):
        builds = found["sizes"][-1], found[OTHER]
        ours, theirs = ([max(each["closing_cpu_ms"], each["paying_cpu_ms"])] for each in builds)
        yield _row("longest step while a period is closed and paid, ms", ours, theirs, STEP_GOAL)
    if found := both.get("million"):
        ours, theirs = (
            [max(phase["step_cpu_ms"] for name, phase in each["phases"].items() if name != JOINING)]
            for each in (found, found[OTHER])
        )
        yield _row(f"longest step with {found['followers']:,} followers, ms", ours, theirs, STEP_GOAL)
    for load, systems in cases.get("speed", {}).items():
        if isinstance(systems, Mapping) and OTHER in systems:
            yield _row(f"{load}, per second", systems[OURS]["rate"], systems[OTHER]["rate"], RATE_GOAL)


def _row(label: str, ours: Sequence[float], theirs: Sequence[float], goal: float | None) -> list[str]:
    ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
    row, ratio = (
        [label, number(median(ours)), number(median(theirs)), spread(ratios)],
        round(median(ratios), 2),
    )
    if goal is None:
        return [*row, "", ""]
    return row + (
        [f"≥ {goal}", verdict(ratio >= goal)] if goal > 1 else [f"≤ {goal}", verdict(ratio <= goal)]
    )
