"""The interface between the Raft library and the *application*, the program whose state it replicates.

A subclass must implement the methods that raise NotImplementedError. The other methods are optional. In the
other direction, an application calls RaftNode.submit and the parts in raft/worker/parts.py. The *worker* is
the one thread that runs the Raft loop (raft/node.py), and an *iteration* is one pass of that loop. The
*machine* is the replicated state machine. A *digest* is a hash of its state, which the members compare.

Times are in milliseconds. `now` is monotonic. `at_ms` is *log time*: the wall clock that the leader stamps
into each entry, so that all nodes apply the entry with the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack

from super_node.runtime.rules import NEWEST

from .meter import RaftMeter
from .modes import PRODUCT
from .peers.messages import ApplicationMessage, Pong
from .peers.network import PeerNetwork
from .replies import Reply
from .request import NEVER, Request
from .security.certificates import Certificates
from .sessions import SessionTable
from .status import NodeStatus
from .system.compiling import mypyc_attr
from .system.sockets import Stream
from .threads import NodeThreads
from .version import FIRST_RULES


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not every subclass
class ReplicatedMachine:
    """The state machine of the paper: the same entries give the same state and replies on every node."""

    def __init__(self) -> None:
        self.applied_index = 0
        self.applied_term = 0
        # The *rules version* is the version of the machine's behavior that all members apply.
        self.rules = FIRST_RULES  # the version in force: see raft/worker/versions.py
        self.newest_rules = NEWEST  # the newest version that this node supports
        self.oldest_rules = FIRST_RULES  # the oldest version under which this node serves clients
        # The stored replies by which a resent command is recognized and not executed again
        # (raft/sessions.py). They are a part of the replicated state, so dump() must include them.
        self.sessions = SessionTable()
        self.digest_due = False  # the last entry asked for a digest: see apply_commands

    @property
    def at_ms(self) -> int:
        """The latest log time that has been applied."""
        raise NotImplementedError

    @property
    def rows(self) -> int:
        """The number of items in the state. The more items, the less often the node takes a snapshot."""
        return 0

    def apply_commands(
        self, index: int, term: int, at_ms: int, commands: list[list[bytes]], want_replies: bool = True
    ) -> list[Reply]:
        """Apply the next entry, set applied_index and applied_term, and return a reply for each command.

        The Raft library appends two internal commands to the log, which this method must handle. ~ONCE wraps
        forwarded writes so that a resent copy does not run again: pass it to sessions.apply_once. ~DIGEST
        asks the nodes to compare their states: set digest_due. If `want_replies` is false, the caller
        discards the replies."""
        raise NotImplementedError

    def freeze(self) -> ReplicatedMachine | None:
        """Return a copy on which a background thread calls dump() or digest().

        If the result is None, the node forks instead, and the child process calls dump() or digest() on its
        own copy of the machine (raft/worker/child.py). Raise NoSnapshotError if the state cannot be
        copied."""
        return None

    def dump(self) -> Iterator[bytes]:
        """Yield the whole state in chunks."""
        raise NotImplementedError

    def become(self, other: ReplicatedMachine) -> None:
        """Replace this machine's state with the state of `other`, which was loaded from a snapshot."""
        raise NotImplementedError

    def digest(self) -> str:
        """Return the state's SHA-256 in hex. Raise InvariantError if the state is inconsistent."""
        raise NotImplementedError

    def is_small(self) -> bool:
        """Return whether digest() is so quick that the worker may call it without a thread or a fork."""
        return False

    def summary(self) -> str:
        """Describe the state's size for a log message."""
        return f"{self.rows} rows"


