"""When each service is probed, and how long it has to respond.

Findings must reach the leader before an interval closes, so an interval's own probes start in its *body*. The
rest, its *tail*, is sampled by probes that count for the next interval. With the probability tail / length,
a turn's probe runs at a uniform moment of the previous tail, and otherwise at a uniform moment of the body.
So each turn has one probe, and every instant is equally likely to be sampled.

The moments follow from the round's seed, so they are the same on all nodes and unpredictable to an owner.

Waking the process costs more than a probe. So body and tail are divided into short *spans*, and the probes
that fall into a span all move to one uniform moment of it. Each probe's moment is still uniform.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Container, Iterable, Iterator, Mapping

from super_node.checks.fresh import WITNESSES, Peers, peers_of
from super_node.checks.hosts import STEP_S, longest_gap_s, name_of
from super_node.checks.rounds import Round, back_by_s
from super_node.ledger.measurement.check_types import Check, Endpoint

WAIT_S = 5.0
MAIL_WAIT_S = 11.0  # Postfix's postscreen delays its greeting by 6 s
BESIDES_WITHIN_S = 1.0  # for the handshakes and round trips, which WITHIN does not count
BATCH = 100  # about so many services with the same FRESH request are probed at one moment, at most
RUN = WITNESSES + 1  # peers on one host that are probed in a row: at least so many, and fewer than twice that
QUEUE_SHARE = 0.2  # of the time in which probes can start: reserved for those that wait for their hosts
PER_SPAN = 10  # services, on average at most
STRICT_WITHIN_MS = 500  # a check with a lower limit keeps its own moment: others would add to its time
SHUFFLE_EVERY = 21  # turns; after a Fibonacci number of golden steps, the ranks are spread most evenly
_GOLDEN_STEP = (math.sqrt(5) - 1) / 2


def wait_s(check: Endpoint, length_s: float) -> float:
    """Return the probe's timeout."""
    least_s = MAIL_WAIT_S if check.url.lower().startswith("starttls:") else WAIT_S
    return min(max(least_s, (check.within_ms or 0) / 1000 + BESIDES_WITHIN_S), length_s / 2)


def slack_s(length_s: float) -> float:
    """Return the time that even the last probe has besides its timeout, for lookups and a late start."""
    return min(length_s / 10, 2.0)


def leading(check: Check) -> Endpoint:
    """Return the endpoint that is probed first: the first with FRESH, which its peers' moment is for."""
    return next((each for each in check.endpoints if each.fresh), check) if check.also else check


def body_s(batch: list[Check], length_s: float) -> float:
    """Return the length of the interval's body for services that share a moment."""
    gap_s = longest_gap_s(length_s)
    needed_s = max(
        wait_s(each, length_s) + len(check.also) * min(STEP_S, gap_s)
        for check in batch
        for each in check.endpoints
    )
    alone_s = (back_by_s(length_s) - needed_s - slack_s(length_s)) * (1 - QUEUE_SHARE)
    # The names of a batch may turn out to have one address.
    return max(alone_s - (len(batch) - 1) * gap_s, alone_s / 2)


def in_body(tests: Round, carried: Container[str]) -> Iterator[tuple[float, list[str]]]:
    """Yield seconds after the opening, and the services to probe then. carried: those that have a probe."""
    seed = tests.seed
    length_s = tests.length_ms / 1000
    # A round that arrives late, as after an election, spreads its overdue probes over the rest.
    passed_s = tests.passed_ms / 1000
    for label, names in _batches(tests.checks, seed):
        if left := [name for name in names if name not in carried]:
            batch = [tests.checks[name] for name in names]
            last_s = body_s(batch, length_s)
            moment_s = _draw(seed, f"body {tests.interval} {label}") * last_s
            if moment_s < passed_s and passed_s > slack_s(length_s):
                moment_s = passed_s + moment_s / passed_s * max(last_s - passed_s, 0)
            else:
                moment_s = _shared(tests, batch, moment_s, 0, last_s)
            yield moment_s, left


def in_tail(tests: Round) -> Iterator[tuple[float, list[str]]]:
    """Yield seconds after the opening, and the upcoming services to probe then."""
    length_s = tests.length_ms / 1000
    for label, names in _batches(tests.upcoming, tests.seed):
        moment_s = _draw(tests.seed, f"tail {tests.interval} {label}") * length_s
        batch = [tests.upcoming[name] for name in names]
        if moment_s >= (first_s := body_s(batch, length_s)):
            yield _shared(tests, batch, moment_s, first_s, length_s), names


def ranks(names: Iterable[str], turn: int) -> dict[str, float]:
    """Return the place of each service among those that wait to start in this turn, from 0 to below 1.

    A node that cannot keep up leaves out the highest ranks. All nodes compute the same ranks, so they probe
    the same services, and those have a majority.

    The services are evenly spaced on a circle that rotates by the golden ratio in each turn, which shares out
    a shortfall of any size evenly. They are shuffled regularly, so that none stays behind a slow neighbor."""
    seed = b"%d" % (turn // SHUFFLE_EVERY)
    circle = sorted(names, key=lambda name: _draw(seed, name))
    rotation = turn * _GOLDEN_STEP
    return {name: (place / len(circle) + rotation) % 1 for place, name in enumerate(circle)}


def _shared(tests: Round, batch: list[Check], moment_s: float, first_s: float, last_s: float) -> float:
    """Return the common moment of the span that contains moment_s. No span crosses first_s or last_s."""
    is_strict = any((each.within_ms or math.inf) < STRICT_WITHIN_MS for each in batch[0].endpoints)
    if is_strict or len(batch) > 1:
        return moment_s
    length_s = tests.length_ms / 1000
    services = max(len(tests.checks), len(tests.upcoming))
    span_s = min(2 * longest_gap_s(length_s), length_s * PER_SPAN / services)
    number = int(moment_s / span_s)
    begins_s = max(number * span_s, first_s)
    ends_s = min((number + 1) * span_s, last_s)
    return begins_s + _draw(tests.seed, f"span {tests.interval} {number}") * (ends_s - begins_s)


def _batches(checks: Mapping[str, Check], seed: bytes) -> Iterator[tuple[str, list[str]]]:
    """Yield the services that share a moment, with a label that is the same on all nodes.

    They are peers for FRESH, with one run from each name. Their order is random, as some may have to wait."""
    layers: dict[tuple[Peers, int], list[str]] = {}
    on_host: dict[tuple[Peers, str], list[str]] = {}
    fresh = {name: first for name, check in checks.items() if (first := leading(check)).fresh}
    yield from ((name, [name]) for name in checks if name not in fresh)
    for name in sorted(fresh):
        on_host.setdefault((peers_of(fresh[name]), name_of(fresh[name])), []).append(name)
    for (peers, _), names in on_host.items():
        runs = max(len(names) // RUN, 1)
        for layer in range(runs):
            layers.setdefault((peers, layer), []).extend(names[layer::runs])
    for (peers, layer), names in layers.items():
        batches: dict[int, list[str]] = {}
        for name in sorted(names, key=lambda name: _draw(seed, name)):
            number = int(_draw(b"", name_of(fresh[name])) * math.ceil(len(names) / BATCH))
            batches.setdefault(number, []).append(name)
        for number, batch in batches.items():
            yield " ".join((str(layer), str(number), *peers)), batch


def _draw(seed: bytes, label: str) -> float:
    """Return a uniform number from 0 to below 1."""
    return int.from_bytes(hashlib.blake2b(label.encode(), key=seed[:64], digest_size=6).digest()) / 2**48
