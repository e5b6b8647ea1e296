"""Recovers the claims, the adjustments of points, and the payouts."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import MEMBER
from super_node.ledger.money.period_payouts import has_pages
from super_node.ledger.points.claims import OfPeriod, PayoutClaim, PayoutProgress, PayoutRecord, key
from super_node.ledger.state import Context, InvariantError, Ledger
from super_node.restore.from_mongodb.later import LaterRows, in_log_order


def take_claims(ledger: Ledger, later: LaterRows) -> None:
    """Keep the later claims and adjustments, so that their ids stay used."""
    accepted = [claim for claim in in_log_order(later.claims) if claim.accepted]
    ledger.claims.update({key(claim.node, claim.id): claim for claim in accepted})
    for paid_claim in later.paid_claims:
        ledger.own_claims.paid[key(paid_claim.node, paid_claim.id)] = paid_claim
    for adjustment in in_log_order(later.adjustments):
        ledger.adjustments[key(adjustment.node, adjustment.id)] = adjustment


def take_payouts(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Take over the payouts, after their claims. Raises InvariantError.

    The claims show how far each payout got. A payout that continues skips the followers that it has claimed
    for, and an undo skips those that have got their points back."""
    ledger.pay_pages.update({key(str(row.page), row.payout): row for row in later.pay_pages})

    claims_by_payout: dict[str, list[PayoutClaim]] = {}
    for claim in ledger.claims.in_order:
        if isinstance(claim, PayoutClaim):
            claims_by_payout.setdefault(claim.payout, []).append(claim)

    records = {record.name: record for record in later.payouts}
    for claim in later.claims:
        if isinstance(claim, PayoutClaim) and claim.payout not in records:
            name = claim.payout
            in_backup = ledger.payout_records.get(name)
            records[name] = in_backup or _rebuild_record(ledger, later, name, claims_by_payout[name])

    for record in sorted(records.values(), key=attrgetter("begun_at")):
        claims = claims_by_payout.get(record.name, [])
        _take_record(ledger, context, record, claims)
        _take_progress(ledger, record, claims)


def _take_record(
    ledger: Ledger, context: Context, record: PayoutRecord, claims: Sequence[PayoutClaim]
) -> None:
    """Store a payout's record with the sums of its claims. The claims of an undo are negative."""
    claimed = [claim.amount for claim in claims if claim.amount > 0]
    result = record.of_period
    if result and not has_pages(ledger, record.name, result.sha256, result.pages):
        raise InvariantError(f"payout {record.name} lacks documents in the collection payments")
    if len(claimed) < record.followers:  # a rewrite of the database begins with the records
        raise InvariantError(f"payout {record.name} lacks documents in the collection claims")

    undone = None
    if record.undone_at:
        undone = len(ledger.followers.in_order)
    elif len(claimed) < len(claims):  # an undo has begun
        undone = 0

    recovered = msgspec.structs.replace(record, followers=len(claimed), points=sum(claimed), undone=undone)
    if recovered.followers > record.followers:  # its last claims are there, but not yet its record
        recovered = msgspec.structs.replace(recovered, applied_index=context.index)
        ledger.for_mongodb(recovered)
    ledger.payout_records[record.name] = recovered


def _take_progress(ledger: Ledger, record: PayoutRecord, claims: Sequence[PayoutClaim]) -> None:
    """Set up to which follower a payout has claimed."""
    pays_only_owed = record.of_period is not None and not record.of_period.period  # it claims nothing
    total = 0 if pays_only_owed else len(ledger.followers.in_order)
    payout = ledger.payouts.setdefault(record.name, PayoutProgress(total, record.least))

    planned_total = payout.total
    for claim in claims:
        follower = ledger.followers.by_id.get(claim.node)
        if follower is None or claim.amount <= 0:
            continue
        if follower.ordinal < planned_total:
            payout.done = max(payout.done, follower.ordinal + 1)
        else:  # it had taken a forgotten follower's ordinal, and now has a new ordinal
            payout.total = max(payout.total, follower.ordinal + 1)

    if record.complete_at:
        payout.done = payout.total


def audited_payouts(later: LaterRows) -> dict[str, OfPeriod]:
    """Return how each payout of a period began, by its name, as the audit trail has it."""
    by_name = {}
    for entry in later.audit:
        if entry.action != AuditAction.PAYOUT:
            continue
        payout = msgspec.json.decode(entry.new)
        if "plan" in payout:
            by_name[payout["name"]] = OfPeriod(payout["period"], payout["plan"], rules=payout.get("rules", 0))
    return by_name


def _rebuild_record(
    ledger: Ledger, later: LaterRows, name: str, claims: Sequence[PayoutClaim]
) -> PayoutRecord:
    """Rebuild a payout's missing record from its claims. The audit trail has its period and plan."""
    return PayoutRecord(
        of_period=audited_payouts(later).get(name),
        name=name,
        run="",
        begun_at=min(claim.at for claim in claims),
        members=any(ledger.followers.by_id[claim.node].kind == MEMBER for claim in claims),
        least=1,
        applied_index=0,
    )
