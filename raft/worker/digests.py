"""The members compare *digests* (SHA-256 hashes) of their replicated state at the same log index.

Replication makes the logs equal. Equal logs give equal states only if the state machine is deterministic and
memory is not corrupted. The comparison detects a failure of either assumption.

The leader periodically proposes the internal command ~DIGEST. Each member computes the digest of its state
directly after that entry, unless the member is catching up. The member sends its digest to all peers, and
repeats it with some of its replies to pings. An idle cluster logs no further ~DIGEST. A member that has
restarted or caught up there is still at the index of its peers' digests, so it computes its own without a new
entry. Each member compares its own latest digest with the peers' digests of the same entry:

* If a majority of the voters share a digest that differs from this node's digest, this node has *diverged*.
  It raises DivergedError and exits, because it must not serve clients, vote, lead or send its state.
* If so many digests differ that no majority can agree, every member raises DivergedError. The leader's digest
  has no precedence, because the leader's data is equally likely to be damaged.
* If a voter's digest differs, and the verdict depends on missing digests, this node's state is *disputed*.
  The node remains a member, but its clients' reads and writes wait until a majority has its digest,
  also after a restart. A disputed leader refuses changes of the members, which would alter the verdict.

Learners send and check their digests too, but do not count towards a majority.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable
from dataclasses import dataclass

from ..core.core import RaftCore
from ..core.invariants import InvariantError
from ..modes import LIBRARY, Mode
from ..peers.messages import DigestReport
from ..replicated import ReplicatedMachine
from ..storage.errors import DivergedError, NoSnapshotError
from .child import Child, ChildResult, fork_result
from .interfaces import Network

log = logging.getLogger(__name__)

# The time between two comparisons is at least COST_FACTOR times the CPU time of the last digest. A digest
# that took 2 s is followed by 200 s without one, so digests use at most 1% of a core.
COST_FACTOR = 100
_DIGEST = re.compile(r"[0-9a-f]{64}")
RETRY_MS = 60_000.0  # the time between two attempts to compute the digest of one index
_POLL_INTERVAL_S = 0.005

# The first field of a job's result: see _compute_digest.
_SUCCEEDED = b"+"
_FAILED = b"-"

Fork = Callable[[Callable[[], bytes]], Child]


class DigestComparison:
    """Schedules, exchanges and compares the digests. Owned by the worker, the thread that runs the Raft loop.

    If `interval_s` is 0, this node never proposes ~DIGEST. It still takes part in the comparisons that
    another leader proposes."""

    def __init__(
        self,
        core: RaftCore,
        machine: ReplicatedMachine,
        network: Network,
        *,
        interval_s: float,
        digester: Digester | None = None,
        mode: Mode = LIBRARY,
    ) -> None:
        self._mode = mode
        self._state = core.state
        self._machine = machine
        self._network = network
        self._interval_ms = interval_s * 1000.0
        self._digester = digester or Digester(machine)
        self._now = core.state.now
        self._next_ms = self._now + self._interval_ms  # the earliest time to propose ~DIGEST
        self._last_index = 0  # the last applied entry that contains ~DIGEST
        self._own = DigestReport(0, "")  # this node's latest digest; its index is 0 before the first digest
        self._peer_reports: dict[int, DigestReport] = {}  # each peer's latest digest
        # This set prevents repeated log messages for the index of `_own`. It has each peer whose differing
        # digest has been logged. It has this node's own id once the dispute has been logged.
        self._logged_nodes: set[int] = set()
        self._attempted_index = 0  # the last index at which this node has begun a digest
        self._retry_ms = 0.0  # when that attempt may be repeated
        self._needs_comparison = False
        self.is_disputed = False
        self.agreed_index = 0  # the last index at which a majority of the voters had this node's digest

    @property
    def child(self) -> Child | None:
        """The child process that is computing a digest, if any."""
        return self._digester.child

    @property
    def latest(self) -> DigestReport:
        """This node's latest digest. Its index is 0 before the first digest."""
        return self._own

    # --- on the leader ---

    def due(self, now: float) -> bool:
        """Return whether to propose ~DIGEST now. If so, schedule the next comparison.

        Call this only on a leader that has a quorum, and whose earlier periodic commands are applied."""
        if not self._interval_ms or now < self._next_ms:
            return False

        is_alone = not self._state.configuration.peers(self._state.node_id)
        is_idle = self._machine.applied_index == self._last_index  # no entry follows the last comparison
        if is_alone or is_idle or self._digester.running is not None:
            return False

        self._next_ms = now + self._interval_ms
        return True

    # --- on every member ---

    def applied(self, live: bool) -> None:
        """Start a digest, because the entry that was just applied contains ~DIGEST.

        `live` is false if this node is replaying its log after a restart, or is far behind the commit index.
        No digest is computed then. Raise InvariantError if the state is inconsistent."""
        self._last_index = self._machine.applied_index
        if not live:
            return

        # Every member restarts the interval, so that a new leader does not propose the next comparison early.
        self._next_ms = max(self._next_ms, self._now + self._interval_ms)
        self._begin()

    def resume_dispute(self) -> None:
        """Serve no clients until the next agreement, because the state was disputed before this start."""
        if not self._interval_ms:  # no comparison might ever follow
            return
        self.is_disputed = True
        self._next_ms = self._now
        log.error(
            "the members' states differed before this start. Node %d serves no reads or writes until a "
            "majority agrees with it", self._state.node_id,
        )  # fmt: skip

    def send_latest(self, peer: int) -> None:
        """Send the peer this node's latest digest, if there is one."""
        if self._own.index:
            self._network.send(peer, self._own)

    def on_report(self, sender: int, report: DigestReport) -> None:
        """Store a peer's latest digest for poll(). After a restart, it may differ for the same index."""
        if report.index < max(self._own.index, 1) or not _DIGEST.fullmatch(report.digest):
            return

        if self._state.configuration.has(sender) and self._peer_reports.get(sender) != report:
            self._peer_reports[sender] = report
            self._needs_comparison = True

    def poll(self, now: float) -> None:
        """Collect this node's finished digest, and compare the digests that have arrived.

        Call this periodically. It raises DivergedError or InvariantError if the node must stop.
        """
        self._now = now
        computed = self._digester.poll()
        if computed is not None:
            self._record_own(computed)
        if self._has_missed_comparison():
            self._begin()

        # A change of the members that was already under way can end a dispute too.
        if (self._needs_comparison or self.is_disputed) and self._own.index:
            self._needs_comparison = False
            self._compare(self._own)

    def close(self) -> None:
        """Cancel a running digest, because the node stops."""
        self._digester.close()

    # --- comparing ---

    def _has_missed_comparison(self) -> bool:
        """Return whether this node lacks a digest of its current index, although a peer has sent one."""
        index = self._machine.applied_index
        if index == self._own.index or self._digester.running is not None:
            return False
        if index == self._attempted_index and self._now < self._retry_ms:
            return False
        return any(report.index == index for report in self._peer_reports.values())

    def _begin(self) -> None:
        if not self._machine.is_comparable():
            return
        if self._digester.running is None:
            self._attempted_index = self._machine.applied_index
            self._retry_ms = self._now + RETRY_MS
        computed = self._digester.begin()
        if computed is not None:
            self._record_own(computed)

    def _record_own(self, computed: ComputedDigest) -> None:
        """Store this node's new digest, and send it to all peers."""
        now = self._now
        self._next_ms = max(self._next_ms, now + computed.cost_s * 1000 * COST_FACTOR)
        log.debug("digest at %d: %s, in %.1f ms", computed.index, computed.digest, computed.cost_s * 1000)

        self._own = DigestReport(computed.index, computed.digest)
        self._needs_comparison = True
        self._logged_nodes.clear()
        self._peer_reports = {
            peer: report for peer, report in self._peer_reports.items() if report.index >= computed.index
        }

        for peer in self._state.configuration.peers(self._state.node_id):
            self.send_latest(peer)
        self._network.flush()  # the comparison may stop this node, and the peers need its digest for theirs

    def _compare(self, own: DigestReport) -> None:
        """Compare this node's digest with the peers' digests. Raise DivergedError if it must stop."""
        own_id = self._state.node_id
        configuration = self._state.configuration
        digest_by_node: dict[int, str] = {}
        for peer, report in self._peer_reports.items():
            if report.index == own.index and configuration.has(peer):
                digest_by_node[peer] = report.digest
        digest_by_node[own_id] = own.digest

        nodes_by_digest = {
            digest: sorted(node for node in digest_by_node if digest_by_node[node] == digest)
            for digest in digest_by_node.values()
        }
        majority = next(
            (digest for digest, nodes in nodes_by_digest.items() if configuration.has_quorum(nodes)), None
        )
        if majority is None:
            if any(digest_by_node.get(voter, own.digest) != own.digest for voter in configuration.voters):
                missing_voters = [voter for voter in configuration.voters if voter not in digest_by_node]
                self._dispute(own.index, nodes_by_digest, missing_voters)
            return

        if majority != own.digest:
            raise DivergedError(
                f"the state of node {own_id} has diverged: at index {own.index} its digest is {own.digest}, "
                f"but that of nodes {nodes_by_digest[majority]}, a majority, is {majority}. It stops, so "
                "that nobody is served from it. Do not start it again on this data: "
                + self._mode.diverged.replace("{id}", str(own_id))
            )

        self.agreed_index = own.index
        if self.is_disputed:
            self.is_disputed = False
            log.warning("a majority has this node's state at index %d, so it serves clients again", own.index)
        for peer, digest in digest_by_node.items():
            if digest != majority and peer not in self._logged_nodes:
                self._logged_nodes.add(peer)
                log.error(
                    "node %d differs: at index %d the digest of its state is %s, a majority's is %s. That "
                    "node exits, and its log has the fix", peer, own.index, digest, majority,
                )  # fmt: skip

    def _dispute(self, index: int, nodes_by_digest: dict[str, list[int]], missing_voters: list[int]) -> None:
        """React to digests that differ without a majority. Raise DivergedError if there can be none."""
        state = self._state
        groups = ", ".join(f"nodes {nodes}: {digest[:12]}…" for digest, nodes in nodes_by_digest.items())
        problem = f"the members' states differ at index {index} ({groups})"
        possible_groups = [nodes + missing_voters for nodes in nodes_by_digest.values()]
        if not any(state.configuration.has_quorum(nodes) for nodes in possible_groups):
            raise DivergedError(
                f"{problem}, and no majority agrees. Node {state.node_id} stops, so that nobody is served "
                f"from its state. {self._way_back()}"
            )

        # A peer's digest of a later index replaces its earlier one, which does not revoke an agreement.
        if index == self.agreed_index:
            return
        self.is_disputed = True
        if state.node_id not in self._logged_nodes:
            self._logged_nodes.add(state.node_id)
            log.error(
                "%s. This node serves no reads or writes until a majority agrees with it, which requires the "
                "digests of nodes %s. Start those nodes if they are down. If they cannot return, there is no "
                "verdict. %s", problem, missing_voters, self._way_back(),
            )  # fmt: skip

    def _way_back(self) -> str:
        """Return how to continue without a verdict. The most up-to-date log has every committed entry."""
        index = self._state.durable_index
        return (
            "To lose no logged command, choose the node whose log ends with the highest term, and then the "
            f"highest index. The log of node {self._state.node_id} ends with term "
            f"{self._state.log.term(index)}, index {index}. {self._mode.no_verdict}"
        )


