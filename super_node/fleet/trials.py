"""FLEET TEST probes a service from this node at once. FLEET TESTALL does the same from every node.

Such a probe is called a *trial*. It runs in the same process as the scheduled probes, and `checks.networks`
limits it too. Its result goes only to the client, so a trial changes no state and needs no leader.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from itertools import count
from typing import NamedTuple

from super_node.checks.moments import WAIT_S, wait_s
from super_node.checks.rounds import MOST_TRIALS, Tester, Trial, Tried
from super_node.commands import ANY, NODE, Arguments, Error, RefusedError, Reply, command
from super_node.fleet.messages import TrialReply, TrialRequest
from super_node.ledger import arguments
from super_node.ledger.enrollment.roster import parse_settings
from super_node.ledger.enrollment.services import checked_id
from super_node.ledger.measurement.check_options import SYNTAX
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FindingCode, pack
from super_node.ledger.measurement.why import Why
from super_node.machine.machine import Machine
from super_node.operations.fleet.trial import ERROR, UNREACHABLE
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.request import NEVER, Request
from super_node.raft.worker.parts import Parts
from super_node.runtime.rules import Rules

LIMIT_S = 15.0  # allows for the probe's timeout and the start of the probing process; WITHIN is added to it
_TRANSIT_MS = 2000  # allows for the round trip to another node

_FULL = Error(f"BUSY this node is running {MOST_TRIALS} FLEET TEST commands: try again when one has ended")
_SILENT = TrialReply(0, UNREACHABLE, "this node did not reply")
_NO_RESULT = Tried(
    0, pack(FindingCode.BUSY, 0, 0, 0), "the probing process did not reply in time; see the node's log"
)


class _Waiting(NamedTuple):
    """A trial that is running on this node."""

    number: int  # the number for its TrialReply
    check: Check
    deliver: Callable[[TrialReply], object]  # passes the result to the client or to the requesting peer
    result: Future[Tried]
    deadline_ms: float


class _Survey(NamedTuple):
    """A FLEET TESTALL that is waiting for the nodes' results."""

    request: Request
    replies: dict[int, TrialReply | None]  # by node; None until the node has replied
    deadline_ms: float

    @property
    def due_ms(self) -> float:
        """When to reply to the client: at once if all nodes have replied, and otherwise at the deadline."""
        return 0.0 if all(self.replies.values()) else self.deadline_ms


