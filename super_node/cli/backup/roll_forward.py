"""Rolls a backup's state forward for `restore`, with later changes from MongoDB and from payout lists."""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import datetime

import msgspec

from super_node.cli.backup.paid_lists import Known, PaidListError, read_paid_list
from super_node.cli.backup.verify import LoadedFile
from super_node.cli.output import Advance, Stage
from super_node.commands import RefusedError
from super_node.database.documents import to_date
from super_node.database.later import (
    AwayError,
    Backup,
    InUseError,
    NothingLaterError,
    OtherLedgerError,
    read_later,
)
from super_node.ledger import sites
from super_node.ledger.enrollment.audit import ERASE
from super_node.ledger.enrollment.services import MAX_WEIGHT_9
from super_node.ledger.measurement import pushes
from super_node.ledger.money import doubts, journal
from super_node.ledger.points.claims import Claim, OwnClaim, PayoutClaim
from super_node.ledger.points.payouts import add_from_list
from super_node.ledger.restore.later_books import complete_books
from super_node.ledger.restore.listed_payouts import PeriodList, Taken, add_period_from_list
from super_node.ledger.restore.roll_forward import Later, apply_history, audited_payouts
from super_node.ledger.settings import AUDITED
from super_node.ledger.state import Actor, Context, InvariantError, Ledger
from super_node.ledger.versioned import rules_needed
from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.runtime.rules import Rules
from super_node.settings import DatabaseSettings, Settings


class RollForwardError(Exception):
    """The state cannot be rolled forward. The message gives the cause and the fix."""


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

    database: "continued" if the new cluster keeps using the old database, "empty" if that database is empty,
        "disabled" if the backup's cluster used none, or "other" if the new cluster needs another database.
    warning: why payouts and claims may be missing, or None.
    predecessor: the id of the cluster whose database is continued, or "" if there is none or it is unknown.
    """

    database: str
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
    doubts: dict[str, list[str]] = {}  # the owners whose books are not established, by the kind of doubt


def roll_forward(
    loaded: LoadedFile, settings: Settings, paid: Sequence[str], stage: Stage, advance: Advance
) -> RecoveredChanges:
    """Update the loaded state. `paid` has payout lists, as FILE or NAME=FILE.

    Raises RollForwardError, and SupersededError before it has changed anything."""
    machine, ledger = loaded.machine, loaded.machine.ledger
    before, transactions = _totals(ledger), len(ledger.books.journal)
    in_backup = _completions(ledger)
    later, database, warning = _ask_mongodb(loaded, settings, stage, advance)
    index = max(machine.applied_index, later.last_index if later else 0) + 1
    now_ms = max(machine.at_ms, time.time_ns() // 1_000_000)
    context = Context(index, machine.applied_term, now_ms, _rules(machine.rules, later), Actor("(restore)"))
    context, listed = _apply(ledger, context, later, settings, paid)
    if warning is not None:
        _doubt_due_payments(ledger, context)
    added = ledger.books.journal[transactions:]
    if later is not None or paid or added:
        machine.applied_index, machine.rules = index, context.rules
    doubted = (entry for each in added if each.action == journal.DOUBT for entry in each.entries())
    claims = [*(later.claims if later else ()), *listed.claims]
    accepted = [each for each in claims if each.accepted]
    own = [each.amount for each in accepted if not isinstance(each, PayoutClaim)]
    adjustments = [each.amount for each in later.adjustments] if later else []
    after = _totals(ledger)
    return RecoveredChanges(
        database=database,
        warning=warning,
        predecessor=later.cluster_id if later and database == "continued" else "",
        known_until=to_date(later.closed[-1].closed_at) if later and later.closed else None,
        payouts=_payouts(ledger, accepted, in_backup),
        claims=len(own),
        claimed=sum(own),
        adjustments=len(adjustments),
        adjusted=sum(adjustments),
        earned=after[0] - before[0],
        joined=after[1] - before[1],
        terms=len(later.terms) if later else 0,
        secrets_lost=_without_secrets(ledger),
        accounts=tuple(sorted(set(listed.accounts))),
        undone=tuple(listed.undone),
        tokens_lost=tuple(sorted(name for name, job in ledger.pushes.jobs.items() if not job.key)),
        money_adjustments=sum(each.action == journal.ADJUST for each in added),
        open_payouts=_open_payouts(ledger),
        doubts=dict(doubts.by_kind(doubted)),
    )


def _rules(in_backup: int, later: Later | None) -> int:
    """Return the oldest rules version whose state can hold everything that is taken over."""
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
    if later.periods or any(isinstance(each, OwnClaim) for each in later.claims):
        needed.append(Rules.PERIODS)
    if later.plans or later.journal or any(each.weight > MAX_WEIGHT_9 for each in later.terms):
        needed.append(Rules.BOOKS)
    if any(each.action == pushes.AUDITED for each in later.audit):
        needed.append(Rules.PUSHES)
    if any(each.action == AUDITED for each in later.audit):
        needed.append(Rules.SHARED_SETTINGS)
    if any(each.action == sites.AUDITED for each in later.audit):
        needed.append(Rules.SITE_NAMES)
    if any(each.action == ERASE for each in later.audit):
        needed.append(Rules.ERASURE)
    if any(each.action == journal.REOPEN for each in later.journal):
        needed.append(Rules.REOPENED_PAYMENTS)
    return max(needed)


def _apply(
    ledger: Ledger, context: Context, later: Later | None, settings: Settings, paid: Sequence[str]
) -> tuple[Context, Taken]:
    """Apply MongoDB's changes and then the lists. Return what _add_lists does. Raises RollForwardError."""
    try:
        if later is not None:
            apply_history(ledger, later, context)
        context, listed = _add_lists(ledger, context, settings, paid)
        ledger.check()
    except PaidListError as problem:
        raise RollForwardError(str(problem)) from problem
    except RefusedError as problem:
        raise RollForwardError(
            f"{str(problem.error).removeprefix('ERR ')}: is it the right list?"
        ) from problem
    except InvariantError as problem:
        fix = "set a new database.name, and restore with --paid for each payout since"
        raise RollForwardError(f"MongoDB's documents are inconsistent: {problem}; {fix}") from problem
    return context, listed


