"""Matches a bank's reply with the payments in the books, and records what the bank has done.

A report counts only if it names a payment or a file by its id, and its amount agrees. Everything else is
listed for the user. Replies may be read in any order, and more than once.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from decimal import Decimal
from functools import cached_property

import msgspec

from super_node.ledger.money import journal
from super_node.ledger.money.book_commands import is_news
from super_node.ledger.money.journal import CANCELLED, ENTRIES_A_PAGE, PAID, RETURNED, exact, hash_in
from super_node.operations.payouts.runs import ChangedError
from super_node.pay import bank_replies, books
from super_node.pay.bank_replies import Report
from super_node.pay.books import PaymentState
from super_node.pay.reading import list_payouts
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded

# In the order in which they count: a payment is debited before it can come back.
_ACTIONS = {"debited": journal.DEBIT, "rejected": journal.REJECT, "returned": journal.RETURN}
_NOT_OURS = "it names no payment or file of the books"


class Change(msgspec.Struct, frozen=True):
    """A payment that the reply gives a state. action: debit, reject or return."""

    id: str
    payout: str
    owner: str
    amount: str
    currency: str
    state: str
    action: str
    reason: str


class Unmatched(msgspec.Struct, frozen=True):
    """A report that changes nothing, and why."""

    report: Report
    why: str


class Reconciliation(msgspec.Struct):
    """kind: the ISO 20022 message. known: how many payments already had the reported state. ignored: how many
    reports are about pending transfers or other income."""

    kind: str
    changes: list[Change] = []
    unmatched: list[Unmatched] = []
    known: int = 0
    ignored: int = 0

    @property
    def fingerprint(self) -> str:
        """A hash of the changes."""
        return hashlib.sha256(msgspec.json.encode(self.changes)).hexdigest()


def reconcile(
    cluster: Asker,
    content: bytes,
    *,
    dry_run: bool = False,
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> Reconciliation:
    """Record what a pain.002, camt.053 or camt.054 reports. Raises BankReplyError and ClusterError.

    reviewed: record only changes with this fingerprint."""
    progress("reading the bank's reply", 0, 0)
    reply = bank_replies.parse(content)
    matcher = _Matcher(cluster, reply)
    order = [*_ACTIONS]
    for report in sorted(
        reply.reports, key=lambda each: order.index(each.outcome) if each.outcome in order else len(order)
    ):
        matcher.take(report)
    if matcher.found.changes and reviewed not in (None, matcher.found.fingerprint):
        raise ChangedError("the payments have changed since the preview: check it again")
    batches: dict[tuple[str, str], list[str]] = defaultdict(list)
    for each in () if dry_run else matcher.found.changes:
        batches[each.action, each.reason].append(each.id)
    done = 0
    for (action, reason), ids in batches.items():
        for begin in range(0, len(ids), ENTRIES_A_PAGE):
            done += cluster.ask("MONEY", "RECONCILE", action, reason, *ids[begin : begin + ENTRIES_A_PAGE])
            progress("recording", done, len(matcher.found.changes))
    return matcher.found


class _Matcher:
    """Decides what each report means. It keeps the payments as the reports so far have left them."""

    def __init__(self, cluster: Asker, reply: bank_replies.BankReply) -> None:
        self._cluster, self.found = cluster, Reconciliation(reply.kind)
        ids = [*{hash_in(each.payment_id): None for each in reply.reports if each.payment_id}]
        self._payments = {hash_in(each.id): each for each in books.find_payments(cluster, ids)}
        self._debited: set[str] = set()
        self._returned = {hash_in(each.payment_id) for each in reply.reports if each.outcome == "returned"}

    def take(self, report: Report) -> None:
        """Note the changes of one report, or why it has none."""
        payment = self._payments.get(hash_in(report.payment_id))
        if report.outcome == "pending" or (
            report.outcome == "other" and payment is None and not report.whole_file
        ):
            self.found.ignored += 1
            return
        if report.outcome == "duplicate":
            why = "the bank refused a second upload; the payments of the first keep their state"
        elif report.outcome == "returned" and bank_replies.DUPLICATE.search(report.reason):
            why = "it came back as a duplicate: ask the bank whether the first transfer has arrived"
        elif report.outcome == "other":
            why = "it does not say what became of the money: ask the bank, and " + worded(
                "use `money confirm` or `money return`", page="mark the payment as paid or returned"
            )
        elif report.whole_file:
            why = self._take_file(report)
        elif payment is None:
            why = _NOT_OURS + self._hint(report)
        else:
            why = self._take_payment(report, payment)
        if why:
            self.found.unmatched.append(Unmatched(report, why))

    def _take_payment(self, report: Report, payment: PaymentState) -> str:
        if not _agrees(report, payment.amount, payment.currency):
            deduct = worded("`money adjust`", page="add a deduction")
            fix = f"if the bank has kept a fee, {_return_it()} and {deduct}" * (report.outcome == "returned")
            return f"payment {payment.id} is of {payment.amount} {payment.currency}{': ' * bool(fix)}{fix}"
        if report.outcome == "debited":
            if payment.id in self._debited:
                return f"payment {payment.id} is debited twice: ask the bank, or " + worded(
                    "deduct it with `money adjust`", page="add a deduction"
                )
            self._debited.add(payment.id)
        return self._change(report, payment)

    def _change(self, report: Report, payment: PaymentState) -> str:
        """Return the conflict between the report and the books; "" if there is none."""
        action = _ACTIONS[report.outcome]
        if not is_news(action, payment.state, payment.action):
            conflict = self._conflict(action, payment)
            self.found.known += not conflict
            return conflict
        if action == journal.REJECT and payment.exports > 1:
            return (
                f"payment {payment.id} is in {payment.exports} files: if the bank has accepted none, "
                + _return_it()
            )
        state = PAID if action == journal.DEBIT else RETURNED
        reason = report.reason or f"{report.outcome} by the bank{' on ' * bool(report.date)}{report.date}"
        figures = payment.id, payment.payout, payment.owner, payment.amount, payment.currency
        self.found.changes.append(Change(*figures, state, action, reason))
        self._payments[hash_in(payment.id)] = msgspec.structs.replace(payment, state=state, action=action)
        return ""

    def _conflict(self, action: str, payment: PaymentState) -> str:
        """Return how the books contradict a report that changes nothing; "" if they agree with it."""
        if action == journal.DEBIT:
            has_come_back = payment.action == journal.RETURN or hash_in(payment.id) in self._returned
            if payment.state == PAID or has_come_back:
                return ""
            what = {journal.REJECT: "rejected", journal.TAKE_BACK: "returned by hand"}.get(
                payment.action, CANCELLED
            )
            return f"payment {payment.id} was {what}: if its owner has the money all the same, " + worded(
                "use `money confirm --reason`", page="mark it as paid"
            )
        if payment.action == journal.REVIVE:
            return (
                f"payment {payment.id} was confirmed by hand after a return: if it has failed after all, "
                + _return_it()
            )
        if payment.state == PAID:
            return f"the bank has already debited payment {payment.id}, so this concerns another upload"
        return ""

    def _take_file(self, report: Report) -> str:
        name = self._files.get(hash_in(report.file_id))
        if name is None:
            return _NOT_OURS
        versions = self._versions(name)
        if not versions:
            return f"the books do not know which payments of payout {name} the file had: " + worded(
                "use `payout NAME --paid` or `money return`", page="mark them as paid or returned"
            )
        if report.outcome == "debited":  # a bank books a batch with or without the payments that it rejected
            versions += [[it for it in each if it.action != journal.REJECT] for each in versions]
        elif len(versions) > 1:
            return (
                f"payout {name} was exported {len(versions)} times with this id: "
                + worded("use `money return`", page="mark its payments as returned")
                + " if none was accepted"
            )
        fitting = [each for each in versions if each and _agrees(report, _total(each), each[0].currency)]
        if (
            not fitting
            or (report.outcome != "rejected" and not report.amount)
            or any(it != fitting[0] for it in fitting)
        ):
            return (
                f"the amount is not that of the file of payout {name}: read the bank's pain.002 first, if it "
                "has rejected payments"
            )
        if report.outcome == "rejected" and any(each.action == journal.DEBIT for each in fitting[0]):
            return f"the bank has already debited the file of payout {name}, so this concerns another upload"
        # A debited batch may include rejected payments, which the bank then credits again.
        conflicts = [
            self._change(report, each)
            for each in fitting[0]
            if (report.outcome, each.action) != ("debited", journal.REJECT)
        ]
        return next(filter(None, conflicts), "")

    @cached_property
    def _files(self) -> dict[str, str]:
        """The payouts' names, by the ids of their SEPA files."""
        names = (each.name for each in list_payouts(self._cluster) if each.totals)
        return {hash_in(journal.identifier(journal.ID_LENGTH, name, 1)): name for name in names}

    def _versions(self, name: str) -> list[list[PaymentState]]:
        """Return the payments of each SEPA export of a payout."""
        state = books.read_payout_state(self._cluster, name)
        exports = [
            each for each in (state.exports if state else ()) if each.file and each.file.format == "sepa"
        ]
        for each in books.read_payments(self._cluster, "PAYOUT", name) if exports else ():
            self._payments.setdefault(hash_in(each.id), each)
        return [
            [self._payments[hash_in(it.payment)] for it in books.read_exported(self._cluster, each)]
            for each in exports
        ]

    def _hint(self, report: Report) -> str:
        """Name the payments that a return without an id may be. Only the user can decide."""
        if report.outcome != "returned" or not report.amount:
            return ""
        alike = self._by_amount.get(Decimal(report.amount), [])
        ids = [each.id for each in alike if report.account in ("", each.account)][-3:]
        return f"; {' or '.join(ids)} has the same amount: if it is that one, {_return_it()}" if ids else ""

    @cached_property
    def _by_amount(self) -> dict[Decimal, list[PaymentState]]:
        found: dict[Decimal, list[PaymentState]] = defaultdict(list)
        for each in books.read_payments(self._cluster):
            if each.state not in (RETURNED, CANCELLED):
                found[Decimal(each.amount)].append(each)
        return found


def _return_it() -> str:
    return worded("use `money return`", page="mark it as returned")


def _total(payments: Sequence[PaymentState]) -> str:
    return journal.as_decimal(sum(exact(each.amount) for each in payments), 0)


def _agrees(report: Report, amount: str, currency: str) -> bool:
    """Whether the report has this amount, as far as it has one."""
    return report.currency in ("", currency) and (
        not report.amount or Decimal(report.amount) == Decimal(amount)
    )
