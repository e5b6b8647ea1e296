"""FLEET TEST probes a service from this node at once. FLEET TESTALL does the same from every node.

Such a probe is called a *trial*. It runs in the same process as the scheduled probes, and may reach only the
networks that the setting `checks.networks` allows. Its result goes only to the client, so a trial changes no
state and needs no leader. In commands and names, a service is called a *follower*, which is no Raft follower.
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
from super_node.ledger.arguments import follower_id
from super_node.ledger.enrollment.roster import parse_settings
from super_node.ledger.enrollment.services import checked_id
from super_node.ledger.measurement.check_options import SYNTAX
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FINDING, FindingCode, pack, split_skipped
from super_node.ledger.measurement.why import Why
from super_node.machine.machine import Machine
from super_node.operations.fleet.trial import ERROR, UNREACHABLE
from super_node.raft.application.request import NEVER, Request
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.worker.access import NodeAccess

# A trial's time limit, which allows for the probe's usual timeout and the start of the probing process. It is
# extended for a check that permits a slow response, for example with the option WITHIN.
LIMIT_S = 15.0
_TRANSIT_MS = 2000  # allows for the round trip to another node

_FULL = Error(f"BUSY this node is running {MOST_TRIALS} FLEET TEST commands: try again when one has ended")
_SILENT = TrialReply(0, UNREACHABLE, "this node did not reply")
_NO_RESULT = Tried(
    0, pack(FindingCode.BUSY, 0, 0, 0), "the probing process did not reply in time; see the node's log"
)


class _Probe(NamedTuple):
    """A trial that is running on this node."""

    number: int  # the number of the FLEET TESTALL that it belongs to, or 0 for FLEET TEST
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
    """Runs trials for clients and for peers. Only the thread of the Raft loop uses it.

    A probe's timeout depends on the length of a scoring interval. `interval_ms` is that length according to
    config.yaml, and is used until a leader has stored the length in the replicated state."""

    def __init__(self, raft: NodeAccess, machine: Machine, tester: Tester | None, interval_ms: int) -> None:
        self._machine = machine
        self._raft = raft
        self._tester = tester
        self._interval_ms = interval_ms
        self._probes: list[_Probe] = []
        self._surveys: dict[int, _Survey] = {}  # by number
        self._numbers = count(1)  # identifies each trial to the tester; unrelated to the surveys' numbers

    def take(self, request: Request, now: float) -> None:
        """Start FLEET TEST or FLEET TESTALL. Raises RefusedError if the probes cannot start."""
        arguments = request.commands[0]
        subcommand = arguments[1].upper()
        if subcommand == b"TESTALL":
            self._start_survey(request, now)
        else:
            name, check = self._parse_test(arguments)
            self._start_probe(0, name, check, lambda reply: request.reply([_fields(reply)]), now)

    def _start_probe(
        self, number: int, name: str, check: Check, deliver: Callable[[TrialReply], object], now: float
    ) -> float:
        """Start a probe on this node, and return its deadline. Raises RefusedError if it cannot start."""
        if self._tester is None:
            raise RefusedError("ERR this node runs no probes")
        if len(self._probes) >= MOST_TRIALS:
            raise RefusedError(_FULL)

        policy = self._machine.ledger.policy
        length_ms = self._interval_ms if policy is None else policy.interval_ms
        within_s = max(endpoint.within_ms or 0 for endpoint in check.endpoints) / 1000
        longest_s = max(wait_s(endpoint, length_ms / 1000) for endpoint in check.endpoints)
        # LIMIT_S already allows for the usual timeout, WAIT_S. Add the check's WITHIN, or the amount by which
        # its timeout exceeds WAIT_S, whichever is more.
        limit_s = LIMIT_S + max(within_s, longest_s - WAIT_S)

        ends_s = time.monotonic() + limit_s
        trial = Trial(next(self._numbers), name, check, length_ms, ends_s)
        deadline_ms = now + 1000 * limit_s
        self._probes.append(_Probe(number, check, deliver, self._tester.probe_now(trial), deadline_ms))
        return deadline_ms

    def _start_survey(self, request: Request, now: float) -> None:
        arguments = request.commands[0]
        node_id = self._raft.node_id
        # The number comes from the clock, so that a reply from before a restart cannot match a new request.
        number = max(int(now), max(self._surveys, default=0) + 1)
        name, check = self._parse_testall(arguments)
        deadline_ms = self._start_probe(number, name, check, partial(self._collect, node_id), now)

        replies: dict[int, TrialReply | None] = {node_id: None}
        for peer in self._raft.peers:
            replies[peer] = self._send_request(peer, TrialRequest(number, arguments))
        self._surveys[number] = _Survey(request, replies, deadline_ms + _TRANSIT_MS)

    def _send_request(self, peer: int, message: TrialRequest) -> TrialReply | None:
        """Send a request to a peer, and return None. If that fails, return a reply that has the reason."""
        return None if self._raft.send(peer, message) else _SILENT

    def receive(self, sender: int, message: TrialRequest | TrialReply, now: float) -> None:
        """Start a probe that a peer requests, or store a peer's result.

        Raises ProtocolViolation if a request names no service."""
        if isinstance(message, TrialReply):
            self._collect(sender, message)
            return
        if len(message.words) < 3:  # FLEET TESTALL name …
            raise ProtocolViolation("its request for a probe names no service")

        deliver = partial(self._raft.send, sender)
        try:
            name, check = self._parse_testall(message.words)
            self._start_probe(message.number, name, check, deliver, now)
        except RefusedError as refused:
            _code, _, text = refused.error.partition(" ")
            deliver(TrialReply(message.number, ERROR, text))

    def _collect(self, node: int, reply: TrialReply) -> None:
        if (survey := self._surveys.get(reply.number)) and node in survey.replies:
            survey.replies[node] = reply

    def disconnected(self, peer: int) -> None:
        """Stop waiting for a peer's results."""
        for survey in self._surveys.values():
            if peer in survey.replies:
                survey.replies[peer] = survey.replies[peer] or _SILENT

    def _parse_testall(self, arguments: Arguments) -> tuple[str, Check]:
        """Parse `FLEET TESTALL name [KEEPSECRETS] [CHECK url …]`, and return the same values as _parse_test.

        Without CHECK, the service's stored check is used. KEEPSECRETS copies the stored check's headers and
        credentials into the given check. Raises RefusedError if the arguments are invalid."""
        name = checked_id(arguments[2])
        settings = parse_settings(arguments[3:])
        if settings.options.keys() - {"keepsecrets"}:
            raise RefusedError("ERR invalid option: use KEEPSECRETS or CHECK")
        if not settings.check:
            return self._parse_test(arguments[:3])

        # The proposed check may keep secrets of the service's stored check, which is in its `terms`.
        check, keeping = settings.parse_check()
        return "", check.keeping_secrets(self._machine.ledger.terms.of(name).check, keeping)

    def _parse_test(self, arguments: Arguments) -> tuple[str, Check]:
        """Parse `FLEET TEST name-or-url [option …]`. Return the service's id ("" for a URL) and the check.

        Raises RefusedError if the arguments are invalid, or if the service has no check."""
        name_or_url = arguments[2]
        if b":/" in name_or_url:
            url, *options = words_as_meant(arguments[2:])
            return "", parse_check(url, options)

        try:
            name = follower_id(name_or_url)
        except RefusedError:  # that error would quote a mistyped URL, which can contain a secret
            raise RefusedError("ERR give a follower's id, or a URL such as https://host/path") from None
        if len(arguments) > 3:
            raise RefusedError("ERR options need a URL: a follower is probed with its stored check")

        ledger = self._machine.ledger
        check = ledger.terms.of(ledger.known(name).id).check
        if check is None:
            raise RefusedError(f"ERR {name} has no health check: give a URL, or set one with FOLLOWER CHECK")
        return name, check

    def advance(self, now: float) -> None:
        """Deliver the results of the trials that have ended or are overdue."""
        if not self._probes and not self._surveys:
            return

        for probe in list(self._probes):
            if probe.result.done() or probe.deadline_ms <= now:
                self._probes.remove(probe)
                probe.deliver(_reply(probe, probe.result.result() if probe.result.done() else _NO_RESULT))

        due_numbers = [number for number, survey in self._surveys.items() if survey.due_ms <= now]
        for number in due_numbers:
            survey = self._surveys.pop(number)
            voters = self._raft.configuration.voters
            results: list[Reply] = [
                {"node": node, "voter": int(node in voters), **_fields(survey.replies[node] or _SILENT)}
                for node in sorted(survey.replies)
            ]
            survey.request.reply([results])

    def next_deadline(self) -> float:
        """Return the monotonic time at which advance() has work."""
        if not self._probes and not self._surveys:
            return NEVER
        probe_deadlines = [0.0 if probe.result.done() else probe.deadline_ms for probe in self._probes]
        survey_deadlines = [survey.due_ms for survey in self._surveys.values()]
        return min(probe_deadlines + survey_deadlines)


def _reply(probe: _Probe, tried: Tried) -> TrialReply:
    """Describe a trial's result in the same words as the result of a scheduled probe."""
    # Why turns the nodes' packed findings about one scheduled probe into text, and seen() returns one
    # description for each node. Here there is a single finding, so all other arguments are placeholders.
    explanation = Why(0, 0, None, {0: tried.finding}, []).naming_parts_of(probe.check)
    (result,) = explanation.seen()

    code = result["code"]
    finding_code, number, _, _ = FINDING.unpack(tried.finding)
    if finding_code == FindingCode.PARTLY_PASSED:  # as in a turn, that does not show that the service is up
        cause, _ = split_skipped(number)
        code = cause.name.lower()
    return TrialReply(probe.number, code, result["saw"], result["ms"], tried.note or None)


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
