"""Warns of FRESH comparisons that have too few services for a median."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from super_node.checks.fresh import peers_of
from super_node.ledger.measurement.check_types import Check
from super_node.operations.fleet.sheet import SheetProblem
from super_node.operations.fleet.undialable import some_services
from super_node.runtime.wording import worded

ENOUGH = 3  # services in a comparison


class Compared(NamedTuple):
    """A service as it is after a plan. row: None if the file lacks it. is_set: the plan sets its check."""

    id: str
    name: str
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

    with_few_peers: dict[str, int | None] = {}  # the row of each service, by name
    for members in comparisons.values():
        if len({service.id for service, _ in members}) < ENOUGH:
            for service, endpoint in members:
                if service.is_set and not endpoint.age:
                    with_few_peers[service.name] = service.row

    if with_few_peers:
        message = (
            f"FRESH detects a lag only among {ENOUGH} or more services, and has fewer for "
            f"{some_services(list(with_few_peers))}: test a timestamp with AGE, in "
            + worded("the column age", page="“Maximum age” or the column age")
        )
        first_row = next(iter(with_few_peers.values()))
        yield SheetProblem(first_row, "fresh", message)
