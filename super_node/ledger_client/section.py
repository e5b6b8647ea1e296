"""What the client's sections share: sending a command, and decoding its reply into the ledger's type."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, Protocol, TypeAlias

import msgspec
from msgspec import inspect

from super_node.runtime.asking import Asker, ClusterError, ask_json, fields

CommandWords: TypeAlias = tuple[str, ...]


class _HasCursor(Protocol):
    @property
    def cursor(self) -> int | None: ...


class ClientSection:
    """The commands that begin with the same word."""

    def __init__(self, cluster: Asker) -> None:
        self._cluster = cluster

    def _send(self, *command: str | int) -> None:
        """Send a command whose reply is OK."""
        self._cluster.ask(*map(str, command))

    def _ask[Reply](self, kind: type[Reply], *command: str | int) -> Reply:
        """Send a command whose reply is a number, a text, an array or a map."""
        reply = self._cluster.ask(*map(str, command))
        return decode_reply(kind, reply, " ".join(map(str, command[:2])))

    def _json[Reply](self, kind: type[Reply], *command: str | int) -> Reply:
        """Send a command whose reply is JSON."""
        return ask_json(self._cluster, kind, *map(str, command))


def all_pages[Page: _HasCursor](
    name: str, read_page: Callable[[int], Page], first_cursor: int = 0
) -> Iterator[Page]:
    """Yield the pages of the command with this name, up to the page whose cursor is None."""
    cursor: int | None = first_cursor
    while cursor is not None:
        page = read_page(cursor)
        if page.cursor is not None and page.cursor <= cursor:
            raise ClusterError(f"invalid reply to {name}: the cursor does not advance")
        yield page
        cursor = page.cursor


def decode_reply[Reply](kind: type[Reply], reply: Any, name: str) -> Reply:
    """Return a reply in RESP2 or RESP3 as this type. name: of the command. Raises ClusterError."""
    any_kind: Any = kind  # mypy does not know that a class is hashable
    try:
        return msgspec.convert(_with_maps(reply, _type_info(any_kind)), kind, strict=False)
    except msgspec.ValidationError as error:
        raise ClusterError(f"invalid reply to {name}: {str(reply)[:100]!r}") from error


_type_info = cache(inspect.type_info)


def _with_maps(reply: Any, expected: inspect.Type) -> Any:
    """RESP2 sends a map as an array of names and values. Rebuild each map that the type expects."""
    if not isinstance(reply, list | dict):
        return reply
    match expected:
        case inspect.UnionType():
            for alternative in expected.types:
                reply = _with_maps(reply, alternative)
        case inspect.DictType():
            return {name: _with_maps(value, expected.value_type) for name, value in fields(reply).items()}
        case inspect.StructType(array_like=False):
            values = fields(reply)
            for field in expected.fields:
                if field.encode_name in values:
                    values[field.encode_name] = _with_maps(values[field.encode_name], field.type)
            return values
        case inspect.StructType() | inspect.NamedTupleType() if isinstance(reply, list):
            return [
                _with_maps(value, field.type) for value, field in zip(reply, expected.fields, strict=False)
            ]
        case inspect.CollectionType() if isinstance(reply, list):
            return [_with_maps(element, expected.item_type) for element in reply]
    return reply
