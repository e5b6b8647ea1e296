"""Decides whether a message waits for the other services of the same outage.

The nodes probe services at different moments, so the services of one outage go down, and come back, up to one
turn apart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from ledger.watch import DOWN, UP
from notify.addresses import Addresses
from notify.messages import Event

LONGEST_WAIT_MS = 300_000  # with longer turns, no message waits


class Failing(NamedTuple):
    """A row of NOTICE FAILING."""

    name: str
    address: str
    since: int
    announced: int
    turn_ms: int


def by_address(failing: Iterable[Failing], addresses: Addresses) -> dict[str, list[Failing]]:
    """Return the failing followers of each address."""
    found = defaultdict(list)
    for each in failing:
        for address in addresses.of(each.name, each.address):
            found[address].append(each)
    return found


def wait_s(events: Iterable[Event], failing: Iterable[Failing]) -> float:
    """Return one turn if an outage that began with that of an event may soon be announced, or be over."""
    began = {(each.kind == UP, each.number) for each in events if each.kind in (DOWN, UP)}
    others = {(bool(each.announced), each.since, each.turn_ms) for each in failing}
    for is_announced, since, turn_ms in others:
        if turn_ms <= LONGEST_WAIT_MS and any(
            is_over == is_announced and abs(at - since) < 1.5 * turn_ms for is_over, at in began
        ):
            return turn_ms / 1000
    return 0
