"""Applies to a backup's ledger what MongoDB recorded after the backup.

The database has all sums, claims, adjustments, payouts and terms, but not all that a ledger keeps. What it
lacks stays as the backup has it, or is found out: a claim tells the balance after it, so what a follower's
sums lack up to there was earned before it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from copy import copy
from itertools import groupby, pairwise
from typing import NamedTuple

import msgspec

from super_node.ledger import settings, sites
from super_node.ledger.enrollment import erasure, requests
from super_node.ledger.enrollment.audit import ERASE, AuditEntry
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    LEFT,
    MEMBER,
    Follower,
    FollowerRow,
    PastOutcome,
)
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Terms, Window
from super_node.ledger.field_types import DAY_MS, day_of
from super_node.ledger.measurement import pushes
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.excuse_commands import new_excuse
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import KEPT_CLOSED, ClosedInterval
from super_node.ledger.measurement.push_commands import repeat_url_change
from super_node.ledger.measurement.uptime import UNKNOWN, Measured, Outage, Timesheet, overlap_ms
from super_node.ledger.money import doubts
from super_node.ledger.money.journal import MISSING_ENTRIES, Transaction
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.period_payouts import has_pages
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange, read_plan
from super_node.ledger.money.tally import Cut, FiguresRow, Tally
from super_node.ledger.outbox import BanRow, DayRow, OutageRow
from super_node.ledger.points.claims import (
    Adjustment,
    Claim,
    OfPeriod,
    PaidClaim,
    Payout,
    PayoutClaim,
    PayoutRecord,
    key,
)
from super_node.ledger.restore.later_books import take_books
from super_node.ledger.restore.later_corrections import take_corrections
from super_node.ledger.state import Context, InvariantError, Ledger
from super_node.runtime.rules import Rules


class Later(NamedTuple):
    """What a database has that came after entry `since`, the backup's last."""

    since: int
    projected_index: int  # the database has everything up to this entry, and some of what came next
    last_index: int  # of all that it has
    last_interval: int  # likewise
    followers: Sequence[FollowerRow]
    days: Mapping[str, DayRow]  # each follower's newest
    bans: Mapping[str, BanRow]  # likewise
    outcomes: Mapping[str, Sequence[tuple[int, PastOutcome]]]  # each follower's last ones and their entries
    claims: Sequence[Claim]
    adjustments: Sequence[Adjustment]
    payouts: Sequence[PayoutRecord]
    closed: Sequence[ClosedInterval]  # the last ones, in order
    cluster_id: str = ""  # of the cluster that wrote it; "": not known
    terms: Sequence[Terms] = ()
    timesheets: Mapping[str, Timesheet] = {}  # of these followers, since Rules.UPTIME; without past outages
    departed: frozenset[str] = frozenset()  # those of them that sent LEAVE during their ban
    paid_claims: Sequence[PaidClaim] = ()
    outages: Sequence[OutageRow] = ()
    owners: Sequence[Owner] = ()
    windows: Sequence[Window] = ()
    excuses: Sequence[ExcuseRow] = ()
    audit: Sequence[AuditEntry] = ()  # in order
    periods: Sequence[Period] = ()
    figures: Sequence[FiguresRow] = ()
    pay_pages: Sequence[PageRow] = ()
    plans: Sequence[PlanChange] = ()
    journal: Sequence[Transaction] = ()
    is_half_rewritten: bool = False  # it was restored to an older state, and the leader was writing it again


class _Change(NamedTuple):
    """What an entry did to a balance."""

    applied_index: int
    at_ms: int
    claimed: int
    adjusted: int
    balance: int  # after it


