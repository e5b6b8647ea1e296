"""Rolls a backup's state forward for `restore`, with later changes from MongoDB and from payout lists."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from datetime import datetime
from enum import StrEnum

import msgspec

from super_node.commands import RefusedError
from super_node.database.documents import to_date
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.services import MAX_WEIGHT_9
from super_node.ledger.invariants import check_ledger
from super_node.ledger.money import doubts, journal
from super_node.ledger.money.book_replies import doubts_by_kind
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.claims import Claim, OwnClaim, PayoutClaim
from super_node.ledger.points.payouts import add_from_list
from super_node.ledger.state import Actor, Context, InvariantError, Ledger
from super_node.ledger.versioned import rules_needed
from super_node.machine import snapshot
from super_node.machine.machine import activate_rules
from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.restore.from_lists.listed_payouts import ListChanges, MoneyPayoutList, add_payouts_from_lists
from super_node.restore.from_lists.paid_lists import ListReference, PaidListError, read_paid_list
from super_node.restore.from_mongodb.history import apply_history
from super_node.restore.from_mongodb.later import LaterRows
from super_node.restore.from_mongodb.later_books import complete_books
from super_node.restore.from_mongodb.later_payouts import audited_payouts
from super_node.restore.from_mongodb.reading import (
    BackupLedger,
    HistoryUnreachableError,
    InUseError,
    NothingLaterError,
    OtherLedgerError,
    read_later,
)
from super_node.restore.verification import LoadedFile
from super_node.runtime.progress import Advance, Stage
from super_node.runtime.rules import Rules
from super_node.settings import DatabaseSettings, Settings

_RULES_OF_ACTION = {
    AuditAction.PUSH: Rules.PUSHES,
    AuditAction.SETTINGS: Rules.SHARED_SETTINGS,
    AuditAction.SITE: Rules.SITE_NAMES,
    AuditAction.OWNER_ERASE: Rules.ERASURE,
    AuditAction.POLICY: Rules.AUDITED_POLICY,
}


class RollForwardError(Exception):
    """The state cannot be rolled forward. The message gives the cause and the fix."""


class DatabaseUse(StrEnum):
    """What the new cluster does about the configured database."""

    CONTINUED = "continued"  # it keeps using the old cluster's database
    EMPTY = "empty"
    DISABLED = "disabled"  # the backup's cluster used none
    OTHER = "other"  # it needs another database


class RecoveredPayout(msgspec.Struct, frozen=True):
    """A payout since the backup, and what it has claimed since. amount: "" unless it pays money."""

    payout: str
    followers: int
    points: int
    complete: bool
    amount: str = ""
    currency: str = ""
    undone: bool = False


class RecoveredChanges(msgspec.Struct, frozen=True):
    """A summary of the changes recovered from after the backup. `claims` does not include payouts.

    warning: why payouts and claims may be missing, or None.
    predecessor: the id of the cluster whose database is continued, or "" if there is none or it is unknown.
    """

    database: DatabaseUse
    warning: str | None = None
    predecessor: str = ""
    known_until: datetime | None = None  # by MongoDB
    payouts: tuple[RecoveredPayout, ...] = ()
    claims: int = 0
    claimed: int = 0
    adjustments: int = 0
    adjusted: int = 0
    earned: int = 0  # less penalties
    joined: int = 0
    terms: int = 0  # followers whose check, weight, maintenance, name or owner has changed
    secrets_lost: tuple[str, ...] = ()  # followers that are not probed until FOLLOWER CHECK is repeated
    accounts: tuple[str, ...] = ()  # owners whose account was taken from a payout's list
    undone: tuple[str, ...] = ()  # payouts of the backup that a listed payout has replaced
    tokens_lost: tuple[str, ...] = ()  # followers that are unmeasured until they get a new push token
    money_adjustments: int = 0  # bonuses and deductions; `adjustments` are of points
    open_payouts: tuple[str, ...] = ()  # those with a payment that is due or exported
    doubts: dict[JournalEntryKind, list[str]] = {}  # the owners whose books are not established, by kind


def roll_forward(
    loaded: LoadedFile,
    settings: Settings,
    paid: Sequence[str],
    stage: Stage,
    advance: Advance,
    left_out: Collection[str] = (),
    encoding: str | None = None,
) -> RecoveredChanges:
    """Update the loaded state. `paid` has payout lists, as FILE or NAME=FILE, in `encoding`.

    `left_out` names the payouts that restore/left_out.py accounts for, so their lists are refused.

    Raises RollForwardError, and OtherContinuationError before it has changed anything."""
    machine = loaded.machine
    ledger = machine.ledger
    earned_in_backup = _net_earnings(ledger)
    followers_in_backup = len(ledger.followers.in_order)
    transactions_in_backup = len(ledger.books.journal)
    payouts_in_backup = _completions(ledger)

    later, database, why_incomplete = _ask_mongodb(loaded, settings, stage, advance)
    index = max(machine.applied_index, later.last_index if later else 0) + 1
    now_ms = max(machine.at_ms, time.time_ns() // 1_000_000)
    rules = _rules_for_replay(machine.rules, later)
    context = Context(index, machine.applied_term, now_ms, rules, Actor("(restore)"))
    context, listed = _apply(ledger, context, later, settings, paid, left_out, encoding)
    if why_incomplete is not None:
        _doubt_due_payments(ledger, context)

    new_transactions = ledger.books.journal[transactions_in_backup:]
    if later is not None or paid or new_transactions:
        machine.applied_index = index
        activate_rules(machine, max(context.rules, snapshot.rules_needed(machine)))

    doubted: list[journal.JournalEntry] = []
    money_adjustments = 0
    for transaction in new_transactions:
        if transaction.action == JournalAction.DOUBT:
            doubted += transaction.entries()
        elif transaction.action == JournalAction.ADJUST:
            money_adjustments += 1

    claims = [*later.claims, *listed.claims] if later else listed.claims
    accepted = [claim for claim in claims if claim.accepted]
    own_claims = [claim.amount for claim in accepted if not isinstance(claim, PayoutClaim)]
    adjustments = [adjustment.amount for adjustment in later.adjustments] if later else []
    return RecoveredChanges(
        database=database,
        warning=why_incomplete,
        predecessor=later.cluster_id if later and database == DatabaseUse.CONTINUED else "",
        known_until=to_date(later.closed[-1].closed_at) if later and later.closed else None,
        payouts=_payouts(ledger, accepted, payouts_in_backup),
        claims=len(own_claims),
        claimed=sum(own_claims),
        adjustments=len(adjustments),
        adjusted=sum(adjustments),
        earned=_net_earnings(ledger) - earned_in_backup,
        joined=len(ledger.followers.in_order) - followers_in_backup,
        terms=len(later.terms) if later else 0,
        secrets_lost=_without_secrets(ledger),
        accounts=tuple(sorted(set(listed.accounts))),
        undone=tuple(listed.undone),
        tokens_lost=tuple(sorted(name for name, job in ledger.pushes.jobs.items() if not job.key)),
        money_adjustments=money_adjustments,
        open_payouts=_open_payouts(ledger),
        doubts=dict(doubts_by_kind(doubted)),
    )


def _rules_for_replay(in_backup: int, later: LaterRows | None) -> int:
    """Return a rules version that the lost cluster has certainly reached. It rebuilds what MongoDB lacks.

    The restored state may need a newer version, which is known only afterwards."""
    if later is None:
        return max(in_backup, Rules.PAYOUT_RECORDS)
    # A payout that lacks its document is rebuilt from the audit trail.
    needed = [in_backup, Rules.PAYOUT_RECORDS, rules_needed(later), rules_needed(audited_payouts(later))]
    if later.terms:
        needed.append(Rules.HEALTH_CHECKS)
    if later.timesheets or later.outages:
        needed.append(Rules.UPTIME)
    if later.owners or later.windows or later.audit:
        needed.append(Rules.OWNERS)
    if later.periods or any(isinstance(claim, OwnClaim) for claim in later.claims):
        needed.append(Rules.PERIODS)
    if later.plans or later.journal or any(terms.weight > MAX_WEIGHT_9 for terms in later.terms):
        needed.append(Rules.BOOKS)
    if any(transaction.action == JournalAction.REOPEN for transaction in later.journal):
        needed.append(Rules.REOPENED_PAYMENTS)
    needed += [_RULES_OF_ACTION[entry.action] for entry in later.audit if entry.action in _RULES_OF_ACTION]
    return max(needed)


def _apply(
    ledger: Ledger,
    context: Context,
    later: LaterRows | None,
    settings: Settings,
    paid: Sequence[str],
    left_out: Collection[str],
    encoding: str | None,
) -> tuple[Context, ListChanges]:
    """Apply MongoDB's changes and then the lists.

    Return the context with the rules that the lists need, and the lists' changes. Raises RollForwardError."""
    try:
        if later is not None:
            apply_history(ledger, later, context)
        context, listed = _add_lists(ledger, context, settings, paid, left_out, encoding)
        check_ledger(ledger)
    except PaidListError as problem:
        raise RollForwardError(str(problem)) from problem
    except RefusedError as problem:
        raise RollForwardError(
            f"{str(problem.error).removeprefix('ERR ')}: check that this is the right list"
        ) from problem
    except InvariantError as problem:
        fix = "keep that database, set a new database.name, and restore with --paid for each payout since"
        raise RollForwardError(f"MongoDB's documents are inconsistent: {problem}; {fix}") from problem
    return context, listed


