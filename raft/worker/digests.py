"""DigestComparison: the members compare digests of their replicated state at the same log index.

Replication makes the logs alike. That the same log makes the same state relies on a deterministic machine and
on memory that keeps what it was given; this finds out when either fails. At intervals the leader proposes
~DIGEST. Each member that applies it, and is not catching up, takes the digest of its state right after that
entry and sends it to all others. Each judges by itself, once it has its own:

* a majority of the voters has one digest and this node another: this node has diverged;
* no majority has one (two nodes, all differ, a voter is away or took no digest): there is no verdict. Each
  says so and goes on, for a leader's data is as likely to be damaged as any other.

Whoever has diverged raises DivergedError, which ends the node: it must not serve, vote, lead or hand
on its state. A voter whose report is missing is asked for it; after WAIT_MS it counts as absent. Learners
report and judge themselves, but are not counted.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ledger.state import InvariantError
from machine.machine import Machine
from machine.snapshot import row_count
from raft.core.configuration import Configuration
from raft.core.core import RaftCore
from raft.peers.messages import DigestReport, PeerMessage
from raft.worker.child import ChildSnapshot, Result, fork_result

log = logging.getLogger(__name__)

SHARE = 100  # of the time between two comparisons, one part at most goes into a digest: 1 % of a core
ROUNDS_KEPT = 8
ASK_MS = 1000.0
WAIT_MS = 5000.0  # for a voter that says nothing, however often it is asked
LONGEST_WAIT_MS = 120_000.0  # for one that says that its digest comes later
NONE, LATER = "", "?"
_DIGEST = re.compile(r"[0-9a-f]{64}|\??")
TIMEOUT_S = 120.0  # of a child
# Up to here the digest takes about 1 ms, as much as to fork (measured: 0.1 µs a key, 1 µs a ledger row).
INLINE_WEIGHT = 10_000
INLINE_BYTES = 1 << 20
_LEDGER_ROW = 10
_LOOK_EVERY_S = 0.005
_GOOD, _BAD = b"+", b"-"

Fork = Callable[[Callable[[], bytes]], ChildSnapshot]


class DivergedError(Exception):
    """This node's state is not the cluster's. Fatal."""


@dataclass(slots=True)
class _Round:
    """One comparison on this node. began, ask_at: monotonic ms.

    settled: judged; only a majority that shows itself later can still change that.
    """

    index: int
    digest: str
    began: float
    ask_at: float
    settled: bool = False
    told: set[int] = field(default_factory=set)  # who differs, and was named in the log


class DigestComparison:
    """Owned by the worker. send(peer, message): False if it cannot be sent. interval_s: 0 for never (this
    node then proposes none; those that another leader proposes it answers)."""

    def __init__(
        self,
        core: RaftCore,
        machine: Machine,
        send: Callable[[int, PeerMessage], bool],
        *,
        interval_s: float,
        digesting: Digesting | None = None,
    ) -> None:
        self._state = core.state
        self._machine = machine
        self._send = send
        self._interval_ms = interval_s * 1000.0
        self._digesting = digesting or Digesting(machine)
        self._now = core.state.now
        self._next_ms = self._now + self._interval_ms
        self._last_index = 0  # of the last entry with ~DIGEST that was applied
        self._rounds: dict[int, _Round] = {}  # oldest first
        self._forgotten = 0  # rounds up to this index are over
        self._heard: dict[int, dict[int, str]] = {}  # by peer and index, ROUNDS_KEPT a peer at most
        self._news = False
        self.takes_ms = 0.0  # a digest, as the last one tells
        self.agreed_index = 0  # the last at which this node was found to agree with a majority of the voters

    # --- the leader ---

    def due(self, now: float) -> bool:
        """Whether to propose ~DIGEST now; True once. To be asked by an established leader with a quorum."""
        if not self._interval_ms or now < self._next_ms:
            return False
        alone = not self._configuration.peers(self._state.node_id)
        idle = self._machine.applied_index == self._last_index  # what was compared is still all there is
        if alone or idle or self._digesting.running is not None:
            return False
        self._next_ms = now + self._interval_ms
        return True

    # --- everyone ---

    def applied(self, live: bool) -> None:
        """The entry just applied holds ~DIGEST. live: this node is not catching up. Raises InvariantError."""
        self._last_index = self._machine.applied_index
        if not live:
            return
        # Everyone counts from here: a new leader does not hurry either.
        self._next_ms = max(self._next_ms, self._now + self._interval_ms)
        taken = self._digesting.begin()
        if taken is not None:
            self._take(taken)

    def on_report(self, sender: int, report: DigestReport) -> None:
        """A peer has reported, or asks. Whatever it says, it is kept within bounds and judged in poll()."""
        if not self._configuration.has(sender) or sender == self._state.node_id:
            return
        if report.index < 1 or not _DIGEST.fullmatch(report.digest):
            log.error("dropped a digest of node %d that is none", sender)
            return
        if report.wanted:
            self._send(sender, DigestReport(report.index, self._own(report.index)))
        if report.index <= self._forgotten:
            return
        heard = self._heard.setdefault(sender, {})
        if heard.get(report.index, LATER) in (NONE, LATER):  # the first digest stands
            heard.pop(report.index, None)
            heard[report.index] = report.digest
            if len(heard) > ROUNDS_KEPT:
                del heard[next(iter(heard))]
            self._news = True

    def poll(self, now: float) -> None:
        """Take up what a child has found and judge what has arrived. Once a turn, before anything is served.

        Raises DivergedError and InvariantError: the node must stop.
        """
        self._now = now
        taken = self._digesting.poll()
        if taken is not None:
            self._take(taken)
        news, self._news = self._news, False
        for ours in self._rounds.values():
            if news or (not ours.settled and now >= ours.ask_at):
                self._judge(ours)

    def close(self) -> None:
        """The node stops."""
        self._digesting.close()

    # --- inside ---

    @property
    def _configuration(self) -> Configuration:
        return self._state.configuration

    def _own(self, index: int) -> str:
        """What this node has to say of that index."""
        if index in self._rounds:
            return self._rounds[index].digest
        if index > self._machine.applied_index or index == self._digesting.running:
            return LATER
        return NONE

    def _take(self, taken: Taken) -> None:
        """This node's own digest: tell everyone."""
        now = self._now
        self._next_ms = max(self._next_ms, now + taken.cost_s * 1000 * SHARE)
        self.takes_ms = 2000 * taken.cost_s  # others want the processor too
        log.debug("digest at %d: %s, in %.1f ms", taken.index, taken.digest, taken.cost_s * 1000)
        self._rounds[taken.index] = _Round(taken.index, taken.digest, now, now + ASK_MS)
        while len(self._rounds) > ROUNDS_KEPT:
            self._forgotten = next(iter(self._rounds))
            del self._rounds[self._forgotten]
        configuration = self._configuration
        for peer in self._heard.keys() - set(configuration.peers(self._state.node_id)):
            del self._heard[peer]
        for heard in self._heard.values():
            for index in [index for index in heard if index <= self._forgotten]:
                del heard[index]
        for peer in configuration.peers(self._state.node_id):
            self._send(peer, DigestReport(taken.index, taken.digest))
        self._news = True

    def _reports(self, index: int) -> dict[int, str]:
        """What every member has said of that index, this node included. Members that said nothing are not in
        it, nor are those that were removed meanwhile."""
        configuration = self._configuration
        said = {
            peer: heard[index]
            for peer, heard in self._heard.items()
            if index in heard and configuration.has(peer)
        }
        said[self._state.node_id] = self._rounds[index].digest
        return said

    def _judge(self, ours: _Round) -> None:
        configuration, said = self._configuration, self._reports(ours.index)
        by_digest: dict[str, list[int]] = {}
        for member, digest in sorted(said.items()):
            if digest not in (NONE, LATER):
                by_digest.setdefault(digest, []).append(member)
        majority = next((d for d, who in by_digest.items() if configuration.has_quorum(who)), None)
        if majority is not None:
            if majority != ours.digest:
                raise self._diverged(ours, majority, by_digest[majority])
            ours.settled = True
            self.agreed_index = max(self.agreed_index, ours.index)
            self._name_others(ours, said)
        elif not ours.settled:
            self._judge_without_majority(ours, said, by_digest)

    def _judge_without_majority(
        self, ours: _Round, said: dict[int, str], by_digest: dict[str, list[int]]
    ) -> None:
        configuration = self._configuration
        waiting = [voter for voter in configuration.voters if said.get(voter, LATER) == LATER]
        if any(configuration.has_quorum([*who, *waiting]) for who in by_digest.values()):
            patience = LONGEST_WAIT_MS if any(voter in said for voter in waiting) else WAIT_MS
            if self._now < ours.began + patience:
                self._ask(ours, waiting)
                return
        ours.settled = True
        if len(by_digest) == 1:
            return
        silent = [voter for voter in configuration.voters if said.get(voter, NONE) in (NONE, LATER)]
        cure = "compare their data, then `super_node.py restore` a snapshot of the node that is right"
        log.error(
            "the members' states differ at index %d (%s), and there is no verdict without a majority: %s",
            ours.index, _shown(by_digest), f"the next comparison needs nodes {silent}" if silent else cure,
        )  # fmt: skip

    def _ask(self, ours: _Round, waiting: list[int]) -> None:
        if self._now < ours.ask_at:
            return
        ours.ask_at = self._now + ASK_MS
        for voter in waiting:
            self._send(voter, DigestReport(ours.index, ours.digest, wanted=True))

    def _name_others(self, ours: _Round, said: dict[int, str]) -> None:
        """This node agrees with a majority: tell who does not."""
        for peer, digest in said.items():
            if digest not in (NONE, LATER, ours.digest) and peer not in ours.told:
                ours.told.add(peer)
                log.error(
                    "node %d differs: at index %d the digest of its state is %s, a majority's is %s. It ends "
                    "by itself; what to do then stands in its log", peer, ours.index, digest, ours.digest,
                )  # fmt: skip

    def _diverged(self, ours: _Round, theirs: str, who: list[int]) -> DivergedError:
        me = self._state.node_id
        return DivergedError(
            f"the state of node {me} has diverged: at index {ours.index} its digest is {ours.digest}, but "
            f"that of nodes {who}, a majority, is {theirs}. It stops, so that nobody is served from it. Do "
            f"not start it again on this data: `super_node.py replace --id {me}` keeps it for analysis, and "
            "has the others give this node everything again"
        )


