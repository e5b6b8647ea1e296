"""A request is a list of commands that get their replies together, such as one client's pipeline.

Every request ends exactly once, with one encoded reply for each command. A reply that arrives after the
request has ended, for example with a timeout, is ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from super_node.raft.failures import INDETERMINATE
from super_node.runtime.compiling import mypyc_attr
from super_node.runtime.replies import Error, Reply

NEVER: Final[float] = float("inf")

OnDone = Callable[[list[bytes]], None]


class Target(Enum):
    """The component that executes a request."""

    MACHINE = auto()  # the replicated state machine: through the log for a write, else after a ReadIndex
    NODE = auto()  # the process that has received the request, without the log: see Application.execute
    LEADER = auto()  # the leader's process, for example to change the members: see Application.execute
    # A leadership transfer. It is routed like LEADER, but it succeeds once another node leads, because the
    # old leader may never reply.
    TRANSFER = auto()


def ignore_replies(_replies: list[bytes]) -> None:
    """Discard the replies. This is the `on_done` of a request for which no client waits."""


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, but not every subclass
class Request:
    """Commands that wait for their replies.

    An application's subclass must implement encode(). It may override weight(), is_slow(),
    may_forward_reads() and may_be_logged()."""

    def __init__(
        self, commands: list[list[bytes]], writes: bool, protocol: int, on_done: OnDone = ignore_replies
    ) -> None:
        self.commands = commands  # never empty
        self.writes = writes  # False for a pure read of the state machine; always True for the other targets
        self.protocol = protocol  # selects how the application on the leader encodes the replies
        self.on_done = on_done
        self.target = Target.MACHINE
        self.is_brief = False  # an optional read, which has a short deadline and never waits for an election
        self.own_deadline = 0.0  # if not 0, the monotonic time that replaces the Raft's usual deadlines

        # The bookkeeping of the thread that runs the Raft loop. Times are monotonic ms.
        self.count = len(commands)  # counts towards limits.max_pending_requests
        self.done = False
        self.may_have_run = False  # its writes are in the log, or were sent to a leader
        self.held_until = 0.0  # until when the request may wait for a leader
        self.deadline = NEVER  # when the request fails for lack of a reply
        # The rules version is the version of the state machine's behavior that all members apply. If this is
        # not 0, the request has had to wait because this version did not support its commands.
        self.lacking_rules = 0

    def encode(self, replies: list[Reply]) -> list[bytes]:
        """Return the bytes of each reply."""
        raise NotImplementedError

    def weight(self) -> int:
        """Return the request's share of a log entry's limit, measured in ordinary commands."""
        return len(self.commands)

    def is_slow(self) -> bool:
        """Return whether these reads are so slow that other reads must wait for the loop's next pass."""
        return False

    def may_forward_reads(self) -> bool:
        """Return whether a node that lags behind may forward these reads, to run them through the log."""
        return False

    def may_be_logged(self, rules: int) -> bool:
        """Return whether every node that supports this rules version can apply the commands."""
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
        self.reply([error] * len(self.commands))

    def give_up(self, refusal: Error) -> None:
        """Fail with INDETERMINATE if the commands may have been executed, and otherwise with `refusal`."""
        self.fail(INDETERMINATE if self.may_have_run else refusal)
