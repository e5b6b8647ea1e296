"""The record of a value that was set outside a sheet. edits.py stores it, and the lists return it."""

from __future__ import annotations

import msgspec

from super_node.ledger.field_types import Time


class Edit(msgspec.Struct, frozen=True, gc=False):
    """Who set a field, and when. former: the names, owner ids or accounts that older files may have."""

    field: str
    user: str
    at: Time
    former: tuple[str, ...] = ()
