"""Applies to a backup's ledger what MongoDB recorded after the backup.

The database has all sums, claims, adjustments, payouts and terms, but not all that a ledger keeps. What it
lacks is derived, or stays as the backup has it.
"""

from __future__ import annotations

from super_node.ledger import sites
from super_node.ledger.enrollment import erasure
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.measurement import pushes
from super_node.ledger.measurement.push_commands import repeat_url_change
from super_node.ledger.replicated import rebuild_derived
from super_node.ledger.setting_changes import follow_database_setting
from super_node.ledger.state import Context, Ledger
from super_node.restore.from_mongodb import (
    later_books,
    later_corrections,
    later_followers,
    later_payouts,
    later_periods,
    later_uptime,
)
from super_node.restore.from_mongodb.later import LaterRows, in_log_order
from super_node.runtime.rules import Rules


def apply_history(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Bring the ledger up to date. context: an entry after all that the database has.

    Raises InvariantError if the rows contradict themselves. The ledger is then of no use."""
    ledger.outbox.trim(later.projected_index)
    erased_at = _erasures(later)
    for owner in erased_at:
        if owner in ledger.owners:
            erasure.erase_history(ledger, owner)
    timesheets_in_backup = {
        follower.id: ledger.timesheet_of(follower) for follower in ledger.followers.in_order if follower.daily
    }

    later_followers.take_intervals(ledger, later)
    later_followers.take_followers(ledger, later, context)
    later_followers.take_terms(ledger, later, context)
    for restored_owner in in_log_order(later.owners):
        ledger.put_owner(restored_owner)
    for window in later.windows:
        ledger.terms.put_window(window)
    _take_audit_trail(ledger, later, context.rules)

    later_uptime.take_timesheets(ledger, later, context)
    _take_pushes(ledger, later)
    later_uptime.take_excuses(ledger, later)
    later_periods.take_calendar(ledger, later)
    later_payouts.take_claims(ledger, later)
    later_corrections.take_corrections(ledger, later.audit, later.excuses)
    later_periods.take_figures(ledger, later, context)  # it joins old parts unless a correction needs them
    later_uptime.continue_daily_totals(ledger, later, timesheets_in_backup)

    later_payouts.take_payouts(ledger, later, context)
    later_books.take_books(ledger, later.plans, later.journal, context)
    later_books.doubt_missing_entries(ledger, later, context)

    _take_notices(ledger, later, context)
    later_followers.rebuild_register(ledger)
    ledger.outbox.touched = {}
    rebuild_derived(ledger)

    for owner, index in erased_at.items():
        if owner in ledger.owners and ledger.owners[owner].applied_index <= index:  # not entered again since
            erasure.erase(ledger, context, owner)
    follow_database_setting(ledger, context)


def _erasures(later: LaterRows) -> dict[str, int]:
    """Return the log index of each owner's erasure since the backup. Either record of it may be missing."""
    erased_at = {owner.id: owner.erased_index for owner in later.owners if owner.erased_index > later.since}
    for entry in later.audit:
        if entry.action == AuditAction.OWNER_ERASE and entry.owner:
            erased_at[entry.owner] = entry.applied_index
    return erased_at


def _take_audit_trail(ledger: Ledger, later: LaterRows, rules: int) -> None:
    """Append the later entries, and repeat the changes that have no collection of their own."""
    for entry in later.audit:
        ledger.add_audit_entry(entry, rules)
        if entry.action == AuditAction.SETTINGS:
            ledger.settings.recover(entry)
        elif entry.action == AuditAction.SITE:
            sites.recover(ledger, entry)
        elif entry.action == AuditAction.OWNER_REQUEST and entry.owner in ledger.owners:
            ledger.requests.recover(entry)
        elif entry.action == AuditAction.EXCUSE_BEGIN:
            later_corrections.keep_excuse_id(ledger, entry)


def _take_pushes(ledger: Ledger, later: LaterRows) -> None:
    """The database may have a transfer or a retirement, but not yet its entries in the audit trail."""
    for entry in later.audit:
        if entry.action == AuditAction.PUSH and entry.follower and entry.follower in ledger.followers.by_id:
            ledger.pushes.recover(entry.follower, entry)
        repeat_url_change(ledger, entry)
    ledger.pushes.ended.clear()  # the audit trail does not show that an ended token was revoked
    ledger.replaced.tenures.clear()  # likewise for an access file

    for name, job in list(ledger.pushes.jobs.items()):
        if ledger.timesheet_of(ledger.known(name)).retired:
            ledger.pushes.put(name, None)
        elif any(former.until > (job.issued_at or 0) for former in ledger.terms.of(name).former_owners):
            ledger.pushes.put(name, pushes.Job(job.every_s, job.grace_s))


def _take_notices(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """The old cluster went on, and so did `notify`. It has sent what waited in the backup, and the end of
    each ban that ran out meanwhile."""
    if context.rules < Rules.NOTICES or later.last_index <= later.since:
        return

    followers = ledger.followers.in_order
    moments = [interval.closed_at for interval in later.closed]
    moments += [follower.updated_at for follower in followers]
    known_until = max(moments, default=0)

    ban_ends = [(follower.banned_until or 0, follower.id) for follower in followers]
    ledger.notices.ban_ends = sorted((end, name) for end, name in ban_ends if end > known_until)
    ledger.notices.count_as_sent()
