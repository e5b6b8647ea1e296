"""The details of an owner that users can set.

OWNER SET, OWNER LIST, the audit trail, erasure, the record of browser edits and the client all follow
OwnerField. To add a detail, add a member. mypy then reports each `match` that lacks the member, and from
there the missing AuditAction and the missing attribute of Owner and of ListedOwner.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from functools import cache
from typing import assert_never

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.enrollment.account_syntax import parse_account, parse_email
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS, COUNTRIES, Owner
from super_node.runtime.rules import NEWEST, Rules


class OwnerField(StrEnum):
    """A detail of an owner. The name is its option in OWNER SET, and the value is its attribute."""

    NAME = "name"
    EMAIL = "email"
    ACCOUNT = "account"
    HOLDER = "holder"
    STREET = "street"
    BUILDING = "building"
    POSTCODE = "postcode"
    TOWN = "town"
    COUNTRY = "country"

    def of(self, owner: Owner | ListedOwner) -> str:
        """Return this detail of an owner; "" if it is not set."""
        match self:
            case OwnerField.NAME:
                value = owner.name
            case OwnerField.EMAIL:
                value = owner.email
            case OwnerField.ACCOUNT:
                value = owner.account
            case OwnerField.HOLDER:
                value = owner.holder
            case OwnerField.STREET:
                value = owner.street
            case OwnerField.BUILDING:
                value = owner.building
            case OwnerField.POSTCODE:
                value = owner.postcode
            case OwnerField.TOWN:
                value = owner.town
            case OwnerField.COUNTRY:
                value = owner.country
            case _:
                assert_never(self)
        return value

    @property
    def since(self) -> Rules:
        """The rules version that introduced this detail."""
        match self:
            case OwnerField.NAME | OwnerField.EMAIL | OwnerField.ACCOUNT:
                return Rules.OWNERS
            case (
                OwnerField.HOLDER
                | OwnerField.STREET
                | OwnerField.BUILDING
                | OwnerField.POSTCODE
                | OwnerField.TOWN
                | OwnerField.COUNTRY
            ):
                return Rules.PAYEE_DETAILS
            case _:
                assert_never(self)

    @property
    def action(self) -> AuditAction:
        """The action that records a change. The parts of the postal address share one audit entry."""
        match self:
            case OwnerField.NAME:
                return AuditAction.OWNER_NAME
            case OwnerField.EMAIL:
                return AuditAction.OWNER_EMAIL
            case OwnerField.ACCOUNT:
                return AuditAction.OWNER_ACCOUNT
            case OwnerField.HOLDER:
                return AuditAction.OWNER_HOLDER
            case (
                OwnerField.STREET
                | OwnerField.BUILDING
                | OwnerField.POSTCODE
                | OwnerField.TOWN
                | OwnerField.COUNTRY
            ):
                return AuditAction.OWNER_ADDRESS
            case _:
                assert_never(self)

    def parse(self, raw: bytes, rules: int = NEWEST) -> str:
        """Return a value as it is stored, or "" for an empty argument. Raises RefusedError."""
        match self:
            case OwnerField.NAME | OwnerField.HOLDER:
                return arguments.label(raw, f"the {self}")
            case OwnerField.EMAIL:
                return parse_email(raw)
            case OwnerField.ACCOUNT:
                return parse_account(raw, rules)
            case OwnerField.STREET | OwnerField.BUILDING | OwnerField.POSTCODE | OwnerField.TOWN:
                return _parse_address_part(self, raw)
            case OwnerField.COUNTRY:
                return _parse_country(raw)
            case _:
                assert_never(self)


DETAIL_ACTIONS = frozenset(field.action for field in OwnerField)
PAYEE_FIELDS = tuple(field for field in OwnerField if field.since == Rules.PAYEE_DETAILS)


def _parse_address_part(field: OwnerField, raw: bytes) -> str:
    text = arguments.label(raw, f"the {field}")
    max_length = ADDRESS_LENGTHS[field]
    if len(text) > max_length:
        raise RefusedError(f"ERR the {field} is longer than {max_length} characters: abbreviate it")
    return text


def _parse_country(raw: bytes) -> str:
    code = arguments.label(raw.upper(), "the country")
    if code and code not in COUNTRIES:
        raise RefusedError("ERR invalid country: give its ISO 3166 code, such as DE or GB")
    return code


@cache
def _fields_by_name(rules: int) -> dict[str, OwnerField]:
    """Return the fields of a rules version. A restore can add owners to a backup from before Rules.OWNERS."""
    return {field.value: field for field in OwnerField if field.since <= max(rules, Rules.OWNERS)}


def ends_with_shared(raw_options: Sequence[bytes]) -> bool:
    """Return whether SHARED follows the options of OWNER SET, all of which have one value."""
    return len(raw_options) % 2 == 1 and raw_options[-1].upper() == b"SHARED"


def parse_details(raw_options: Sequence[bytes], rules: int = NEWEST) -> dict[OwnerField, str]:
    """Return the options of OWNER SET in their order, which the audit trail keeps. Raises RefusedError."""
    if rules >= Rules.OWN_ACCOUNTS and ends_with_shared(raw_options):
        raw_options = raw_options[:-1]

    fields = _fields_by_name(rules)
    details = {}
    for name, raw in arguments.options(raw_options, fields).items():
        field = fields[name]
        details[field] = field.parse(raw, rules)
    return details
