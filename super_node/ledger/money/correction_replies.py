"""The replies of the commands about excuses, corrections and previews."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Annotated

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.money.corrections import Correction, PayTerms, Withdrawal
from super_node.ledger.money.payments import Share
from super_node.ledger.points.policy import Policy
from super_node.runtime.rules import Rules

MAX_PREVIEWED = 50  # followers in one preview
MAX_PREVIEWED_SHARES = 250  # followers × periods


class ExcuseProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The reply to FLEET EXCUSE. The excuse is complete once `done` equals `total`."""

    begins_at: int = msgspec.field(name="from")
    until: int
    repeated: bool  # it was complete before this command
    done: int
    total: int
    followers: int  # that had downtime in the window
    excused_ms: int
    incomplete: int  # followers whose outages in the window the ledger may no longer have


class FollowerCorrection(msgspec.Struct, frozen=True):
    """One follower's record of a correction or an excuse. final: where a payout keeps it in force."""

    follower: str
    record: Correction
    final: Annotated[Spans | None, Rules.FULL_WITHDRAWALS] = None

    @property
    def can_be_withdrawn(self) -> bool:
        """Whether any of it is in force and not final."""
        return self.final != self.record.in_force


class CorrectionsPage(msgspec.Struct, frozen=True):
    """The reply to FLEET CORRECTIONS."""

    cursor: int | None
    corrections: list[FollowerCorrection]


class PreviewedShares(msgspec.Struct, frozen=True):
    """Some followers' shares of one period: the reply to FLEET PREVIEW."""

    before: list[Share]
    after: list[Share]


class BalanceChange(msgspec.Struct, frozen=True):
    """What an owner is owed more, or with a minus sign less."""

    owner: str
    currency: str
    amount: str


class PreviewedChange(msgspec.Struct, frozen=True, kw_only=True):
    """The reply to PERIOD PREVIEW. It has only what the commands would change.

    windows: the operator's maintenance, for a forecast. Only a preview without followers has them."""

    at: int
    policy: Policy
    periods: dict[str, PreviewedShares]
    terms: dict[str, PayTerms]  # by follower
    heirs: dict[str, tuple[str, str]]  # by follower: who gets its pay without an owner, before and after
    balances: list[BalanceChange]
    windows: list[ListedWindow] = []


class AdjustedPoints(msgspec.Struct, frozen=True):
    """An adjustment of points as a record, and the owner whose share has it."""

    owner: str
    record: Correction


class EditedFollower(msgspec.Struct, frozen=True):
    """A follower with corrections or adjusted points. measured: its shares without the corrections."""

    follower: str
    measured: list[Share]
    adjustments: list[AdjustedPoints]


class EditsPage(msgspec.Struct, frozen=True):
    """The reply to PERIOD EDITS."""

    cursor: int | None
    followers: list[EditedFollower]


def audited_corrections(oldest_first: Iterable[ListedAuditEntry]) -> dict[str, dict[str, Correction]]:
    """Return the corrections in some audit entries with their withdrawals, by follower and id."""
    by_follower: dict[str, dict[str, Correction]] = defaultdict(dict)
    for entry in oldest_first:
        if entry.action not in (AuditAction.CORRECT, AuditAction.WITHDRAW):
            continue
        by_id = by_follower[entry.follower or ""]
        record_id = entry.new["id"]
        if entry.action == AuditAction.CORRECT:
            by_id[record_id] = msgspec.convert(entry.new, Correction)
        elif record_id in by_id:
            withdrawal = msgspec.convert(entry.new, Withdrawal)
            by_id[record_id] = by_id[record_id].withdrawn(withdrawal, entry.new["kind"])
    return by_follower