@dataclass(frozen=True, slots=True)
class ComputedDigest:
    """A digest of this node's state."""

    index: int  # the digest describes the state directly after this entry
    digest: str
    cost_s: float  # the CPU time, plus the time for which the worker was paused


class Digester:
    """Computes the digest of the state machine without stopping the worker. Owned by the worker.

    A small state is hashed directly, which is quicker than a fork. A large state is hashed by a forked child,
    whose copy of the state does not change (raft/worker/child.py explains why that is safe). The worker then
    pauses only while the kernel copies the page tables. Only one digest is computed at a time."""

    def __init__(self, machine: ReplicatedMachine, fork: Fork = fork_result) -> None:
        self._machine = machine
        self._fork = fork
        self.child: Child | None = None
        self._index = 0  # the log index of the running job's digest
        self._poll_at_s = 0.0

    @property
    def running(self) -> int | None:
        """The log index whose digest is being computed, or None if no job is running."""
        return None if self.child is None else self._index

    def begin(self) -> ComputedDigest | None:
        """Return the digest of a small state. For a large state, start a job for poll() and return None.

        Also return None if the previous job still runs, or if no job can be started. Raise InvariantError if
        the state is inconsistent."""
        index = self._machine.applied_index
        if self.child is not None:
            log.warning("no digest of the state at %d: the one at %d still runs", index, self._index)
            return None

        began = time.perf_counter()
        try:
            frozen = self._machine.freeze()
            if frozen.is_small():
                return ComputedDigest(index, frozen.digest(), time.perf_counter() - began)
            self.child = self._fork(lambda: _compute_digest(frozen))
        except NoSnapshotError as error:
            log.warning("no digest of the state at %d: %s", index, error)
            return None
        except OSError as error:
            log.warning("no digest of the state at %d: no child process: %s", index, error)
            return None

        self.child.pause_s = time.perf_counter() - began  # includes a user's snapshot()
        self._index = index
        return None

    def poll(self) -> ComputedDigest | None:
        """Return the job's digest once it is ready, and otherwise None. Each digest is returned only once.

        This call is cheap. It raises InvariantError if the job has found the state to be inconsistent."""
        child = self.child
        if child is None or (now := time.monotonic()) < self._poll_at_s:
            return None

        self._poll_at_s = now + _POLL_INTERVAL_S
        outcome = child.poll()
        if outcome is None:
            return None

        self.child = None
        if outcome.result is not ChildResult.DONE or child.result is None:
            log.warning("no digest of the state at %d: in the child: %s", self._index, outcome.message)
            return None

        status, cpu_us, text = child.result.split(b" ", 2)
        if status != _SUCCEEDED:
            raise InvariantError(text.decode("utf-8", "replace"))
        return ComputedDigest(self._index, text.decode(), int(cpu_us) / 1e6 + child.pause_s)

    def close(self) -> None:
        """Cancel a job that still runs."""
        child = self.child
        self.child = None
        if child is not None:
            child.cancel()


def _compute_digest(machine: ReplicatedMachine) -> bytes:
    """Return a job's result: a status, the CPU time in microseconds, and the digest or the error's text."""
    try:
        digest = machine.digest()
    except InvariantError as error:
        # The text is cut, because a child's result may have at most 2000 bytes (raft/worker/child.py).
        return b"%b 0 %b" % (_FAILED, str(error).encode()[:1000])
    return b"%b %d %b" % (_SUCCEEDED, time.thread_time() * 1e6, digest.encode())
