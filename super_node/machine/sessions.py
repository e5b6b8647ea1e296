"""What `ONCE session seq COMMAND …` offers to clients, on top of the table in raft/sessions.py.

ONCE executes a command if its session and sequence number are new. Otherwise it returns the first reply
again, even if that was an error. A client may be up to KEPT - 1 numbers ahead of the oldest one whose reply
it still waits for. A reply of more than MAX_ANSWER_BYTES is returned once, and a retry gets an error.

A node with a users file logs `ONCE user:session …`. One without logs `Once session …`: every release reads
that as the same command, and the spelling tells its session "a:b" from the session "b" of a user "a". From
version 4 of the rules on the table keeps that one as "default:a:b", and "s" and "default:s" share replies.
"""

from __future__ import annotations

import msgspec

from super_node.commands import CONTAINERS, Error, RefusedError, integer
from super_node.raft.sessions import MAX_NAME_BYTES, SessionTable, batch_fingerprint, is_node_session

ONCE_WITH_USER = b"ONCE"
ONCE_WITHOUT_USER = b"Once"
_DEFAULT = b"default:"

_BAD_NAME = Error(f"ERR a session's name must have 1 to {MAX_NAME_BYTES} bytes")
_RESERVED_NAME = Error("ERR a session's name must not begin with '~': such names are the nodes' own")
_BAD_NUMBER = Error("ERR a sequence number must be an integer from 1 on")

_encode = msgspec.msgpack.Encoder().encode


def session_and_number(words: list[bytes]) -> tuple[bytes, int]:
    """The session and the sequence number of ONCE's words. Raises RefusedError. Any thread."""
    if not 1 <= len(words[1]) <= MAX_NAME_BYTES:
        raise RefusedError(_BAD_NAME)
    if is_node_session(words[1]):
        raise RefusedError(_RESERVED_NAME)
    try:
        number = integer(words[2])
    except RefusedError:
        raise RefusedError(_BAD_NUMBER) from None
    if number < 1:
        raise RefusedError(_BAD_NUMBER)
    return words[1], number


def fingerprint(command: list[bytes]) -> bytes:
    """Eight bytes that tell commands apart; the case of a command's name makes no difference."""
    name = command[0].upper()
    names = 2 if name in CONTAINERS else 1
    folded = [word.upper() for word in command[:names]] + command[names:]
    return batch_fingerprint(_encode(folded))


def session_names(table: SessionTable, spelling: bytes, logged: bytes) -> tuple[bytes, list[bytes]]:
    """Return the name under which to keep a new reply, and the names under which to recall one.

    `spelling` and `logged` are ONCE's first two words. Used from version 4 of the rules on."""
    if spelling == ONCE_WITHOUT_USER:
        return (_DEFAULT + logged if b":" in logged else logged), [logged, _DEFAULT + logged]
    bare = logged.removeprefix(_DEFAULT)
    if b":" in bare:  # it may be another user's
        return logged, [logged]
    if logged in table.by_name and bare not in table.by_name:  # a tombstone of `bare` must not end it
        return logged, [logged]
    return logged, [logged, bare]
