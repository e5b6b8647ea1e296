"""Gives a follower another owner: what the former owner loses, and what an undo gives back."""

from __future__ import annotations

from msgspec.structs import replace

from super_node.commands import RefusedError
from super_node.ledger import timekeeping
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.replaced import FormerTenure
from super_node.ledger.enrollment.term_changes import put_terms, set_terms
from super_node.ledger.enrollment.terms import FormerOwner, Terms
from super_node.ledger.measurement import push_commands
from super_node.ledger.money.corrected_figures import first_owner
from super_node.ledger.notification.addressed import notify_owner
from super_node.ledger.notification.notice_commands import put_address, remove_address
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_TRANSFERS = 1000  # of one follower
FORMER_OWNERS_WINDOW = "announced by the former owner"


def is_transfer(terms: Terms, owner: str) -> bool:
    """Whether the follower would pass to this owner from another, or from a time between owners."""
    return bool(terms.owner or terms.former_owners) and owner != terms.owner


def require_room(terms: Terms) -> None:
    """Raise RefusedError if a follower cannot be transferred once more."""
    if len(terms.former_owners) >= MAX_TRANSFERS:
        raise RefusedError(f"ERR {terms.node} has been transferred {MAX_TRANSFERS} times: enroll a new id")


def change_owner(ledger: Ledger, context: Context, follower: Follower, owner: str) -> None:
    """Set another owner, or none."""
    name = follower.id
    before = ledger.terms.of(name)
    ending = FormerTenure(
        owner=before.owner,
        until=context.at_ms,
        address=ledger.notices.addresses.get(name),
        away=before.away,
        had_job=name in ledger.pushes.jobs,
        keeps_access=not (before.owner or first_owner(before, ledger.corrections.of(name)).owner),
    )
    resumed = ledger.replaced.take_tenure(name, owner) if context.act_kind == ActKind.UNDO else None

    if is_transfer(before, owner):
        notify_owner(ledger, context, NoticeKind.TRANSFERRED, name)
        put_terms(ledger, context, follower, former_owners=_with_former(ledger, context, follower, before))
        if not ending.keeps_access:
            _end_access(ledger, context, follower, resumed)
    set_terms(ledger, context, follower, owner=owner)

    if context.rules >= Rules.KEPT_FOR_UNDO:
        ending.serial = ledger.audit_trail.newest
        ledger.replaced.keep_tenure(name, ending)
    if resumed:
        _restore_private_details(ledger, context, follower, resumed)


def _with_former(
    ledger: Ledger, context: Context, follower: Follower, terms: Terms
) -> tuple[FormerOwner, ...]:
    """Count the follower's time up to this moment, and return its former owners with the current one."""
    timekeeping.count_until_now(ledger, context, follower)
    timekeeping.note_change(ledger, context, follower)

    timesheet = ledger.timesheet_of(follower)
    former = FormerOwner(
        owner=terms.owner,
        until=context.at_ms,
        up_ms=timesheet.up_ms,
        down_ms=timesheet.down_ms,
        maintenance_ms=timesheet.maintenance_ms,
        unmeasured_ms=timesheet.unmeasured_ms,
        points=follower.balance + follower.claimed,
    )
    return (*terms.former_owners, former)


def _end_access(ledger: Ledger, context: Context, follower: Follower, resumed: FormerTenure | None) -> None:
    """Before a transfer: end what the former owner has. An undone first owner has no earlier push token."""
    if context.rules >= Rules.OWN_POINTS:
        _remove_private_details(ledger, context, follower)

    job = ledger.pushes.jobs.get(follower.id)
    has_earlier_token = job and resumed and resumed.keeps_access and (job.issued_at or 0) < resumed.until
    if not has_earlier_token:
        push_commands.end_token(ledger, context, follower)

    if context.rules >= Rules.SOLD_LOGINS:
        ledger.events.transferred[follower.id] = resumed


def _remove_private_details(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Remove the notification address, and the reasons of current and future windows. The audit trail keeps
    those reasons."""
    remove_address(ledger, context, follower.id)

    windows = []
    for window in ledger.terms.of(follower.id).away:
        reason = FORMER_OWNERS_WINDOW if window.until > context.at_ms else window.reason
        windows.append(replace(window, reason=reason))
    put_terms(ledger, context, follower, away=tuple(windows))


def _restore_private_details(
    ledger: Ledger, context: Context, follower: Follower, resumed: FormerTenure
) -> None:
    if resumed.address:
        put_address(ledger, context, follower.id, resumed.address)

    reasons = {window.begins_at: window.reason for window in resumed.away}
    windows = []
    for window in ledger.terms.of(follower.id).away:
        reason = reasons.get(window.begins_at, window.reason)
        windows.append(replace(window, reason=reason))
    put_terms(ledger, context, follower, away=tuple(windows))
