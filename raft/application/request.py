"""A request is a list of commands that get their replies together, such as one client's pipeline.

Every request ends exactly once, with one encoded reply for each command. A reply that arrives after the
request has ended, for example with a timeout, is ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from ..system.compiling import mypyc_attr
from .failures import INDETERMINATE
from .replies import Error, Reply

NEVER: Final[float] = float("inf")

OnDone = Callable[[list[bytes]], None]


class Target(Enum):
    """The component that executes a request."""

    MACHINE = auto()  # the replicated state machine: through the log for a write, else after a ReadIndex
    NODE = auto()  # the process that has received the request, without the log: see Application.execute
    LEADER = auto()  # the leader's process, for example to change the members: see Application.execute
    # A leadership transfer. It is routed like LEADER. But a follower that has forwarded it replies OK as soon
    # as the leader has changed, because the old leader's reply may never arrive.
    TRANSFER = auto()
    # The leader's log, for a write that its sender has put into a session. The sender resends it, so a node
    # relays it at most once, and refuses it at once if there is no leader.
    LOG = auto()


def ignore_replies(_replies: list[bytes]) -> None:
    """Discard the replies. This is the `on_done` of a request for which no client waits."""


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not every subclass
class Request:
    """Commands that wait for their replies.

    An application's subclass must implement encode(). It may override weight(), is_slow(),
    may_forward_reads() and may_be_logged(), and end() in place of passing `on_done`."""

    def __init__(
        self, commands: list[list[bytes]], writes: bool, protocol: int, on_done: OnDone = ignore_replies
    ) -> None:
        self.commands = commands  # never empty
        # For Target.MACHINE: whether any command changes the state. A request for another target must pass
        # True even if it changes nothing, because False would route it as a read of the state machine.
        self.writes = writes
        self.protocol = protocol  # selects the application's encoding of the replies
        self.on_done = on_done  # called with the encoded replies when the request ends
        self.target = Target.MACHINE
        # True for a read that should fail quickly, because its sender can do without it. Such a read gets a
        # quarter of the request timeout, and fails at once if there is no leader.
        self.is_brief = False
        # A deadline in monotonic ms that the caller has chosen. If it is 0, raft/worker/requests.py derives
        # the deadline from the request timeout.
        self.own_deadline = 0.0

        # The bookkeeping of the thread that runs the Raft loop. Times are monotonic ms.
        self.count = len(commands)  # counts towards limits.max_pending_requests
        self.done = False
        self.failure: Error | None = None  # the error with which fail() has ended the request
        self.may_have_run = False  # its writes are in the log or were sent to a leader: see give_up()
        self.held_until = 0.0  # until when the request may wait for a leader
        self.deadline = NEVER  # when the request fails for lack of a reply
        # The rules version is the version of the state machine's behavior that all members apply. A request
        # waits if it has a command that needs a newer version than the one in force. `lacking_rules` is the
        # version that was in force when that wait began, or 0 if the request has never waited for this
        # reason.
        self.lacking_rules = 0

    def encode(self, replies: list[Reply]) -> list[bytes]:
        """Return the bytes of each reply."""
        raise NotImplementedError

    def weight(self) -> int:
        """Return how many commands the request counts as when the leader fills a log entry.

        Requests share an entry up to a total weight of 1024 (MAX_ENTRY_COMMANDS in raft/worker/writes.py). A
        subclass gives slow commands a weight above 1, so that an entry stays quick to apply."""
        return len(self.commands)

    def is_slow(self) -> bool:
        """Return whether these reads are so slow that other reads must wait for the loop's next pass."""
        return False

    def may_forward_reads(self) -> bool:
        """Return whether a follower whose state machine lags may forward these reads to the leader.

        The client then need not wait for the follower to catch up. But the leader treats forwarded reads like
        forwarded writes and appends them to the log, so the reads must be valid and quick as log entries."""
        return False

    def may_be_logged(self, rules: int) -> bool:
        """Return whether the commands may enter the log while the rules version `rules` is in force.

        That requires that every node which supports this version can apply them."""
        return True

    def reply(self, replies: list[Reply]) -> None:
        """End the request with one reply for each command."""
        self.end(self.encode(replies))

    def end(self, encoded_replies: list[bytes]) -> None:
        """End the request with replies that are already encoded."""
        if not self.done:
            self.done = True
            self.on_done(encoded_replies)

    def fail(self, error: Error) -> None:
        """End the request with this error as the reply to every command."""
        if not self.done:
            self.failure = error
        self.reply([error] * len(self.commands))

    def give_up(self, refusal: Error) -> None:
        """Fail with INDETERMINATE if the commands may have been executed, and otherwise with `refusal`."""
        self.fail(INDETERMINATE if self.may_have_run else refusal)
