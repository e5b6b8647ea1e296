"""ReplicatedMachine: the state machine as the Raft loop sees it, which applies whole log entries.

The base class keeps the applied index and the sessions, and executes the two commands that the Raft itself
appends to the log. A subclass has the application's state and commands. A user's StateMachine is simpler, and
raft/machine/machine.py wraps it in such a subclass.

`at_ms` is *log time*: the wall clock in ms that the leader stamps into each entry, so that all nodes apply
the entry with the same time. A *digest* is a hash of the state, which the members compare.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ..system.compiling import mypyc_attr
from ..version import FIRST_RULES
from .replies import OK, RefusedError, Reply
from .sessions import SessionTable

ONCE: Final = b"~ONCE"  # `~ONCE session number commands` executes the commands, unless it is a resent copy
DIGEST: Final = b"~DIGEST"  # `~DIGEST` makes all members compare their digests after this entry
NICE = 19  # the lowest scheduling priority


class OutOfOrderError(Exception):
    """An entry's index does not follow the index of the last applied entry. The node must stop."""


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not every subclass
class ReplicatedMachine:
    """The state machine of the paper: the same entries give the same state and replies on every node.

    A subclass must implement the methods that raise NotImplementedError."""

    def __init__(self, sessions: SessionTable | None = None) -> None:
        self.applied_index = 0
        self.applied_term = 0
        # The *rules version* is the version of the machine's behavior that all members apply.
        self.rules = FIRST_RULES  # the version in force: see raft/worker/versions.py
        self.newest_rules = FIRST_RULES  # the newest version that this node supports
        self.oldest_rules = FIRST_RULES  # the oldest version under which this node serves clients
        # The stored replies by which a resent command is recognized and not executed again
        # (raft/application/sessions.py). They are a part of the replicated state, so dump() must include
        # them.
        self.sessions = SessionTable() if sessions is None else sessions
        self.digest_due = False  # the last entry asked for a digest: see apply_commands
        # True while the machine has unfinished work: see continue_work(). No entry is applied meanwhile, no
        # read is served, and no snapshot or digest is begun or installed.
        self.is_busy = False
        self.is_copy = False  # for a result of freeze(): later entries do not change what it dumps or hashes
        self.advice = ""  # for NodeStatus
        self.snapshot_nice = NICE  # the scheduling priority of the child that calls dump()

    @property
    def at_ms(self) -> int:
        """The latest log time that has been applied."""
        raise NotImplementedError

    @property
    def is_below_floor(self) -> bool:
        """Whether the rules in force are older than any under which this node serves clients."""
        return self.rules < self.oldest_rules

    @property
    def rows(self) -> int:
        """The number of items in the state. The more items, the less often the node takes a snapshot."""
        return 0

    def apply_commands(
        self, index: int, term: int, at_ms: int, commands: list[list[bytes]], want_replies: bool = True
    ) -> list[Reply]:
        """Apply the next entry, and return a reply for each command, or [] if `want_replies` is false.

        If the machine is busy afterwards, the entry and the returned list are complete once that ends."""
        self.move_to(index, term, at_ms, commands)
        replies: list[Reply] = []
        for command in commands:
            if len(command) == 4 and command[0] == ONCE:
                replies.append(self._apply_once(command))
            elif len(command) == 1 and command[0] == DIGEST:
                self.digest_due = True
                replies.append(OK)
            else:
                replies.append(self.apply_command(command, want_replies))
        return replies if want_replies else []

    def move_to(self, index: int, term: int, at_ms: int, commands: list[list[bytes]]) -> None:
        """Make this entry the current one. Raise OutOfOrderError unless it is the next one."""
        if index != self.applied_index + 1:
            raise OutOfOrderError(f"entry {index} after entry {self.applied_index}")
        self.begin_entry(index, at_ms, commands)
        self.applied_index = index
        self.applied_term = term

    def _apply_once(self, command: list[bytes]) -> Reply:
        """Return the list of the wrapped commands' replies, or an error if nothing was executed."""
        try:
            return self.sessions.apply_once(command, self.at_ms, self.apply_forwarded)
        except RefusedError as refused:
            return refused.error

    def begin_entry(self, index: int, at_ms: int, commands: list[list[bytes]]) -> None:
        """Advance the log time, before the entry's commands are applied."""
        raise NotImplementedError

    def apply_command(self, command: list[bytes], wants_reply: bool) -> Reply:
        """Execute one command. If `wants_reply` is false, a command that only reads may be skipped."""
        raise NotImplementedError

    def apply_forwarded(self, commands: list[list[bytes]]) -> list[Reply]:
        """Execute the commands inside ~ONCE for the first time. Their session stores the replies."""
        return [self.apply_command(command, True) for command in commands]

    def freeze(self) -> ReplicatedMachine:
        """Return the object whose dump() or digest() is called next, usually by a job (raft/worker/jobs.py).

        Unless it `is_copy`, it is valid only until the next entry is applied, so the caller forks at once.
        This method, dump() and digest() raise NoSnapshotError if the state is not available."""
        return self

    def dump(self) -> Iterator[bytes]:
        """Yield the whole state in chunks."""
        raise NotImplementedError

    def become(self, other: ReplicatedMachine) -> None:
        """Replace this machine's state with the state of `other`, which was loaded from a snapshot.

        A subclass calls this method, and then takes over its own part of the state."""
        self.applied_index = other.applied_index
        self.applied_term = other.applied_term
        self.rules = other.rules
        self.sessions = other.sessions
        self.digest_due = False

    def continue_work(self) -> None:
        """Do one step of the unfinished work (raft/worker/steps.py), and clear `is_busy` at its end."""

    def finish_work(self) -> None:
        """Do all of the unfinished work. Only while the loop does not run."""
        while self.is_busy:
            self.continue_work()

    def cancel_work(self) -> None:
        """Drop the unfinished work, because the node stops. The machine stays busy."""

    def digest(self) -> str:
        """Return the state's SHA-256 in hex. Raise InvariantError if the state is inconsistent."""
        raise NotImplementedError

    def bytes_hash(self) -> str:
        """Return a SHA-256 in hex that is quicker than digest(), or "" if the machine has none.

        States with the same such hash have the same digest, but equal states may have different hashes."""
        return ""

    def is_comparable(self) -> bool:
        """Return False while this node's digest may rightly differ from the others, as during an upgrade."""
        return True

    def is_small(self) -> bool:
        """Return whether digest() is so quick that the worker may call it without a job."""
        return False

    def summary(self) -> str:
        """Describe the state's size for a log message."""
        return f"{self.rows} rows"
