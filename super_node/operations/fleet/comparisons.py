"""Warns of FRESH comparisons that may mix different chains, or that have too few services for a median."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from super_node.checks.fresh import peers_of
from super_node.ledger.measurement.check_types import Check
from super_node.operations.fleet.sheet import SheetProblem
from super_node.operations.fleet.undialable import some, some_services
from super_node.runtime.wording import worded

ENOUGH = 3  # services in a comparison


class Compared(NamedTuple):
    """A service as it is after a plan. row: None if the file lacks it. is_set: the plan sets its check."""

    id: str
    name: str
    group: str
    check: Check
    row: int | None
    is_set: bool


def comparison_warnings(services: Iterable[Compared]) -> Iterator[SheetProblem]:
    """Yield the warnings about the comparisons in which the file has a service."""
    comparisons = defaultdict(list)
    for service in services:
        for endpoint in service.check.endpoints:
            if endpoint.fresh:
                comparisons[peers_of(endpoint)].append((service, endpoint))
    lonely: dict[str, int | None] = {}
    for members in comparisons.values():
        groups = sorted({each.group for each, _ in members})
        rows = [each.row for each, _ in members if each.row]
        if rows and len(groups) > 1 and not members[0][1].peers:
            names = some([repr(each) if each else "(none)" for each in groups])
            message = (
                f"FRESH compares services of the groups {names} with each other, so a chain with a lower "
                f"height would count as down: name each chain in {worded('the column peers', page='“Peers”')}"
            )
            yield SheetProblem(min(rows), "fresh", message)
        if len({each.id for each, _ in members}) < ENOUGH:
            lonely |= {each.name: each.row for each, endpoint in members if each.is_set and not endpoint.age}
    if lonely:
        message = (
            f"FRESH detects a lag only among {ENOUGH} or more services, and has fewer for "
            f"{some_services(list(lonely))}: test a timestamp with AGE, in "
            + worded("the column age", page="“Maximum age” or the column age")
        )
        yield SheetProblem(next(iter(lonely.values())), "fresh", message)
