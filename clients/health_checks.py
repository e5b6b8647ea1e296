"""What the node that receives a command adds to FOLLOWER CHECK and FOLLOWER INFO.

Neither part can be in the ledger, whose replies are replicated. Whether a JSONPath is valid depends on the
release of a library, and what a client may see depends on its connection.
"""

from __future__ import annotations

from collections.abc import Callable

from checks.jsonpath import compile_path
from clients.connection import Connection
from clients.resp import array_items, encode_reply
from commands import Error, RefusedError, Words
from ledger.check_types import MOST_WORDS_8, PRIVATE_FIELDS, parse_check, parse_check_8
from runtime.rules import Rules
from security.users import Denied, permitted

_NOT_UPGRADED = Error(
    "ERR this URL or option requires release 0.9.0 on every node: upgrade the nodes that run an older release"
)


def _if_command(name: bytes, words: Words) -> Words:
    """Return the words of the command `FOLLOWER name`, also from inside ONCE; [] for any other command."""
    inner = words[3:] if words[0].upper() == b"ONCE" else words
    return inner if len(inner) > 2 and inner[0].upper() == b"FOLLOWER" and inner[1].upper() == name else []


def why_not_logged(connection: Connection, words: Words) -> Error | None:
    """Return the error for a FOLLOWER CHECK with a fault that the ledger cannot detect or explain."""
    words = _if_command(b"CHECK", words)
    if len(words) < 4:
        return None
    try:
        check = parse_check(words[3], words[4:])
    except RefusedError as refused:
        # The ledger replies, by the rules in force. But a leader of 0.8.0 does not take a longer command.
        return refused.error if len(words) > MOST_WORDS_8 else None
    for option, values in (("JSON", check.json), ("FRESH", check.fresh)):
        try:
            if values is not None:
                compile_path(values[0])
        except ValueError as error:
            return Error(f"ERR {option} has an {error}")
    if connection.server.backend.known_rules() < Rules.CHECK_OPTIONS and not _fits_version_8(words):
        return _NOT_UPGRADED
    return None


def _fits_version_8(words: Words) -> bool:
    try:
        parse_check_8(words[3], words[4:])
    except RefusedError:
        return False
    return len(words) <= MOST_WORDS_8


def must_hide(connection: Connection, words: Words) -> bool:
    """Whether this is FOLLOWER INFO from a client that has not logged in, and that could not read the
    check from a backup either. On a node without users, every client can take a backup."""
    user = connection.user
    if user is not connection.server.users.default or not _if_command(b"INFO", words):
        return False
    return isinstance(permitted(user, [b"RAFT", b"BACKUP", b"OPEN"]), Denied)


def hide(answer: bytes) -> bytes:
    """Return an encoded reply of FOLLOWER INFO without the private parts of the check."""
    return _change_values(answer, {"check": lambda check: _change_values(check, _HIDERS)})


def _hider(change: Callable[[str], str]) -> Callable[[bytes], bytes]:
    def hide_value(value: bytes) -> bytes:
        text = value.partition(b"\r\n")[2][:-2]  # empty for a null
        return encode_reply(change(text.decode()), 2) if text else value

    return hide_value


_HIDERS = {field: _hider(change) for field, change in PRIVATE_FIELDS.items()}


def _change_values(encoded: bytes, changes: dict[str, Callable[[bytes], bytes]]) -> bytes:
    """Change the values of some fields in an encoded map, in RESP2 or RESP3. Errors and nulls stay."""
    if not encoded.startswith((b"*", b"%")):
        return encoded
    items = array_items(encoded)
    for at in range(0, len(items), 2):
        change = changes.get(items[at].split(b"\r\n")[1].decode())
        if change is not None:
            items[at + 1] = change(items[at + 1])
    return encoded[: encoded.index(b"\n") + 1] + b"".join(items)
