"""The reply to NOTICE WORK."""

from __future__ import annotations

import msgspec

from super_node.ledger.money.payment_states import PaymentState

MAX_LISTED_OWNERS = 5  # in each list; the others follow once these are settled


class PendingMatter(msgspec.Struct, frozen=True):
    """A pending period, payout or proposal. since: when it became pending. by: a proposal's author."""

    name: str
    since: int
    by: str = ""


class OpenPayments(msgspec.Struct, frozen=True):
    """What remains of a payout. unsent, sent: the sums of the due and of the exported payments.

    names: the first owners with a due payment. formats: those that have no file yet, and whose kind of
    account a due payment has; None if there are too many payments to examine."""

    currency: str
    unsent: str
    sent: str
    names: list[str]
    formats: list[str] | None


class PayoutInForce(msgspec.Struct, frozen=True):
    """A payout in force. since: its latest step. approvals: how many it and its tokens have had.
    excluded: the user who has made, approved or reopened it last. sole_author: see ApprovalStatus."""

    name: str
    since: int
    states: dict[PaymentState, int]
    approvals: int
    lacks_approval: bool
    excluded: str
    remaining: OpenPayments | None = None
    sole_author: str | msgspec.UnsetType = msgspec.UNSET

    @property
    def excluded_approver(self) -> str:
        """The user who cannot give the approval that it lacks; "" if anybody can."""
        return self.excluded or self.sole_author or ""


class OwedOwner(msgspec.Struct, frozen=True):
    """An owner with an outstanding balance."""

    id: str
    name: str
    currency: str
    since: int = 0  # the time at which a payment was returned, or 0
    has_new_account: bool = False
    owed: str = ""


class CurrencyTotals(msgspec.Struct, frozen=True):
    """The sums of all balances in one currency. An owner's debt does not reduce `owed`."""

    currency: str
    owed: str
    pending: str
    paid: str
    debts: str = ""  # empty if no balance is negative


class Colleague(msgspec.Struct, frozen=True):
    """A staff login. has_paid: the user has made or approved one of the latest payouts."""

    user: str
    role: str
    email: str
    has_paid: bool


class WorkFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The reply. Periods and payouts are oldest first. size: the rows that the command has examined."""

    at: int
    size: int
    staff: list[Colleague]
    running: str
    unpaid: list[PendingMatter]
    unplanned: list[PendingMatter]
    interrupted: list[PendingMatter]
    payouts: list[PayoutInForce]
    returned: list[OwedOwner]
    without_account: list[OwedOwner]
    totals: list[CurrencyTotals]
    proposals: list[PendingMatter]
    requests: int
    requested_at: int
    uninvited: list[str]
    leaving: list[OwedOwner] = []
