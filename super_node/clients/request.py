"""ClientRequest: the Raft's request with our commands in it, and with replies in RESP."""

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
from super_node.raft.request import OnDone, Request, Target, ignore_replies

MAX_ANSWERS_BYTES: Final = 128 * 1024 * 1024  # of one request; a client with half as much unread is dropped
_LARGE: Final = 64 * 1024
_TOO_MUCH: Final = encode_reply(
    Error("ERR the command was carried out, but the answers before it are too large: ask for less at a time"),
    2,
)
FOLLOWER_WEIGHT: Final = 4  # a follower's command takes much longer to apply than a key's


class ExpiryBy(Enum):
    """Whose time decides for a read which keys have expired: see server/key_reads.py."""

    LOG = 1
    CLOCK = 2


class ClientRequest(Request):
    """`protocol` is the RESP version of the replies."""

    def __init__(
        self, commands: list[Arguments], writes: bool, protocol: int, on_done: OnDone = ignore_replies
    ) -> None:
        super().__init__(commands, writes, protocol, on_done)
        self.stays = False  # no other node may answer these reads
        self.expiry_by: ExpiryBy | None = None  # None until its reads have met an expired key
        self.command: Command | None = None  # set if the worker executes it, not the machine

        # A connection never mixes such a command with others.
        if writes and len(commands) == 1 and commands[0][0] not in PLAIN:
            command = INTERNAL.get(commands[0][0]) or lookup(commands[0])
            if isinstance(command, Command) and command.kind in (LEADER, NODE):
                self.command = command
                self.target = _target_of(command)

    def encode(self, replies: list[Reply]) -> list[bytes]:
        """Return each reply in RESP. Raises TypeError for a value that is no Reply."""
        encoded: list[bytes] = []
        room = MAX_ANSWERS_BYTES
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
        """Return for how many commands the request counts in a log entry. The first one stands for all."""
        if self.commands[0][0] in (b"FOLLOWER", b"follower"):
            return FOLLOWER_WEIGHT * len(self.commands)
        return len(self.commands)

    def is_slow(self) -> bool:
        """Return whether the request is a read that takes long. A connection sends those alone."""
        words = self.commands[0]
        if words[0] in PLAIN or len(self.commands) != 1:
            return False
        words = unwrapped(words)
        command = lookup(words)
        return isinstance(command, Command) and command.is_slow(words)

    def may_forward_reads(self) -> bool:
        """A slow read would stall every node. An internal one, such as ~VERSION, would stop them for good."""
        if self.stays or self.is_slow():
            return False
        return all(words[0] not in INTERNAL for words in self.commands)

    def may_be_logged(self, rules: int) -> bool:
        """Return whether every member can apply the commands. New commands come with new rules."""
        return all(loggable.may_be_logged(words, rules) for words in self.commands)


def _target_of(command: Command) -> Target:
    if command.kind is NODE:
        return Target.NODE
    return Target.TRANSFER if command.name == b"RAFT TRANSFER" else Target.LEADER
