"""A request: commands of one connection, or of one message from another node, that are answered together.

A request can be given up at any time, and knows what that means: CLUSTERDOWN ("not executed") until the log
has its commands or they were sent to a leader, then INDETERMINATE. An answer that comes after that is
ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Final

from super_node.clients.resp import OK_BYTES, encode_reply
from super_node.commands import OK, Error, Reply, Words

MAX_ANSWERS_BYTES: Final = 128 * 1024 * 1024  # of one request; who leaves half as much unread is dropped
_LARGE: Final = 64 * 1024
_TOO_MUCH: Final = encode_reply(
    Error("ERR the command was carried out, but the answers before it are too large: ask for less at a time"),
    2,
)
FOLLOWER_WEIGHT: Final = 4  # a follower's command takes much longer to apply than a key's
BUSY = Error("BUSY too many requests are pending on this node; the command was not executed, try again")
UNKNOWN = Error(
    "INDETERMINATE the leader was lost after it took the command; it may or may not have been executed"
)
NEVER: Final[float] = float("inf")

OnDone = Callable[[list[bytes]], None]


class ExpiryBy(Enum):
    """Whose time tells a read which keys have expired: raft/worker/reads.py."""

    LOG = 1
    CLOCK = 2


def weight_of(commands: list[Words]) -> int:
    """Return for how many commands these count in a log entry. The first command stands for all of them."""
    if commands and commands[0][0] in (b"FOLLOWER", b"follower"):
        return FOLLOWER_WEIGHT * len(commands)
    return len(commands)


class Request:
    """commands: at least one. writes: whether any of them does. protocol: RESP version of the answers.
    on_done gets them, encoded, once. stays: no other node may answer these reads.

    The rest is for the raft worker. count: how many commands it counts for, where commands are limited.
    may_have_run: the log, or another node, has its writes. held_until: how long it may wait for a leader;
    deadline: when it is given up (both monotonic ms). lacking_rules: the rules version that was found to lack
    one of its commands, or 0. expiry_by: None until its reads have met an expired key.
    """

    def __init__(self, commands: list[Words], writes: bool, protocol: int, on_done: OnDone) -> None:
        self.commands = commands
        self.writes = writes
        self.protocol = protocol
        self.on_done = on_done
        self.stays = False
        self.count = len(commands)
        self.done = False
        self.may_have_run = False
        self.held_until = 0.0
        self.lacking_rules = 0
        self.deadline = NEVER
        self.expiry_by: ExpiryBy | None = None

    def weight(self) -> int:
        """Return for how many commands the request counts in a log entry."""
        return weight_of(self.commands)

    def answer(self, replies: list[Reply]) -> None:
        """Ends the request with one reply for each command. Raises TypeError for what is no Reply."""
        answers: list[bytes] = []
        room, ok = MAX_ANSWERS_BYTES, OK
        for reply in replies:
            data = OK_BYTES if reply is ok else encode_reply(reply, self.protocol)
            if len(data) > _LARGE:
                if len(data) > room:
                    data = _TOO_MUCH
                else:
                    room -= len(data)
            answers.append(data)
        self.end(answers)

    def end(self, answers: list[bytes]) -> None:
        """The same with answers that are encoded already."""
        if not self.done:
            self.done = True
            self.on_done(answers)

    def fail(self, error: Error) -> None:
        """Answers every command with `error`."""
        self.answer([error] * len(self.commands))

    def give_up(self, refusal: Error) -> None:
        """Answers with `refusal`, which says that nothing was executed, or else that nobody knows."""
        self.fail(UNKNOWN if self.may_have_run else refusal)


class BriefRead(Request):
    """A read that its client can do without: it waits for no leader, and for the others only a quarter of
    the request deadline."""