class Trials:
    """Runs trials for clients and for peers. Only the worker thread uses it.

    `interval_ms` is the length of an interval until the ledger has a reward policy."""

    def __init__(self, parts: Parts, machine: Machine, tester: Tester | None, interval_ms: int) -> None:
        self._machine, self._network, self._state = machine, parts.network, parts.core.state
        self._tester, self._interval_ms = tester, interval_ms
        self._waiting: list[_Waiting] = []
        self._surveys: dict[int, _Survey] = {}
        self._numbers = count(1)

    def take(self, request: Request, now: float) -> None:
        """Start the probes of either command. Raises RefusedError if they cannot start."""
        words = request.commands[0]
        if words[1].upper() == b"TESTALL":
            self._survey(request, now)
        else:
            self._probe(0, *self._check_of(words), lambda reply: request.answer([_fields(reply)]), now)

    def _probe(
        self, number: int, name: str, check: Check, deliver: Callable[[TrialReply], object], now: float
    ) -> float:
        """Start a probe on this node, and return its deadline. Raises RefusedError."""
        if self._tester is None:
            raise RefusedError("ERR this node runs no probes")
        if len(self._waiting) >= MOST_TRIALS:
            raise RefusedError(_FULL)

        policy = self._machine.ledger.policy
        length_ms = self._interval_ms if policy is None else policy.interval_ms
        within_s = max(each.within_ms or 0 for each in check.endpoints) / 1000
        longest_s = max(wait_s(each, length_ms / 1000) for each in check.endpoints)
        limit_s = LIMIT_S + max(within_s, longest_s - WAIT_S)

        ends = time.monotonic() + limit_s
        trial = Trial(next(self._numbers), name, check, length_ms, ends, self._machine.rules)
        self._waiting.append(
            _Waiting(number, check, deliver, self._tester.probe_now(trial), now + 1000 * limit_s)
        )
        return self._waiting[-1].deadline_ms

    def _survey(self, request: Request, now: float) -> None:
        words, own = request.commands[0], self._state.node_id
        # The clock keeps a reply from before a restart from matching a new request.
        number = max(int(now), max(self._surveys, default=0) + 1)
        deadline_ms = self._probe(number, *self._draft_of(words), partial(self._collect, own), now)
        replies: dict[int, TrialReply | None] = {own: None}
        for peer in self._state.configuration.peers(own):
            replies[peer] = self._ask(peer, TrialRequest(number, words))
        self._surveys[number] = _Survey(request, replies, deadline_ms + _TRANSIT_MS)

    def _ask(self, peer: int, message: TrialRequest) -> TrialReply | None:
        """Send a request to a peer, and return None. If that fails, return a reply that has the reason."""
        if not self._network.connected(peer):
            return _SILENT
        if self._network.newest_rules(peer) < Rules.SHARED_TRIALS:
            return TrialReply(0, ERROR, "this node runs an older release: upgrade it")
        return None if self._network.send(peer, message) else _SILENT

    def receive(self, sender: int, message: TrialRequest | TrialReply, now: float) -> None:
        """Start a probe that a peer requests, or store a peer's result. Raises ProtocolViolation."""
        if isinstance(message, TrialReply):
            self._collect(sender, message)
            return
        if len(message.words) < 3:
            raise ProtocolViolation("its request for a probe names no service")

        deliver = partial(self._network.send, sender)
        try:
            self._probe(message.number, *self._draft_of(message.words), deliver, now)
        except RefusedError as refused:
            deliver(TrialReply(message.number, ERROR, refused.error.partition(" ")[2]))

    def _collect(self, node: int, reply: TrialReply) -> None:
        if (survey := self._surveys.get(reply.number)) and node in survey.replies:
            survey.replies[node] = reply

    def disconnected(self, peer: int) -> None:
        """Stop waiting for a peer's results."""
        for survey in self._surveys.values():
            if peer in survey.replies:
                survey.replies[peer] = survey.replies[peer] or _SILENT

    def _draft_of(self, words: Arguments) -> tuple[str, Check]:
        """Return what _check_of does, for FLEET TESTALL. Raises RefusedError."""
        name, settings = checked_id(words[2]), parse_settings(words[3:])
        if settings.options.keys() - {"keepsecrets"}:
            raise RefusedError("ERR invalid option: use KEEPSECRETS or CHECK")
        if not settings.check:
            return self._check_of(words[:3])

        check, keeping = settings.parse_check()
        return "", check.keeping_secrets(self._machine.ledger.terms.of(name).check, keeping)

    def _check_of(self, words: Arguments) -> tuple[str, Check]:
        """Return the follower's id, or "" for a URL, and the check. Raises RefusedError."""
        if b":/" in words[2]:
            url, *options = words_as_meant(words[2:])
            return "", parse_check(url, options)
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
        """Deliver the results of the trials that have ended or are overdue."""
        if not self._waiting and not self._surveys:
            return
        for each in [each for each in self._waiting if each.result.done() or each.deadline_ms <= now]:
            self._waiting.remove(each)
            each.deliver(_reply(each, each.result.result() if each.result.done() else _NO_RESULT))
        for number in [number for number, each in self._surveys.items() if each.due_ms <= now]:
            survey, voters = self._surveys.pop(number), self._state.configuration.voters
            results: list[Reply] = [
                {"node": node, "voter": int(node in voters), **_fields(survey.replies[node] or _SILENT)}
                for node in sorted(survey.replies)
            ]
            survey.request.answer([results])

    def next_deadline(self) -> float:
        """Return the monotonic time at which advance() has work."""
        if not self._waiting and not self._surveys:
            return NEVER
        own = [0.0 if each.result.done() else each.deadline_ms for each in self._waiting]
        return min(own + [each.due_ms for each in self._surveys.values()])


def _reply(probe: _Waiting, tried: Tried) -> TrialReply:
    (seen,) = Why(0, 0, None, {0: tried.finding}, []).naming_parts_of(probe.check).seen()
    return TrialReply(probe.number, seen["code"], seen["saw"], seen["ms"], tried.note or None)


def _fields(reply: TrialReply) -> dict[str, Reply]:
    return {"code": reply.code, "saw": reply.saw, "ms": reply.ms, "note": reply.note}


command(
    f"FLEET TEST name-or-url {SYNTAX}",
    NODE,
    on=Trials,
    arity=(3, ANY),
    admin=True,
    group="followers",
    help="Probes a follower or a URL from this node now; the result does not count",
)(Trials.take)
command(
    "FLEET TESTALL name [KEEPSECRETS] [CHECK url [option ...]]",
    NODE,
    on=Trials,
    arity=(3, ANY),
    admin=True,
    group="followers",
    help="Probes a follower's stored or proposed check from every node now; the results do not count",
)(Trials.take)
