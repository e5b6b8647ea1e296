"""Application is the base class through which a node calls the program that it replicates.

An application supplies the *machine* (raft/application/replicated.py) and serves the clients. In the other
direction, it calls the Raft through the interface in raft/worker/access.py. raft/adapter/ is the application
for a user's StateMachine.

The *worker* is the one thread that runs the Raft loop, and an *iteration* is one pass of that loop. Times are
in milliseconds. `now` is monotonic. `at_ms` is *log time*: the wall clock that the leader stamps into each
entry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ..peers.messages import FIRST_SCHEMA, ApplicationMessage, MessageTypes, Pong
from ..settings.modes import LIBRARY
from ..system.compiling import mypyc_attr
from .meter import RaftMeter
from .replicated import ReplicatedMachine
from .request import NEVER, Request
from .services import Services


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not every subclass
class Application:
    """The hooks that the worker's loop calls. No method may block."""

    def __init__(self, meter: RaftMeter | None = None, services: Services | None = None) -> None:
        self.meter = meter or RaftMeter()
        self.services = services or Services()  # its own files, ports and threads
        self.mode = LIBRARY  # tells this application's clusters from others: see raft/settings/modes.py
        # If True, the application adds the members itself, so config.yaml need not list them. A learner then
        # becomes a voter only when that makes the number of voters odd.
        self.is_managed = False
        # If True, the process exists for this node. Only then may the node fork, or trim the process' heap.
        self.owns_process = False
        self.log_cache_bytes = 64 << 20  # the cache of recent entries; older entries are read from disk
        # Followers always wrap their clients' writes in ~ONCE, which makes them safe to resend after a
        # failover. If True, the leader does the same. If False, the uncommitted writes of the leader's own
        # clients fail with INDETERMINATE when its leadership ends.
        self.uses_sessions_on_leader = False
        # If True, the replies to one Forward may arrive in pages (raft/worker/forwarded.py). The machine's
        # sessions must then have overflows, each of this node's own requests must be one command, and each
        # reply must fit into a frame.
        self.pages_replies = False
        # The application's own peer messages. A subclass of Pong among them adds to the Figures in a Pong.
        self.message_types: MessageTypes = ()
        self.schema = FIRST_SCHEMA  # sent in each Pong: see raft/machine/upgrades.py
        # If True, a RaftClient may connect to the raft port, and its socket is passed to handle_client.
        self.serves_raft_clients = False
        # An idle leader without peers needs no heartbeats, but still wakes at least this often. While it
        # sleeps, it cannot detect that its process was suspended. See stalled().
        self.stall_tolerance_ms = NEVER

    # --- required: the machine, and the requests --------------------------------------------------------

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

        `protocol` selects the application's encoding of the replies. Return None for an unknown one too."""
        raise NotImplementedError

    def read(self, request: Request, at_ms: int) -> None:
        """Reply to a read-only request, now that the machine has applied its read index (thesis 6.4).

        To wait for another read index instead, pass the request to NodeAccess.repeat_read."""
        raise NotImplementedError

    def execute(self, request: Request, now: float) -> None:
        """Execute a request whose target is not Target.MACHINE (request.py). It may reply later."""
        raise NotImplementedError

    # --- optional: the machine's progress ---------------------------------------------------------------

    def built(self) -> None:
        """React to the loaded machine. NodeAccess is usable from now on, before the loop runs."""

    def after_apply(self, took_ms: float) -> int:
        """React to an applied entry or snapshot. Return its extra cost, counted in ordinary commands.

        For example, return 1000 if the entry took as long as 1000 more commands would have. The worker stops
        applying for this iteration once the entries' costs reach a limit (raft/worker/applier.py)."""
        return 0

    # --- optional: sockets on the worker ----------------------------------------------------------------

    def read_clients(self, events: list[tuple[int, int]]) -> list[Request]:
        """Read the sockets that the application has registered with the worker's poller."""
        return []

    def flush(self, now: float) -> float:
        """Send the queued output. Return the time at which there is more to send. Runs in every iteration."""
        return NEVER

    def disconnect_clients(self) -> None:
        """Close the clients' sockets, because the worker is stopping."""

    # --- optional: periodic work ------------------------------------------------------------------------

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

    # --- optional: the cluster's events -----------------------------------------------------------------

    def leader_elected(self, now: float, at_ms: int) -> None:
        """React to the election of this node or another node, before any request is routed to the winner."""

    def stepped_down(self) -> None:
        """React to the end of this node's leadership."""

    def leadership_given_up(self) -> None:
        """React to a leader's long wait for its disk. stepped_down() follows once that wait has ended.

        The worker is in the middle of an iteration, and another thread may call this in its place. So do not
        use NodeAccess."""

    def members_changed(self) -> None:
        """React to a new configuration that this node has committed as the leader."""

    def stalled(self) -> None:
        """React to a gap of more than an election timeout between two iterations, as after a SIGSTOP."""

    def on_peer_message(self, sender: int, message: ApplicationMessage | Pong, now: float) -> None:
        """Handle a message of another node. Raise ProtocolViolation if no correct node would send it."""

    def disconnected(self, peer: int) -> None:
        """React to a broken connection. Messages to or from this peer may have been lost."""
