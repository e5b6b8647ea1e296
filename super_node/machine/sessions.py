"""The sessions of `ONCE session seq COMMAND …`, in the table of raft/application/sessions.py.

ONCE makes a command safe to retry. The client chooses a session name, and numbers its commands. ONCE executes
the command if that session has not used the number yet. Otherwise it returns the first reply again, even if
that reply was an error.

A session stores the replies for its KEPT_REPLIES (64) highest numbers. So a client that may still retry
number n must not send a number above n + 63. A reply larger than MAX_STORED_REPLY_BYTES is returned only
once, and a retry gets an error. raft/application/sessions.py defines both limits.

A node with a users file (which defines its ACL users) writes `ONCE user:session …` to the Raft log. A node
without that file writes `Once session …`. Every release executes both spellings as the same command. The
spelling distinguishes the session "a:b" on a node without users from the session "b" of the user "a".

The rules version is the version of the state machine's behavior that all members apply (runtime/rules.py).
From version 4 on, the table stores the session of `Once a:b` as "default:a:b", which keeps it apart from the
sessions of the user "a". Also, `Once s` and `ONCE default:s` find each other's replies. So a client of the
user `default` can send a command to a node without a users file, and retry it on a node with one.
"""

from __future__ import annotations

import msgspec

from super_node.commands import CONTAINERS, Error, RefusedError, integer
from super_node.raft.application.sessions import (
    MAX_NAME_BYTES,
    SessionTable,
    batch_fingerprint,
    is_node_session,
)

ONCE_WITH_USER = b"ONCE"
ONCE_WITHOUT_USER = b"Once"
_DEFAULT = b"default:"

_BAD_NAME = Error(f"ERR a session's name must have 1 to {MAX_NAME_BYTES} bytes")
_RESERVED_NAME = Error("ERR a session's name must not begin with '~': such names are the nodes' own")
_BAD_NUMBER = Error("ERR a sequence number must be an integer from 1 on")

_encode = msgspec.msgpack.Encoder().encode


def session_and_number(arguments: list[bytes]) -> tuple[bytes, int]:
    """Return the session and the sequence number of ONCE, or raise RefusedError. Any thread may call this."""
    session = arguments[1]
    if not 1 <= len(session) <= MAX_NAME_BYTES:
        raise RefusedError(_BAD_NAME)
    if is_node_session(session):
        raise RefusedError(_RESERVED_NAME)

    try:
        number = integer(arguments[2])
    except RefusedError:
        raise RefusedError(_BAD_NUMBER) from None
    if number < 1:
        raise RefusedError(_BAD_NUMBER)
    return session, number


def fingerprint(command: list[bytes]) -> bytes:
    """Return an 8-byte hash of a command that ignores the case of the command's name."""
    name = command[0].upper()
    name_length = 2 if name in CONTAINERS else 1  # a subcommand's name consists of two arguments
    folded = [part.upper() for part in command[:name_length]] + command[name_length:]
    return batch_fingerprint(_encode(folded))


def session_names(table: SessionTable, spelling: bytes, logged: bytes) -> tuple[bytes, list[bytes]]:
    """Return the session name under which to store a new reply, and the names under which to look for one.

    `spelling` is "ONCE" or "Once", and `logged` is the session's name in the log entry. This function is used
    from rules version 4 on."""
    if spelling == ONCE_WITHOUT_USER:  # the session belongs to the user `default`
        stored_name = _DEFAULT + logged if b":" in logged else logged
        return stored_name, [logged, _DEFAULT + logged]

    bare = logged.removeprefix(_DEFAULT)
    if b":" in bare:  # "a:b" is a session of the user "a", so it must not be looked up for "default:a:b"
        return logged, [logged]
    if logged in table.by_name and bare not in table.by_name:
        # The table remembers the names of expired sessions, and rejects a command that looks one up. `bare`
        # may be such a name, so it is not looked up while only the session `logged` is live.
        return logged, [logged]
    return logged, [logged, bare]
