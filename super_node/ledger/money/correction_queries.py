"""Lists the corrections and excuses, and shows what one would do to a period's shares."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import Annotated

import msgspec
from msgspec.structs import replace

from super_node.commands import READ, Error, RefusedError, Reply, Words, command, lookup
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement import excuse_commands
from super_node.ledger.money import correction_commands
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.money.tally import Figures
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_PREVIEWED = 50  # commands
_RECORDS_A_PAGE = 500
_Commands = Annotated[
    list[Annotated[list[str], msgspec.Meta(min_length=2, max_length=16)]],
    msgspec.Meta(max_length=MAX_PREVIEWED),
]

_read = partial(
    command,
    kind=READ,
    on=Ledger,
    group="fleet",
    admin=True,
    slow=True,
    nested=False,
    rules=Rules.DRAFT_PERIODS,
)


@_read(
    "FLEET CORRECTIONS cursor",
    words=3,
    granted_with="period|page",
    help="Returns the next followers' corrections and excuses that no payout includes yet, as JSON",
)
def list_corrections(ledger: Ledger, _context: Context, words: Words) -> Reply:
    cursor = arguments.integer(words[2], "cursor", low=0, high=2**31)
    by_follower, payouts = ledger.corrections.by_follower, correction_commands.Payouts(ledger)
    rows, examined = [], 0
    for name, records in islice(by_follower.items(), cursor, None):
        cursor += 1
        examined += len(records)
        rows += [
            {"follower": name, "record": each} for each in records if payouts.unpaid_from(each) < each.until
        ]
        if examined >= _RECORDS_A_PAGE:
            break
    return msgspec.json.encode({"cursor": cursor if cursor < len(by_follower) else None, "corrections": rows})


@_read(
    "FLEET PREVIEW period commands",
    words=4,
    granted_with="period|page",
    help="Returns followers' shares before and after corrections, excuses or withdrawals, as JSON",
)
def preview(ledger: Ledger, context: Context, words: Words) -> Reply:
    reader = PeriodReader(ledger, readable_period(ledger, context, words[2]))
    before: list[Share] = []
    after: list[Share] = []
    for texts in arguments.json(words[3], _Commands, "commands"):
        inner = [each.encode() for each in texts]
        found = lookup(inner)
        if isinstance(found, Error) or found.name not in _OUTCOMES:
            raise RefusedError("ERR FLEET PREVIEW takes FLEET CORRECT, FLEET EXCUSE and FLEET WITHDRAW")
        follower, figures, records = _OUTCOMES[found.name](ledger, context, reader, inner)
        before += reader.shares(follower, reader.measured(follower), full=True)
        after += reader.shares(follower, figures, records, full=True)
    return msgspec.json.encode({"before": before, "after": after})


_Outcome = tuple[Follower, Figures, tuple[Correction, ...]]


def _corrected(ledger: Ledger, context: Context, reader: PeriodReader, words: Words) -> _Outcome:
    follower, correction, _ = correction_commands.parse_correction(ledger, context, words)
    figures, records = reader.measured(follower), ledger.corrections.of(follower.id)
    timesheet = ledger.timesheet_of(follower)
    if not timesheet.retired:  # the time since its latest turn is not counted yet
        correction = replace(correction, until=min(correction.until, timesheet.until))
    if correction_commands.is_recorded(ledger, follower, correction) or not correction.corrects(
        reader.period
    ):
        return follower, figures, records
    correction_commands.require_correctable(ledger, follower, correction)
    correction_commands.require_divisible(ledger, follower, correction, figures)
    figures = correction_commands.aligned(ledger, follower, correction, reader.period, figures)
    return follower, figures, (*records, correction)


def _excused(ledger: Ledger, context: Context, reader: PeriodReader, words: Words) -> _Outcome:
    excuse = excuse_commands.parse_excuse(ledger, context, words)
    if not excuse.follower:
        raise RefusedError("ERR FLEET PREVIEW takes an excuse for one follower: add FOLLOWER name")
    follower = ledger.known(excuse.follower)
    figures = reader.measured(follower)
    outages = ledger.timesheet_of(follower).outages_within(excuse.begins_at, excuse.until)
    figures.excuse(tuple(each[:2] for each in outages), reader.period, context.rules)
    return follower, figures, ledger.corrections.of(follower.id)


def _withdrawn(ledger: Ledger, context: Context, reader: PeriodReader, words: Words) -> _Outcome:
    follower, correction, withdrawal = correction_commands.parse_withdrawal(ledger, context, words)
    figures, records = reader.measured(follower), ledger.corrections.of(follower.id)
    if withdrawal:
        outages = ledger.corrections.uncovered(follower.id, correction, withdrawal.begins_at)
        figures.excuse(tuple(each[:2] for each in outages), reader.period, context.rules, sign=-1)
        records = tuple(replace(it, withdrawal=withdrawal) if it is correction else it for it in records)
    return follower, figures, records


_OUTCOMES = {b"FLEET CORRECT": _corrected, b"FLEET EXCUSE": _excused, b"FLEET WITHDRAW": _withdrawn}
