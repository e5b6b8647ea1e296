"""An owner as the ledger stores them."""

from __future__ import annotations

import msgspec

from super_node.ledger.field_types import Long, Time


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
