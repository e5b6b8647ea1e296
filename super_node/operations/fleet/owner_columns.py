"""How each detail of an owner is named for users.

The fleet file, its plan and its export, the owner's form and the audit trail's sentences follow from this.
"""

from __future__ import annotations

from typing import NamedTuple, assert_never

from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS
from super_node.runtime.rules import Rules


class OwnerColumn(NamedTuple):
    """The names of one detail."""

    name: str  # in a fleet file. It says whose detail it is: a column "country" may describe the service
    label: str  # in the form
    noun: str  # in a sentence about a change
    synonyms: tuple[str, ...] = ()  # further names in a fleet file
    hint: str = ""  # in the form


def owner_column(field: OwnerField) -> OwnerColumn:
    """Return the names of a detail."""
    match field:
        case OwnerField.NAME:
            column = OwnerColumn(
                name="owner",
                label="Name",
                noun="name",
                synonyms=("owner name", "operator"),
                hint="For a sale, change the service's owner instead.",
            )
        case OwnerField.EMAIL:
            column = OwnerColumn(
                name="email",
                label="Email",
                noun="email address",
                synonyms=("e-mail", "mail", "email address", "e-mail address", "owner email", "owner e-mail"),
                hint="Login links and notifications go to this address.",
            )
        case OwnerField.ACCOUNT:
            column = OwnerColumn(
                name="account",
                label="Account",
                noun="account",
                synonyms=("iban", "wallet", "paypal", "wallet address", "bank account", "payment account"),
                hint="An IBAN, an Ethereum address, or a PayPal email address. "
                "For any other account, write other: and its details.",
            )
        case OwnerField.HOLDER:
            column = OwnerColumn(
                name="account holder",
                label="Account holder",
                noun="account holder",
                synonyms=("account holder name", "bank account holder", "iban holder", "payee name"),
                hint="Only if it differs from the name.",
            )
        case OwnerField.STREET:
            column = OwnerColumn(
                name="owner street",
                label="Street",
                noun="postal address",
                synonyms=("payee street",),
            )
        case OwnerField.BUILDING:
            column = OwnerColumn(
                name="owner building",
                label="House number",
                noun="postal address",
                synonyms=(
                    "owner building number",
                    "owner house number",
                    "payee building",
                    "payee house number",
                ),
            )
        case OwnerField.POSTCODE:
            column = OwnerColumn(
                name="owner postcode",
                label="Postcode",
                noun="postal address",
                synonyms=("owner postal code", "owner zip", "owner zip code", "payee postcode", "payee zip"),
            )
        case OwnerField.TOWN:
            column = OwnerColumn(
                name="owner town",
                label="Town",
                noun="postal address",
                synonyms=("owner city", "payee town", "payee city"),
            )
        case OwnerField.COUNTRY:
            column = OwnerColumn(
                name="owner country",
                label="Country",
                noun="postal address",
                synonyms=("owner country code", "payee country"),
                hint="A code such as DE or GB.",
            )
        case _:
            assert_never(field)
    return column


# Each of these has the fields by the name of their column.
OWNER_COLUMNS = {owner_column(field).name: field for field in OwnerField}
ADDRESS_COLUMNS = {name: field for name, field in OWNER_COLUMNS.items() if field in ADDRESS_LENGTHS}
# An export has these columns only if they are in use.
OPTIONAL_COLUMNS = {name: field for name, field in OWNER_COLUMNS.items() if field.since > Rules.OWNERS}