def apply_history(ledger: Ledger, later: Later, context: Context) -> None:
    """context: an entry after all that the database has. Raises InvariantError if the rows contradict
    themselves: the ledger is then of no use."""
    ledger.outbox.trim(later.projected_index)
    erased = _erasures(later)
    for owner in filter(ledger.owners.__contains__, erased):
        erasure.erase_history(ledger, owner)
    in_backup = {each.id: ledger.timesheet_of(each) for each in ledger.followers.in_order if each.daily}
    _take_intervals(ledger, later)
    _take_followers(ledger, later, context)
    _take_terms(ledger, later, context)
    _take_records(ledger, later)
    _take_timesheets(ledger, later, context)
    _take_pushes(ledger, later, context)
    _take_excuses(ledger, later)
    _take_periods(ledger, later, context)
    take_corrections(ledger, later.audit, later.excuses)
    _continue_daily_totals(ledger, later, in_backup)
    claims = sorted(later.claims, key=lambda each: each.applied_index)
    ledger.claims.update({key(each.node, each.id): each for each in claims if each.accepted})
    ledger.own_claims.paid.update({key(each.node, each.id): each for each in later.paid_claims})
    adjustments = sorted(later.adjustments, key=lambda each: each.applied_index)
    ledger.adjustments.update({key(each.node, each.id): each for each in adjustments})
    _take_payouts(ledger, later, context)
    take_books(ledger, later.plans, later.journal, context)
    _doubt_missing_entries(ledger, later, context)
    _take_notices(ledger, later, context)
    _put_in_order(ledger)
    for owner, index in erased.items():
        if owner in ledger.owners and ledger.owners[owner].applied_index <= index:  # not entered again since
            erasure.erase(ledger, context, owner)
    ledger.follow_database_setting(context)


def _erasures(later: Later) -> dict[str, int]:
    """Return the log index of each owner's erasure since the backup. Either record of it may be missing."""
    found = {each.id: each.erased_index for each in later.owners if each.erased_index > later.since}
    return found | {it.owner: it.applied_index for it in later.audit if it.action == ERASE and it.owner}


def _take_intervals(ledger: Ledger, later: Later) -> None:
    intervals = ledger.intervals
    interval, verdict = intervals.open, intervals.verdict
    if interval is not None and intervals.undealt:
        intervals.deal(ledger.followers, intervals.undealt)
    if interval is not None and verdict is not None and interval.number >= later.last_interval:
        # The backup came between two pieces. A follower that has changed since may have been judged
        # already, so its turn goes; the others still wait for their piece.
        for name in {each.id for each in later.followers}.union(_changes(later)):
            interval.turns.pop(name, None)
        if not interval.turns:
            intervals.keep_closed(verdict.closed)
            intervals.open = intervals.verdict = intervals.decided = None
    elif interval is not None and interval.number <= later.last_interval:
        intervals.open = intervals.verdict = intervals.decided = None
    intervals.last = max(intervals.last, later.last_interval)
    closed = intervals.closed | {each.number: each for each in later.closed}
    if intervals.open is not None:
        closed.pop(intervals.open.number, None)
    kept = sorted(number for number in closed if number > intervals.last - KEPT_CLOSED)
    intervals.closed = {number: closed[number] for number in kept}


def _take_followers(ledger: Ledger, later: Later, context: Context) -> None:
    """Later followers come in the order of joining, but first those that an unfinished payout has claimed
    for: it goes on behind the last of them."""
    followers, changes = ledger.followers, _changes(later)
    complete = {each.name for each in later.payouts if each.complete_at}
    claims = [each for each in later.claims if isinstance(each, PayoutClaim) and each.payout not in complete]
    claimed = {each.node for each in claims}
    in_order = sorted(later.followers, key=lambda each: (each.id not in claimed, each.joined_at, each.id))
    rows = {row.id: row for row in in_order}
    for name in dict.fromkeys((*rows, *changes)):
        row, some = rows.get(name), changes.get(name, [])
        follower = followers.by_id.get(name)
        if follower is None:
            follower = followers.add_later(name, row.joined_at if row else some[0].at_ms)
        past = follower.latest_outcomes()  # as many as it had turns, so before these change
        missed = follower.missed
        if row is not None:
            if name in later.timesheets:
                follower.departed = name in later.departed
            else:  # the document does not say; the backup's LEAVE counts for its ban alone
                follower.departed &= row.banned_until == follower.banned_until
            for field in FollowerRow.__struct_fields__:
                setattr(follower, field, getattr(row, field))
        if name in later.bans:
            follower.banned_at = later.bans[name].begun_at
        _catch_up(follower, some, context)
        _take_turns(follower, later, past)
        if follower.missed > missed and name in ledger.trails:
            ledger.trails[name].last_miss = b""  # it is not the last one any more


