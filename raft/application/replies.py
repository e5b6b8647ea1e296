"""Defines the replies to commands before they are encoded for a client. A returned reply never changes."""

from __future__ import annotations

from typing import TypeAlias


class Simple(str):
    """A status, such as OK, as opposed to a string of data."""

    __slots__ = ()


class Error(str):
    """An error whose first word is its code: 'ERR unknown command'."""

    __slots__ = ()


Reply: TypeAlias = int | bytes | str | Simple | Error | list["Reply"] | dict[str, "Reply"] | None

OK = Simple("OK")


class RefusedError(Exception):
    """A command that cannot be executed. Nothing has changed, and `error` is the reply."""

    def __init__(self, error: str) -> None:
        super().__init__(error)
        self.error = error if isinstance(error, Error) else Error(error)
