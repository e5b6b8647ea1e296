"""What a snapshot keeps of the ledger, and how the rest is derived from it."""

from __future__ import annotations

from collections import Counter
from typing import Annotated, Any

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.logins import Login, Proposal
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.replaced import FormerCheck, FormerTenure
from super_node.ledger.enrollment.requests import OwnerRequest
from super_node.ledger.enrollment.terms import AwayRules, Terms, Window
from super_node.ledger.invariants import check_ledger
from super_node.ledger.lineage import Lineage
from super_node.ledger.measurement.excuses import Excuse
from super_node.ledger.measurement.intervals import ClosedInterval, Decided, OpenInterval, Verdict
from super_node.ledger.measurement.push_urls import FormerUrl
from super_node.ledger.measurement.pushes import EndedToken, Ingress, Job
from super_node.ledger.measurement.unmeasured import Unmeasured
from super_node.ledger.measurement.uptime import Timeline
from super_node.ledger.measurement.why import Trail
from super_node.ledger.money.books import CheckedPage
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange, PlanFile
from super_node.ledger.node_invitations import NodeInvitation
from super_node.ledger.notification.announcements import Announcement
from super_node.ledger.notification.leases import Lease
from super_node.ledger.notification.notices import Notice
from super_node.ledger.notification.watch import Watch
from super_node.ledger.outbox import IntervalRecord, Pause, Row
from super_node.ledger.points.claims import (
    Adjustment,
    Claim,
    OwnClaim,
    PaidClaim,
    PayoutClaim,
    PayoutProgress,
    PayoutRecord,
)
from super_node.ledger.points.policy import Policy
from super_node.ledger.settings import Setting, SettingsFile
from super_node.ledger.state import InvariantError, Ledger
from super_node.runtime.rules import Rules

