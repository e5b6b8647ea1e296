"""Recognizes the data of 74e8c6b, the program before release 0.1.0: see machine/prerelease.py."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from super_node.machine.snapshot import MAGIC
from super_node.raft.batch import decode_batch
from super_node.runtime.program import PROGRAM, VERSION
from super_node.runtime.rules import OtherReleaseError

NAME = "74e8c6b"
_BEGINNING = b"\x01\x9a\xb2" + MAGIC.encode()  # of a state, behind the first length
_POLICY_KEY = b'"followers_per_interval"'  # is in every policy of 74e8c6b, and in none of a release


class PrereleaseError(OtherReleaseError):
    """A node refuses to run on data of 74e8c6b. The message says how to migrate the data."""

    def __init__(self, where: object, *, lacks_entries: bool = False) -> None:
        """lacks_entries: this node's data is incomplete, so the backup must come from another node."""
        source = " --connect HOST:PORT` (of another node: this one lacks entries)" if lacks_entries else "`"
        super().__init__(
            f"{where}: written by {NAME}, which had other rules than release {VERSION}. Type "
            f"`{PROGRAM} backup FILE{source} with the release that the cluster ran until now, then "
            f"`{PROGRAM} restore FILE` with this one"
        )


def wrote_commands(commands: list[list[bytes]]) -> bool:
    """Return whether an entry has a policy of 74e8c6b. The first entry of each leader has a policy."""
    return any(words[0] in (b"~TERM", b"~OPEN") and _POLICY_KEY in b" ".join(words) for words in commands)


def wrote_entry(data: bytes) -> bool:
    """Return the same for an entry's data."""
    return _POLICY_KEY in data and wrote_commands(decode_batch(data).commands)


def wrote_state(beginning: bytes) -> bool:
    """Whether the state that begins with this chunk is one of 74e8c6b."""
    return beginning[4:].startswith(_BEGINNING)


def refuse_state(chunks: Iterable[bytes], where: object) -> Iterator[bytes]:
    """Yield the chunks of a state. Raises PrereleaseError if 74e8c6b wrote it."""
    for number, chunk in enumerate(chunks):
        if not number and wrote_state(chunk):
            raise PrereleaseError(where)
        yield chunk
