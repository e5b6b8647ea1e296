"""`super-node payout NAME`: claims every follower's balance, and prints the list to pay. For a period, see
period_payout.py.

The ledger records a payout's progress, so the command is idempotent. It can be repeated, interrupted or run
twice at once: every point is claimed once, and the list is the same. Each run reports whether the list is
new, because a list that is not new may already have been paid.
"""

from __future__ import annotations

import argparse
import secrets
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

from super_node.cli.options import (
    Between,
    add_config,
    add_csv,
    add_json,
    add_no_members,
    add_xlsx,
    command_line,
)
from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.cli.payouts.names import warn_of_similar_names
from super_node.cli.payouts.settlement import Bar
from super_node.cli.payouts.spreadsheet import SpreadsheetError, check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.documents import to_date
from super_node.database.report import to_csv
from super_node.operations.payouts import payment_files, period_payout
from super_node.operations.payouts.periods import period_name
from super_node.operations.payouts.runs import (
    RETRY_S,
    Claim,
    all_claims,
    claim_batches,
    standing,
    warn_if_empty,
    with_advice,
)
from super_node.pay.reading import Payout, Progress, as_payout, list_payouts, quiet
from super_node.remote.cluster import ClusterClient, ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import counted, utc_minute

_HEAD = ("follower", "points")
_WITHOUT_PERIOD = (
    "config.yaml has a pay plan, but without --period a payout takes whole balances. With `basis: time`, a "
    "period's payout pays for the same time again"
)


class PayoutResult(NamedTuple):
    """The outcome of one run of the command."""

    state: str  # for programs: new, continued, complete, paid, undone, dry run
    since_ms: int | None
    note: str  # the same for people
    claims: Sequence[Claim] = ()
    before: int = 0  # so many of the claims, the first ones, were made before this run
    to_pay: bool = False
    repeated: bool = False  # another run may have printed this list: somebody could act on it twice


def pay_out(
    cluster: ClusterClient, name: str, progress: Progress = quiet, least: int = 1, *, members: bool = True
) -> PayoutResult:
    """Claims what the payout has not claimed yet, and tells the whole list. members: with the cluster's
    own nodes. Raises ClusterError."""
    own = secrets.token_hex(8)
    first = as_payout(cluster.ask("REWARD", "START", name, str(least), _who(members), own))
    claims: list[Claim] = []
    before = 0
    for begin, some in claim_batches(cluster, "PAYOUT", name, progress=progress):
        claims += some
        if begin < first.done:
            before = len(claims)
    if first.followers is not None:  # a restored payout may go on in the middle of a piece
        before = first.followers
    state, since_ms, note = standing(first)
    if state == "continued" and first.run == own:
        state, note = "new", f"new, claimed {utc_minute(since_ms)}"
    elif state == "continued":
        note += (
            f": {_sum(claims[:before])} claimed before this run, {_sum(claims[before:])} since then. "
            "If the other run prints this list too, pay it once"
        )
    if (first.least, bool(first.members)) != (least, members):
        nodes = "with" if first.members else "without"
        note += f". As the first run wanted it: --min {first.least}, {nodes} the cluster's own nodes"
    recorded = first.applied_index is not None
    return PayoutResult(
        state, since_ms, note, claims, before, to_pay=recorded and state != "paid", repeated=state != "new"
    )


def preview(
    cluster: ClusterClient, name: str, progress: Progress, least: int = 1, *, members: bool = True
) -> PayoutResult:
    """What pay_out would claim now; changes nothing. Raises ClusterError."""
    claims = all_claims(cluster, "DUE", name, str(least), _who(members), progress=progress)
    note = "dry run, nothing claimed"
    earlier = list_payouts(cluster, name)
    for known in earlier:
        note += f"; this payout is there already, {standing(known)[2]}"
    return PayoutResult("dry run", None, note, claims, repeated=bool(earlier))


def undo(cluster: ClusterClient, name: str, progress: Progress) -> PayoutResult:
    """Gives every follower back what the payout has claimed, once. Raises ClusterError."""
    done_before = any(each.state == "undone" for each in list_payouts(cluster, name))
    claims = all_claims(cluster, "UNDO", name, progress=progress)
    since_ms = list_payouts(cluster, name)[0].undone_at
    note = f"undone, {_sum(claims)} given back"
    if done_before:
        note = f"undone since {utc_minute(since_ms)}, nothing given back now"
    return PayoutResult("undone", since_ms, note, claims, repeated=done_before)


def note_paid(cluster: ClusterClient, name: str, progress: Progress) -> PayoutResult:
    """Notes that the money is sent. Raises ClusterError."""
    cluster.ask("REWARD", "PAID", name)
    since_ms = list_payouts(cluster, name)[0].paid_at
    claims = all_claims(cluster, "DUE", name, progress=progress)
    return PayoutResult(
        "paid", since_ms, f"paid since {utc_minute(since_ms)}, cannot be undone any more", claims
    )


def _who(members: bool) -> str:
    return "all" if members else "outside"


