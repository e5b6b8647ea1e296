"""Everything that the Raft knows about the program that it replicates.

A subclass must implement the methods that raise NotImplementedError. The others are optional. In the other
direction, an application uses RaftNode.submit and the parts in raft/worker/parts.py.

Times are in milliseconds. `now` is monotonic. `at_ms` is *log time*: the wall clock that the leader stamps
into each entry, so that all nodes apply it with the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack

from super_node.raft.meter import RaftMeter
from super_node.raft.modes import PRODUCT
from super_node.raft.peers.messages import ApplicationMessage, Pong
from super_node.raft.peers.network import PeerNetwork
from super_node.raft.request import NEVER, Request
from super_node.raft.sessions import SessionTable
from super_node.raft.status import NodeStatus
from super_node.raft.threads import NodeThreads
from super_node.runtime.compiling import mypyc_attr
from super_node.runtime.replies import Reply
from super_node.runtime.rules import FIRST, NEWEST
from super_node.runtime.sockets import Stream
from super_node.security.tls import Certificates


@mypyc_attr(allow_interpreted_subclasses=True)
class ReplicatedMachine:
    """The state machine of the paper: the same entries give the same state and replies on every node."""

    def __init__(self) -> None:
        self.applied_index = 0
        self.applied_term = 0
        self.rules = FIRST  # the version that is in force: see raft/worker/versions.py
        self.newest_rules = NEWEST  # the newest version that this node supports
        self.sessions = SessionTable()  # a part of the state, so dump() and digest() must include it
        self.digest_due = False

    @property
    def at_ms(self) -> int:
        """The latest log time that has been applied."""
        raise NotImplementedError

    @property
    def rows(self) -> int:
        """The number of items in the state. A larger state gets snapshots less often."""
        return 0

    def apply_commands(
        self, index: int, term: int, at_ms: int, commands: list[list[bytes]], want_replies: bool = True
    ) -> list[Reply]:
        """Apply the next entry, set applied_index and applied_term, and return a reply for each command.

        The Raft logs two commands itself. ~ONCE wraps forwarded writes: pass it to sessions.apply_once.
        ~DIGEST asks the nodes to compare their states: set digest_due."""
        raise NotImplementedError

    def freeze(self) -> ReplicatedMachine | None:
        """Return a copy on which a thread calls dump() or digest(). Raises NoSnapshotError.

        None means that a forked child calls them on this machine: see raft/worker/child.py."""
        return None

    def dump(self) -> Iterator[bytes]:
        """Yield the whole state in chunks."""
        raise NotImplementedError

    def become(self, other: ReplicatedMachine) -> None:
        """Replace the state with that of a machine which was loaded from the leader's snapshot."""
        raise NotImplementedError

    def digest(self) -> str:
        """Return the state's SHA-256 in hex. Raises InvariantError."""
        raise NotImplementedError

    def is_small(self) -> bool:
        """Return whether digest() is so quick that the worker may call it."""
        return False

    def summary(self) -> str:
        """Describe the state's size for a log message."""
        return f"{self.rows} rows"