def _doubt_due_payments(ledger: Ledger, context: Context) -> None:
    """Without MongoDB's journal, nothing shows whether a payment was exported after the backup."""
    if ledger.books.queue:
        complete_books(ledger, context)
    for name, book in ledger.books.payouts.items():
        due = (each.owner for each in book.in_order if each.state == journal.DUE)
        doubts.record(ledger, context, journal.MAYBE_SENT, due, payout=name)


def _open_payouts(ledger: Ledger) -> tuple[str, ...]:
    books = ledger.books.payouts.items()
    return tuple(name for name, book in books if any(book.states[each] for each in journal.OPEN_STATES))


def _add_lists(
    ledger: Ledger, context: Context, settings: Settings, paid: Sequence[str]
) -> tuple[Context, Taken]:
    """Add the listed payouts. Return the context with the rules that they need, and what has changed."""
    known = Known(ledger.owners, {each.name for each in ledger.periods.in_order}, settings.payouts)
    taken = Taken([], [], [])
    of_periods = []
    for each in paid:
        listed = read_paid_list(each, ledger.followers.by_id, known)
        if isinstance(listed, PeriodList):
            of_periods.append(listed)
        else:
            taken.claims.extend(add_from_list(ledger, context, listed.payout, listed.claims))
    if of_periods:
        needed = Rules.BOOKS if any(each.needs_books for each in of_periods) else Rules.PERIODS
        context = msgspec.structs.replace(context, rules=max(context.rules, needed))
        complete_books(ledger, context)
    # Each list has the balances after its payout, so the last one must come last.
    for listed in sorted(of_periods, key=lambda each: (each.serial, not each.period, each.period)):
        more = add_period_from_list(ledger, context, listed)
        taken = Taken(taken.claims + more.claims, taken.accounts + more.accounts, taken.undone + more.undone)
    return context, taken


