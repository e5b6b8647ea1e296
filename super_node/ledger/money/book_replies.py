"""The replies of the MONEY commands. Amounts are decimal strings, and times are in ms.

A field that has a default is left out of the JSON while it has that default.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.owners import Address
from super_node.ledger.money.journal import (
    FORMATS_WITH_IDS,
    LEDGER_USER,
    WITH_OWN_IDS,
    Booking,
    JournalEntry,
    PaymentFile,
    Transaction,
)
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.ledger.money.transfer_count import PaymentEvent


class Recipient(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Where a payment file sends an owner's payment. name: of the account's holder."""

    owner: str
    account: str
    name: str
    address: Address | None


class ListedBalance(msgspec.Struct, frozen=True, gc=False):
    """An owner's balance in one currency: credited = owed + pending + paid."""

    owner: str
    currency: str
    credited: str
    owed: str
    pending: str
    paid: str


class ListedPayment(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """A payment. at, user, action, reason: of its latest change. file: the latest of its `exports`.
    recipient: as a new file would have it; None if no new file may have the payment."""

    id: str
    payout: str
    owner: str
    account: str
    amount: str
    currency: str
    state: PaymentState
    at: int
    user: str
    action: JournalAction
    reason: str
    file: str | None
    exports: int
    recipient: Recipient | None
    overpaid: tuple[int, ...] = ()  # the dates of further debits
    was_paid: bool = False  # before its latest return
    is_set_off: bool = False  # that return has held it back to repay a debt
    takes_bookings: bool = False  # only MONEY FIND has these three
    history: list[PaymentEvent] | None = None
    may_be_repaid: bool | None = None
    booked_id: str = ""  # only if MONEY FIND has found the payment by the plain id in its file

    @property
    def events(self) -> list[PaymentEvent]:
        """The history. Outside MONEY FIND, only its latest change is known."""
        return [PaymentEvent(self.action, self.at)] if self.history is None else self.history


class ListedTransaction(msgspec.Struct, frozen=True, omit_defaults=True):
    """A transaction of the journal. pages: of an export, the serial numbers that have its recipients."""

    serial: int
    at: int
    date: int
    user: str
    action: JournalAction
    currency: str
    decimals: int
    payout: str
    page: int
    key: str
    reason: str
    file: PaymentFile | None
    booking: Booking | None = None
    entries: Sequence[JournalEntry] = ()  # unlike the default, an empty list is in the JSON
    pages: Sequence[int] = ()

    @classmethod
    def of(
        cls, transaction: Transaction, *, entries: Sequence[JournalEntry] = (), pages: Sequence[int] = ()
    ) -> ListedTransaction:
        """Return a stored transaction as replies have it."""
        return cls(
            serial=transaction.serial,
            at=transaction.at,
            date=transaction.date,
            user=transaction.user,
            action=transaction.action,
            currency=transaction.currency,
            decimals=transaction.decimals,
            payout=transaction.payout,
            page=transaction.page,
            key=transaction.key,
            reason=transaction.reason,
            file=transaction.file,
            booking=transaction.booking,
            entries=entries,
            pages=pages,
        )

    @property
    def issue(self) -> int:
        """Which message id an export has. The run of a reissued file ends with `/issue-2`, and so on."""
        suffix = re.search(r"/issue-([0-9]{1,3})\Z", self.key)
        return int(suffix[1]) if suffix else 1


class IdScheme(msgspec.Struct, frozen=True):
    """A reply to MONEY IDS. is_own: new payouts use the seed. set_at: since when; 0 if always."""

    seed: str
    is_own: bool
    set_at: int


class ApprovedToken(msgspec.Struct, frozen=True):
    """One user's approval of the token that a Safe file transfers."""

    token: str
    user: str


class ApprovalStatus(msgspec.Struct, frozen=True, omit_defaults=True):
    """How far a payout is approved.

    users: all who have approved. excluded: the user whose approval would add nothing, if any."""

    is_required: bool
    is_complete: bool
    users: list[str]
    excluded: str
    tokens: list[ApprovedToken]
    sole_author: str = ""  # the user who has made all changes that wait for approval
    has_unknown_maker: bool = False  # whether a restore has lost who made the payout
    reopened_by: list[str] = []  # the users who have reopened a payment since the latest approval

    def users_of(self, token: str) -> list[str]:
        """Return the users who have approved this token."""
        return sorted({approved.user for approved in self.tokens if approved.token.lower() == token.lower()})

    @property
    def excluded_exporter(self) -> str:
        """The approver who cannot export a Safe file, because nobody else has approved the latest token."""
        token_users = self.users_of(self.tokens[-1].token) if self.tokens else []
        return token_users[0] if len(token_users) == 1 and token_users[0] in self.users else ""


class BookedPayout(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A reply to MONEY PAYOUT. states: how many payments have each state."""

    opened: ListedTransaction
    states: dict[PaymentState, int]
    fingerprint: str
    approved: ListedTransaction | None
    lacks_approval: bool
    approval: ApprovalStatus
    exports: list[ListedTransaction]
    has_unrecorded_files: bool = False
    is_superseded: bool = False  # whether the cluster has a successor: see ledger/lineage.py
    books_as_of: int | None = None  # the time of the journal's latest transaction, whatever its payout

    @property
    def file_seed(self) -> str:
        """The seed of the ids in the payout's files; "" if the ids are plain.

        A stored file can have plain ids, and later files must repeat the first file's ids."""
        files = [export for export in self.exports if export.file and export.file.format in FORMATS_WITH_IDS]
        if files and WITH_OWN_IDS not in files[0].key:
            return ""
        return self.opened.key

    @property
    def has_plain_ids(self) -> bool:
        """Whether any SEPA file of the payout may have ids that another cluster has too."""
        return not self.file_seed or any(WITH_OWN_IDS not in export.key for export in self.sepa_exports)

    @property
    def sepa_exports(self) -> list[ListedTransaction]:
        """The exports of SEPA files, oldest first."""
        return [export for export in self.exports if export.file and export.file.format == "sepa"]

    @property
    def is_approved(self) -> bool:
        """Whether the payout is approved as it is now, even if that is not required."""
        return self.approval.is_complete

    @property
    def is_paid_as_approved(self) -> bool:
        """Whether all payments are paid to the approved accounts. A new file may still require approval."""
        is_paid = self.states[PaymentState.PAID] == sum(self.states.values())
        return is_paid and self.approved is not None and self.approved.key == self.fingerprint

    @property
    def was_approved(self) -> bool:
        """Whether any user has approved the payout, or an earlier state of it."""
        return bool(self.approved or self.approval.users)

    @property
    def needs_two_approvals(self) -> bool:
        """Whether a restore has lost the maker, and two users have not approved the payout yet."""
        return self.approval.has_unknown_maker and self.lacks_approval and self.approved is None

    @property
    def excluded_approver(self) -> str:
        """The user who cannot give the next approval; "" if anybody can."""
        return self.approval.excluded or self.approval.sole_author

    @property
    def next_approver(self) -> str:
        """Who must approve, as the subject of a sentence."""
        excluded = self.excluded_approver
        if self.needs_two_approvals and excluded in ("", LEDGER_USER):
            return "two different users"
        return f"a user other than {excluded}" if excluded else "a user who has not made that change"

    @property
    def marks_due(self) -> bool:
        """Whether marking the payout as paid also covers the payments that are due."""
        return self.has_unrecorded_files or not self.exports

    @property
    def states_to_mark(self) -> tuple[PaymentState, ...]:
        """The states of the payments that marking the payout as paid covers."""
        return OPEN_STATES if self.marks_due else (PaymentState.EXPORTED,)

    @property
    def is_imported(self) -> bool:
        """Whether the payout was made without the books, so that its earlier exports are not known."""
        return self.opened.action == JournalAction.IMPORT


class BalancesPage(msgspec.Struct):
    """A reply to MONEY BALANCES. decimals: by currency; the latest payout's currency comes last."""

    cursor: int | None
    decimals: dict[str, int]
    balances: list[ListedBalance]


class PaymentsPage(msgspec.Struct):
    """A reply to MONEY PAYMENTS or FIND."""

    cursor: int | None
    payments: list[ListedPayment]


class JournalPage(msgspec.Struct):
    """A reply to MONEY JOURNAL, ENTRIES or DOUBTS."""

    cursor: int | None
    transactions: list[ListedTransaction]


class OwnersInDoubt(NamedTuple):
    """One kind of doubt, and the owners that it concerns."""

    kind: JournalEntryKind
    owners: list[str]


def doubts_by_kind(entries: Iterable[JournalEntry]) -> list[OwnersInDoubt]:
    """Group the entries of DOUBT transactions."""
    owners_by_kind: dict[JournalEntryKind, set[str]] = {}
    for entry in entries:
        owners_by_kind.setdefault(entry.kind, set()).add(entry.owner)
    return [OwnersInDoubt(kind, sorted(owners)) for kind, owners in owners_by_kind.items()]