@mypyc_attr(allow_interpreted_subclasses=True)
class Application:
    """What the worker's loop calls. No method may block."""

    def __init__(self, meter: RaftMeter | None = None) -> None:
        self.meter = meter or RaftMeter()
        self.services = Services()
        self.mode = PRODUCT
        self.log_cache_bytes = 64 << 20  # of recent entries; a peer that lags further is served from disk
        self.uses_sessions_on_leader = False  # if True, the leader's own writes are resent after a failover
        self.message_types: tuple[type[ApplicationMessage], ...] = ()  # that its nodes send to each other
        self.stall_tolerance_ms = NEVER  # an idle node wakes at least this often, to notice a pause

    def new_machine(self) -> ReplicatedMachine:
        """Return the machine as it is before the first entry."""
        raise NotImplementedError

    def load_machine(
        self, chunks: Iterable[bytes], source: str, on_progress: Callable[[int, int], None] | None
    ) -> ReplicatedMachine:
        """Return the machine whose dump() gave these chunks, on any thread. Raises SnapshotFormatError."""
        raise NotImplementedError

    def new_request(self, commands: list[list[bytes]], protocol: int) -> Request | None:
        """Return a request for the commands that another node has forwarded; None for an unknown protocol."""
        raise NotImplementedError

    def read(self, request: Request, at_ms: int) -> None:
        """Answer a request that only reads, or pass it to Reads.repeat. Its read index has been applied."""
        raise NotImplementedError

    def execute(self, request: Request, now: float) -> None:
        """Answer a request whose target is not the machine, now or later."""
        raise NotImplementedError

    def read_clients(self, events: list[tuple[int, int]]) -> list[Request]:
        """Read the sockets that the application has registered with the worker's poller."""
        return []

    def disconnect_clients(self) -> None:
        """Close those sockets, because the worker ends."""

    def after_apply(self) -> int:
        """React to an applied entry or snapshot. Return its extra cost, counted in ordinary commands."""
        return 0

    def flush(self, now: float) -> float:
        """Send what is queued, in every iteration. Return the time at which there is more to send."""
        return NEVER

    def leader_tick(self, now: float, at_ms: int) -> bool:
        """Propose the leader's periodic commands. Return False if its earlier ones are not applied."""
        return True

    def tick(self, now: float, at_ms: int) -> bool:
        """Do every node's periodic work. Return whether more is waiting."""
        return False

    def next_deadline(self, now: float, at_ms: int) -> float:
        """Return the time at which leader_tick() or tick() has work, if nothing arrives before."""
        return NEVER

    def leader_elected(self, now: float, at_ms: int) -> None:
        """This node or another one has become the leader. No request has been routed to it yet."""

    def stepped_down(self) -> None:
        """This node's leadership has ended."""

    def members_changed(self) -> None:
        """This node has committed a new configuration as the leader."""

    def stalled(self) -> None:
        """This process was paused for longer than an election timeout."""

    def on_peer_message(self, sender: int, message: ApplicationMessage | Pong, now: float) -> None:
        """Handle a message of another node. Raises ProtocolViolation."""

    def disconnected(self, peer: int) -> None:
        """Messages to or from this peer may have been lost."""

    def status_fields(self) -> dict[str, object]:
        """Return the application's fields of the NodeStatus that is being published."""
        return {}

    def current_status(self, published: NodeStatus) -> NodeStatus:
        """Fill in the fields that must be newer than the published status, on any thread."""
        return published


@mypyc_attr(allow_interpreted_subclasses=True)
class Services:
    """The application's own files, ports and threads. The methods are in the order of a node's life."""

    def prepare(self) -> Certificates | None:
        """Run before the data directory is opened. Return the certificates for TLS between the nodes."""
        return None

    def open(self, network: PeerNetwork, opened: ExitStack) -> None:
        """Build on the node's parts. What is added to `opened` is closed after the worker has ended."""

    def listen(self) -> None:
        """Open the ports. The Raft's port is open, but its threads do not run yet."""

    def start(self, threads: NodeThreads) -> None:
        """Start the threads. The Raft's threads are running."""

    def wait_before_election(self) -> None:
        """Block the election thread until this node may campaign for the first time."""

    def measure(self) -> None:
        """Sample the node's metrics. The meter thread calls it once a second."""

    def serve_client(self, client_socket: Stream, address: object) -> None:
        """Take over a client's socket from RaftNode.handle_client."""
        client_socket.close()

    def prepare_stop(self) -> None:
        """Finish the work that needs a leader. The leadership is transferred next."""

    def stop(self, timeout_s: float, *, disk_hangs: bool) -> None:
        """Stop the threads and the ports. Unless the disk hangs, the worker still answers requests."""
