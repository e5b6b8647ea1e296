"""Repeats a measurement whose figures are maxima, because those of a single run vary widely."""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from statistics import median_high
from typing import Any

from bench.loads import OTHER, OURS, builds
from bench.run import Run

TOTALS = ("acknowledged", "lost", "lost_in_mongodb")  # a median would hide a loss in one run


def repeated(run: Run, measure: Callable[[Run], dict[str, Any]]) -> dict[str, Any]:
    """Return the medians of several runs, and under OTHER those of the other build.

    The builds take turns to go first."""
    programs = builds(run)
    results: dict[str, list[dict[str, Any]]] = {name: [] for name in programs}
    directory = run.directory / "repeat"
    for number in range(run.amounts.runs):
        for name in sorted(programs, reverse=number % 2 == 1):
            directory.mkdir()
            results[name].append(measure(replace(run, directory=directory, program=programs[name])))
            shutil.rmtree(directory)
    found: dict[str, Any] = _combined(results[OURS])
    if run.against:
        found[OTHER] = _combined(results[OTHER])
    return found


def _combined(values: Sequence[Any], key: str = "") -> Any:
    if key in TOTALS:
        return sum(values)
    if key == "paid":  # a median would hide the unpaid services of one run
        return min(values)
    if key == "errors":
        return dict(sum(map(Counter, values), Counter[str]()))
    if isinstance(values[0], dict):
        names = [name for name in values[0] if all(name in each for each in values)]
        return {name: _combined([each[name] for each in values], name) for name in names}
    if isinstance(values[0], list):
        return [_combined(column) for column in zip(*values, strict=False)]
    return median_high(values)