# Everything that is replicated, by its path from a Ledger, with its type: a snapshot keeps it and the digest
# covers it. A new attribute of the ledger needs a line here; unless it is a table, with its rules version.
REPLICATED: dict[str, Any] = {
    "policy": Policy | None,
    "followers.members": list[str],
    "followers.counts": dict[str, int],
    "followers.in_order": list[Follower],
    "followers.idle": dict[int, None],
    "intervals.last": int,
    "intervals.open": OpenInterval | None,
    "intervals.verdict": Annotated[Verdict | None, Rules.PIECES],
    "intervals.closed": dict[int, ClosedInterval],
    "claims": dict[str, Claim | PayoutClaim | OwnClaim],
    "own_claims.paid": dict[str, PaidClaim],
    "refused_claims": dict[str, Claim],
    "adjustments": dict[str, Adjustment],
    "payouts": dict[str, PayoutProgress],
    "payout_records": dict[str, PayoutRecord],
    "notices.kept": list[Notice],
    "notices.ban_ends": list[tuple[int, str]],
    "notices.excused": Annotated[int, Rules.NOTICES],
    "notices.outbox_at": Annotated[int, Rules.NOTICES],
    "notices.addresses": dict[str, tuple[str, bool]],
    "notices.lease": Annotated[Lease | None, Rules.NOTICES],
    "notices.marks": dict[str, str],
    "outbox.max_bytes": int,
    "outbox.projected_index": int,
    "outbox.dropped_rows": int,
    "outbox.overflowing": bool,
    "outbox.bytes": int,
    "outbox.record_rows": int,
    "outbox.records": list[IntervalRecord],
    "outbox.rows": list[Row],
    "outbox.terms": dict[str, Terms],
    "outbox.pauses": Annotated[tuple[Pause, ...], Rules.OPTIONAL_DATABASE],
    "intervals.decided": Annotated[Decided | None, Rules.HEALTH_CHECKS],
    "terms.latest": dict[str, Terms],
    "terms.at_open": dict[str, Terms],
    "terms.away_rules": Annotated[AwayRules | None, Rules.HEALTH_CHECKS],
    "trails": dict[str, Trail],
    "notices.held_payouts": list[str],
    "notices.watched": dict[str, Watch],
    "notices.unmeasured": dict[str, Unmeasured],
    "notices.rank": Annotated[int, Rules.SENDER_RANKS],
    "notices.offered_turn": Annotated[int, Rules.SENDER_RANKS],
    "notices.probed": Annotated[int, Rules.OUTAGE_NOTICES],
    "timeline": Annotated[Timeline, Rules.UPTIME],
    "owners": dict[str, Owner],
    "audit_trail.entries": list[AuditEntry],
    "corrections": dict[str, Excuse],
    "amendments.by_follower": dict[str, tuple[Correction, ...]],
    "amendments.first_enrolled": dict[str, int],
    "terms.windows": dict[str, Window],
    "fleet_lease": Annotated[Lease | None, Rules.OWNERS],
    "fleet_act": Annotated[int, Rules.ACTS],
    "upgraded_at": Annotated[int, Rules.UPGRADE_TIME],
    "followers_of_0_9": Annotated[int, Rules.OWN_COLUMNS],
    "keeps_titles_of_0_11": Annotated[bool, Rules.WEBHOOK_TITLES],
    "periods.in_order": list[Period],
    "periods.swept": Annotated[int, Rules.PERIODS],
    "pay_pages": dict[str, PageRow],
    "requests.by_id": dict[str, OwnerRequest],
    "edits.by_subject": dict[str, tuple[Edit, ...]],
    "announcements.by_id": dict[str, Announcement],
    "logins.by_user": dict[str, Login],
    "logins.in_use": Annotated[bool, Rules.LOGINS],
    "logins.proposals": dict[str, Proposal],
    "pushes.jobs": dict[str, Job],
    "pushes.ended": dict[str, EndedToken],
    "pushes.received_at": Annotated[int, Rules.PUSHES],
    "pushes.interrupted_at": Annotated[int, Rules.PUSHES],
    "pushes.blocked_at": Annotated[int, Rules.PUSH_OUTAGES],
    "pushes.ingress": Annotated[Ingress, Rules.PUSH_OUTAGES],
    "pushes.former_urls": dict[str, FormerUrl],
    "plans.changes": list[PlanChange],
    "plans.files": dict[str, PlanFile],
    "plans.by_name_since": Annotated[int, Rules.SHARED_SETTINGS],
    "settings.values": dict[str, Setting],
    "settings.files": dict[str, SettingsFile],
    "settings.agreed": dict[str, str],
    "settings.configured": Annotated[PlanFile, Rules.SHARED_SETTINGS],
    "settings.revision": Annotated[int, Rules.SHARED_SETTINGS],
    "lineage": Annotated[Lineage, Rules.SUCCESSORS],
    "lockouts": dict[str, int],
    "id_seed": Annotated[str, Rules.OWN_IDS],
    "own_ids_since": Annotated[int | None, Rules.ONLY_OWN_IDS],
    "sites": dict[int, str],
    "node_invitations": dict[str, NodeInvitation],
    "books.journal": list[Transaction],
    "books.queue": list[str],
    "books.checked": dict[int, CheckedPage],
    "replaced.checks": dict[str, tuple[FormerCheck, ...]],
    "replaced.tenures": dict[str, tuple[FormerTenure, ...]],
    "awaited": dict[str, int],
}
# A snapshot contains the paths above, so they cannot change. These tables have another attribute in the code.
ATTRIBUTE_OF_PATH = {
    "corrections": "excuses",
    "amendments.by_follower": "corrections.by_follower",
    "amendments.first_enrolled": "corrections.first_enrolled",
}


def rebuild_derived(ledger: Ledger) -> None:
    """Derive the state that is not REPLICATED, after a snapshot is loaded. Raises InvariantError."""
    ledger.followers.rebuild_derived()
    ledger.terms.rebuild_derived()
    ledger.pushes.rebuild_derived()
    ledger.requests.rebuild_derived()
    ledger.audit_trail.rebuild_derived()
    ledger.account_uses = Counter(owner.account.lower() for owner in ledger.owners.values())
    ledger.erased_index = max((owner.erased_index for owner in ledger.owners.values()), default=0)
    ledger.own_claims.rebuild_derived(ledger.claims.own.values())
    ledger.periods.rebuild_derived()
    ledger.books.rebuild_derived()

    ledger.adjustments_by_follower = {}
    for adjustment in ledger.adjustments.values():
        ledger.adjustments_by_follower.setdefault(adjustment.node, []).append(adjustment)

    intervals = ledger.intervals
    if intervals.open is not None and intervals.verdict is None:
        for name, report in intervals.open.turns.items():
            if report is None and name not in ledger.followers.by_id:
                raise InvariantError("the open interval has a turn of an unknown follower")
    intervals.coming, intervals.silent_and_gone = intervals.derived(ledger.followers)

    ledger.outbox.rebuild_derived(ledger.followers.in_order)
    check_ledger(ledger)