def _doubt_due_payments(ledger: Ledger, context: Context) -> None:
    """Without MongoDB's journal, nothing shows whether a payment was exported after the backup."""
    if ledger.books.queue:
        complete_books(ledger, context)
    for name, book in ledger.books.payouts.items():
        due = (payment.owner for payment in book.in_order if payment.state == PaymentState.DUE)
        doubts.record_doubt(ledger, context, JournalEntryKind.MAYBE_SENT, due, payout=name)


def _open_payouts(ledger: Ledger) -> tuple[str, ...]:
    books = ledger.books.payouts.items()
    return tuple(name for name, book in books if book.has_open_payments)


def _add_lists(
    ledger: Ledger,
    context: Context,
    settings: Settings,
    paid: Sequence[str],
    left_out: Collection[str] = (),
    encoding: str | None = None,
) -> tuple[Context, ListChanges]:
    """Add the listed payouts. Return the context with the rules that they need, and what has changed."""
    reference = ListReference(
        ledger.owners, {period.name for period in ledger.periods.in_order}, settings.payouts
    )
    changes = ListChanges([], [], [])
    money_lists = []
    for argument in paid:
        listed = read_paid_list(argument, ledger.followers.by_id, reference, encoding)
        if listed.payout in left_out:
            raise PaidListError(
                f"{argument}: the source has the payout '{listed.payout}', and the restore accounts for its "
                "payments. The list would count them again, so restore without it"
            )
        if isinstance(listed, MoneyPayoutList):
            money_lists.append(listed)
        else:
            changes.claims.extend(add_from_list(ledger, context, listed.payout, listed.claims))

    if money_lists:
        needed = Rules.BOOKS if any(listed.needs_books for listed in money_lists) else Rules.PERIODS
        context = msgspec.structs.replace(context, rules=max(context.rules, needed))
        complete_books(ledger, context)

    # A list's balances may include the left-out payments, which would then be deducted twice.
    books_as_of = context.at_ms if left_out else _books_as_of(ledger, context)
    for of_list in add_payouts_from_lists(ledger, context, money_lists, books_as_of):
        changes.claims.extend(of_list.claims)
        changes.accounts.extend(of_list.accounts)
        changes.undone.extend(of_list.undone)
    return context, changes


