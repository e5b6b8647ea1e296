"""The replies to the OWNER commands."""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import UNSET, UnsetType

from super_node.ledger.enrollment.edit_record import Edit
from super_node.runtime.rules import Rules


class ListedOwner(msgspec.Struct, gc=False):
    """An owner as OWNER LIST returns it, with each OwnerField. Without a name, `name` is the id."""

    id: str
    name: str = ""
    email: str = ""
    account: str = ""
    account_changed_at: int | None = None
    holder: Annotated[str, Rules.PAYEE_DETAILS] = ""
    street: Annotated[str, Rules.PAYEE_DETAILS] = ""
    building: Annotated[str, Rules.PAYEE_DETAILS] = ""
    postcode: Annotated[str, Rules.PAYEE_DETAILS] = ""
    town: Annotated[str, Rules.PAYEE_DETAILS] = ""
    country: Annotated[str, Rules.PAYEE_DETAILS] = ""

    # The fields above are copied from Owner, and must precede these.
    erased_if_true: bool | UnsetType = msgspec.field(name="erased", default=UNSET)
    removed_if_true: bool | UnsetType = msgspec.field(name="removed", default=UNSET)
    edits_if_any: tuple[Edit, ...] | UnsetType = msgspec.field(name="edits", default=UNSET)

    def __post_init__(self) -> None:
        self.name = self.name or self.id

    @property
    def edits(self) -> tuple[Edit, ...]:
        """The fields that were last set outside a sheet. An owner's login gets none."""
        return self.edits_if_any or ()

    @property
    def erased(self) -> bool:
        """Whether the details were erased, and nothing was entered since."""
        return self.erased_if_true is True

    @property
    def removed(self) -> bool:
        """Whether the owner was added by mistake, and stays only for the history."""
        return self.removed_if_true is True


class OwnerListPage(msgspec.Struct):
    """A page of OWNER LIST. cursor: where the next page begins; None on the last page."""

    cursor: int | None
    owners: list[ListedOwner]


class Unsettled(msgspec.Struct, frozen=True):
    """The reply to OWNER UNSETTLED. checking: retired services whose last turn is open. periods: those that
    have yet to pay the owner. owed: by currency. payouts: those with an open payment to the owner."""

    services: list[str]
    checking: list[str]
    disputes: list[str]
    periods: list[str]
    owed: dict[str, str]
    payouts: list[str]
    is_erased: bool

    @property
    def obstacle(self) -> str:
        """The first reason against an erasure, with its fix; "" if there is none."""
        if self.services:
            return f"the service {self.services[0]} is enrolled: retire or transfer it"
        if self.disputes:
            return f"the dispute {self.disputes[0]} is open: decide it"
        if self.periods:
            return f"period {self.periods[0]} has no payout: pay it once it has closed"
        for currency, amount in self.owed.items():
            return f"the balance is {amount} {currency}: pay what is owed, or adjust it to zero"
        if self.payouts:
            return f"a payment of payout '{self.payouts[0]}' is pending: send and confirm it"
        if self.checking:
            return f"the last check of {self.checking[0]} is running: wait for the end of the interval"
        return ""
