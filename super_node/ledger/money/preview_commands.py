"""Shows what commands would do to the pay, by running them in a sandbox (ledger/sandbox.py)."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Annotated

from msgspec import Meta
from msgspec.structs import replace

from super_node.commands import READ, Arguments, Error, Reach, RefusedError, lookup
from super_node.ledger import arguments, timekeeping
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.windows import list_windows
from super_node.ledger.money.booking import heir_of
from super_node.ledger.money.correction_commands import pay_terms
from super_node.ledger.money.correction_replies import (
    MAX_PREVIEWED,
    MAX_PREVIEWED_SHARES,
    BalanceChange,
    PreviewedChange,
    PreviewedShares,
)
from super_node.ledger.money.period_commands import ReadablePeriod, readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.sandbox import Sandbox, is_undo
from super_node.ledger.state import Context, Ledger

_Command = Annotated[list[str], Meta(min_length=2, max_length=16)]
_Commands = Annotated[list[_Command], Meta(max_length=3 * MAX_PREVIEWED)]
_Followers = Annotated[list[str], Meta(max_length=MAX_PREVIEWED)]
_Periods = Annotated[list[str], Meta(max_length=MAX_PREVIEWED_SHARES)]
_Corrections = Annotated[list[_Command], Meta(max_length=MAX_PREVIEWED)]

_read = partial(handler, kind=READ, as_json=True, slow=True, nested=False)


def _may_undo_latest(command: Arguments, context: Context) -> bool:
    """The undo of a first owner begins before the change, and so does not show when that was."""
    if not is_undo(command):
        return False
    return command[7:8] == [b"%d" % context.at_ms] or command[-2:] == [b"OWNER", b""]


class _Comparison:
    """Some followers without and with some commands. The constructor raises RefusedError."""

    def __init__(
        self, ledger: Ledger, context: Context, names: Sequence[str], commands: Sequence[Arguments]
    ) -> None:
        # A read has the time of the latest entry, which may be the very change that is to be undone.
        if any(_may_undo_latest(command, context) for command in commands):
            context = replace(context, at_ms=context.at_ms + 1)

        self._rules = context.rules
        self.after = Sandbox(ledger, names)
        for command in commands:
            self.after.run(context, command)

        self._before = ledger
        old_followers = [ledger.followers.by_id.get(name) for name in names]
        if caught_up := self._caught_up(ledger, context, names):
            self._before = caught_up.ledger
            old_followers = [caught_up.follower(name) for name in names]
        self._followers = list(zip(old_followers, map(self.after.follower, names), strict=True))

    def _caught_up(self, ledger: Ledger, context: Context, names: Sequence[str]) -> Sandbox | None:
        """A command may count the time since a follower's last turn, which is no effect of that command.

        Return a sandbox in which only that has happened, or None if no command has counted any time."""
        sandbox = None
        for changed in self.after.ledger.followers.in_order:
            real = ledger.followers.by_id.get(changed.id)
            until = ledger.timesheet_of(changed).until
            if real and until > ledger.timesheet_of(real).until:
                sandbox = sandbox or Sandbox(ledger, names)
                follower = sandbox.ledger.known(real.id)
                timekeeping.pass_boundaries(sandbox.ledger, context, follower)
                counting.note_gap(sandbox.ledger, context)
                timekeeping.count_until(sandbox.ledger, context, follower, until)
        return sandbox

    def shares(self, period: Period, *, only_changed: bool) -> PreviewedShares:
        """Return the followers' shares before and after."""
        before = PeriodReader(self._before, period, self._rules)
        after = PeriodReader(self.after.ledger, period, self._rules)
        shares = PreviewedShares([], [])
        for old, new in self._followers:
            old_inputs = before.inputs(old) if old else None
            new_inputs = after.inputs(new) if new else None
            if only_changed and old_inputs == new_inputs:
                continue

            old_shares = before.shares(old, old_inputs.measured, full=True) if old and old_inputs else []
            new_shares = after.shares(new, new_inputs.measured, full=True) if new and new_inputs else []
            if old_shares != new_shares or not only_changed:
                shares.before.extend(old_shares)
                shares.after.extend(new_shares)
        return shares


