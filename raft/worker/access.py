"""NodeAccess: what an Application (raft/application/application.py) may read and do in its node.

The *worker* is the one thread that runs the Raft loop. `now` is monotonic time in ms, and `at_ms` is the
leader's wall clock as it is stamped into log entries. A *rules version* is a version of the state machine's
behavior (raft/worker/versions.py).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from ..application.replicated import ReplicatedMachine
from ..application.request import Request
from ..core.configuration import Configuration, Server
from ..core.messages import Entry
from ..core.state import CoreOptions, Role
from ..peers.messages import ApplicationMessage, DigestReport
from ..status import NodeStatus
from ..storage.identity import Identity
from ..storage.snapshots import SnapshotStore
from .applier import BYTES_PER_READ
from .loop import Loop


class NodeAccess:
    """What an application may read and do. RaftNode passes it to the application's constructor.

    The attributes can be used at once, and the rest from Application.built() on. Any thread may read a
    property. Only the worker may call a method, unless the method says "any thread"."""

    def __init__(self, loop: Loop, on_fatal: Callable[[str, BaseException], None]) -> None:
        self.node = loop.node  # for the documented methods of RaftNode, such as status()
        self.node_id = loop.node_id
        self.run_id = loop.run_id  # 40 random hex digits that change at every start
        self.settings = loop.settings
        self.clock = loop.clock
        self.rng = loop.rng
        self.on_fatal = on_fatal  # any thread calls it with its name and an error, to stop the node
        self._loop = loop

    # --- the state of the protocol (paper figure 2) ---------------------------------------------------

    @property
    def term(self) -> int:
        return self._loop.core.state.term

    @property
    def leader_id(self) -> int | None:
        return self._loop.core.state.leader_id

    @property
    def leads(self) -> bool:
        return self._loop.core.state.role is Role.LEADER

    @property
    def commit_index(self) -> int:
        return self._loop.core.state.commit_index

    @property
    def last_index(self) -> int:
        return self._loop.core.state.log.last_index

    @property
    def replay_index(self) -> int:
        """The log's last index when this node started. An earlier run may have applied those entries."""
        return self._loop.parts.applier.replay_index

    @property
    def configuration(self) -> Configuration:
        """The members according to the newest entry, committed or not."""
        return self._loop.core.state.configuration

    @property
    def peers(self) -> tuple[int, ...]:
        """The other members in that configuration."""
        return self.configuration.peers(self.node_id)

    @property
    def cluster_id(self) -> str:
        """The cluster's random id, or "" until it is committed."""
        return self._loop.core.state.committed_configuration.cluster_id

    @property
    def is_founded(self) -> bool:
        """Whether the cluster is known to have had a leader."""
        return self._loop.core.state.founded

    @property
    def timeouts(self) -> CoreOptions:
        """The timeouts in force, and the round trip for which they allow."""
        return self._loop.core.state.options

    @property
    def published(self) -> NodeStatus:
        """The last published status. Unlike RaftNode.status, it does not reflect a blocked or ended loop."""
        return self._loop.parts.board.current

    @property
    def now(self) -> float:
        """The time at which the worker last took requests. It stands still while the worker is blocked."""
        return self._loop.router.requests.now

    # --- the log and the machine ----------------------------------------------------------------------

    @property
    def machine(self) -> ReplicatedMachine:
        return self._loop.machine

    @property
    def digest(self) -> DigestReport:
        """The latest hash of this node's state. Its index is 0 if there is none."""
        return self._loop.parts.digests.latest

    @property
    def is_disputed(self) -> bool:
        """Whether the members' states differ, so that no client may be served from this node's state."""
        return self._loop.parts.digests.is_disputed

    def entries_from(self, index: int) -> Iterator[Entry]:
        """Yield the log's entries from an index that the machine has not applied, committed or not."""
        log = self._loop.core.state.log
        while index <= log.last_index:
            entries = log.entries(index, log.last_index + 1, BYTES_PER_READ)
            index += len(entries)
            yield from entries

    def submit(self, request: Request) -> bool:
        """Pass a client's request to the next iteration. Return False if there is no room. Any thread."""
        return self._loop.router.requests.submit(request)

    def enqueue(self, request: Request) -> bool:
        """Like submit(), but the caller must call wake_for_requests() soon afterwards. Any thread."""
        return self._loop.router.requests.enqueue(request)

    def wake_for_requests(self) -> None:
        """Have the worker begin an iteration. Unlike wake(), this causes no housekeeping. Any thread."""
        self._loop.parts.network.poller.wake()

    def repeat_read(self, request: Request) -> None:
        """Let a read that Application.read has not answered wait for a new read index."""
        self._loop.router.reads.repeat(request)

    def propose_internal(self, command: list[bytes]) -> None:
        """Add a command of the leader itself to its next entry. No client waits for it."""
        self._loop.router.proposals.add_system(command)

    def append_proposed(self, now: float, at_ms: int) -> int:
        """Append the proposed commands to the log at once, and return the log's last index."""
        self._loop.router.proposals.flush(now, at_ms)
        return self.last_index

    def has_quorum(self) -> bool:
        """Return whether a majority has recently replied to this leader, and does not dispute its state."""
        return self._loop.core.state.has_recent_quorum() and not self.is_disputed

    def lacks_space(self) -> bool:
        """Return whether full disks, its own or a majority's, keep this leader from committing."""
        return self._loop.parts.full_disk.blocked

    def wake(self) -> None:
        """Have the worker call Application.tick now, to collect another thread's results. Any thread."""
        self._loop.post(lambda _now: None)

    # --- the peers ------------------------------------------------------------------------------------

    def send(self, peer: int, message: ApplicationMessage) -> bool:
        """Send a message, which may be lost. Return False if it cannot even be queued."""
        return self._loop.parts.network.send(peer, message)

    def is_connected(self, peer: int) -> bool:
        return self._loop.parts.network.connected(peer)

    def last_pong(self, peer: int) -> tuple[float, float]:
        """Return when the latest ping that got a reply was sent, and the latest round trip."""
        return self._loop.parts.pings.last_pong(peer)

    def pinged_peers(self) -> list[int]:
        """Return all peers that this node has ever pinged, including former members."""
        return self._loop.parts.pings.peers

    def newest_rules(self, peer: int) -> int:
        """Return the newest rules version that the peer supports, or 0 if it has not connected."""
        return self._loop.parts.network.newest_rules(peer)

    def common_rules(self) -> int:
        """Return the newest rules version that all members support."""
        return self._loop.parts.versions.of_all_members()

    # --- for Application.execute: the Raft replies to the request once the work is done ----------------

    def add_member(self, server: Server, request: Request, now: float, *, promote: bool) -> None:
        """Add a learner. With `promote`, it becomes a voter once it has caught up."""
        self._loop.router.membership.add(server, request, now, promote=promote)

    def promote_member(self, node_id: int, request: Request, now: float) -> None:
        self._loop.router.membership.promote(node_id, request, now)

    def remove_member(self, node_id: int, request: Request, now: float) -> None:
        self._loop.router.membership.remove(node_id, request, now)

    def transfer_leadership(self, node_id: int | None, request: Request, now: float) -> None:
        self._loop.router.transfers.begin(node_id, request, now)

    def take_snapshot(self, request: Request) -> None:
        self._loop.parts.snapshots.take(request)

    # --- the data directory ---------------------------------------------------------------------------

    @property
    def identity(self) -> Identity:
        """The content of identity.json."""
        return self._loop.parts.storage.identity

    @property
    def snapshots(self) -> SnapshotStore:
        """The snapshots' files, for backups."""
        return self._loop.parts.storage.snapshots

    @property
    def is_disk_nearly_full(self) -> bool:
        return self._loop.core.state.log.is_nearly_full

    def erase_up_to(self, index: int) -> None:
        """Have a new snapshot replace the files with the entries and states up to this index."""
        self._loop.parts.snapshots.erased_index = index

    def forks(self) -> list[object]:
        """Return a token for each job that writes a snapshot or computes a digest."""
        parts = self._loop.parts
        return [child for child in (parts.snapshots.child, parts.digests.child) if child is not None]
