"""The page's section about the results of bench/large_state.py."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bench.large_state import LONG, LONG_FROM_ROWS, OVERTIME_S, PYSYNCOBJ_KIND, SHORT
from bench.machine_program import BATCH_BYTES, BATCH_ROWS
from bench.markdown import number, table

Figures = Mapping[str, Any]

EVENTS = ("growth", "restart", "backup", "catch-up")
DASH = "–"


def section(found: Figures, _amounts: Figures) -> list[str]:
    """Return the paragraphs and tables of the page."""
    states = found["states"]
    return [
        "Three processes replicate a dictionary of rows with five fields, which are plain dicts or typed "
        "dataclasses. One caller writes without a pause: a thread in the leader's process if the nodes are "
        "*embedded*, and a `RaftClient` in a fourth process if they run with `super-raft serve`. A *wait* "
        "lasts from one acknowledgement to the next, and *elections* are changes of the term. Each state is "
        "measured once.",
        f"From {LONG_FROM_ROWS:,} rows on, the caller writes for {LONG.seconds:g} s, with the default "
        f"settings except for `snapshot_every_entries: {LONG.snapshot_every_entries}`. With the other "
        f"states, it writes for {SHORT.seconds:g} s, with `snapshot_every_entries: "
        f"{SHORT.snapshot_every_entries}` and `digest_interval_s: {SHORT.digest_interval_s}`. It continues "
        f"for up to {OVERTIME_S:g} s, until every node has taken a snapshot and has compared a digest. "
        f"PySyncObj runs {PYSYNCOBJ_KIND}, forks for a snapshot every 5,000 entries, and has no digests.",
        "Memory is the resident size of the node's own process, for the node with the highest ratio. Its "
        "resting size is the lowest of that time. *Child* is the largest private memory of a node's forked "
        "children, sampled five times a second.",
        _steady_table(states),
        "The same caller writes during four events. *Growth* fills the empty state, with commands of "
        f"{BATCH_ROWS} rows or of one large value. In a *restart*, a killed Raft follower loads its own "
        "snapshot and catches up. *Backup* is `super-raft backup`. A *catch-up* is a restart after the other "
        "nodes have compacted their logs, so the Raft follower also receives and loads their snapshot.",
        _events_table(states),
        *_problems(states),
    ]


def huge_section(found: Figures, _amounts: Figures) -> list[str]:
    """Return the same tables for the largest size."""
    states = found["states"]
    text = "The method is that of the [large states](#large-states)."
    return [text, _steady_table(states), _events_table(states), *_problems(states)]


def _steady_table(states: list[Figures]) -> str:
    steady_head = ["steady writes", "s", "longest wait, ms", "elections"]
    memory_head = ["resting, MiB", "peak ÷ resting", "child, MiB"]
    return table([*steady_head, *memory_head], map(_steady_row, states))


def _events_table(states: list[Figures]) -> str:
    return table(["s / longest wait, ms / elections", *EVENTS], map(_events_row, states))


def _label(state: Figures) -> str:
    unit = "× 1 MB" if state["note_bytes"] == BATCH_BYTES else "rows"
    kind = "PySyncObj" if state["kind"] == PYSYNCOBJ_KIND else f"{state['kind']}, {state['way']}"
    return f"{state['rows']:,} {unit}, {kind}"


def _cells(phase: Figures) -> list[str]:
    """Return the duration, the longest wait and the elections. A phase that has failed lacks some."""
    times = [number(phase[key]) if key in phase else DASH for key in ("seconds", "longest_wait_ms")]
    return [*times, str(phase.get("elections", DASH))]


def _steady_row(state: Figures) -> list[str]:
    steady = state.get("steady", {})
    memory = [DASH] * 3
    if "peak_mib" in steady:
        ratio = steady["peak_mib"] / steady["resting_mib"]
        child = number(steady["child_mib"]) if steady["child_mib"] else DASH
        memory = [number(steady["resting_mib"]), f"{ratio:.2f}", child]
    return [_label(state), *_cells(steady), *memory]


def _events_row(state: Figures) -> list[str]:
    return [_label(state), *(" / ".join(_cells(state[name])) if name in state else DASH for name in EVENTS)]


def _problems(states: list[Figures]) -> list[str]:
    paragraphs = []
    for state in states:
        if missing := state.get("steady", {}).get("missing"):
            paragraphs.append(f"**{_label(state)}:** the steady writes had no {' and no '.join(missing)}.")
        if "failed" in state:
            paragraphs.append(f"**{_label(state)}:** not completed: `{state['failed']}`")
    return paragraphs
