"""DigestComparison: the members compare digests of their replicated state at the same log index.

Replication makes the logs alike. That the same log makes the same state relies on a deterministic machine and
on memory that keeps what it was given; this finds out when either fails. At intervals the leader proposes
~DIGEST. Each member that applies it, and is not catching up, takes the digest of its state right after that
entry. It tells all others, and again with some answers to pings. Each judges its own latest digest by those
that the others have last told of the same entry:

* a majority of the voters has one digest and this node another: this node has diverged;
* no majority has one (two nodes, all differ, a voter is away or took no digest): there is no verdict. Each
  says so and goes on, for a leader's data is as likely to be damaged as any other.

Whoever has diverged raises DivergedError, which ends the node: it must not serve, vote, lead or hand
on its state. Learners report and judge themselves, but are not counted.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable
from dataclasses import dataclass

from super_node.raft.application import ReplicatedMachine
from super_node.raft.core.core import RaftCore
from super_node.raft.modes import PRODUCT, Mode
from super_node.raft.peers.messages import DigestReport
from super_node.raft.storage.errors import NoSnapshotError
from super_node.raft.worker.child import ChildResult, Job, fork_result
from super_node.raft.worker.interfaces import Network
from super_node.raft.worker.thread_job import ThreadJob
from super_node.runtime.invariants import InvariantError

log = logging.getLogger(__name__)

SHARE = 100  # of the time between two comparisons, one part at most goes into a digest: 1 % of a core
_DIGEST = re.compile(r"[0-9a-f]{64}")
TIMEOUT_S = 120.0  # of a child
_LOOK_EVERY_S = 0.005
_GOOD, _BAD = b"+", b"-"

Fork = Callable[[Callable[[], bytes]], Job]


class DivergedError(Exception):
    """This node's state is not the cluster's. Fatal."""


class DigestComparison:
    """Owned by the worker. interval_s: 0 for never (this node then proposes none; those that another leader
    proposes it answers)."""

    def __init__(
        self,
        core: RaftCore,
        machine: ReplicatedMachine,
        network: Network,
        *,
        interval_s: float,
        digesting: Digesting | None = None,
        mode: Mode = PRODUCT,
    ) -> None:
        self._mode = mode
        self._state = core.state
        self._machine = machine
        self._network = network
        self._interval_ms = interval_s * 1000.0
        self._digesting = digesting or Digesting(machine)
        self._now = core.state.now
        self._next_ms = self._now + self._interval_ms
        self._last_index = 0  # of the last entry with ~DIGEST that was applied
        self._own = DigestReport(0, "")  # the latest; index 0: none yet
        self._heard: dict[int, DigestReport] = {}  # the latest of each peer
        self._named: set[int] = set()  # in the log, for _own: who differs; this node for "no verdict"
        self._undecided_since = 0  # the first index since the last verdict at which digests differed
        self._news = False
        self.agreed_index = 0  # the last at which this node was found to agree with a majority of the voters

    @property
    def child(self) -> Job | None:
        """The child process or thread that is computing a digest, if any."""
        return self._digesting.child

    # --- the leader ---

    def due(self, now: float) -> bool:
        """Whether to propose ~DIGEST now; True once. To be asked by an established leader with a quorum."""
        if not self._interval_ms or now < self._next_ms:
            return False
        alone = not self._state.configuration.peers(self._state.node_id)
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

    def tell(self, peer: int) -> None:
        """Send the peer this node's latest digest, if there is one."""
        if self._own.index:
            self._network.send(peer, self._own)

    def on_report(self, sender: int, report: DigestReport) -> None:
        """A peer tells its latest digest, to be judged in poll(). Its first word on an index stands."""
        if report.index < self._own.index or not _DIGEST.fullmatch(report.digest):
            return
        before = self._heard.get(sender)
        if self._state.configuration.has(sender) and (before is None or before.index != report.index):
            self._heard[sender], self._news = report, True

    def poll(self, now: float) -> None:
        """Take up what a child has found and judge what has arrived. In housekeeping.

        Raises DivergedError and InvariantError: the node must stop.
        """
        self._now = now
        taken = self._digesting.poll()
        if taken is not None:
            self._take(taken)
        if self._news and self._own.index:
            self._news = False
            self._judge(self._own)

    def close(self) -> None:
        """The node stops."""
        self._digesting.close()

    # --- inside ---

    def _take(self, taken: Taken) -> None:
        """This node's own digest: tell everyone."""
        now = self._now
        self._next_ms = max(self._next_ms, now + taken.cost_s * 1000 * SHARE)
        log.debug("digest at %d: %s, in %.1f ms", taken.index, taken.digest, taken.cost_s * 1000)
        self._own, self._news = DigestReport(taken.index, taken.digest), True
        self._named.clear()
        self._heard = {peer: report for peer, report in self._heard.items() if report.index >= taken.index}
        for peer in self._state.configuration.peers(self._state.node_id):
            self.tell(peer)

    def _judge(self, own: DigestReport) -> None:
        me, configuration = self._state.node_id, self._state.configuration
        said = {
            peer: report.digest
            for peer, report in self._heard.items()
            if report.index == own.index and configuration.has(peer)
        }
        said[me] = own.digest
        by_digest = {digest: sorted(n for n in said if said[n] == digest) for digest in said.values()}
        majority = next((digest for digest, who in by_digest.items() if configuration.has_quorum(who)), None)
        if majority is None:
            if len(by_digest) > 1:
                self._tell_no_verdict(
                    own.index, by_digest, [n for n in configuration.voters if n not in said]
                )
            return
        if majority != own.digest:
            raise DivergedError(
                f"the state of node {me} has diverged: at index {own.index} its digest is {own.digest}, but "
                f"that of nodes {by_digest[majority]}, a majority, is {majority}. It stops, so that nobody "
                "is served from it. Do not start it again on this data: "
                + self._mode.diverged.replace("{id}", str(me))
            )
        self.agreed_index, self._undecided_since = own.index, 0
        for peer, digest in said.items():
            if digest != majority and peer not in self._named:
                self._named.add(peer)
                log.error(
                    "node %d differs: at index %d the digest of its state is %s, a majority's is %s. That "
                    "node exits, and its log has the fix", peer, own.index, digest, majority,
                )  # fmt: skip

    def _tell_no_verdict(self, index: int, by_digest: dict[str, list[int]], silent: list[int]) -> None:
        """Once an index. A silent voter may only be slow: it has time until the next comparison."""
        self._undecided_since = self._undecided_since or index
        if self._state.node_id in self._named or (silent and index == self._undecided_since):
            return
        self._named.add(self._state.node_id)
        shown = ", ".join(f"nodes {who}: {digest[:12]}…" for digest, who in by_digest.items())
        fix = self._mode.no_verdict
        log.error(
            "the members' states differ at index %d (%s), and there is no verdict without a majority: %s",
            index, shown, f"the next comparison needs nodes {silent}" if silent else fix,
        )  # fmt: skip


