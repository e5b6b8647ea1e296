"""When each service is probed, and how long it has to respond.

Findings must reach the leader before an interval closes, so an interval's own probes start in its *body*. The
rest, its *tail*, is sampled by probes that count for the next interval. With the probability tail / length,
a turn's probe runs at a uniform moment of the previous tail, and otherwise at a uniform moment of the body.
So each turn has one probe, and every instant is equally likely to be sampled.

The moments follow from the round's seed, so they are the same on all nodes and unpredictable to an owner.
"""

from __future__ import annotations

import hashlib
import math
import os
from collections import Counter
from collections.abc import Container, Iterator, Mapping

from super_node.checks.fresh import Peers, peers_of
from super_node.checks.rounds import Round, back_by_s
from super_node.ledger.measurement.check_types import Check

WAIT_S = 5.0
BESIDES_WITHIN_S = 1.0  # for the handshakes and round trips, which WITHIN does not count
BATCH = 100  # about so many services with the same FRESH request are probed at one moment, at most


def wait_s(check: Check, length_s: float) -> float:
    """Return the probe's timeout."""
    return min(max(WAIT_S, (check.within_ms or 0) / 1000 + BESIDES_WITHIN_S), length_s / 2)


def slack_s(length_s: float) -> float:
    """Return the time that even the last probe has besides its timeout, for lookups and a late start."""
    return min(length_s / 10, 2.0)


def body_s(check: Check, length_s: float) -> float:
    """Return the length of the interval's body for this check."""
    return back_by_s(length_s) - wait_s(check, length_s) - slack_s(length_s)


def in_body(tests: Round, carried: Container[str]) -> Iterator[tuple[float, list[str]]]:
    """Yield seconds after the opening, and the services to probe then. carried: those that have a probe."""
    seed, length_s = tests.seed or os.urandom(16), tests.length_ms / 1000
    # A round that arrives late, as after an election, spreads its overdue probes over the rest.
    passed_s = tests.passed_ms / 1000
    for label, names in _batches(tests.checks):
        if left := [name for name in names if name not in carried]:
            last_s = min(body_s(tests.checks[name], length_s) for name in names)
            moment_s = _draw(seed, f"body {tests.interval} {label}") * last_s
            if moment_s < passed_s and passed_s > slack_s(length_s):
                moment_s = passed_s + moment_s / passed_s * max(last_s - passed_s, 0)
            yield moment_s, left


def in_tail(tests: Round) -> Iterator[tuple[float, list[str]]]:
    """Yield seconds after the opening, and the upcoming services to probe then."""
    length_s = tests.length_ms / 1000
    for label, names in _batches(tests.upcoming if tests.seed else {}):
        moment_s = _draw(tests.seed, f"tail {tests.interval} {label}") * length_s
        if moment_s >= min(body_s(tests.upcoming[name], length_s) for name in names):
            yield moment_s, names


def _batches(checks: Mapping[str, Check]) -> Iterator[tuple[str, list[str]]]:
    """Yield the services that share a moment, with a label that is the same on all nodes."""
    fresh = {name: peers_of(check) for name, check in checks.items() if check.fresh}
    sizes = Counter(fresh.values())
    batches: dict[tuple[Peers, int], list[str]] = {}
    for name in checks:
        if (peers := fresh.get(name)) is None:
            yield name, [name]
        else:
            number = int(_draw(b"", name) * math.ceil(sizes[peers] / BATCH))
            batches.setdefault((peers, number), []).append(name)
    for (peers, number), names in batches.items():
        yield " ".join((str(number), *peers)), names


def _draw(seed: bytes, label: str) -> float:
    """Return a uniform number from 0 to below 1."""
    return int.from_bytes(hashlib.blake2b(label.encode(), key=seed[:64], digest_size=6).digest()) / 2**48
