"""Keeps the balance that a service has earned without an owner with the right heir.

That balance passes to the service's next owner (booking.py). If a correction gives that moment another
owner, the balance follows, and it returns when the correction is withdrawn. It moves through the service's
own balance, whose entries therefore always show who holds it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.field_types import MAX_LONG
from super_node.ledger.money import booking
from super_node.ledger.money.corrected_figures import value_with
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.journal import JournalEntry
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


class PassedBalance(NamedTuple):
    """An automatic move from a service to an owner. The units are negative for a move back."""

    at: int
    serial: int
    owner: str
    currency: str
    units: int


class HeirChange(NamedTuple):
    """A balance that must move. new_heir: "" if the service gets it back."""

    old_heir: str
    new_heir: str
    currency: str
    units: int


def _passed_balances(ledger: Ledger, follower_id: str) -> Iterator[PassedBalance]:
    """Yield the automatic moves between a service and owners, oldest first."""
    payee = UNOWNED + follower_id
    for transaction, entry in ledger.books.entries_of(payee, 0, MAX_LONG):
        if transaction.action == JournalAction.MOVE and not transaction.key:
            owner = counterpart(transaction.entries(), payee)
            yield PassedBalance(
                transaction.at, transaction.serial, owner, transaction.currency, -entry.owed_units
            )


def counterpart(entries: list[JournalEntry], payee: str) -> str:
    """Return the other side of a payee's move. The entries of a move come in pairs."""
    for source, target in zip(entries[::2], entries[1::2], strict=False):
        if source.owner == payee:
            return target.owner
        if target.owner == payee:
            return source.owner
    return ""


def heir_changes(
    ledger: Ledger, context: Context, follower_id: str, new_records: Sequence[Correction]
) -> list[HeirChange]:
    """Return what must move if a service had these records. Raises RefusedError if the books are busy."""
    if context.rules < Rules.CORRECTED_HEIRS:
        return []

    moves = list(_passed_balances(ledger, follower_id))
    returned_at = {move.at for move in moves if move.units < 0}
    held = Counter[tuple[str, str]]()
    for move in moves:
        held[move.owner, move.currency] += move.units

    changes = []
    for move in moves:
        if move.at in returned_at:  # a correction or a withdrawal has made it
            continue
        named_at = _named_at(ledger, follower_id, move.at)
        old_heir = value_with(ledger.corrections.of(follower_id), "owner", move.owner, named_at)
        new_heir = value_with(new_records, "owner", move.owner, named_at)
        units = min(move.units, held[old_heir, move.currency])
        if old_heir != new_heir and units > 0:
            held[old_heir, move.currency] -= units
            changes.append(HeirChange(old_heir, new_heir, move.currency, units))

    if changes:
        booking.require_current(ledger)
        booking.require_no_unfinished_payout(ledger)
    return changes


def _named_at(ledger: Ledger, follower_id: str, passed_at: int) -> int:
    """Return when the heir got the service. After a gap between owners, a payout passes the balance later."""
    former_owners = ledger.terms.of(follower_id).former_owners
    gap_ends = [former.until for former in former_owners if not former.owner and former.until <= passed_at]
    return max(gap_ends, default=passed_at)


def move_to_heirs(
    ledger: Ledger, context: Context, follower_id: str, changes: Sequence[HeirChange], reason: str
) -> None:
    """Move the balances. An heir who was already paid then owes that amount."""
    payee = UNOWNED + follower_id
    for old_heir, new_heir, currency, units in changes:
        decimals = ledger.books.decimals[currency]
        steps = [(old_heir, payee), (payee, new_heir)] if new_heir else [(old_heir, payee)]
        for source, target in steps:
            entries = booking.move_entries(source, target, units, decimals)
            booking.post_transaction(
                ledger,
                context,
                JournalAction.MOVE,
                entries,
                currency=currency,
                decimals=decimals,
                reason=reason,
            )
