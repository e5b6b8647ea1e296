"""The requests for a user's machine and for its node, from the node's own process, a peer or a client."""

from __future__ import annotations

import hashlib
from typing import Final

from ..application.replies import Reply
from ..application.request import Request, Target
from ..values.plain import NO_LIMIT
from ..values.replies import encode_reply
from ..worker.writes import MAX_ENTRY_COMMANDS

PROTOCOL: Final = 1  # the version of the replies' encoding: see raft/values/replies.py
TYPED_PROTOCOL: Final = 2  # the same, for the commands of a machine with types: "$" is then no plain key

APPLY: Final = b"APPLY"  # the encoded command of propose()

# The commands other than APPLY. They never enter the Raft log. Their arguments are encoded by plain.py.
QUERY: Final = b"QUERY"  # the question
WATCH: Final = b"WATCH"  # the question, and a fingerprint, unencoded: see raft/machine/watches.py
ADD: Final = b"ADD"  # the fields of a RaftMember
REMOVE: Final = b"REMOVE"  # the id of the node to remove
TRANSFER: Final = b"TRANSFER"  # the id of the next leader, or None for the most up-to-date voter
TARGETS: Final = {ADD: Target.LEADER, REMOVE: Target.LEADER, TRANSFER: Target.TRANSFER}


class CommandWeight:
    """How much of a log entry one command takes. An entry has room for MAX_ENTRY_COMMANDS / value commands.

    That is one command at first. Adapter.after_apply adjusts the value once it has measured the commands'
    duration and results."""

    def __init__(self) -> None:
        self.value = MAX_ENTRY_COMMANDS


class MachineRequest(Request):
    """Commands for the user's machine or for the node."""

    def __init__(self, commands: list[list[bytes]], writes: bool, command_weight: CommandWeight) -> None:
        super().__init__(commands, writes, PROTOCOL)
        self.command_weight = command_weight
        self.max_reply_bytes = NO_LIMIT  # for a query or a watch
        self.ends_iteration = False  # set after a query if the remaining queries must wait an iteration

    def encode(self, replies: list[Reply]) -> list[bytes]:
        return [encode_reply(reply) for reply in replies]

    def weight(self) -> int:
        return len(self.commands) * self.command_weight.value

    def is_slow(self) -> bool:
        return self.ends_iteration

    def has_room(self) -> bool:
        """Return whether the caller can take a reply of any size now."""
        return True

    def end_with(self, reply: bytes) -> None:
        """End a request that has one command."""
        self.end([reply])

    def deliver(self, reply: bytes) -> None:
        """Pass the reply to the caller of a request with one command, even if the request is `done`."""
        self.on_done([reply])


def fingerprint_of(reply: bytes) -> bytes:
    """Return the hash by which a watch recognizes a reply."""
    return hashlib.blake2b(reply, digest_size=16).digest()
