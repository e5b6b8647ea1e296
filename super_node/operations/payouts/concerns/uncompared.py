"""What ../changes/ cannot show: unapproved balances, reopened payments, the token, and lost audit entries."""

from __future__ import annotations

from collections.abc import Iterator

from super_node.ledger.money import journal
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.lookups import recorded_details, totals_of
from super_node.pay.currency_units import display
from super_node.runtime.wording import moment_label, owner_label, payout_label, user_label


def unapproved_credits(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts that have credited balances although only their maker has seen them."""
    if journal.is_zero(scope.payout.result.totals.carried_in):
        return

    for payout in scope.earlier:
        if payout is scope.previous:
            break
        sums = totals_of(payout)
        if sums and sums.remainder == sums.budget and journal.is_zero(sums.total):  # it has credited nothing
            continue
        books = scope.books_of(payout.name)
        if books is None or books.approved:  # a lapsed approval still covers the amounts
            continue

        carries_everything = not any(books.states.values())  # such a payout requires no approval
        if books.lacks_approval or carries_everything:
            made = f"was made by {user_label(books.opened.user)} on {moment_label(books.opened.at)}"
            text = f"the balances may come from {payout_label(payout.name)}, which {made} and is not approved"
            yield Concern(ConcernCode.EARLIER_PERIODS, f"{text}: review that payout too")


def earlier_reopenings(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts' payments that are no longer marked as paid. That moves no balance, but
    after an undo, this payout may pay them a second time."""
    for transaction in scope.transactions(scope.previous_serial):
        if transaction.serial >= scope.opened_serial:
            break
        if transaction.action != JournalAction.REOPEN or transaction.currency != scope.payout.plan.currency:
            continue
        entry = transaction.entries[0]
        if not scope.covers(entry.owner):
            continue
        if any(payment.state == PaymentState.PAID for payment in scope.client.money.find([entry.payment])):
            continue

        text = (
            f"the {display(entry.amount, transaction.currency)} for {owner_label(entry.owner)} in "
            f"{payout_label(transaction.payout)} were marked as pending instead of paid by "
            f"{user_label(transaction.user)} on {moment_label(transaction.at)}: {transaction.reason}"
        )
        yield Concern(ConcernCode.SETTLED_BY_HAND, text, [entry.owner])


def of_token(scope: Scope) -> Iterator[Concern]:
    """Yield a token that is not that of the previous Safe file, or not the first one named for the payout."""
    books = scope.payout.books
    if books is None or not books.approval.tokens:
        return

    approvals = books.approval.tokens
    latest = approvals[-1].token.lower()
    before = _previous_token(scope) or approvals[0].token
    if before.lower() != latest:
        first = next(approval for approval in approvals if approval.token.lower() == latest)
        text = f"the token was changed from {before} to {first.token} by {user_label(first.user)}"
        yield Concern(ConcernCode.CHANGED_TOKEN, text)


def _previous_token(scope: Scope) -> str | None:
    for _, books in scope.sent:
        for export in reversed(books.exports):
            details = recorded_details(export)
            if details and details.token:
                return details.token
    return None


def gap_in_audit_trail(scope: Scope) -> Iterator[Concern]:
    """Yield a concern if the trail has dropped entries since the period or the previous payout began."""
    since = scope.payout.period.begins_at
    if scope.previous:
        previous_at = scope.previous.begun_at or 0
        if not since or previous_at < since:
            since = previous_at

    _, known_from = scope.audit(since)
    if known_from:
        yield Concern(
            ConcernCode.UNKNOWN,
            f"the cluster's audit trail begins on {moment_label(known_from)}, so earlier excuses and changes "
            "of services and owners lack their authors, and may not be listed",
        )
