"""Finds what has changed the owners' balances between two periods' payouts, for the statements."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from super_node.commands import MOST
from super_node.ledger.money import journal
from super_node.ledger.money.journal import OWED, Entry, exact
from super_node.pay.books import Transaction, read_journal, read_payout_state, read_period_plan
from super_node.pay.reading import list_payouts, totals_of
from super_node.pay.statement import Movement
from super_node.runtime.asking import Asker


def read_movements(cluster: Asker, period: str, currency: str) -> dict[str, list[Movement]]:
    """Return the movements by owner, up to the period's payout or else until now. Raises ClusterError."""
    if read_period_plan(cluster, period) is None:
        return {}
    payouts = list_payouts(cluster)
    live = [
        it
        for it in payouts
        if it.period and it.undone is None and (sums := totals_of(it)) and sums.currency == currency
    ]
    at = next((at for at, each in enumerate(live) if each.period == period), -1)
    own, previous = (
        read_payout_state(cluster, live[n].name) if 0 <= n < len(live) else None for n in (at, at + 1)
    )
    of_periods = {each.name for each in payouts if each.period}
    found: dict[str, list[Movement]] = defaultdict(list)
    after, last = previous.opened.serial if previous else 0, own.opened.serial if own else MOST
    for transaction in read_journal(cluster, after, last):
        if transaction.currency == currency:
            for entry, text in _explained(transaction, of_period=transaction.payout in of_periods):
                units = exact(entry.amount) * (1 if entry.credit == OWED else -1)
                found[entry.owner].append(Movement(transaction.at, text, units))
    return found


def _explained(transaction: Transaction, *, of_period: bool) -> Iterator[tuple[Entry, str]]:
    """Yield the entries that change what is owed. The previous statement has its own payout's entries, and
    those of an undone payout add up to nothing, unless one of its payments had come back."""
    if of_period and transaction.action in (journal.BOOK, journal.CANCEL):
        return
    payout, reason = transaction.payout, transaction.reason
    for entry in transaction.entries:
        if (entry.debit == OWED) != (entry.credit == OWED):
            yield (
                entry,
                {
                    journal.ADJUSTMENT: f"{'Bonus' if entry.credit == OWED else 'Deduction'}: {reason}",
                    journal.MOVED: f"Moved {'to' if entry.credit == OWED else 'from'} you: {reason}",
                    journal.RETURNED: f"Returned from payout {payout}: {reason}",
                    journal.CARRIED: "Balance taken over in a restore",
                    journal.BACK_PAY: f"Back pay with payout {payout}",
                    journal.REVERSED: f"Back pay of payout {payout} was cancelled",
                    journal.OVERPAID: f"Paid once more with payout {payout}: {reason}",
                    journal.REFUNDED: f"Overpayment of payout {payout} returned: {reason}",
                    journal.CANCELLED: f"Payout {payout} was cancelled",
                }.get(entry.kind, f"Paid with payout {payout}"),
            )