def _books_as_of(ledger: Ledger, context: Context) -> int:
    """Return the time of the latest transaction that this restore has not made; 0 if there is none."""
    for transaction in reversed(ledger.books.journal):
        if transaction.applied_index < context.index:
            return transaction.at
    return 0


def _without_secrets(ledger: Ledger) -> tuple[str, ...]:
    latest = ledger.terms.latest
    return tuple(sorted(name for name, terms in latest.items() if terms.check and terms.check.secrets_lost))


def _net_earnings(ledger: Ledger) -> int:
    """Return the points that all followers have earned, less their penalties."""
    return sum(follower.earned - follower.penalties for follower in ledger.followers.in_order)


def _ask_mongodb(
    loaded: LoadedFile, settings: Settings, stage: Stage, advance: Advance
) -> tuple[LaterRows | None, DatabaseUse, str | None]:
    """Return the later rows, what becomes of the database, and why payouts may be missing."""
    machine = loaded.machine
    if machine.ledger.outbox.is_paused:
        return None, DatabaseUse.DISABLED, "database.enabled is false in the backup, so MongoDB was not read"
    if not settings.database.enabled and settings.database.uri == DatabaseSettings().uri:
        return None, DatabaseUse.DISABLED, "no MongoDB is configured, so none was read"
    if loaded.of_prerelease:
        return None, DatabaseUse.OTHER, "data that a release before 0.1.0 wrote to MongoDB is not recovered"

    has_paused = False

    def pause(seconds: float) -> None:
        nonlocal has_paused
        if not has_paused:
            stage("MongoDB has recent writes: checking whether the old cluster is still running", None)
        has_paused = True
        time.sleep(seconds)

    try:
        cluster_id = decode_configuration(loaded.header.configuration).cluster_id
    except ConfigurationFormatError as problem:
        raise RollForwardError(f"the backup's configuration cannot be read: {problem}") from problem
    backup = BackupLedger(
        machine.ledger, machine.applied_index, machine.at_ms, machine.cluster_name, cluster_id
    )
    if loaded.may_be_uncommitted:
        backup = backup._replace(tail_term=machine.applied_term)
    stage("reading later changes from MongoDB", len(machine.ledger.followers.in_order))
    try:
        later = read_later(settings.database, backup, advance, pause)
    except InUseError as problem:
        raise RollForwardError(f"{problem}, or restore with --drill or --backup-only") from problem
    except (HistoryUnreachableError, OtherLedgerError) as problem:
        return None, DatabaseUse.OTHER, str(problem)
    except NothingLaterError as problem:
        return None, DatabaseUse.EMPTY, str(problem)
    database = DatabaseUse.CONTINUED if machine.cluster_name == settings.cluster.name else DatabaseUse.OTHER
    if later.is_half_rewritten:
        return later, database, "MongoDB had lost data, and the cluster had not finished writing it again"
    if later.last_index == machine.applied_index:
        return later, database, "MongoDB has nothing from after the backup"
    return later, database, None