def _sum(claims: Sequence[Claim]) -> str:
    return f"{sum(points for _, points in claims):,} points of {counted(len(claims), 'follower')}"


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node payout`."""
    parser.description = (
        "With --period, pay a closed period: compute each owner's amount under the pay plan, claim the "
        "period's points, and write payment files and statements. Without it, claim every follower's "
        "balance, and print the points. The command is idempotent: with the same NAME it resumes an "
        "interrupted payout or prints the same list again, and never claims points twice."
    )
    add_config(parser)
    add_json(parser)
    add_csv(parser)
    add_xlsx(parser)
    add_no_members(parser)
    parser.add_argument("name", metavar="NAME", help="name of the payout, such as 2026-11")
    parser.add_argument(
        "--min",
        type=Between(1, 10**15),
        default=1,
        metavar="N",
        help="skip followers with fewer than N points, which keep them for the next payout; the first run of "
        "a payout fixes N (default: 1)",
    )
    period_payout.add_options(parser)
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--dry-run", action="store_true", help="print the list without claiming any points")
    instead.add_argument(
        "--undo", action="store_true", help="return the claimed points, unless the payout is marked as paid"
    )
    instead.add_argument(
        "--paid", action="store_true", help="mark the payout as paid; it can then no longer be undone"
    )


def run(options: argparse.Namespace) -> int:
    """Print the list to pay. Return 0, 1 if it is not complete, or 2 for options that contradict each other.
    Raises ConfigError."""
    settings, name = client_settings(options.config), options.name
    try:
        _check_options(options)
        warn_if_empty(options.config, settings)
        with connect(settings, RETRY_S) as cluster:
            known = next(iter(list_payouts(cluster, name)), None)
            if options.undo or options.paid:
                _check_period(options, known)
            else:
                warn_of_similar_names(cluster, name)
            if options.undo or not ((known and known.period) or (options.period and not options.paid)):
                if settings.payouts.currency and not (known or options.undo or options.paid):
                    print(f"warning: {_WITHOUT_PERIOD}", file=sys.stderr)
                _pay_points(cluster, options)
            elif options.min != 1:
                raise _UsageError("--min counts points: for a period, set payouts.minimum in config.yaml")
            else:
                period_payout.run(cluster, settings, options, known)
    except _UsageError as error:
        failed("payout", error)
        return 2
    except ClusterError as error:
        return failed("payout", with_advice(error))
    except (SpreadsheetError, *period_payout.ERRORS) as error:
        return failed("payout", error)
    return 0


class _UsageError(Exception):
    """The options contradict each other."""


def _check_options(options: argparse.Namespace) -> None:
    if (options.undo or options.paid) and (options.min != 1 or options.no_members):
        raise _UsageError("--undo and --paid are for the whole payout: leave out --min and --no-members")
    if (options.undo or options.paid) and (given := period_payout.given_options(options)):
        raise _UsageError(f"--undo and --paid only change the payout's state: leave out {given[0]}")
    if options.dry_run and payment_files.targets(options):
        raise _UsageError(
            "a dry run writes no payment file, because a bank would pay it: leave out --dry-run"
        )
    if options.period is not None and not options.period.strip():
        raise _UsageError("--period is empty: give a period such as 2026-12")


def _check_period(options: argparse.Namespace, known: Payout | None) -> None:
    if known and options.period and period_name(options.period) != known.period:
        raise ClusterError(f"payout '{known.name}' does not pay that period: see `payouts`")


def _pay_points(cluster: ClusterClient, options: argparse.Namespace) -> None:
    name = options.name
    if given := period_payout.given_options(options):
        raise _UsageError(f"{given[0]} is for money: add --period, such as --period 2026-12")
    of = "dry run of payout" if options.dry_run else "undone payout" if options.undo else "payout"
    if options.xlsx is not None:
        check_target(options.xlsx, f"{of} {name}")
    with progress_bar() as (stage, advance):
        stage(f"payout {name}", None)
        progress = Bar(stage, advance).of(f"payout {name}")
        if options.paid:
            result = note_paid(cluster, name, progress)
        elif options.undo:
            result = undo(cluster, name, progress)
        else:
            work = preview if options.dry_run else pay_out
            result = work(cluster, name, progress, options.min, members=not options.no_members)
    if result.repeated or sys.stderr.isatty():
        print(f"payout {name}: {result.note}", file=sys.stderr)
    if options.json:
        print_json(_for_programs(name, result))
    elif options.csv:
        print_csv(to_csv(_HEAD, result.claims))
    else:
        _print_list(name, result, command_line(options.config, "payout", name))
    if options.xlsx is not None:
        notes = ((of, name), ("state", result.note))
        write_xlsx(options.xlsx, f"{of} {name}", _HEAD, result.claims, notes)


def _for_programs(name: str, result: PayoutResult) -> dict[str, Any]:
    return {
        "payout": name,
        "claims": [{"follower": who, "points": n} for who, n in result.claims],
        "state": result.state,
        "since": to_date(result.since_ms),
        "note": result.note,
        "claimed_before": result.before,
    }


def _print_list(name: str, result: PayoutResult, command: str) -> None:
    """The list for people. Where this run has claimed a part of it, a column tells which."""
    head: tuple[str, ...] = _HEAD
    rows: Sequence[tuple[str | int, ...]] = result.claims
    if result.state == "continued":
        head = (*head, "claimed")
        rows = [(*row, "before" if n < result.before else "since then") for n, row in enumerate(rows)]
    sums = (counted(len(rows), "follower"), sum(points for _, points in result.claims), "")[: len(head)]
    print_table(head, [*rows, sums], right=("points",), title=f"payout {name}")
    print(result.note)
    if result.to_pay:
        print(f"once the money is sent: {command} --paid")
        print(f"to give the points back: {command} --undo")