@mypyc_attr(allow_interpreted_subclasses=True)
class Application:
    """The hooks that the worker's loop calls. No method may block."""

    def __init__(self, meter: RaftMeter | None = None) -> None:
        self.meter = meter or RaftMeter()
        self.services = Services()
        self.mode = PRODUCT  # the super node program, or a user's program: see raft/modes.py
        self.log_cache_bytes = 64 << 20  # the cache of recent entries; older entries are read from disk
        # Followers always wrap their clients' writes in ~ONCE, which makes them safe to resend after a
        # failover. If True, the leader does the same. If False, the uncommitted writes of the leader's own
        # clients fail with INDETERMINATE when its leadership ends.
        self.uses_sessions_on_leader = False
        self.message_types: tuple[type[ApplicationMessage], ...] = ()  # the application's own peer messages
        # An idle leader without peers needs no heartbeats, but still wakes at least this often. While it
        # sleeps, it cannot detect that its process was suspended. See stalled().
        self.stall_tolerance_ms = NEVER

    def new_machine(self) -> ReplicatedMachine:
        """Return the machine as it is before the first entry."""
        raise NotImplementedError

    def load_machine(
        self, chunks: Iterable[bytes], source: str, on_progress: Callable[[int, int], None] | None
    ) -> ReplicatedMachine:
        """Return the machine whose dump() produced these chunks. Any thread may call this.

        Raise SnapshotFormatError if the chunks are invalid. `source` names the snapshot in messages."""
        raise NotImplementedError

    def new_request(self, commands: list[list[bytes]], protocol: int) -> Request | None:
        """Return a request for the commands that another node has forwarded, or None if they are invalid.

        `protocol` selects the encoding of the replies, such as a RESP version. Return None for an unknown
        protocol too."""
        raise NotImplementedError

    def read(self, request: Request, at_ms: int) -> None:
        """Reply to a read-only request, now that the machine has applied its read index (thesis 6.4).

        To wait for another read index instead, pass the request to Reads.repeat (raft/worker/reads.py)."""
        raise NotImplementedError

    def execute(self, request: Request, now: float) -> None:
        """Execute a request whose target is not Target.MACHINE (raft/request.py). It may reply later."""
        raise NotImplementedError

    def read_clients(self, events: list[tuple[int, int]]) -> list[Request]:
        """Read the sockets that the application has registered with the worker's poller."""
        return []

    def disconnect_clients(self) -> None:
        """Close the clients' sockets, because the worker is stopping."""

    def after_apply(self) -> int:
        """React to an applied entry or snapshot. Return its extra cost, counted in ordinary commands.

        For example, return 1000 if the entry took as long as 1000 more commands would have. The worker stops
        applying for this iteration once the entries' costs reach a limit (raft/worker/applier.py)."""
        return 0

    def flush(self, now: float) -> float:
        """Send the queued output. Return the time at which there is more to send. Runs in every iteration."""
        return NEVER

    def leader_tick(self, now: float, at_ms: int) -> bool:
        """Propose the leader's periodic commands.

        Return False if the commands of an earlier call are not applied yet. ~DIGEST is then postponed."""
        return True

    def tick(self, now: float, at_ms: int) -> bool:
        """Do the periodic work of any node. Return whether more work is waiting."""
        return False

    def next_deadline(self, now: float, at_ms: int) -> float:
        """Return the time at which leader_tick() or tick() has work, if nothing arrives before."""
        return NEVER

    def leader_elected(self, now: float, at_ms: int) -> None:
        """React to the election of this node or another node, before any request is routed to the winner."""

    def stepped_down(self) -> None:
        """React to the end of this node's leadership."""

    def leadership_given_up(self) -> None:
        """React to a leader's long wait for its disk. stepped_down() follows once that wait has ended.

        The worker is in the middle of an iteration, and another thread may call this in its place. So do not
        use the node's parts."""

    def members_changed(self) -> None:
        """React to a new configuration that this node has committed as the leader."""

    def stalled(self) -> None:
        """React to a gap of more than an election timeout between two iterations, as after a SIGSTOP."""

    def on_peer_message(self, sender: int, message: ApplicationMessage | Pong, now: float) -> None:
        """Handle a message of another node. Raise ProtocolViolation if no correct node would send it."""

    def disconnected(self, peer: int) -> None:
        """React to a broken connection. Messages to or from this peer may have been lost."""

    def status_fields(self) -> dict[str, object]:
        """Return the application's fields of the NodeStatus that is being published."""
        return {}

    def current_status(self, published: NodeStatus) -> NodeStatus:
        """Return `published`, or a copy with fresher values for the application's fields. Any thread."""
        return published


@mypyc_attr(allow_interpreted_subclasses=True)
class Services:
    """The application's own files, ports and threads. The methods are listed in order, from start to stop."""

    def prepare(self) -> Certificates | None:
        """Prepare the start, before the data directory is opened.

        Return the certificates for TLS between the nodes, or None if TLS is not used."""
        return None

    def open(self, network: PeerNetwork, opened: ExitStack) -> None:
        """Set up the services once the node's parts exist. `opened` is closed after the worker has ended."""

    def listen(self) -> None:
        """Open the application's ports. The port for peers is open, but the worker does not run yet."""

    def start(self, threads: NodeThreads) -> None:
        """Start the application's threads. The worker and the node's other threads are running."""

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
        """Stop the threads and the ports. Unless the disk hangs, the worker still replies to requests."""