def _take_terms(ledger: Ledger, later: Later, context: Context) -> None:
    """They count from the next interval on: one that stays open has begun before they were set.

    The database may have a follower's terms but not yet its row. If they have a check, nobody will JOIN for
    it."""
    with_row = {each.id for each in later.followers}
    for terms in sorted(later.terms, key=lambda each: (each.applied_index, each.node)):
        follower, before = ledger.followers.by_id.get(terms.node), ledger.terms.of(terms.node)
        if terms.check is not None:
            terms = msgspec.structs.replace(terms, check=terms.check.with_secrets_of(before.check))
        if follower is None:
            follower = ledger.followers.add_later(terms.node, context.at_ms)
            follower.applied_index = context.index
        # Since Rules.OWNERS a check can change without admitting the follower, so its row decides if it can.
        is_row_current = follower.id in later.timesheets or bool(follower.timesheet)
        is_row_current &= terms.applied_index <= later.projected_index
        if terms.check is not None and terms.check != before.check and not is_row_current:
            follower.departed = False
            if follower.state == LEFT and follower.id not in with_row:
                follower.state, follower.applied_index = ACTIVE, context.index
        ledger.terms.put(terms)


def _take_records(ledger: Ledger, later: Later) -> None:
    ledger.owners.update(
        {each.id: each for each in sorted(later.owners, key=lambda each: each.applied_index)}
    )
    for window in later.windows:
        ledger.terms.put_window(window)
    for entry in later.audit:
        ledger.add_audit_entry(entry)
        if entry.action == settings.AUDITED:
            ledger.settings.recover(entry)
        if entry.action == sites.AUDITED:
            sites.recover(ledger, entry)
        if entry.action == requests.AUDITED and entry.owner in ledger.owners:
            ledger.requests.recover(entry)
        name = entry.follower or ""
        if entry.action == "correction" and (not name or name in ledger.followers.by_id):
            # The id stays taken. A retry begins again, and finds only what is not excused yet.
            new = msgspec.json.decode(entry.new)
            span, group = (new["from"], new["until"]), new["group"] or ""
            ledger.excuses[new["id"]] = new_excuse(ledger, span, b"%d %d" % span, new["reason"], name, group)


def _take_pushes(ledger: Ledger, later: Later, context: Context) -> None:
    """The database may have a transfer or a retirement, but not yet its entries in the audit trail."""
    for entry in later.audit:
        if entry.action == pushes.AUDITED and entry.follower and entry.follower in ledger.followers.by_id:
            ledger.pushes.recover(entry.follower, entry.new)
        if context.rules >= Rules.FORMER_DOMAINS:
            repeat_url_change(ledger, entry)
    for name, job in list(ledger.pushes.jobs.items()):
        if ledger.timesheet_of(ledger.known(name)).retired:
            ledger.pushes.put(name, None)
        elif any(each.until > (job.issued_at or 0) for each in ledger.terms.of(name).former_owners):
            ledger.pushes.put(name, pushes.Job(job.every_s, job.grace_s))


def _take_excuses(ledger: Ledger, later: Later) -> None:
    """The database has the outages as they were measured. A follower's row that is older than an excuse
    also has the uncorrected totals."""
    row_indexes = {each.id: each.applied_index for each in later.followers}
    for row in sorted(later.excuses, key=lambda each: each.applied_index):
        follower = ledger.followers.by_id.get(row.node)
        if row.spans and (excuse := ledger.excuses.get(row.id)):
            excuse.followers += 1
            excuse.excused_ms += overlap_ms(row.spans, row.at)
        if follower is None or not follower.timesheet:
            continue
        timesheet = ledger.timesheet_of(follower)
        is_newer = row.applied_index > row_indexes.get(row.node, 0)
        for begin, end in row.spans:
            timesheet.excuse(begin, end, totals=is_newer)
        if row.withdrawn:
            timesheet.reinstate([each for each in row.outages if each[1] <= timesheet.until], totals=is_newer)
        follower.timesheet = timesheet.encode()


