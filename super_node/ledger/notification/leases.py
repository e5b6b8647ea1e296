"""The leases that let only one run of `notify`, or of `fleet apply`, work at a time."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger import arguments

MAX_LEASE_MS = 600_000

parse_lease_length = arguments.integer_named("milliseconds", low=0, high=MAX_LEASE_MS)
LeaseLength = Annotated[int, parse_lease_length]


class Lease(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Which run may work, and until when."""

    run: str
    turn: int  # the stored name of `generation`
    until: int

    @property
    def generation(self) -> int:
        """A number that grows whenever another run takes over."""
        return self.turn


def acquire_lease(current: Lease | None, at_ms: int, run: str, length_ms: int) -> Lease | None:
    """Return a run's new or renewed lease; None while another run holds the lease."""
    until = at_ms + length_ms
    if current is None:
        return Lease(run, 1, until)
    if current.run == run:
        return Lease(run, current.generation, until)
    if at_ms < current.until:
        return None
    return Lease(run, current.generation + 1, until)
