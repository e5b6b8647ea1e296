"""Sends commands to the cluster and decodes their replies, whether over a connection or inside a node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Protocol, TypeVar

import msgspec


class ClusterError(Exception):
    """The cluster rejected a request, or gave no usable reply."""


class Asker(Protocol):
    """Sends a command and waits for its reply."""

    def ask(self, *command: str) -> Any:
        """Return the reply to a command. Raises ClusterError."""


class Paged(msgspec.Struct):
    """One page of a long reply. cursor: where the next page begins; None on the last page."""

    cursor: int | None


_Decoded = TypeVar("_Decoded")
_Page = TypeVar("_Page", bound=Paged)


def ask_json(cluster: Asker, kind: type[_Decoded], *words: str) -> _Decoded:
    """Send a command whose reply is JSON of this type. Raises ClusterError."""
    answer = cluster.ask(*words)
    try:
        return msgspec.json.decode(answer, type=kind)
    except (msgspec.MsgspecError, TypeError) as problem:
        raise ClusterError(f"no answer to {' '.join(words[:2])}: {str(answer)[:100]!r}") from problem


def ask_pages(cluster: Asker, kind: type[_Page], *words: str, options: Sequence[str] = ()) -> Iterator[_Page]:
    """Yield all pages of a command that takes a cursor between `words` and `options`. Raises ClusterError."""
    cursor: int | None = 0
    while cursor is not None:
        page = ask_json(cluster, kind, *words, str(cursor), *options)
        if page.cursor is not None and page.cursor <= cursor:
            raise ClusterError(f"invalid reply to {' '.join(words[:2])}: the cursor does not advance")
        yield page
        cursor = page.cursor


def fields(answer: Any) -> dict[str, Any]:
    """Return a reply's named fields, whether they came as a map or as field, value, field, value."""
    if isinstance(answer, dict):
        return {str(name): value for name, value in answer.items()}
    if isinstance(answer, list):
        return {str(name): value for name, value in zip(answer[::2], answer[1::2], strict=False)}
    return {}