def _shown(by_digest: dict[str, list[int]]) -> str:
    return ", ".join(f"nodes {who}: {digest[:12]}…" for digest, who in by_digest.items())


def fork(compute: Callable[[], bytes]) -> ChildSnapshot:
    """A child for a digest. Raises OSError."""
    return fork_result(compute, timeout_s=TIMEOUT_S)


@dataclass(frozen=True, slots=True)
class Taken:
    """digest: of the state right after the entry at index. cost_s: CPU time and pause on this node."""

    index: int
    digest: str
    cost_s: float


class Digesting:
    """Takes the digest of the machine as it is right now, without stopping the worker. One at a time.

    A small state is hashed on the spot, which takes less than a fork would. Of a large one a forked child has
    a copy that nobody changes (raft/worker/child.py says why that is safe): the worker is held up while the
    kernel copies the page tables, about 10 ms with a million keys; the hash takes the child 0.2 to 0.6 s of
    CPU. Worker only."""

    def __init__(self, machine: Machine, fork: Fork = fork) -> None:
        self._machine = machine
        self._fork = fork
        self._child: ChildSnapshot | None = None
        self._index = 0
        self._look_at_s = 0.0

    @property
    def running(self) -> int | None:
        """The index whose digest a child is taking, None if none is."""
        return None if self._child is None else self._index

    def begin(self) -> Taken | None:
        """The machine's digest if it is small; else a child begins, and poll() will have it. Nothing begins
        while a child still runs or if there can be none. Raises InvariantError."""
        machine = self._machine
        if self._child is not None:
            log.warning(
                "no digest of the state at %d: the one at %d still runs", machine.applied_index, self._index
            )
            return None
        if _is_small(machine):
            began = time.perf_counter()
            digest = machine.digest()
            return Taken(machine.applied_index, digest, time.perf_counter() - began)
        try:
            self._child = self._fork(lambda: _in_the_child(machine))
        except OSError as error:
            log.warning("no digest of the state at %d: no child process: %s", machine.applied_index, error)
            return None
        self._index = machine.applied_index
        return None

    def poll(self) -> Taken | None:
        """What the child has found, once. Call every turn; cheap. Raises InvariantError if what it has found
        is that the ledger contradicts itself."""
        child = self._child
        if child is None or (now := time.monotonic()) < self._look_at_s:
            return None
        self._look_at_s = now + _LOOK_EVERY_S
        outcome = child.poll()
        if outcome is None:
            return None
        self._child = None
        if outcome.result is not Result.DONE or child.result is None:
            log.warning("no digest of the state at %d: the child %s", self._index, outcome.message)
            return None
        said, cpu_us, text = child.result.split(b" ", 2)
        if said != _GOOD:
            raise InvariantError(text.decode("utf-8", "replace"))
        return Taken(self._index, text.decode(), int(cpu_us) / 1e6 + child.pause_s)

    def close(self) -> None:
        """End a child that still runs."""
        child, self._child = self._child, None
        if child is not None:
            child.cancel()


def _in_the_child(machine: Machine) -> bytes:
    try:
        digest = machine.digest()
    except InvariantError as error:
        return b"%b 0 %b" % (_BAD, str(error).encode()[:1000])
    return b"%b %d %b" % (_GOOD, time.process_time() * 1e6, digest.encode())


def _is_small(machine: Machine) -> bool:
    values, sessions, ledger = machine.kv.values, machine.sessions, machine.ledger
    if (
        row_count(machine) + _LEDGER_ROW * (len(ledger.followers.in_order) + len(ledger.claims))
        > INLINE_WEIGHT
    ):
        return False
    return sessions.taken_bytes + ledger.outbox.bytes + sum(map(len, values.values())) <= INLINE_BYTES
