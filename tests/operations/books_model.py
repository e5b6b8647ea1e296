"""What the books must say, in one currency. The model uses nothing of the product, and keeps no journal.

It stores what each owner was credited and each payment's state. All balances follow from these two.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

OPEN, LIVE = ("due", "exported"), ("due", "exported", "paid")
ZERO = Decimal(0)


@dataclass
class Payment:
    """by: what has set its state: "mark" (--paid), "hand", "revival" (by hand, after a return or an undo) or
    "bank". form: of the file that has it."""

    payout: Payout = field(repr=False)
    owner: str
    amount: Decimal
    account: str
    state: str = "due"
    by: str = ""
    form: str = ""


@dataclass
class Payout:
    """period: "" for a payout of what is owed. is_old: made under rules 9, so its accounts are fixed.
    approved: the accounts that were approved. files: the bytes of the first export, by format."""

    name: str
    period: str
    plan: Mapping[str, Any]
    is_old: bool = False
    is_complete: bool = False
    is_marked: bool = False
    is_undone: bool = False
    has_export: bool = False
    credits: dict[str, Decimal] = field(default_factory=dict)
    payments: list[Payment] = field(default_factory=list)
    approved: list[str] | None = None
    files: dict[str, list[bytes]] = field(default_factory=dict)


def form_of(account: str) -> str:
    return "paypal" if "@" in account else "sepa" if account else ""


def pools_of(plan: Mapping[str, Any]) -> Decimal:
    return sum((Decimal(each["pool"]) for each in (plan, *plan.get("budgets", {}).values())), ZERO)


@dataclass
class Model:
    """plans: by their first period. heirs: the first owner of each payee "service:ID".
    approval: the shared setting of rules 11; until it is set, the running plan decides."""

    accounts: dict[str, str]
    plans: dict[str, Mapping[str, Any]]
    has_books: bool = False
    has_rules_11: bool = False
    approval: bool | None = None
    credited: defaultdict[str, Decimal] = field(default_factory=lambda: defaultdict(Decimal))
    payouts: dict[str, Payout] = field(default_factory=dict)
    heirs: dict[str, str] = field(default_factory=dict)

    def payments(self) -> list[Payment]:
        return [each for payout in self.payouts.values() for each in payout.payments]

    def total(self, owner: str, *states: str) -> Decimal:
        return sum((it.amount for it in self.payments() if it.owner == owner and it.state in states), ZERO)

    def owed(self, owner: str) -> Decimal:
        return self.credited.get(owner, ZERO) - self.total(owner, *LIVE)

    def live(self) -> list[Payout]:
        return [each for each in self.payouts.values() if not each.is_undone]

    def unfinished(self) -> Payout | None:
        return next((each for each in self.live() if not each.is_complete), None)

    def plan_of(self, period: str) -> Mapping[str, Any]:
        return self.plans[max(each for each in self.plans if each <= period)]

    def account_of(self, payment: Payment) -> str:
        is_fixed = payment.state != "due" or payment.payout.is_old
        return payment.account if is_fixed else self.accounts[payment.owner]

    def _requires_approval(self, running: str) -> bool:
        return bool(self.plan_of(running).get("approval")) if self.approval is None else self.approval

    def lacks_approval(self, payout: Payout, running: str) -> bool:
        is_required = self._requires_approval(running) and payout.payments and not payout.is_old
        return bool(is_required) and payout.approved != [*map(self.account_of, payout.payments)]

    def may_undo(self, payout: Payout) -> bool:
        if payout.is_marked or any(each.state == "paid" for each in payout.payments):
            return False
        is_latest = not payout.period or payout is [each for each in self.live() if each.period][-1]
        return is_latest and self.unfinished() in (None, payout)

    # --- Changes

    def set_plan(self, first: str, plan: Mapping[str, Any], running: str) -> None:
        """Under rules 11, any plan turns approval on, but only the running plan turns it off."""
        differs = plan["approval"] != self._requires_approval(running)
        self.plans[first] = plan
        if self.has_rules_11 and differs and (plan["approval"] or self.plan_of(running) is plan):
            self.approval = plan["approval"]

    def credit(self, amounts: Iterable[tuple[str, Decimal]]) -> None:
        """A service's first owner takes over its balance."""
        for owner, amount in amounts:
            self.credited[owner] += amount
        for payee, heir in self.heirs.items():
            self.credited[heir] += self.credited.pop(payee, ZERO)

    def complete(self, payout: Payout, credits: dict[str, Decimal], owners: Iterable[str]) -> None:
        """Credit a period, and pay each of these owners its whole balance or nothing. Back pay for a time
        without an owner reaches the first owner only after the payments."""
        payout.is_complete, payout.credits = True, credits
        self.credit(each for each in credits.items() if each[0] not in self.heirs)
        minimum = Decimal(payout.plan.get("minimum", 0))
        for owner in sorted(owners):
            if self.accounts[owner] and self.owed(owner) > 0 and self.owed(owner) >= minimum:
                payout.payments.append(Payment(payout, owner, self.owed(owner), self.accounts[owner]))
        self.credit(each for each in credits.items() if each[0] in self.heirs)

    def undo(self, payout: Payout) -> None:
        payout.is_undone = True
        for each in payout.payments:
            if each.state in OPEN:
                self._set(each, "cancelled", "")
        self.credit((owner, -amount) for owner, amount in payout.credits.items())

    def exportable(self, payout: Payout, form: str) -> list[Payment]:
        """Return the payments of a file that is no copy."""
        return [
            each
            for each in payout.payments
            if form_of(self.account_of(each)) == form
            and (each.state in OPEN if payout.is_old else each.state == "due")
        ]

    def may_export(self, payout: Payout, forms: Iterable[str]) -> bool:
        """The files must have a payment, and none that is settled, overdrawn or for a replaced account."""
        payments = []
        for form in forms:
            copied = [each for each in payout.payments if each.form == form and not payout.is_old]
            payments += copied or self.exportable(payout, form)
        return self.has_books and bool(payments) and all(map(self._may_send, payments))

    def _may_send(self, payment: Payment) -> bool:
        has_account = self.account_of(payment) == self.accounts[payment.owner]
        return payment.state in OPEN and has_account and self.owed(payment.owner) >= 0

    def export(self, payout: Payout, form: str) -> None:
        for each in self.exportable(payout, form):
            payout.has_export, each.form = True, form
            if each.state == "due":
                self._set(each, "exported", "")

    def mark(self, payout: Payout) -> None:
        for each in payout.payments:
            covers_all = self.has_rules_11 and payout.is_old
            if each.state in (OPEN if covers_all else ("exported" if payout.has_export else "due",)):
                self._set(each, "paid", "mark")
        payout.is_marked = True

    def settle(self, payment: Payment, state: str, by: str) -> None:
        """A payout counts as marked once none of its payments is open and any is paid."""
        self._set(payment, state, by)
        payout, states = payment.payout, {each.state for each in payment.payout.payments}
        payout.is_marked |= "paid" in states and states.isdisjoint(OPEN) and not payout.is_undone

    def reopen(self, payment: Payment) -> None:
        """A further file requires a new approval."""
        payout = payment.payout
        self._set(payment, "exported" if payment.form else "due", "")
        payout.approved = None
        payout.is_marked &= any(each.state == "paid" for each in payout.payments)

    def _set(self, payment: Payment, state: str, by: str) -> None:
        payment.account, payment.state, payment.by = self.account_of(payment), state, by
