"""A change is one difference between a payout and the previous one, with its effect in money."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import NamedTuple

import msgspec

from super_node.operations.payouts.concern import ConcernCode
from super_node.runtime.wording import moment_label, service_label, user_label

_MAX_AUTHORS = 3
_REDIRECTING = (ConcernCode.PAYEE, ConcernCode.TRANSFER, ConcernCode.MOVE)


class Author(msgspec.Struct, frozen=True, gc=False):
    """Who has caused a change, when and why. record_id: of a correction or an excuse that can undo it.

    entry: the serial number of its audit entry. serial: the same, if a correction can undo that entry."""

    user: str
    at: int
    reason: str = ""
    record_id: str = ""
    serial: int = 0
    entry: int = 0

    @property
    def text(self) -> str:
        """As in "by olaf on 2027-01-18 09:00 UTC: a typo"."""
        text = f"on {moment_label(self.at)}"
        if self.user:
            text = f"by {user_label(self.user)} {text}"
        return f"{text}: {self.reason}" if self.reason else text


class Change(msgspec.Struct, frozen=True, gc=False):
    """One difference: an element of `changes` in JSON.

    amount: what its owners get more by this difference alone; for a transfer or an account, what goes
    elsewhere. serial: of a bonus, a deduction or a move that can be undone."""

    code: ConcernCode
    summary: str
    amount: str
    owners: Sequence[str] = ()
    service: str | None = None
    authors: Sequence[Author] = ()
    serial: int = 0
    is_rest: bool = False  # of a change within the previous period, which that period's review has shown
    is_routine: bool = False  # short maintenance, a bank's booking, an override's end, or an undone account
    is_whole_pay: bool = False  # the amount is no effect, but all the pay that depends on the change

    @property
    def subject(self) -> str:
        """What differs, with the name of any service."""
        return f"{service_label(self.service)}: {self.summary}" if self.service else self.summary

    @property
    def size(self) -> Decimal:
        """The amount without its sign."""
        return Decimal(self.amount).copy_abs()

    @property
    def is_effect(self) -> bool:
        """Whether the amount is a gain or a loss."""
        return not self.is_whole_pay and self.code not in _REDIRECTING

    @property
    def undoable_authors(self) -> list[Author]:
        """The causes that can be undone. The latest may be a repair, and not the mistake."""
        return [author for author in self.authors if author.serial or author.record_id]

    @property
    def text(self) -> str:
        """The subject and the authors."""
        if not self.authors:
            return self.subject
        return f"{self.subject} ({'; '.join(author.text for author in self.authors[-_MAX_AUTHORS:])})"


class Row(msgspec.Struct, frozen=True, gc=False):
    """What people read as one row: a change, an act with several changes, or a shared outage.

    change: all of it, with its total. parts: its services, largest amount first. sheet: the number of
    the act, if it is a sheet. excuse_path: the filled form for an outage."""

    change: Change
    parts: Sequence[Change] = ()
    sheet: int = 0
    excuse_path: str = ""


class Changes(NamedTuple):
    """cancelled: what people have changed without leaving a difference, such as a corrected mistake."""

    rows: list[Change]
    cancelled: list[Change]