def _continue_daily_totals(ledger: Ledger, later: Later, in_backup: Mapping[str, Timesheet]) -> None:
    """Leave recovered time out of the daily totals if it passes a midnight. The pages read those days from
    the database."""
    excused: dict[str, list[ExcuseRow]] = {}
    for row in sorted(later.excuses, key=lambda each: each.applied_index):
        excused.setdefault(row.node, []).append(row)
    for name, old in in_backup.items():
        follower = ledger.known(name)
        daily = DailyTotals.decode(follower.daily)
        timesheet = ledger.timesheet_of(follower)
        last_day = day_of(max(follower.updated_at, timesheet.until))
        passes_midnight = last_day > daily.open_day
        daily.close_day(old, ledger.response_points(follower), last_day)
        for row in excused.get(name, ()):
            daily.excuse(row.changed, row.sign)
        if passes_midnight:
            daily.complete_from = max(timesheet.until, last_day)
            daily.before = timesheet.times
        follower.daily = daily.encode()


def _take_timesheets(ledger: Ledger, later: Later, context: Context) -> None:
    """A follower's row may be older than its last outcomes and outages. The time after the row is then
    unmeasured, and these outages are not kept."""
    outages: dict[str, list[OutageRow]] = {}
    for row in sorted(later.outages, key=lambda each: each.begins_at):
        outages.setdefault(row.node, []).append(row)
    for follower in ledger.followers.in_order:
        if not follower.timesheet and follower.id not in later.timesheets:
            continue
        before = ledger.timesheet_of(follower)
        timesheet = msgspec.structs.replace(later.timesheets.get(follower.id, before), outages=before.outages)
        since = ledger.corrections.enrolled_since(follower.id, before)
        was_retired = since < ledger.corrections.enrolled_since(follower.id, timesheet)
        if was_retired and context.rules >= Rules.DRAFT_PERIODS:
            ledger.corrections.first_enrolled[follower.id] = since
        kept_until = before.since if follower.timesheet else 0
        for row in outages.get(follower.id, ()):
            if kept_until <= row.begins_at and row.until <= timesheet.since:
                ledger.keep_outage(follower, timesheet, Outage(row.begins_at, row.until, row.reason))
                kept_until = row.until  # a rewritten database also has what an excuse left of an outage
        timesheet.removed &= follower.state == LEFT or follower.departed
        if timesheet.retired and follower.state != LEFT:  # FOLLOWER CHECK has enrolled it again
            timesheet.retired, timesheet.until, timesheet.lasted_ms = False, context.at_ms, 0
        follower.timesheet = timesheet.encode()


def _take_periods(ledger: Ledger, later: Later, context: Context) -> None:
    """Take over the periods and each follower's figures. Then count the time that a follower's row lacks."""
    periods = ledger.periods
    for period in sorted(later.periods, key=lambda each: each.number):
        if period.number <= len(periods.in_order):
            periods.put(period)
            periods.swept = 0
    for before, period in pairwise(periods.in_order):
        if period.begins_at != before.until:  # the rest is of an older plan, and the leader plans it again
            del periods.in_order[period.number :]
            break
    periods.restored()
    ledger.pay_pages.update({key(str(each.page), each.payout): each for each in later.pay_pages})
    by_name = {each.name: each for each in periods.in_order}
    rows: dict[str, list[FiguresRow]] = {}
    for row in later.figures:
        if row.figures.period in by_name:
            rows.setdefault(row.node, []).append(row)
    excuses: dict[str, list[ExcuseRow]] = {}
    for excuse in sorted(later.excuses, key=lambda each: each.applied_index):
        excuses.setdefault(excuse.node, []).append(excuse)
    closed_until = periods.ends[periods.closed - 1] if periods.closed else 0
    for follower in ledger.followers.in_order:
        if not follower.timesheet and follower.id not in rows:
            continue
        if periods.in_order and follower.kind != MEMBER:
            tally, indexes = Tally.of(follower, periods), {}
            for row in sorted(rows.get(follower.id, ()), key=_cut_order):
                tally.cut, indexes[row.figures.period] = row.cut, row.applied_index
                tally.keep(by_name[row.figures.period], row.figures)
            for excuse in excuses.get(follower.id, ()):
                _excuse_again(ledger, tally, excuse, indexes, context)
            _align(ledger, follower, tally, context)
        last_end = periods.last_boundary(follower.updated_at) if periods.number_at(follower.updated_at) else 0
        until = max(follower.judged_at, closed_until, last_end)
        if until > ledger.timesheet_of(follower).until:
            ledger.count_until(follower, context, until, Measured(UNKNOWN))