def _without_secrets(ledger: Ledger) -> tuple[str, ...]:
    latest = ledger.terms.latest
    return tuple(sorted(name for name, terms in latest.items() if terms.check and terms.check.secrets_lost))


def _totals(ledger: Ledger) -> tuple[int, int]:
    """What all have earned, less penalties; how many they are."""
    everybody = ledger.followers.in_order
    return sum(each.earned - each.penalties for each in everybody), len(everybody)


def _ask_mongodb(
    loaded: LoadedFile, settings: Settings, stage: Stage, advance: Advance
) -> tuple[Later | None, str, str | None]:
    """What came later, what becomes of the database, and what is to be feared."""
    machine = loaded.machine
    if machine.ledger.outbox.is_paused:
        return None, "disabled", "database.enabled is false in the backup, so MongoDB was not read"
    if not settings.database.enabled and settings.database.uri == DatabaseSettings().uri:
        return None, "disabled", "no MongoDB is configured, so none was read"
    if loaded.of_prerelease:
        return None, "other", "data that a release before 0.1.0 wrote to MongoDB is not recovered"

    def pause(seconds: float) -> None:
        stage("MongoDB has recent writes: checking whether the old cluster is still running", None)
        time.sleep(seconds)

    try:
        cluster_id = decode_configuration(loaded.header.configuration).cluster_id
    except ConfigurationFormatError as problem:
        raise RollForwardError(f"the backup's configuration cannot be read: {problem}") from problem
    backup = Backup(machine.ledger, machine.applied_index, machine.at_ms, machine.cluster_name, cluster_id)
    if loaded.may_be_uncommitted:
        backup = backup._replace(tail_term=machine.applied_term)
    stage("reading later changes from MongoDB", len(machine.ledger.followers.in_order))
    try:
        later = read_later(settings.database, backup, advance, pause)
    except InUseError as problem:
        raise RollForwardError(f"{problem}, or restore with --drill or --backup-only") from problem
    except (AwayError, OtherLedgerError) as problem:
        return None, "other", str(problem)
    except NothingLaterError as problem:
        return None, "empty", str(problem)
    database = "continued" if machine.cluster_name == settings.cluster.name else "other"
    if later.is_half_rewritten:
        return later, database, "MongoDB had lost data, and the cluster had not finished writing it again"
    nothing = later.last_index == machine.applied_index
    return later, database, "MongoDB has nothing from after the backup" if nothing else None


def _completions(ledger: Ledger) -> set[tuple[str, int | None]]:
    """Return each payout's name, and when it was completed."""
    return {(name, each.complete_at) for name, each in ledger.payout_records.items()}


def _payouts(
    ledger: Ledger, claims: Sequence[Claim], in_backup: set[tuple[str, int | None]]
) -> tuple[RecoveredPayout, ...]:
    """Return the payouts that have advanced since the backup. A payout of money may have no claims."""
    sums: dict[str, list[int]] = {name: [] for name, _ in _completions(ledger) - in_backup}
    for each in claims:
        if isinstance(each, PayoutClaim):
            sums.setdefault(each.payout, []).append(each.amount)
    return tuple(_recovered(ledger, name, points) for name, points in sorted(sums.items()))


def _recovered(ledger: Ledger, name: str, points: Sequence[int]) -> RecoveredPayout:
    payout, record = ledger.payouts[name], ledger.payout_records.get(name)
    of_period = record.of_period if record else None
    totals = of_period.totals if of_period else None
    return RecoveredPayout(
        payout=name,
        followers=sum(each > 0 for each in points),
        points=sum(points),
        complete=totals is not None if of_period else payout.done == payout.total,
        amount=totals.total if totals else "",
        currency=totals.currency if totals else "",
        undone=record is not None and record.undone_at is not None,
    )
