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

The digest of a user's large state is slow, because it ignores the order of dicts. So a member first sends the
hash of the state's encoded bytes, and a peer with the same hash counts as having the same digest. If all
members have it, they abandon their digests. Different hashes prove nothing, and the digests then decide.

Learners send and check their digests too, but do not count towards a majority.
"""

from __future__ import annotations

import logging
import re

from ..application.replicated import ReplicatedMachine
from ..core.core import RaftCore
from ..peers.messages import DigestReport
from ..settings.modes import LIBRARY, Mode
from ..storage.errors import DivergedError
from .digester import ComputedDigest, Digester
from .interfaces import Network
from .jobs import Job

log = logging.getLogger(__name__)

# The time between two comparisons is at least COST_FACTOR times the CPU time of the last digest. A digest
# that took 2 s is followed by 200 s without one, so digests use at most 1% of a core.
COST_FACTOR = 100
_HASH_OR_EMPTY = re.compile(r"([0-9a-f]{64})?")
RETRY_MS = 60_000.0  # the time between two attempts to compute the digest of one index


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
        self.latest = self._own  # for people: the latest digest, or the bytes' hash if all members have it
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
    def child(self) -> Job | None:
        """The job that is computing a digest, if any."""
        return self._digester.child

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
        hashes = (report.digest, report.bytes_hash)
        is_valid = any(hashes) and all(map(_HASH_OR_EMPTY.fullmatch, hashes))
        if report.index < max(self._own.index, 1) or not is_valid:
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
            self._abandon_needless_digest()
            self._compare(self._own)

    def close(self) -> None:
        """Cancel a running digest, because the node stops."""
        self._digester.close()

    # --- comparing ---

    def _has_missed_comparison(self) -> bool:
        """Return whether this node lacks a digest of its current index, although a peer's report needs it."""
        index = self._machine.applied_index
        if (index == self._own.index and self._own.digest) or self._digester.running is not None:
            return False
        if index == self._attempted_index and self._now < self._retry_ms:
            return False
        return any(
            report.index == index and not self._has_own_bytes(report)
            for report in self._peer_reports.values()
        )

    def _has_own_bytes(self, report: DigestReport | None) -> bool:
        own = self._own
        return report is not None and report.index == own.index and report.bytes_hash == own.bytes_hash != ""

    def _abandon_needless_digest(self) -> None:
        """Let the bytes' hash replace the digest if all members have it, because none needs the digest."""
        own = self._own
        reports = list(map(self._peer_reports.get, self._state.configuration.peers(self._state.node_id)))
        others = [report for report in reports if not self._has_own_bytes(report)]
        if others or not own.bytes_hash:
            if own.digest and any(report and report.index == own.index for report in others):
                self.latest = own  # a peer may have restarted with other bytes
            return

        self.latest = DigestReport(own.index, own.bytes_hash)
        if self._digester.running == own.index:
            self._digester.abandon()
            self._attempted_index = 0  # a peer may restart at this index, and then have other bytes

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
        log.debug("%s", computed)

        self._own = DigestReport(computed.index, computed.digest, bytes_hash=computed.bytes_hash)
        if computed.digest:
            self.latest = self._own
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
        own_digest = own.digest or own.bytes_hash
        digest_by_node: dict[int, str] = {}
        for peer, report in self._peer_reports.items():
            if report.index != own.index or not configuration.has(peer):
                continue
            if self._has_own_bytes(report):
                digest_by_node[peer] = own_digest
            elif report.digest and own.digest:
                digest_by_node[peer] = report.digest
        digest_by_node[own_id] = own_digest

        nodes_by_digest = {
            digest: sorted(node for node in digest_by_node if digest_by_node[node] == digest)
            for digest in digest_by_node.values()
        }
        majority = next(
            (digest for digest, nodes in nodes_by_digest.items() if configuration.has_quorum(nodes)), None
        )
        if majority is None:
            if any(digest_by_node.get(voter, own_digest) != own_digest for voter in configuration.voters):
                missing_voters = [voter for voter in configuration.voters if voter not in digest_by_node]
                self._dispute(own.index, nodes_by_digest, missing_voters)
            return

        if majority != own_digest:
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
        self._next_ms = min(self._next_ms, self._now + self._interval_ms)  # at any cost, since clients wait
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