def _excuse_again(
    ledger: Ledger, tally: Tally, row: ExcuseRow, indexes: Mapping[str, int], context: Context
) -> None:
    """Apply an excuse to the figures that are older. indexes: of the database's figures, by period."""
    periods = ledger.periods
    older = [
        each for each in periods.overlapping(row.changed) if indexes.get(each.name, 0) < row.applied_index
    ]
    cut = copy(tally.cut)
    changed = tally.excuse(row.changed, older, ledger.terms.of(row.node), context.rules, row.sign)
    if max(indexes.values(), default=0) >= row.applied_index:
        tally.cut = cut
    for period in periods.overlapping(row.changed):
        is_changed = period in changed or indexes.get(period.name) == row.applied_index
        if is_changed and period.closed_at is not None and period.applied_index < row.applied_index:
            ledger.put_period(period, context, corrected_at=row.at)


def _cut_order(row: FiguresRow) -> tuple[int, ...]:
    return row.applied_index, row.cut.at, row.cut.maintenance_ms


def _align(ledger: Ledger, follower: Follower, tally: Tally, context: Context) -> None:
    """Make a follower's row and its latest cut agree, so that no time counts for two periods.

    If the row is older than the cut, it takes the cut's totals. If a full outbox has dropped a cut, the time
    since the running period began is unmeasured."""
    timesheet, cut, periods = ledger.timesheet_of(follower), tally.cut, ledger.periods
    if cut.at > timesheet.until and not timesheet.retired:
        timesheet.extend(cut.at, UNKNOWN)
        timesheet.up_ms, timesheet.down_ms, timesheet.maintenance_ms, timesheet.unmeasured_ms = cut.times
        follower.timesheet, follower.applied_index = timesheet.encode(), context.index
        if follower.updated_at < cut.at:
            gained = cut.points - follower.balance - follower.claimed
            follower.earned += max(0, gained)
            follower.penalties += max(0, -gained)
            follower.balance += gained
            follower.updated_at = cut.at - 1
    elif periods.number_at(timesheet.until):
        running_ms = timesheet.until - periods.last_boundary(timesheet.until)
        if sum(timesheet.times) - sum(cut.times) > running_ms and not timesheet.retired:
            points = follower.balance + follower.claimed
            tally.cut = Cut(
                timesheet.until - running_ms,
                *timesheet.times,
                points,
                cut.gained + max(0, points - cut.points),
            )
            tally.cut.unmeasured_ms -= running_ms
    follower.tally = tally.encode(periods) if tally != Tally() else b""


def _take_turns(follower: Follower, later: Later, past: Sequence[PastOutcome]) -> None:
    """The days have the number of turns up to some entry, the outcomes what came next."""
    day, outcomes = later.days.get(follower.id), later.outcomes.get(follower.id, ())
    upto, midnight = later.since, None
    if day is not None:
        follower.answered, follower.missed, follower.excused = day.answered, day.missed, day.excused
        upto, midnight = day.applied_index, day.day + DAY_MS
    known = {each.interval: each for each in past}
    for index, each in outcomes:
        known[each.interval] = each
        if index > upto or (midnight is not None and each.closed_at >= midnight):
            follower.answered += each.outcome == "hit"
            follower.missed += each.outcome == "missed"
            follower.excused += each.outcome == "excused"
    if follower.earned and not follower.answered:
        # It has answered at least once. With 0 the ledger might forget the follower, and its balance too.
        follower.answered = 1
    follower.recall([known[number] for number in sorted(known)])