def _completions(ledger: Ledger) -> set[tuple[str, int | None]]:
    """Return each payout's name, and when it was completed."""
    return {(name, record.complete_at) for name, record in ledger.payout_records.items()}


def _payouts(
    ledger: Ledger, claims: Sequence[Claim], in_backup: set[tuple[str, int | None]]
) -> tuple[RecoveredPayout, ...]:
    """Return the payouts that have advanced since the backup. A payout of money may have no claims."""
    sums: dict[str, list[int]] = {name: [] for name, _ in _completions(ledger) - in_backup}
    for claim in claims:
        if isinstance(claim, PayoutClaim):
            sums.setdefault(claim.payout, []).append(claim.amount)
    return tuple(_recovered(ledger, name, points) for name, points in sorted(sums.items()))


def _recovered(ledger: Ledger, name: str, points: Sequence[int]) -> RecoveredPayout:
    payout = ledger.payouts[name]
    record = ledger.payout_records.get(name)
    of_period = record.of_period if record else None
    totals = of_period.totals if of_period else None
    return RecoveredPayout(
        payout=name,
        followers=len([amount for amount in points if amount > 0]),
        points=sum(points),
        complete=totals is not None if of_period else payout.done == payout.total,
        amount=totals.total if totals else "",
        currency=totals.currency if totals else "",
        undone=record is not None and record.undone_at is not None,
    )
