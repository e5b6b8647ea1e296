"""The format of RELEASE.json.xz. This module imports nothing of the product, so any release can use it."""

from __future__ import annotations

import lzma
from pathlib import Path
from typing import Any

import msgspec

HERE = Path(__file__).parent
CLUSTER = "released"


class Entry(msgspec.Struct, omit_defaults=True):
    """A log entry, or a read between two entries. The arguments are decoded as Latin-1.

    line: where the scenario had it when it was recorded. digest: the state's after it, for some entries."""

    line: int
    term: int
    at_ms: int
    commands: list[list[str]]
    replies: list[Any]
    is_read: bool = False
    digest: str = ""


class Log(msgspec.Struct):
    """The entries of one scenario, and the snapshot of the state after them, decoded as Latin-1."""

    entries: list[Entry]
    snapshot: str
    outbox_bytes: int  # a lower limit of the outbox, or 0


def plain(reply: Any) -> Any:
    """Return a reply as JSON can hold it. As in RESP, a text's first character is its type."""
    if isinstance(reply, bytes):
        return "$" + reply.decode("latin-1")
    if isinstance(reply, str):
        prefixes = {"Error": "-", "Simple": "+"}
        return prefixes.get(type(reply).__name__, "=") + str.__str__(reply)
    if isinstance(reply, list):
        return [plain(element) for element in reply]
    if isinstance(reply, dict):
        return {"map": [[plain(name), plain(value)] for name, value in reply.items()]}
    return None if reply is None else int(reply)


def releases() -> list[str]:
    """Return the recorded releases, oldest first."""
    names = [path.name.removesuffix(".json.xz") for path in HERE.glob("*.json.xz")]
    return sorted(names, key=lambda name: [*map(int, name.split("."))])


def load(release: str) -> dict[str, Log]:
    """Return a release's logs by the names of their scenarios."""
    data = lzma.decompress((HERE / f"{release}.json.xz").read_bytes())
    return msgspec.json.decode(data, type=dict[str, Log])


def save(release: str, logs: dict[str, Log]) -> None:
    (HERE / f"{release}.json.xz").write_bytes(lzma.compress(msgspec.json.encode(logs)))