def fork(compute: Callable[[], bytes]) -> Job:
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
    kernel copies the page tables. A machine that can freeze itself gets a thread instead. Worker only."""

    def __init__(self, machine: ReplicatedMachine, fork: Fork = fork) -> None:
        self._machine = machine
        self._fork = fork
        self.child: Job | None = None
        self._index = 0
        self._look_at_s = 0.0

    @property
    def running(self) -> int | None:
        """The index whose digest a child is taking, None if none is."""
        return None if self.child is None else self._index

    def begin(self) -> Taken | None:
        """The machine's digest if it is small; else a child begins, and poll() will have it. Nothing begins
        while a child still runs or if there can be none. Raises InvariantError."""
        index = self._machine.applied_index
        if self.child is not None:
            log.warning("no digest of the state at %d: the one at %d still runs", index, self._index)
            return None

        began = time.perf_counter()
        try:
            frozen = self._machine.freeze()
        except NoSnapshotError as error:
            log.warning("no digest of the state at %d: %s", index, error)
            return None
        machine = self._machine if frozen is None else frozen
        if machine.is_small():
            digest = machine.digest()
            return Taken(index, digest, time.perf_counter() - began)

        try:
            if frozen is None:
                self.child = self._fork(lambda: _compute_digest(machine))
            else:
                self.child = ThreadJob(lambda _: _compute_digest(machine), time.perf_counter() - began)
        except OSError as error:
            log.warning("no digest of the state at %d: no child process: %s", index, error)
            return None
        self._index = index
        return None

    def poll(self) -> Taken | None:
        """What the child has found, once. Cheap. Raises InvariantError if what it has found
        is that the state contradicts itself."""
        child = self.child
        if child is None or (now := time.monotonic()) < self._look_at_s:
            return None
        self._look_at_s = now + _LOOK_EVERY_S
        outcome = child.poll()
        if outcome is None:
            return None
        self.child = None
        if outcome.result is not ChildResult.DONE or child.result is None:
            log.warning("no digest of the state at %d: the child %s", self._index, outcome.message)
            return None
        said, cpu_us, text = child.result.split(b" ", 2)
        if said != _GOOD:
            raise InvariantError(text.decode("utf-8", "replace"))
        return Taken(self._index, text.decode(), int(cpu_us) / 1e6 + child.pause_s)

    def close(self) -> None:
        """End a child that still runs."""
        child, self.child = self.child, None
        if child is not None:
            child.cancel()


def _compute_digest(machine: ReplicatedMachine) -> bytes:
    try:
        digest = machine.digest()
    except InvariantError as error:
        return b"%b 0 %b" % (_BAD, str(error).encode()[:1000])
    return b"%b %d %b" % (_GOOD, time.thread_time() * 1e6, digest.encode())
