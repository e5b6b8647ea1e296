"""`super-node payouts`: lists all payouts with their next steps, and the own claims that wait for payment."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from super_node.cli.options import add_config, add_json, command_line
from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts.common import (
    RETRY_S,
    payment_as_json,
    warn_if_empty,
    warn_if_superseded,
    with_advice,
)
from super_node.database.documents import to_date
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription, WaitingClaim
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.overview import mark_claim_paid, open_steps, read_overview
from super_node.operations.settings import read_if_possible
from super_node.pay.money import display
from super_node.pay.period_text import period_span
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import counted, utc_minute

_MOST_SHOWN = 12  # periods, for people


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node payouts`."""
    parser.description = (
        "List all payouts, newest first, with the state of each and the next step for unfinished ones. "
        "Also list the periods that have no payout, what is still owed, and the followers' own claims that "
        "wait for payment."
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--paid", nargs=2, metavar=("FOLLOWER", "CLAIM-ID"), help="first mark this own claim as paid"
    )


def run(options: argparse.Namespace) -> int:
    """Print a line for each payout. Return 0, or 1 if a request fails. Raises ConfigError."""
    settings = client_settings(options.config)
    warn_if_empty(options.config, settings)
    try:
        with connect(settings, RETRY_S) as cluster, step_bar() as progress:
            warn_if_superseded(read_if_possible(cluster))
            paid_at = mark_claim_paid(cluster, *options.paid) if options.paid else None
            found, unpaid, waiting, left_due, owed = read_overview(cluster, progress)
            steps = {} if options.json else open_steps(cluster, found)
    except ClusterError as error:
        return failed("payouts", with_advice(error))
    if options.json:
        print_json(
            {
                "payouts": [_payout_as_json(each) for each in found],
                "own_claims": [each._asdict() | {"at": to_date(each.at)} for each in waiting],
                "unpaid_periods": [_period_as_json(each) for each in unpaid],
                "payments_left_due": [*map(payment_as_json, left_due)],
                "balances": owed,
            }
        )
        return 0
    if options.paid:
        follower, claim_id = options.paid
        print(f"claim '{claim_id}' of {follower}: marked as paid on {utc_minute(paid_at)}")
    command = command_line(options.config, "payout", "NAME")
    _print_payouts(found, steps, command)
    _print_periods(found, unpaid, command)
    _print_open_money(left_due, owed, options.config)
    _print_waiting(waiting, options.config)
    return 0


def _print_payouts(found: Sequence[PayoutDescription], steps: dict[str, str], command: str) -> None:
    rows = [
        (
            each.name,
            utc_minute(each.begun_at),
            each.followers or 0,
            each.points or 0,
            each.least,
            _state(each, steps.get(each.name)),
        )
        for each in found
    ]
    next_steps = {
        "to pay": f"to pay: `{command}` prints the list; once the money is sent, `{command} --paid`",
        "to approve": f"to approve: before any money is sent, a second user must run `{command} --approve`",
        "returned": "returned: all payments went back to the owners' balances, so there is nothing to send",
        "broken off": f"broken off: the payout was interrupted or is still running; `{command}` resumes it",
        "half undone": f"half undone: `{command} --undo` finishes undoing it",
    }
    states = {row[-1] for row in rows}
    head = ("payout", "begun", "followers", "points", "min", "state")
    print_table(head, rows, right=head[2:5], title="payouts" if rows else "no payouts yet")
    for state, next_step in next_steps.items():
        if state in states:
            print(next_step)


def _state(payout: PayoutDescription, step: str | None) -> str:
    if step == "approve":
        return "to approve"
    if step == "":
        return "returned"
    since = payout.undone_at or payout.paid_at
    return f"{payout.state} {utc_minute(since)}" if since else payout.state


def _payout_as_json(payout: PayoutDescription) -> dict[str, Any]:
    times = {
        name: to_date(getattr(payout, name)) for name in ("begun_at", "complete_at", "paid_at", "undone_at")
    }
    totals = totals_of(payout)
    money = {name: totals and getattr(totals, name) for name in ("currency", "total", "carried", "remainder")}
    return {
        "payout": payout.name,
        "state": payout.state,
        **times,
        "followers": payout.followers,
        "points": payout.points,
        "min": payout.least,
        "members": bool(payout.members),
        "period": payout.period or None,
        **money,
        "sha256": payout.sha256 or None,
    }


def _period_as_json(period: ListedPeriod) -> dict[str, Any]:
    span = {"from": to_date(period.begins_at), "until": to_date(period.until), "timezone": period.zone}
    return {"period": period.name, **span, "state": period.state}


def _print_periods(
    payouts: Sequence[PayoutDescription], unpaid: Sequence[ListedPeriod], command: str
) -> None:
    """Print the amounts and hashes of the payouts of periods, and the periods that have no payout."""
    paid = [
        (
            each.name,
            each.period or "none",
            display(totals.total, totals.currency),
            each.sha256 * bool(each.period),
        )
        for each in payouts
        if each.undone is None and (totals := totals_of(each))
    ]
    if paid:
        print()
        print_table(("payout", "period", "amount", "SHA-256 of the record"), paid, right=("amount",))
    if unpaid:
        print()
        rows = [(each.name, each.state, period_span(each)) for each in unpaid[:_MOST_SHOWN]]
        print_table(("unpaid period", "state", "time"), rows)
    if older := unpaid[_MOST_SHOWN:]:
        expired = sum(each.state == "expired" for each in older)
        print(f"and {len(older):,} earlier periods, of which {expired:,} have expired: see --json")
    if any(each.state == "closed" for each in unpaid):
        print(f"to pay a closed period: `{command} --period PERIOD`")


def _print_open_money(left_due: Sequence[ListedPayment], owed: Sequence[ListedBalance], config: Path) -> None:
    """Print the payments that --paid has not covered, and the sums that are owed."""
    money = command_line(config, "money", "SUBCOMMAND")
    if left_due:
        print()
        rows = [(it.id, it.payout, it.owner, display(it.amount, it.currency), it.state) for it in left_due]
        head = ("payment", "payout", "owner", "amount", "state")
        print_table(head, rows, right={"amount"}, title="not paid, although the payout is marked as paid")
        print(f"if it was paid by hand: `{money.replace('SUBCOMMAND', 'confirm PAYMENT')}`")
        print(
            f"to pay it with a later payout: `{money.replace('SUBCOMMAND', 'return PAYMENT --reason TEXT')}`"
        )
    for currency in sorted({each.currency for each in owed}):
        amounts = [each.owed for each in owed if each.currency == currency and exact(each.owed) > 0]
        if amounts:
            total = display(as_decimal(sum(map(exact, amounts)), decimals_of(amounts[0])), currency)
            print(
                f"\nowed for the next payout: {total} to {counted(len(amounts), 'owner')}; see "
                f"`{money.replace('SUBCOMMAND', 'balances')}`"
            )


def _print_waiting(claims: Sequence[WaitingClaim], config: Path) -> None:
    """Print the claims, if there are any, and the command that marks a claim as paid."""
    if not claims:
        return
    points = sum(each.points for each in claims)
    print(f"\nwaiting for payment: {counted(len(claims), 'own claim')} of {counted(points, 'point')}")
    rows = [
        (each.follower, each.owner or "", each.id, f"{each.points:,}", utc_minute(each.at)) for each in claims
    ]
    print_table(("follower", "owner", "claim id", "points", "claimed"), rows, right={"points"})
    print(f"once the money is sent: `{command_line(config, 'payouts', '--paid', 'FOLLOWER', 'CLAIM-ID')}`")
