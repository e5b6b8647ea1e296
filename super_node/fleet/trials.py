"""FLEET TEST: this node probes a service now and replies with what it saw.

Such a *trial* runs in the same process as the scheduled probes, under the same `checks.networks`. Its result
goes only to the client, so it changes no state and needs no leader.
"""

from __future__ import annotations

import time
from concurrent.futures import Future
from itertools import count
from typing import NamedTuple

from super_node.checks.rounds import MOST_TRIALS, Tester, Trial, Tried
from super_node.clients.request import NEVER, Request
from super_node.commands import ANY, NODE, Error, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.measurement.check_types import SYNTAX, Check, parse_check
from super_node.ledger.measurement.findings import Saw, pack
from super_node.ledger.measurement.why import Why
from super_node.machine.machine import Machine

LIMIT_S = 15.0  # besides WITHIN: for the probe's timeout, and for the probing process to start

_FULL = Error(f"BUSY this node is running {MOST_TRIALS} FLEET TEST commands: try again when one has ended")
_NO_RESULT = Tried(
    0, pack(Saw.BUSY, 0, 0, 0), "the probing process did not reply in time; see the node's log"
)


class _Waiting(NamedTuple):
    request: Request
    result: Future[Tried]
    deadline_ms: float


class Trials:
    """Owned by the worker. interval_ms: applies until the ledger has a policy."""

    def __init__(self, machine: Machine, tester: Tester | None, interval_ms: int) -> None:
        self._machine, self._tester, self._interval_ms = machine, tester, interval_ms
        self._waiting: list[_Waiting] = []
        self._numbers = count(1)

    def take(self, request: Request, now: float) -> None:
        """Start the probe, or reply why it cannot start."""
        try:
            name, check = self._check_of(request.commands[0])
        except RefusedError as refused:
            request.fail(refused.error)
            return
        if self._tester is None:
            request.fail(Error("ERR this node runs no probes"))
        elif len(self._waiting) >= MOST_TRIALS:
            request.fail(_FULL)
        else:
            policy = self._machine.ledger.policy
            length_ms = self._interval_ms if policy is None else policy.interval_ms
            limit_s = LIMIT_S + (check.within_ms or 0) / 1000
            trial = Trial(next(self._numbers), name, check, length_ms, time.monotonic() + limit_s)
            self._waiting.append(_Waiting(request, self._tester.probe_now(trial), now + 1000 * limit_s))

    def _check_of(self, words: Words) -> tuple[str, Check]:
        """Return the follower's id, or "" for a URL, and the check. Raises RefusedError."""
        if b":/" in words[2]:
            return "", parse_check(words[2], words[3:])
        try:
            name = arguments.follower_id(words[2])
        except RefusedError:  # its text would repeat a mistyped URL, which can hold a secret
            raise RefusedError("ERR give a follower's id, or a URL such as https://host/path") from None
        if len(words) > 3:
            raise RefusedError("ERR options need a URL: a follower is probed with its stored check")
        ledger = self._machine.ledger
        check = ledger.terms.of(ledger.known(name).id).check
        if check is None:
            raise RefusedError(f"ERR {name} has no health check: give a URL, or set one with FOLLOWER CHECK")
        return name, check

    def advance(self, now: float) -> None:
        """Reply for the probes that have ended or are overdue."""
        for each in [each for each in self._waiting if each.result.done() or each.deadline_ms <= now]:
            self._waiting.remove(each)
            each.request.answer([_reply(each.result.result() if each.result.done() else _NO_RESULT)])

    def next_deadline(self) -> float:
        """Return the monotonic time at which advance() has work."""
        if not self._waiting:
            return NEVER
        return min(0.0 if each.result.done() else each.deadline_ms for each in self._waiting)


def _reply(tried: Tried) -> Reply:
    (seen,) = Why(0, 0, None, {0: tried.finding}, []).seen()
    return {"code": seen["code"], "saw": seen["saw"], "ms": seen["ms"], "note": tried.note or None}


command(
    f"FLEET TEST name-or-url {SYNTAX}",
    NODE,
    on=Trials,
    words=(3, ANY),
    admin=True,
    group="followers",
    help="Probes a follower or a URL from this node now; the result does not count",
)(Trials.take)
