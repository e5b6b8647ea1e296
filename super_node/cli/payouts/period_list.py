"""The part of `super-node payouts` about periods: what each payout pays, and the periods that have none."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from super_node.cli.output import print_table
from super_node.database.documents import to_date
from super_node.pay.money import display
from super_node.pay.reading import Payout, Period, list_periods, totals_of
from super_node.remote.cluster import ClusterClient, OldRulesError

_MOST_SHOWN = 12  # periods, for people


def unpaid_periods(cluster: ClusterClient) -> list[Period]:
    """Return the periods without a payout, newest first. Raises ClusterError."""
    try:
        return [each for each in list_periods(cluster) if each.payout is None]
    except OldRulesError:
        return []


def payout_fields(payout: Payout) -> dict[str, Any]:
    """Return what --json adds to a payout. All fields are null for a payout without a period."""
    totals = totals_of(payout)
    money = {name: totals and getattr(totals, name) for name in ("currency", "total", "carried", "remainder")}
    return {"period": payout.period or None, **money, "sha256": payout.sha256 or None}


def period_fields(period: Period) -> dict[str, Any]:
    """Return a period as --json has it."""
    span = {"from": to_date(period.begins_at), "until": to_date(period.until), "timezone": period.zone}
    return {"period": period.name, **span, "state": period.state}


def print_periods(payouts: Sequence[Payout], unpaid: Sequence[Period], command: str) -> None:
    """Print the amounts and hashes of the payouts of periods, and the periods that have no payout."""
    paid = [
        (each.name, each.period, display(totals.total, totals.currency), each.sha256)
        for each in payouts
        if each.undone is None and (totals := totals_of(each))
    ]
    if paid:
        print()
        print_table(("payout", "period", "amount", "SHA-256 of the record"), paid, right=("amount",))
    if unpaid:
        print()
        rows = [(each.name, each.state, each.span()) for each in unpaid[:_MOST_SHOWN]]
        print_table(("unpaid period", "state", "time"), rows)
    if older := unpaid[_MOST_SHOWN:]:
        expired = sum(each.state == "expired" for each in older)
        print(f"and {len(older):,} earlier, of which {expired:,} have expired: see --json")
    if any(each.state == "closed" for each in unpaid):
        print(f"to pay a closed period: `{command} --period PERIOD`")
