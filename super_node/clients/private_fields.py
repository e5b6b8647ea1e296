"""Hides the private parts of a health check in FOLLOWER INFO from clients that act as the user `default`.

FOLLOWER INFO describes a follower, which is a service that the cluster scores. Its health check can contain
secrets, in the fields that PRIVATE_FIELDS lists. The state machine cannot hide them, because its reply must
not depend on the client's connection. So this module edits the reply after it has been encoded in RESP.
"""

from __future__ import annotations

from collections.abc import Callable

from super_node.clients.connection import Connection
from super_node.clients.resp import array_items, encode_reply
from super_node.commands import Arguments
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS
from super_node.security.permissions import Denied, permitted


def _is_follower_info(arguments: Arguments) -> bool:
    # The command can be wrapped in `ONCE session seq`, which makes a command safe to retry.
    inner = arguments[3:] if arguments[0].upper() == b"ONCE" else arguments
    return len(inner) > 2 and inner[0].upper() == b"FOLLOWER" and inner[1].upper() == b"INFO"


def must_hide(connection: Connection, arguments: Arguments) -> bool:
    """Return whether the command is FOLLOWER INFO and its reply must be passed through hide().

    The private parts are hidden only from the user `default`. They are not hidden if that user is permitted
    to take a backup, because a backup contains them anyway. So nothing is hidden on a node without a users
    file, where every client has all permissions."""
    user = connection.user
    if user is not connection.server.users.default or not _is_follower_info(arguments):
        return False
    return isinstance(permitted(user, [b"RAFT", b"BACKUP", b"OPEN"]), Denied)


def hide(reply: bytes) -> bytes:
    """Return an encoded reply of FOLLOWER INFO without the private parts of the health check."""
    return _change_values(reply, {"check": _hide_check})


def _hide_check(check: bytes) -> bytes:
    return _change_values(check, _HIDERS)


def _for_each(change: Callable[[bytes], bytes]) -> Callable[[bytes], bytes]:
    """Return a function that applies `change` to each item of an encoded array."""

    def change_items(array: bytes) -> bytes:
        return _header(array) + b"".join(map(change, array_items(array)))

    return change_items


def _header(encoded: bytes) -> bytes:
    """Return the first line of an encoded array or map."""
    return encoded[: encoded.index(b"\n") + 1]


def _hider(change: Callable[[str], str]) -> Callable[[bytes], bytes]:
    """Return a function that applies `change` to the text of an encoded string."""

    def hide_value(value: bytes) -> bytes:
        text = value.partition(b"\r\n")[2][:-2]  # the text in "$length\r\ntext\r\n"; empty for a null
        return encode_reply(change(text.decode()), 2) if text else value

    return hide_value


_HIDERS = {field: _hider(change) for field, change in PRIVATE_FIELDS.items()}
# `more_send` is a list of further values of `send`. `also` is a list of further checks of the same service.
_HIDERS |= {"more_send": _for_each(_HIDERS["send"]), "also": _for_each(_hide_check)}


def _change_values(encoded: bytes, changes: dict[str, Callable[[bytes], bytes]]) -> bytes:
    """Change the values of some fields in an encoded RESP2 or RESP3 map. Return an error or null as it is."""
    if not encoded.startswith((b"*", b"%")):
        return encoded

    items = array_items(encoded)
    for position in range(0, len(items), 2):
        field = items[position].split(b"\r\n")[1].decode()
        change = changes.get(field)
        if change is not None:
            items[position + 1] = change(items[position + 1])
    return _header(encoded) + b"".join(items)
