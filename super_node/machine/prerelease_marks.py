"""Recognizes the data of commit 74e8c6b, the program before release 0.1.0. See machine/prerelease.py."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from super_node.machine.snapshot import MAGIC
from super_node.raft.application.batch import decode_batch
from super_node.raft.version import VERSION, OtherReleaseError
from super_node.runtime.program import PROGRAM

NAME = "74e8c6b"
# A state (a snapshot) of 74e8c6b begins with a 4-byte length and then these bytes: the section number 1, and
# the msgpack headers of an array of 10 items and of a string of 18 bytes, which is MAGIC.
_BEGINNING = b"\x01\x9a\xb2" + MAGIC.encode()
_POLICY_KEY = b'"followers_per_interval"'  # occurs in every reward policy of 74e8c6b, and in no later policy


class PrereleaseError(OtherReleaseError):
    """A node refuses to run on data of 74e8c6b. The message says how to migrate the data."""

    def __init__(self, where: object, *, lacks_entries: bool = False) -> None:
        """Create the error. `where` names the place of the data.

        `lacks_entries` means that this node's log is incomplete. The message then advises taking the backup
        on another node."""
        source = " --connect HOST:PORT` (of another node: this one lacks entries)" if lacks_entries else "`"
        super().__init__(
            f"{where}: written by {NAME}, which had other rules than release {VERSION}. Type "
            f"`{PROGRAM} backup FILE{source} with the release that the cluster ran until now, then "
            f"`{PROGRAM} restore FILE` with this one"
        )


def has_prerelease_policy(commands: list[list[bytes]]) -> bool:
    """Return whether an entry's commands contain a reward policy of 74e8c6b.

    The policy holds the settings for scoring. Every leader puts its policy into its first entry. ~TERM and
    ~OPEN are the internal commands that can contain a policy."""
    return any(
        arguments[0] in (b"~TERM", b"~OPEN") and _POLICY_KEY in b" ".join(arguments) for arguments in commands
    )


def is_prerelease_entry(data: bytes) -> bool:
    """Return whether an encoded entry contains a reward policy of 74e8c6b."""
    return _POLICY_KEY in data and has_prerelease_policy(decode_batch(data).commands)


def is_prerelease_state(beginning: bytes) -> bool:
    """Return whether 74e8c6b wrote the state that begins with this chunk."""
    return beginning[4:].startswith(_BEGINNING)


def refuse_state(chunks: Iterable[bytes], where: object) -> Iterator[bytes]:
    """Yield the chunks of a state unchanged. Raise PrereleaseError if 74e8c6b wrote the state."""
    for number, chunk in enumerate(chunks):
        if number == 0 and is_prerelease_state(chunk):
            raise PrereleaseError(where)
        yield chunk
