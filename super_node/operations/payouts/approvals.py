"""Approves a payout and the token of its Safe file. ledger/money/approval.py has the rule."""

from __future__ import annotations

import hashlib

import msgspec

from super_node.ledger.money.approval import fingerprint_of
from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts import recompute
from super_node.operations.payouts.payment_files import PaymentFileError
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.settlement import Settlement
from super_node.pay import safe
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded

LOST_MAKER = "a restore has lost who made the payout"


def approve(cluster: Asker, payout: PeriodPayout, progress: Progress = quiet, token: str = "") -> str:
    """Approve the amounts and accounts that the user has seen in `payout`, and a token if they have seen one.

    Return why the payout still waits; "" if it does not. Raises ClusterError and PlanError."""
    books = payout.books
    if books is None:
        raise ClusterError(f"payout {payout.name} is not in the books yet: run this again")

    money = LedgerClient(cluster).money
    if not token or books.lacks_approval:
        check_amounts(cluster, payout, progress)
        # `books.fingerprint` was read at another moment than the payments.
        reviewed = fingerprint_of(
            (payment.owner, payment.amount, payment.account) for payment in payout.payments
        )
        money.approve(payout.name, reviewed)
    if token:
        approve_token(cluster, books, token)

    after = money.payout(payout.name)
    if after is None or not after.lacks_approval:
        return ""
    why = LOST_MAKER if after.needs_two_approvals else "nobody else has seen the latest change yet"
    return f"{why}, so {after.next_approver} must approve too"


def approve_token(cluster: Asker, books: BookedPayout, token: str) -> None:
    """Record that the user has seen this token, if the payout requires approval. Raises ClusterError."""
    if books.approval.is_required:
        LedgerClient(cluster).money.token(books.opened.payout, token)


def needs_token(payout: PeriodPayout) -> bool:
    """Whether the payout requires approval, and a new Safe file could have one of its payments."""
    if not (payout.books and payout.books.approval.is_required):
        return False
    return any(safe.ACCOUNT.fullmatch(payment.account) for payment in payout.payments if payment.recipient)


def version_of(payout: PeriodPayout, token: str) -> str:
    """Return a hash of all that an approver is shown."""
    rows = []
    for payment in payout.payments:
        holder = payment.recipient.name if payment.recipient else None
        rows.append((payment.owner, payment.amount, payment.account, holder))
    return hashlib.sha256(msgspec.json.encode([rows, token])).hexdigest()


def check_amounts(cluster: Asker, payout: PeriodPayout, progress: Progress) -> None:
    """Raise ClusterError or PlanError unless the recorded amounts follow from the cluster's figures."""
    if payout.is_checked or payout.recorded is None or payout.recorded.is_from_list:
        return
    differences = recompute.differences(Settlement(cluster, payout.period, progress), payout.recorded)
    if not differences:
        return

    examples = "; ".join(differences[:3])
    if len(differences) > 3:
        examples += "; …"
    raise ClusterError(
        f"the amounts of payout {payout.name} do not follow from the cluster's figures: "
        f"{examples}. Undo the payout, and make it again"
    )


def require_approval(books: BookedPayout) -> None:
    """Raise PaymentFileError if the payout needs an approval that it does not have."""
    if not books.lacks_approval:
        return
    why = "payouts require an approval"
    if books.needs_two_approvals:
        why = LOST_MAKER
    elif books.was_approved:
        why = "an account has changed since the approval, or a payment was reopened"
    fix = worded("run `payout NAME --approve`; then repeat this command", page="approve the payout")
    if books.is_paid_as_approved:  # its page offers no approval
        fix += worded("", page=", after a payment is pending again")
    if books.excluded_approver == "default":
        advice = ". A cluster without users has only that one: create users, or set `approval: false`"
        fix += worded(advice, page="")
    problem = worded("no file was written", page="the file cannot be downloaded yet")
    raise PaymentFileError(f"{problem}, because {why}: {books.next_approver} must {fix}")
