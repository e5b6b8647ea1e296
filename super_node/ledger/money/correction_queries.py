"""Lists the corrections and excuses, and shows what one would do to a period's shares."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Annotated

import msgspec
from msgspec.structs import replace

from super_node.commands import READ, Error, RefusedError, Words, lookup
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money import correction_commands, excuse_commands
from super_node.ledger.money.correction_replies import CorrectionsPage, FollowerCorrection, PreviewedShares
from super_node.ledger.money.corrections import MAX_PREVIEWED, Correction, spans_of
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.money.tally import PeriodFigures
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_RECORDS_A_PAGE = 500
_Commands = Annotated[
    list[Annotated[list[str], msgspec.Meta(min_length=2, max_length=16)]],
    msgspec.Meta(max_length=MAX_PREVIEWED),
]

_read = partial(
    handler,
    kind=READ,
    as_json=True,
    group="fleet",
    admin=True,
    slow=True,
    nested=False,
    rules=Rules.DRAFT_PERIODS,
)


@_read(
    "FLEET CORRECTIONS cursor",
    granted_with="period|page",
    help="Returns the next followers' corrections and excuses that no payout includes yet, as JSON",
)
def list_corrections(
    ledger: Ledger,
    _context: Context,
    cursor: Annotated[int, arguments.integer_named("cursor", low=0, high=2**31)],
) -> CorrectionsPage:
    by_follower = ledger.corrections.by_follower
    paid_periods = correction_commands.PaidPeriods(ledger)
    rows = []
    examined = 0
    for name, records in islice(by_follower.items(), cursor, None):
        unpaid = [record for record in records if paid_periods.unpaid_from(record) < record.until]
        rows += [FollowerCorrection(follower=name, record=record) for record in unpaid]
        cursor += 1
        examined += len(records)
        if examined >= _RECORDS_A_PAGE:
            break
    return CorrectionsPage(cursor=cursor if cursor < len(by_follower) else None, corrections=rows)


@_read(
    "FLEET PREVIEW period commands",
    granted_with="period|page",
    help="Returns followers' shares before and after corrections, excuses or withdrawals, as JSON",
)
def preview(
    ledger: Ledger,
    context: Context,
    period: Annotated[Period, WithLedger(readable_period)],
    commands: Annotated[_Commands, arguments.json_named("commands", _Commands)],
) -> PreviewedShares:
    reader = PeriodReader(ledger, period)
    before: list[Share] = []
    after: list[Share] = []
    for texts in commands:
        command = [text.encode() for text in texts]
        description = lookup(command)
        if isinstance(description, Error) or description.name not in _OUTCOMES:
            raise RefusedError("ERR FLEET PREVIEW takes FLEET CORRECT, FLEET EXCUSE and FLEET WITHDRAW")

        follower, figures, records = _OUTCOMES[description.name](ledger, context, reader, command[2:])
        before += reader.shares(follower, reader.measured(follower), full=True)
        after += reader.shares(follower, figures, records, full=True)
    return PreviewedShares(before=before, after=after)


_Outcome = tuple[Follower, PeriodFigures, tuple[Correction, ...]]


def _corrected(ledger: Ledger, context: Context, reader: PeriodReader, raw_arguments: Words) -> _Outcome:
    raw_id, raw_name, raw_period, raw_reason, *raw_options = raw_arguments
    correction_id = arguments.claim_id(raw_id, "correction")
    reason = arguments.reason(raw_reason)
    follower = ledger.known(arguments.outside_id(raw_name))
    period = readable_period(ledger, context, raw_period)
    correction, _ = correction_commands.new_correction(
        ledger, context, correction_id, follower, period, reason, raw_options
    )

    figures = reader.measured(follower)
    records = ledger.corrections.of(follower.id)
    timesheet = ledger.timesheet_of(follower)
    if not timesheet.retired:  # the time since its latest turn is not counted yet
        correction = replace(correction, until=min(correction.until, timesheet.until))
    is_retry = correction_commands.is_recorded(ledger, follower, correction)
    if is_retry or not correction.corrects(reader.period):
        return follower, figures, records

    correction_commands.require_correctable(ledger, follower, correction)
    correction_commands.require_divisible(ledger, follower, correction, figures)
    figures = correction_commands.aligned(ledger, follower, correction, reader.period, figures)
    return follower, figures, (*records, correction)


def _excused(ledger: Ledger, context: Context, reader: PeriodReader, raw_arguments: Words) -> _Outcome:
    _raw_id, raw_begin, raw_end, raw_reason, *raw_options = raw_arguments
    begin = excuse_commands.parse_bound(ledger, context, raw_begin)
    end = excuse_commands.parse_bound(ledger, context, raw_end)
    reason = arguments.reason(raw_reason)
    options = arguments.options(raw_options, ("follower", "group"))
    excuse = excuse_commands.requested_excuse(
        ledger, context, begin, end, reason, options.get("follower"), options.get("group")
    )
    if not excuse.follower:
        raise RefusedError("ERR FLEET PREVIEW takes an excuse for one follower: add FOLLOWER name")

    follower = ledger.known(excuse.follower)
    figures = reader.measured(follower)
    outages = ledger.timesheet_of(follower).outages_within(excuse.begins_at, excuse.until)
    figures.excuse(spans_of(outages), reader.period, context.rules)
    return follower, figures, ledger.corrections.of(follower.id)


def _withdrawn(ledger: Ledger, context: Context, reader: PeriodReader, raw_arguments: Words) -> _Outcome:
    raw_id, raw_name, raw_reason = raw_arguments
    correction_id = arguments.claim_id(raw_id, "correction")
    reason = arguments.reason(raw_reason)
    follower = ledger.known(arguments.follower_id(raw_name))
    correction = correction_commands.known_correction(ledger, follower, correction_id)

    figures = reader.measured(follower)
    if correction.withdrawal:
        return follower, figures, ledger.corrections.of(follower.id)

    withdrawal = correction_commands.new_withdrawal(ledger, context, follower, correction, reason)
    outages = ledger.corrections.uncovered(follower.id, correction, withdrawal.begins_at)
    figures.excuse(spans_of(outages), reader.period, context.rules, sign=-1)
    return follower, figures, ledger.corrections.after_withdrawal(follower.id, correction, withdrawal)


_OUTCOMES = {b"FLEET CORRECT": _corrected, b"FLEET EXCUSE": _excused, b"FLEET WITHDRAW": _withdrawn}