@_read(
    "PERIOD PREVIEW periods followers commands",
    group="rewards",
    reach=Reach.EVERYTHING,
    granted_with="period|shares",
    help="Returns how commands would change some followers' shares, terms and balances, as JSON",
)
def preview_change(
    ledger: Ledger,
    context: Context,
    period_names: Annotated[_Periods, arguments.json_named("periods", _Periods)],
    followers: Annotated[_Followers, arguments.json_named("followers", _Followers)],
    commands: Annotated[_Commands, arguments.json_named("commands", _Commands)],
) -> PreviewedChange:
    if context.actor.owner:
        raise RefusedError("NOPERM an owner's login cannot preview changes")
    if len(period_names) * len(followers) > MAX_PREVIEWED_SHARES:
        raise RefusedError(f"ERR periods × followers exceeds {MAX_PREVIEWED_SHARES}: name fewer followers")

    periods = [readable_period(ledger, context, name.encode()) for name in period_names]
    names = list(dict.fromkeys(followers))
    comparison = _Comparison(ledger, context, names, [_encoded(command) for command in commands])
    after = comparison.after.ledger
    change = PreviewedChange(
        at=context.at_ms,
        policy=ledger.policy_in_force(),
        periods={},
        terms={},
        heirs={},
        balances=[],
        windows=[] if names else list_windows(ledger, context),
    )

    for period in periods:
        shares = comparison.shares(period, only_changed=True)
        if shares.before or shares.after:
            change.periods[period.name] = shares

    for follower in after.followers.in_order:
        old = ledger.followers.by_id.get(follower.id)
        terms = pay_terms(after, follower)
        if old is None or terms != pay_terms(ledger, old):
            change.terms[follower.id] = terms
        old_heir = heir_of(ledger, follower.id, context.rules)
        new_heir = heir_of(after, follower.id, context.rules)
        if old is not None and old_heir != new_heir:
            change.heirs[follower.id] = (old_heir, new_heir)

    for transaction in after.books.journal[len(ledger.books.journal) :]:
        for entry in transaction.entries():
            change.balances.append(BalanceChange(entry.owner, transaction.currency, entry.signed_amount))
    return change


def _encoded(command: Sequence[str]) -> Arguments:
    return [text.encode() for text in command]


@_read(
    "FLEET PREVIEW period commands",
    group="fleet",
    admin=True,
    granted_with="period|page",
    help="Returns followers' shares before and after corrections, excuses or withdrawals, as JSON",
)
def preview_corrections(
    ledger: Ledger,
    context: Context,
    period: ReadablePeriod,
    commands: Annotated[_Corrections, arguments.json_named("commands", _Corrections)],
) -> PreviewedShares:
    """Each command is previewed by itself."""
    shares = PreviewedShares([], [])
    for command in map(_encoded, commands):
        name = _follower_in(command)
        if command[1].upper() == b"EXCUSE":  # its id is ignored, and may be taken
            command[2] = b"preview of entry %d" % context.index
        previewed = _Comparison(ledger, context, [name], [command]).shares(period, only_changed=False)
        shares.before.extend(previewed.before)
        shares.after.extend(previewed.after)
    return shares


def _follower_in(command: Arguments) -> str:
    description = lookup(command)
    name = b"" if isinstance(description, Error) else description.name
    if name in (b"FLEET CORRECT", b"FLEET WITHDRAW"):
        return arguments.follower_id(command[3])
    if name != b"FLEET EXCUSE":
        raise RefusedError("ERR FLEET PREVIEW takes FLEET CORRECT, FLEET EXCUSE and FLEET WITHDRAW")

    options = arguments.options(command[6:], ("follower", "group"))
    if "follower" not in options:
        raise RefusedError("ERR FLEET PREVIEW takes an excuse for one follower: add FOLLOWER name")
    return arguments.follower_id(options["follower"])
