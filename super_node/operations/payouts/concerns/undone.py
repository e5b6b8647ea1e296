"""Finds what may have been sent of a payout that is undone, or is about to be."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import takewhile

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.pay_history import Fate
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.downloads import plan_sending
from super_node.operations.payouts.runs import is_unconfirmed
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import abridged, moment_label, owner_label, payout_label, user_label, worded


def double_payments(cluster: Asker, payout: PayoutDescription) -> Iterator[Concern]:
    """Yield how a new payout could pay this payout's owners twice."""
    if not payout.totals:
        return
    try:
        books = LedgerClient(cluster).money.payout(payout.name)
    except NoPermissionError:  # an undo requires no permission to read the books
        text = (
            f"this user may not read whether payout {payout.name} has been exported. If a file was "
            "uploaded, a new payout pays its owners twice"
        )
        yield warning(ConcernCode.UNDONE_EXPORT, text)
        return

    if books and any(count for state, count in books.states.items() if is_unconfirmed(state)):
        yield from _paid_by_hand(cluster, payout.name, books)
        yield from _uploaded_files(payout.name, books)


def paid_by_later_payouts(cluster: Asker, payout: PayoutDescription) -> Iterator[Concern]:
    """Yield the pay that an undo takes back although a later payout has it, as after a return."""
    if not (payout.totals and payout.period) or payout.undone is not None:
        return

    client = LedgerClient(cluster)
    owners: set[str] = set()
    with suppress(NoPermissionError):  # `double_payments` reports that
        for later in takewhile(lambda other: other.name != payout.name, client.reward.all_payouts()):
            if later.totals and later.undone is None:
                owners.update(payment.owner for payment in client.money.all_payments(payout=later.name))

    histories = PayHistories(cluster)
    for owner in sorted(owners):
        for outcome in histories.of(owner).of_payout(payout.name):
            charge = outcome.charge
            if charge is None or charge.state is None or charge.transaction.payout == payout.name:
                continue
            verb = "has already paid" if outcome.fate == Fate.PAID else "is about to pay"
            amount = display(outcome.amount, outcome.currency)
            text = (
                f"{payout_label(charge.transaction.payout)} {verb} {amount} of this period's pay to "
                f"{owner_label(owner)}. That payment stays. The undo takes {amount} from the owner's "
                "balance, so the next payout withholds it, and the owner is not paid twice"
            )
            yield Concern(ConcernCode.OVERDRAWN, text, [owner], amount=outcome.amount)


def _paid_by_hand(cluster: Asker, name: str, books: BookedPayout) -> Iterator[Concern]:
    """No export records these payments."""
    if books.lacks_approval and not books.approved:
        return

    payments = LedgerClient(cluster).money.all_payments(payout=name)
    plan = plan_sending(cluster, books, payments)
    unrecorded = list(plan.by_hand)
    if books.exports:  # sending has begun, so the list may have replaced the files that were never written
        unrecorded += [payment for file in plan.files if not file.export for payment in file.payments]
    if owners := sorted({payment.owner for payment in unrecorded}):
        text = (
            f"these owners may have been paid by hand from the list of {payout_label(name)}: "
            f"{abridged(owners, owner_label)}. Confirm such payments, or a new payout pays them twice"
        )
        yield warning(ConcernCode.UNDONE_EXPORT, text, owners)


def _uploaded_files(name: str, books: BookedPayout) -> Iterator[Concern]:
    files = [
        f"{export.file.name} (written by {user_label(export.user)} on {moment_label(export.at)})"
        for export in books.exports
        if export.file
    ]
    if books.is_imported:
        files.append("any payment file that release 0.9.0 wrote")
    if not files:
        return

    exported = worded("exported to", page="downloaded as")
    fix = worded(
        "use `money return` and `payout NAME --owed` instead; to record a transfer that was "
        "made all the same, use `money confirm --reason`",
        page="mark that payment as returned and pay what is owed instead. If an undone "
        "payment was sent all the same, mark it as paid",
    )
    text = (
        f"{payout_label(name)} has been {exported} {', '.join(files)}. If a file was uploaded, a "
        f"new payout pays its owners twice. To pay one owner again, {fix}"
    )
    yield warning(ConcernCode.UNDONE_EXPORT, text)
