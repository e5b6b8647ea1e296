"""The name and the version of this release, and the error for data that needs another release."""

from __future__ import annotations

VERSION = "0.14.0"
PACKAGE = __name__.partition(".")[0]  # what a program imports from: the library has several names
FIRST_RULES = 1  # the rules version of an empty log: see raft/worker/versions.py


class OtherReleaseError(Exception):
    """The data was written by a release that this release cannot follow.

    The message names what was found, what this release supports, and the fix. A restart does not help, so the
    process exits with code 2."""
