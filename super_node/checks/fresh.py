"""The option FRESH: compares a service's number with the median of its peers.

A number such as a block height grows with time. So a service is compared only with numbers that were read at
the same moment or earlier: those of its own batch (checks/moments.py), and the latest of its other peers.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from statistics import median_low

from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Number, Result
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Saw

Peers = tuple[str, str, str]  # what the services that are compared have in common: method, body and JSONPath
Values = dict[str, tuple[int, Number]]  # by service: an interval, and the service's number in it


def peers_of(check: Check) -> Peers:
    """Return the group of a check that has FRESH."""
    assert check.fresh is not None
    path = check.fresh[0]
    with suppress(ValueError):
        path = str(compile_path(path))  # the same for every spelling
    return check.http_method, check.body or "", path


class Freshness:
    """The latest number of every service with FRESH."""

    def __init__(self) -> None:
        self._latest: dict[Peers, Values] = {}

    def forget_before(self, interval: int) -> None:
        """Drop the numbers of services that have not been probed since, such as removed ones."""
        self._latest = {
            peers: kept
            for peers, values in self._latest.items()
            if (kept := {name: each for name, each in values.items() if each[0] >= interval})
        }

    def known(self, check: Check) -> Values:
        """Return the numbers of a check's peers as they are now. Call it when a batch starts."""
        return dict(self._latest.get(peers_of(check), {}))

    def judge(self, interval: int, batch: Mapping[str, tuple[Check, Result]], earlier: Values) -> None:
        """Change the batch's results to STALE where they lag. earlier: from known()."""
        peers = peers_of(next(iter(batch.values()))[0])
        read = {name: (interval, it.value) for name, (_, it) in batch.items() if it.value is not None}
        for values in (earlier, self._latest.setdefault(peers, {})):
            for name in batch:
                values.pop(name, None)
            values |= read
        if not read:
            return
        # The low median: of two services, one that reports too much cannot fail the other.
        median = median_low(value for _, value in earlier.values())
        for check, result in batch.values():
            if check.fresh and result.value is not None and median - result.value > check.fresh[1]:
                result.saw, result.number = Saw.STALE, min(math.ceil(median - result.value), 0xFFFF)
