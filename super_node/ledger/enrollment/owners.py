"""An owner as the ledger stores them."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger.field_types import Long, Time
from super_node.runtime.rules import Rules


class Address(msgspec.Struct, frozen=True, gc=False):
    """A structured postal address. country: an ISO 3166 code. A part that is not known is empty."""

    street: str = ""
    building: str = ""
    postcode: str = ""
    town: str = ""
    country: str = ""


class Owner(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="owner"):
    """Who is paid for a set of followers: a document of `owners`. A field that is not set is empty."""

    id: str = msgspec.field(name="owner")
    name: str = ""
    email: str = ""
    account: str = ""
    earlier_email: str = ""  # it is notified of changes for a while
    email_changed_at: Time | None = None
    account_changed_at: Time | None = None
    applied_index: Long = 0
    holder: Annotated[str, Rules.PAYEE_DETAILS] = ""  # of the account; "": the owner's name
    street: Annotated[str, Rules.PAYEE_DETAILS] = ""
    building: Annotated[str, Rules.PAYEE_DETAILS] = ""
    postcode: Annotated[str, Rules.PAYEE_DETAILS] = ""
    town: Annotated[str, Rules.PAYEE_DETAILS] = ""
    country: Annotated[str, Rules.PAYEE_DETAILS] = ""

    @property
    def address(self) -> Address | None:
        """The postal address, if any part of it is set."""
        parts = self.street, self.building, self.postcode, self.town, self.country
        return Address(*parts) if any(parts) else None
