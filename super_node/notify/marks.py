"""Stores delivery progress in the ledger as marks, under a lease that lets only one daemon send at a time.

    mark           value
    place          every notice up to this serial is delivered, except to addresses with a `waits` mark
    waits KEY      the notices after this serial are not yet delivered to that address
    troubles KEY   JSON: the names of the alerts sent to that operator and not yet reported as resolved
    reminded KEY   when that operator was last sent all open alerts, in epoch milliseconds
    daily KEY      JSON: the time of the last summary, and the totals of the followers in it
    work KEY       JSON: when that address was last sent its pending work, and hashes of those tasks
    down after     the setting notify.down_after, which the ledger applies; absent for the default
    mails links    the lease's turn if its holder can send email; the pages offer mailed links only then
    sends moves    the lease's turn if its holder knows the notice `moved`; until then the ledger adds none
    sender         JSON: whether delivery works (operations/sender.py)

KEY is a hash of the address.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import Any, TypeVar

import msgspec

from super_node.operations.sender import SENDER_MARK
from super_node.runtime.asking import ClusterError, NoPermissionError, OldRulesError

LEASE_S = 15
NO_NOTICE = str(2**62)  # NOTICE LIST has none after it
_RENEWED_S = 3
_BYTES_AT_ONCE = 32 << 10
_Answer = TypeVar("_Answer")


class LeaseLost(Exception):
    """Another daemon holds the lease."""


def key_of(address: str) -> str:
    """An address in the name of a mark."""
    return hashlib.sha256(address.encode()).hexdigest()[:24]


class Marks:
    """A local copy of the marks, and the lease. `stands_by` is true while another daemon holds the lease.

    `ask` is ClusterClient.ask, and `clock` returns monotonic seconds. Every method that contacts the cluster
    renews the lease first, and raises ClusterError or LeaseLost.
    """

    def __init__(self, ask: Callable[..., Any], clock: Callable[[], float], run: str = "") -> None:
        self._ask, self._clock = ask, clock
        self._run = run or secrets.token_hex(8)
        self.rank = self._sent_rank = 0  # see NOTICE OFFER
        self.turn = 0  # of the lease under which the values were read
        self._renewed_at = -float("inf")
        self.stands_by = False
        self.values: dict[str, str] = {}
        self._unsaved: dict[str, str] = {}  # in the order in which they must reach the cluster

    @property
    def may_send(self) -> bool:
        """Whether no other run can take over for some seconds."""
        return bool(self.turn) and self._clock() - self._renewed_at < LEASE_S / 2

    def hold(self) -> bool:
        """Take or renew the lease. True: the values were read anew."""
        now = self._clock()
        if now - self._renewed_at < _RENEWED_S and self.rank == self._sent_rank:
            if self.stands_by:
                raise LeaseLost
            if self.turn:
                return False
        turn = self._request_lease()
        self._renewed_at, self.stands_by, self._sent_rank = now, False, self.rank
        if not turn or self.turn not in (0, turn):
            self._lose()
        if self.turn:
            return False
        self.turn = turn
        try:
            self.values = dict(self.pages(tuple[str, str], "MARKS")) | self._unsaved
        except ClusterError:
            self.turn = 0
            raise
        return True

    def _request_lease(self) -> int:
        length_ms = str(LEASE_S * 1000)
        with suppress(OldRulesError, NoPermissionError):
            return converted(self._ask("NOTICE", "OFFER", self._run, length_ms, str(self.rank)), int)
        return converted(self._ask("NOTICE", "LEASE", self._run, length_ms), int)

    def _lose(self) -> None:
        self.turn, self.stands_by, self.values, self._unsaved = 0, True, {}, {}
        raise LeaseLost

    def read(self, kind: type[_Answer], *words: str) -> _Answer:
        """The answer to NOTICE words."""
        self.hold()
        return self.peek(kind, *words)

    def peek(self, kind: type[_Answer], *words: str) -> _Answer:
        """As `read`, but without the lease, so a standby may call it."""
        return converted(self._ask("NOTICE", *words), kind)

    def pages(self, row: type[_Answer], command: str, *more: str) -> Iterator[_Answer]:
        """All rows of NOTICE MARKS or FOLLOWERS."""
        return pages(self.read, row, command, *more)

    def put(self, name: str, value: str) -> None:
        """The cluster gets it with the next save. "": delete it."""
        if self.values.get(name, "") != value:
            self._unsaved.pop(name, None)
            self.values[name] = self._unsaved[name] = value
            if not value:
                del self.values[name]

    def is_saved(self, name: str) -> bool:
        """Whether the next holder of the lease will find the mark as it is here."""
        return bool(self.turn) and name not in self._unsaved

    def named(self, kind: str) -> dict[str, str]:
        """The values of one kind, by KEY."""
        names = (name.partition(" ") for name in self.values)
        return {key: self.values[f"{kind} {key}"] for its, _, key in names if its == kind}

    def save(self) -> None:
        """Have the cluster keep what was put."""
        while self._unsaved:
            size = count = 0
            for name, value in self._unsaved.items():
                size, count = size + len(name) + len(value), count + 1
                if size > _BYTES_AT_ONCE:
                    break
            some = list(islice(self._unsaved.items(), count))
            if not self.read(int, "MARK", str(self.turn), *chain(*some)):
                self._lose()
            for name, _ in some:
                del self._unsaved[name]

    def release(self) -> None:
        """Save, and let another run take over at once."""
        if self.turn:
            self.save()
            self._ask("NOTICE", "LEASE", self._run, "0")

    def retire(self, *, keep_progress: bool) -> None:
        """Make the cluster stop expecting a separate notifier. Without the progress, it expects none at all,
        and the next start is a first start."""
        self.hold()
        for name in [SENDER_MARK] if keep_progress else [*self.values]:
            self.put(name, "")
        self.release()


def converted(answer: Any, kind: type[_Answer]) -> _Answer:
    """Raises ClusterError, which shows nothing of the answer."""
    try:
        return msgspec.convert(answer, kind)
    except msgspec.ValidationError:
        raise ClusterError(
            "a node's reply to NOTICE has a format that this release does not support"
        ) from None


def pages(read: Callable[..., Any], row: type[_Answer], command: str, *more: str) -> Iterator[_Answer]:
    """All rows of a command with a cursor. read: as Marks.read."""
    cursor = 0
    while True:
        cursor, rows = read(tuple[int, list[Any]], command, str(cursor), *more)
        yield from (converted(each, row) for each in rows)
        if not cursor:
            return
