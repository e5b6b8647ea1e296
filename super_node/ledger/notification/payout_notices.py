"""Decides when owners are notified of a payout: once it is complete, or else once it is approved."""

from __future__ import annotations

from super_node.ledger.money.journal import is_zero
from super_node.ledger.notification.notice_kinds import NoticeKind, PayoutNotice
from super_node.ledger.points.claims import PayoutRecord
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def completed(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Announce a new payout, unless it waits for an approval. A payout that pays nobody needs none."""
    totals = record.of_period.totals if record.of_period else None
    waits = totals is not None and not is_zero(totals.total) and ledger.requires_approval(context.at_ms)
    if waits and context.rules >= Rules.OWNER_NEWS:
        ledger.notices.held_payouts.append(record.name)
    else:
        _announce(ledger, context, NoticeKind.PAYOUT, record)


def release(ledger: Ledger, context: Context, name: str) -> None:
    """Announce a held payout, before its approval or, if approval was turned off, before its export."""
    if _end_hold(ledger, name):
        _announce(ledger, context, NoticeKind.PAYOUT, ledger.payout_records[name])


def paid(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Announce that the money is sent."""
    release(ledger, context, record.name)
    _announce(ledger, context, NoticeKind.PAID, record)


def undone(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Announce an undo, if the payout was announced."""
    if record.complete_at is not None and not _end_hold(ledger, record.name):
        _announce(ledger, context, NoticeKind.UNDONE, record)


def _end_hold(ledger: Ledger, name: str) -> bool:
    """Return whether the payout is unannounced. A restore may have added an approval to a held payout."""
    if name not in ledger.notices.held_payouts:
        return False
    ledger.notices.held_payouts.remove(name)
    book = ledger.books.payouts.get(name)
    return book is None or book.approved is None


def _announce(ledger: Ledger, context: Context, kind: NoticeKind, record: PayoutRecord) -> None:
    if record.of_period is None:
        notice = PayoutNotice(kind, record.name, pays_money=False)
    else:
        notice = PayoutNotice(kind, record.name, pays_money=True, period=record.of_period.period)
    ledger.notices.announce(context, notice)