def _changes(later: Later) -> dict[str, list[_Change]]:
    """What is known to have changed each follower's balance, in order."""
    found: dict[str, list[_Change]] = {}
    for adjustment in later.adjustments:
        change = _Change(adjustment.applied_index, adjustment.at, 0, adjustment.amount, adjustment.balance)
        found.setdefault(adjustment.node, []).append(change)
    for claim in later.claims:
        amount = claim.amount if claim.accepted else 0
        change = _Change(claim.applied_index, claim.at, amount, 0, claim.balance)
        found.setdefault(claim.node, []).append(change)
    for name, outcomes in later.outcomes.items():
        made = [_Change(index, each.closed_at, 0, 0, each.balance) for index, each in outcomes]
        found.setdefault(name, []).extend(made)
    for some in found.values():
        some.sort(key=lambda each: each.applied_index)
    return found


def _catch_up(follower: Follower, changes: Sequence[_Change], context: Context) -> None:
    """The projection was cut short, or behind: the follower's row is older than some of its changes."""
    newer = [each for each in changes if each.applied_index > follower.applied_index]
    if not newer:
        return
    for _, group in groupby(newer, key=lambda each: each.applied_index):
        some = list(group)
        claimed, adjusted = sum(each.claimed for each in some), sum(each.adjusted for each in some)
        begun = [each.balance + each.claimed - each.adjusted for each in some]
        # An entry's changes come in any order: the last one is that after which no other began.
        balance = next((each.balance for each in some if each.balance not in begun), some[-1].balance)
        earned = balance + claimed - adjusted - follower.balance
        follower.earned += max(0, earned)
        follower.penalties += max(0, -earned)
        follower.claimed += claimed
        follower.adjusted += adjusted
        follower.balance = balance
    follower.updated_at = max(follower.updated_at, newer[-1].at_ms)
    follower.applied_index = context.index


def _take_payouts(ledger: Ledger, later: Later, context: Context) -> None:
    """The claims tell how far each payout got. One that goes on skips the followers that it has claimed for;
    an undo skips those that have got their points back."""
    records = {each.name: each for each in later.payouts}
    claims: dict[str, list[PayoutClaim]] = {}
    for claim in ledger.claims.in_order:
        if isinstance(claim, PayoutClaim):
            claims.setdefault(claim.payout, []).append(claim)
    for claim in later.claims:
        if isinstance(claim, PayoutClaim) and claim.payout not in records:
            known = ledger.payout_records.get(claim.payout)
            records[claim.payout] = known or _record(ledger, later, claim.payout, claims[claim.payout])
    by_id, everybody = ledger.followers.by_id, len(ledger.followers.in_order)
    for record in sorted(records.values(), key=lambda each: each.begun_at):
        made = [each for each in claims.get(record.name, ()) if each.amount > 0]
        given_back = len(made) < len(claims.get(record.name, ()))
        full = msgspec.structs.replace(
            record,
            followers=len(made),
            points=sum(each.amount for each in made),
            undone=everybody if record.undone_at else 0 if given_back else None,
        )
        if (result := record.of_period) and not has_pages(ledger, record.name, result.sha256, result.pages):
            raise InvariantError(f"payout {record.name} lacks documents in the collection payments")
        if full.followers < record.followers:  # a rewrite of the database begins with the records
            raise InvariantError(f"payout {record.name} lacks documents in the collection claims")
        if full.followers > record.followers:  # its last claims are there, but not yet its record
            full = msgspec.structs.replace(full, applied_index=context.index)
            ledger.for_mongodb(full)
        ledger.payout_records[record.name] = full
        total = 0 if result and not result.period else everybody  # a payout of what is owed claims nothing
        payout = ledger.payouts.setdefault(record.name, Payout(total, record.least))
        upto = [by_id[each.node].ordinal + 1 for each in made if each.node in by_id]
        payout.done = max((payout.done, *(each for each in upto if each <= payout.total)))
        # A follower that had taken a forgotten one's ordinal now has a new one, beyond the payout's total.
        payout.total = max((payout.total, *upto))
        if record.complete_at:
            payout.done = payout.total


