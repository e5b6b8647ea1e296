"""`super-node payouts`: lists all payouts with their next steps, and the own claims that wait for payment."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from datetime import UTC, tzinfo
from pathlib import Path
from typing import Any

from super_node.cli.options import add_json, command_line
from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts.common import (
    RETRY_S,
    payment_as_json,
    warn_if_empty,
    warn_if_superseded,
    with_advice,
)
from super_node.cli.streams import make_stdout_private
from super_node.database.documents import to_date
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus, WaitingClaim
from super_node.ledger_client import LedgerClient
from super_node.operations.books import day_of, zone_of_books
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.payout_overview import open_steps, read_overview
from super_node.operations.payouts.review import PayoutStep
from super_node.operations.settings import read_if_possible
from super_node.pay.currency_units import display
from super_node.pay.period_text import period_span
from super_node.raft.cli.options import add_config
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.formatting import utc_minute

_MAX_SHOWN = 12  # periods, for people


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node payouts`."""
    parser.description = (
        "List all payouts, newest first, with the state of each and the next step for unfinished ones. "
        "Also list the periods that have no payout, what is still owed, and the services' own claims that "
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
    if options.json:
        make_stdout_private()
    try:
        with connect(settings, RETRY_S) as cluster, step_bar() as progress:
            warn_if_superseded(read_if_possible(cluster))
            paid_at = None
            if options.paid:
                follower, claim_id = options.paid
                paid_at = LedgerClient(cluster).reward.settle(follower, claim_id)
            payouts, unpaid, waiting, left_due, owed = read_overview(cluster, progress)
            steps = {} if options.json else open_steps(cluster, payouts)
            zone = UTC if options.json else zone_of_books(cluster)
    except ClusterError as error:
        return failed("payouts", with_advice(error))
    if options.json:
        print_json(
            {
                "payouts": [_payout_as_json(payout) for payout in payouts],
                "own_claims": [_claim_as_json(claim) for claim in waiting],
                "unpaid_periods": [_period_as_json(period) for period in unpaid],
                "payments_left_due": [*map(payment_as_json, left_due)],
                "balances": owed,
            }
        )
        return 0
    if options.paid:
        follower, claim_id = options.paid
        print(f"claim '{claim_id}' of {follower}: marked as paid on {utc_minute(paid_at)}")
    command = command_line(options.config, "payout", "NAME")
    _print_payouts(payouts, steps, zone, command)
    _print_periods(payouts, unpaid, command)
    _print_open_money(left_due, owed, options.config)
    _print_waiting(waiting, options.config)
    return 0


def _print_payouts(
    payouts: Sequence[PayoutDescription], steps: dict[str, PayoutStep], zone: tzinfo, command: str
) -> None:
    rows = [
        (
            each.name,
            utc_minute(each.begun_at),
            each.followers or 0,
            each.points or 0,
            each.least,
            _state(each, steps.get(each.name), zone),
        )
        for each in payouts
    ]
    next_steps = {
        PayoutStatus.TO_PAY: f"to pay: `{command}` prints the list; "
        f"once the money is sent, `{command} --paid`",
        "to approve": f"to approve: send no money before `{command} --approve`; "
        f"`{command}` says who must run that",
        "returned": "returned: all payments went back to the owners' balances, so there is nothing to send",
        PayoutStatus.INTERRUPTED: "broken off: the payout was interrupted or is still running; "
        f"`{command}` resumes it",
        PayoutStatus.HALF_UNDONE: f"half undone: `{command} --undo` finishes undoing it",
    }
    states = {row[-1] for row in rows}
    head = ("payout", "begun", "followers", "points", "min", "state")
    print_table(head, rows, right=head[2:5], title="payouts" if rows else "no payouts yet")
    for state, next_step in next_steps.items():
        if state in states:
            print(next_step)


def _state(payout: PayoutDescription, step: PayoutStep | None, zone: tzinfo) -> str:
    if step == PayoutStep.APPROVE:
        return "to approve"
    if step == PayoutStep.NOTHING:
        return "returned"
    if payout.paid_at and payout.pays_money:  # the payer may have given only a day
        return f"{payout.state} {day_of(payout.paid_at, zone)}"
    since = payout.undone_at or payout.paid_at
    return f"{payout.state} {utc_minute(since)}" if since else payout.state


def _payout_as_json(payout: PayoutDescription) -> dict[str, Any]:
    totals = totals_of(payout)
    return {
        "payout": payout.name,
        "state": payout.state,
        "begun_at": to_date(payout.begun_at),
        "complete_at": to_date(payout.complete_at),
        "paid_at": to_date(payout.paid_at),
        "undone_at": to_date(payout.undone_at),
        "followers": payout.followers,
        "points": payout.points,
        "min": payout.least,
        "members": payout.members,
        "period": payout.period or None,
        "currency": totals.currency if totals else None,
        "total": totals.total if totals else None,
        "carried": totals.carried if totals else None,
        "remainder": totals.remainder if totals else None,
        "sha256": payout.sha256 or None,
    }


def _claim_as_json(claim: WaitingClaim) -> dict[str, Any]:
    return {
        "follower": claim.follower,
        "owner": claim.owner,
        "id": claim.id,
        "points": claim.points,
        "at": to_date(claim.at),
    }


def _period_as_json(period: ListedPeriod) -> dict[str, Any]:
    span = {"from": to_date(period.begins_at), "until": to_date(period.until), "timezone": period.zone}
    return {"period": period.name, **span, "state": period.state}


def _print_periods(
    payouts: Sequence[PayoutDescription], unpaid: Sequence[ListedPeriod], command: str
) -> None:
    """Print the amounts and hashes of the payouts of periods, and the periods that have no payout."""
    paid = []
    for payout in payouts:
        if payout.undone is None and (totals := totals_of(payout)):
            sha256 = payout.sha256 if payout.period else ""
            paid.append(
                (payout.name, payout.period or "none", display(totals.total, totals.currency), sha256)
            )
    if paid:
        print()
        print_table(("payout", "period", "amount", "SHA-256 of the record"), paid, right=("amount",))

    if unpaid:
        print()
        rows = [(period.name, period.state, period_span(period)) for period in unpaid[:_MAX_SHOWN]]
        print_table(("unpaid period", "state", "time"), rows)
    if older := unpaid[_MAX_SHOWN:]:
        expired = [period for period in older if period.state == PeriodState.EXPIRED]
        print(f"and {len(older):,} earlier periods, of which {len(expired):,} have expired: see --json")
    if any(period.state == PeriodState.CLOSED for period in unpaid):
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
