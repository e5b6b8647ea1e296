"""TRANSITIONAL: forwards to ledger_client/. All functions raise ClusterError."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from super_node.commands import MOST
from super_node.ledger.money import book_replies
from super_node.ledger.money.book_replies import (
    BookedPayout,
    ListedBalance,
    ListedPayment,
    ListedTransaction,
)
from super_node.ledger.money.journal import Entry
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet


def _options(options: Sequence[str]) -> dict[str, str]:
    rest = iter(options)
    return {name: next(rest) if name in ("OWNER", "PAYOUT") else "" for name in rest}


def read_period_plan(cluster: Asker, period: str) -> PeriodPlan | None:
    """Return a period's plan; None while the cluster has the rules of 0.9.0, and so neither plans nor
    books."""
    return LedgerClient(cluster).plan.show(period)


def read_balances(cluster: Asker, *options: str) -> list[ListedBalance]:
    """Return the balances that the options of MONEY BALANCES select."""
    named = _options(options)
    return LedgerClient(cluster).money.all_balances(owner=named.get("OWNER"), owed="OWED" in named)


def read_currencies(cluster: Asker) -> dict[str, int]:
    """Return the decimals of each currency in the books. That of the latest payout comes last."""
    return LedgerClient(cluster).money.currencies()


def read_payments(cluster: Asker, *options: str) -> list[ListedPayment]:
    """Return the payments that the options of MONEY PAYMENTS select, oldest first."""
    named = _options(options)
    return LedgerClient(cluster).money.all_payments(
        payout=named.get("PAYOUT"), owner=named.get("OWNER"), only_open="OPEN" in named
    )


def find_payments(cluster: Asker, ids: Sequence[str]) -> list[ListedPayment]:
    """Return those of these payments that exist."""
    return LedgerClient(cluster).money.find(ids)


def read_payout_state(cluster: Asker, name: str) -> BookedPayout | None:
    """Return what the books have of a complete payout; None if they have nothing, or do not exist yet."""
    return LedgerClient(cluster).money.payout(name)


def read_journal(
    cluster: Asker, after: int = 0, last: int = MOST, progress: Progress = quiet
) -> Iterator[ListedTransaction]:
    """Yield the transactions after one serial number, up to another."""
    return LedgerClient(cluster).money.all_transactions(after, last, progress)


def read_entries(cluster: Asker, owner: str) -> Iterator[tuple[ListedTransaction, Entry]]:
    """Yield an owner's entries with their transactions, oldest first."""
    return LedgerClient(cluster).money.all_entries(owner)


def read_doubts(cluster: Asker, *payout: str) -> list[book_replies.OwnersInDoubt]:
    """Return what a restore could not establish, as of this complete payout or else of the next payout."""
    return LedgerClient(cluster).money.all_doubts(*payout)


def read_exported(cluster: Asker, export: ListedTransaction) -> list[Entry]:
    """Return the payments of an export, with their recipients."""
    return LedgerClient(cluster).money.exported_entries(export)


def finish_booking(cluster: Asker, progress: Progress = quiet) -> None:
    """Have the ledger book what it has begun, which is faster than to wait for the leader."""
    return LedgerClient(cluster).money.finish_booking(progress)