def audited_payouts(later: Later) -> dict[str, OfPeriod]:
    """Return how each payout of a period began, by its name, as the audit trail has it."""
    audited = (msgspec.json.decode(each.new) for each in later.audit if each.action == "payout")
    return {
        each["name"]: OfPeriod(each["period"], each["plan"], rules=each.get("rules", 0))
        for each in audited
        if "plan" in each
    }


def _record(ledger: Ledger, later: Later, name: str, claims: Sequence[PayoutClaim]) -> PayoutRecord:
    """Rebuild a payout's missing record from its claims. The audit trail has its period and plan."""
    return PayoutRecord(
        of_period=audited_payouts(later).get(name),
        name=name,
        run="",
        begun_at=min(each.at for each in claims),
        members=any(ledger.followers.by_id[each.node].kind == MEMBER for each in claims),
        least=1,
        applied_index=0,
    )


def _doubt_missing_entries(ledger: Ledger, later: Later, context: Context) -> None:
    """Record the owners for whom the database's other documents are ahead of its journal."""
    books = ledger.books
    owners = set(ledger.owners) if later.is_half_rewritten else set()
    behind_gap = [each for each in later.journal if books.journal[each.serial - 1 : each.serial] != [each]]
    rebuilt = [each for each in books.journal if each.applied_index == context.index and each.payout]
    for transaction in behind_gap + [each for each in rebuilt if not books.payouts[each.payout].is_imported]:
        owners.update(entry.owner for entry in transaction.entries())
    for entry in later.audit:
        is_by_hand = entry.action in ("money.adjust", "money.move")
        if is_by_hand and entry.owner and msgspec.json.decode(entry.new)["id"] not in books.by_key:
            owners.add(entry.owner)
    plans = filter(None, (read_plan(each.plan) for each in ledger.plans.changes))
    if units := [*((each.currency, each.decimals) for each in plans), *books.decimals.items()]:
        currency, decimals = units[-1]
        doubts.record(ledger, context, MISSING_ENTRIES, owners, currency=currency, decimals=decimals)


def _take_notices(ledger: Ledger, later: Later, context: Context) -> None:
    """The old cluster went on, and so did `notify`: it has told what waited in the backup, and the end of
    each ban that ran out meanwhile."""
    if context.rules < Rules.NOTICES or later.last_index <= later.since:
        return
    everybody = ledger.followers.in_order
    times = [*(each.closed_at for each in later.closed), *(each.updated_at for each in everybody)]
    known_until = max(times, default=0)
    ends = ((each.banned_until or 0, each.id) for each in everybody)
    ledger.notices.ban_ends = sorted(each for each in ends if each[0] > known_until)
    ledger.notices.count_as_sent()


def _put_in_order(ledger: Ledger) -> None:
    """Makes what follows from the followers as they are now. Raises InvariantError."""
    followers, intervals = ledger.followers, ledger.intervals
    followers.counts = {
        state: sum(each.state == state for each in followers.in_order) for state in (ACTIVE, BANNED, LEFT)
    }
    followers.members = [each.id for each in followers.in_order if each.kind == MEMBER and each.state != LEFT]
    idle = {each.ordinal for each in followers.in_order if each.state != ACTIVE and each.never_earned}
    before = [ordinal for ordinal in followers.idle if ordinal in idle]
    followers.idle = OrderedDict.fromkeys((*before, *sorted(idle)))
    turn_every = ledger.policy.turn_every if ledger.policy else 1
    for follower in followers.in_order:
        follower.next_turn = max(follower.next_turn, follower.judged_interval + turn_every)
    active = [each for each in followers.in_order if each.state == ACTIVE]
    intervals.coming = {}
    # Followers that were told of a coming turn keep it; after them the others get the emptiest intervals.
    for follower in sorted(active, key=lambda each: each.next_turn <= intervals.last):
        intervals.give_turns(follower, turn_every)
    ledger.outbox.touched = {}
    ledger.restored()
