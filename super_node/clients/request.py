"""ClientRequest: a Raft request (raft/application/) that holds Redis commands and encodes replies in RESP.

The replicated state machine executes most commands. A command of the kind NODE is executed by this node's
worker, the thread that runs the Raft loop. A command of the kind LEADER is executed by the leader's worker.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from super_node.clients import loggable
from super_node.clients.resp import OK_BYTES, encode_reply
from super_node.commands import (
    INTERNAL,
    LEADER,
    NODE,
    OK,
    PLAIN,
    Arguments,
    Command,
    Error,
    Reply,
    lookup,
    unwrapped,
)
from super_node.raft.application.request import OnDone, Request, Target, ignore_replies

# The limit for one request's replies. It is twice MAX_UNREAD_BYTES (clients/connection.py), the amount of
# unread output above which a client is disconnected.
MAX_REPLIES_BYTES: Final = 128 * 1024 * 1024
_LARGE: Final = 64 * 1024  # only replies above this size count toward the limit
_TOO_MUCH: Final = encode_reply(
    Error("ERR the command was carried out, but the answers before it are too large: ask for less at a time"),
    2,
)
# A command such as FOLLOWER REPORT, which concerns a service that the cluster scores, takes much longer to
# apply than a command on a key. So it counts as this many commands toward the size of a log entry.
FOLLOWER_WEIGHT: Final = 4


class ExpiryBy(Enum):
    """The time by which a read decides whether a key has expired. See server/key_reads.py."""

    LOG = 1  # the timestamp of the last applied entry
    CLOCK = 2  # this node's clock


class ClientRequest(Request):
    """A request with Redis commands. Its `protocol` is the RESP version of the replies."""

    def __init__(
        self, commands: list[Arguments], writes: bool, protocol: int, on_done: OnDone = ignore_replies
    ) -> None:
        super().__init__(commands, writes, protocol, on_done)
        self.must_read_locally = False  # these reads must not be forwarded to another node
        self.expiry_by: ExpiryBy | None = None  # None until one of the reads finds an expired key
        self.command: Command | None = None  # the request's LEADER or NODE command, if it has one

        # A LEADER or NODE command counts as a write, and is always the only command of its request. PLAIN has
        # the simple reads and writes, such as GET and SET, which need no lookup.
        if writes and len(commands) == 1 and commands[0][0] not in PLAIN:
            command = INTERNAL.get(commands[0][0]) or lookup(commands[0])
            if isinstance(command, Command) and command.kind in (LEADER, NODE):
                self.command = command
                self.target = _target_of(command)

    def encode(self, replies: list[Reply]) -> list[bytes]:
        """Return each reply in RESP. Raise TypeError for a value that is not a Reply."""
        encoded: list[bytes] = []
        room = MAX_REPLIES_BYTES
        ok = OK  # compiled code reads a local variable faster
        for reply in replies:
            data = OK_BYTES if reply is ok else encode_reply(reply, self.protocol)
            if len(data) > _LARGE:
                if len(data) > room:
                    data = _TOO_MUCH
                else:
                    room -= len(data)
            encoded.append(data)
        return encoded

    def weight(self) -> int:
        """Return how many commands the request counts as in a log entry, judging by its first command."""
        if self.commands[0][0] in (b"FOLLOWER", b"follower"):
            return FOLLOWER_WEIGHT * len(self.commands)
        return len(self.commands)

    def is_slow(self) -> bool:
        """Return whether the request is a slow read, such as KEYS. Such a read is alone in its request."""
        arguments = self.commands[0]
        if arguments[0] in PLAIN or len(self.commands) != 1:
            return False

        arguments = unwrapped(arguments)  # without the internal wrappers that name the user, such as ~FOR
        command = lookup(arguments)
        return isinstance(command, Command) and command.is_slow(arguments)

    def may_forward_reads(self) -> bool:
        """Return whether a lagging node may forward these reads to the leader, which puts them into the log.

        A slow read in the log would stall every node. An internal read, such as ~VERSION, is not valid in a
        log entry. Every node would exit at that entry, and again after each restart."""
        if self.must_read_locally or self.is_slow():
            return False
        return all(arguments[0] not in INTERNAL for arguments in self.commands)

    def may_be_logged(self, rules: int) -> bool:
        """Return whether every node that supports this rules version can apply the commands.

        A rules version is a version of the state machine's behavior (runtime/rules.py)."""
        return all(loggable.may_be_logged(arguments, rules) for arguments in self.commands)


def _target_of(command: Command) -> Target:
    if command.kind is NODE:
        return Target.NODE
    return Target.TRANSFER if command.name == b"RAFT TRANSFER" else Target.LEADER
