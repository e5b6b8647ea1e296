"""Owners: OWNER SET and OWNER LIST, and which followers an owner's login reaches.

Only the shape of an account is checked here. Its checksum needs a library, so the node that receives the
command verifies it (clients/accounts.py).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from itertools import islice

import msgspec

from super_node.commands import ANY, OK, READ, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.edits import OWNER, Edit
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS, COUNTRIES, Owner
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification import notices
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import NEWEST, Rules

MAX_OWNERS = 100_000
MAX_EMAIL_BYTES = 254  # RFC 5321, 4.5.3.1.3, without the angle brackets
EARLIER_EMAIL_MS = 60 * DAY_MS  # longer than a month, so that it includes the next payout
OWNERS_A_PAGE = 2000
PAYEE_FIELDS = ("holder", *ADDRESS_LENGTHS)  # since Rules.PAYEE_DETAILS

MAIL = re.compile(r"[A-Za-z0-9._%+'=-]+@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")
IBAN = re.compile(r"[A-Z]{2}[0-9]{2}[A-Z0-9]{11,30}")
ETHEREUM = re.compile(r"0x[0-9A-Fa-f]{40}")
OTHER = "other:"  # with any text, an account that is paid by hand
# Characters that are invisible or reorder a text, so that an approver would not see what is stored.
_INVISIBLE = re.compile(r"[\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]")
_FORMULA = re.compile(r';"*[=+@-]')  # in many countries, spreadsheets split a CSV file at semicolons
# Spaces that documents put into an IBAN: no-break, typographic, zero-width, narrow no-break and ideographic.
_SPACES = re.compile(rb"\xc2\xa0|\xe2\x80[\x80-\x8b\xaf]|\xe3\x80\x80")
# An address after its chain's short name (EIP-3770), as Safe copies it.
_ON_CHAIN = re.compile(rb"([A-Za-z0-9-]{1,32}):(0x[0-9A-Fa-f]{40})")

_owner = partial(command, on=Ledger, group="fleet", admin=True, rules=Rules.OWNERS)


def parse_email(raw: bytes) -> str:
    """Return an e-mail address, or "" for an empty argument. Raises RefusedError."""
    text = raw.strip().decode("latin-1")
    if text and (len(text) > MAX_EMAIL_BYTES or MAIL.fullmatch(text) is None):
        raise RefusedError("ERR invalid e-mail address: give one ASCII address such as ann@example.org")
    return text


def parse_account(raw: bytes, rules: int = NEWEST) -> str:
    """Return an account as it is stored, or "" for an empty argument. Raises RefusedError."""
    if rules >= Rules.PASTED_ACCOUNTS:
        raw = _SPACES.sub(b" ", raw).strip()
        if rules >= Rules.OTHER_ACCOUNTS and raw.lower().startswith(OTHER.encode()):
            return _other_account(raw)
        raw = _without_chain(raw)
    text = raw.strip().decode("latin-1")
    if not text or ETHEREUM.fullmatch(text) or (len(text) <= MAX_EMAIL_BYTES and MAIL.fullmatch(text)):
        return text
    compact = raw.replace(b"\xc2\xa0", b"").translate(None, b" -").upper().decode("latin-1")
    if rules >= Rules.LABELED_IBANS:
        compact = re.sub("^IBAN:?", "", compact)
    if IBAN.fullmatch(compact) is None:
        by_hand = "; for an account that is paid by hand, write other: before its details"
        raise RefusedError(
            "ERR invalid account: give an IBAN, an Ethereum address (0x and 40 hexadecimal digits), "
            "or the e-mail address of a PayPal account" + (by_hand if rules >= Rules.OTHER_ACCOUNTS else "")
        )
    return compact


def _other_account(raw: bytes) -> str:
    text = arguments.label(raw, "the account")[len(OTHER) :].lstrip(" ")
    if not text:
        raise RefusedError("ERR invalid account: give the details after other:, such as other:UPI ann@bank")
    if _INVISIBLE.search(text):
        raise RefusedError("ERR invalid account: it has invisible characters: type it instead of pasting it")
    if _FORMULA.search(text):
        raise RefusedError("ERR invalid account: a spreadsheet may see a formula: replace the semicolon")
    return OTHER + text


def _without_chain(raw: bytes) -> bytes:
    """Remove the prefix eth:. Reject another chain, because a contract wallet may exist only there."""
    found = _ON_CHAIN.fullmatch(raw)
    if found and found[1].lower() != b"eth":
        raise RefusedError(
            f"ERR invalid account: the address is for the chain '{found[1].decode()}', and an account has no "
            "chain: remove the prefix if the owner can receive at this address on the chain that you pay on"
        )
    return found[2] if found else raw


def parse_payee_field(name: str, raw: bytes) -> str:
    """Return one of PAYEE_FIELDS as it is stored, or "" for an empty argument. Raises RefusedError."""
    text = arguments.label(raw, f"the {name}")
    if name == "country":
        text = raw.strip(b" ").upper().decode()
        if text and text not in COUNTRIES:
            raise RefusedError("ERR invalid country: give its ISO 3166 code, such as DE or GB")
    elif name in ADDRESS_LENGTHS and len(text) > ADDRESS_LENGTHS[name]:
        raise RefusedError(f"ERR the {name} is longer than {ADDRESS_LENGTHS[name]} characters: abbreviate it")
    return text


def parse_fields(words: Words, rules: int = NEWEST) -> dict[str, str]:
    """Return the fields that the words of OWNER SET give. Raises RefusedError."""
    parsers: dict[str, Callable[[bytes], str]] = {
        "name": partial(arguments.label, name="the name"),
        "email": parse_email,
        "account": partial(parse_account, rules=rules),
    }
    if rules >= Rules.PAYEE_DETAILS:
        parsers |= {name: partial(parse_payee_field, name) for name in PAYEE_FIELDS}
    return {name: parsers[name](raw) for name, raw in arguments.options(words[3:], parsers).items()}


# The usage line is also the text of a replicated error, so only `help` names the newer options.
@_owner(
    "OWNER SET owner [NAME text] [EMAIL address] [ACCOUNT account]",
    WRITE,
    words=(3, ANY),
    help="Creates an owner, or changes the given fields; an empty value clears a field. "
    "Also takes HOLDER, STREET, BUILDING, POSTCODE, TOWN and COUNTRY",
)
def set_owner(ledger: Ledger, context: Context, words: Words) -> Reply:
    owner_id, fields = arguments.owner_id(words[2]), parse_fields(words, context.rules)
    before = ledger.owners.get(owner_id)
    if before is None and len(ledger.owners) >= MAX_OWNERS:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_OWNERS} owners")
    owner = msgspec.structs.replace(before or Owner(owner_id), applied_index=context.index, **fields)
    if owner.address and (lacking := owner.address.lacking):
        raise RefusedError(
            f"ERR the postal address lacks {' and '.join(lacking).upper()}: "
            "give a town and a country, or clear all parts of the address"
        )
    if before is None:
        ledger.audit(context, "owner.add", None, fields, owner=owner_id)
    else:
        changes = {name: value for name, value in fields.items() if value != getattr(before, name)}
        if not changes:
            return OK
        for name, value in changes.items():
            if name not in ADDRESS_LENGTHS:
                old = getattr(before, name) or None
                ledger.audit(context, f"owner.{name}", old, value or None, owner=owner_id)
        if owner.address != before.address:
            ledger.audit(context, "owner.address", before.address, owner.address, owner=owner_id)
        if "email" in changes and before.email and not _earlier_email(before, context):
            owner = msgspec.structs.replace(owner, earlier_email=before.email, email_changed_at=context.at_ms)
        if "email" in changes and before.email:  # the former mailbox may belong to somebody else now
            ledger.logins.log_out(OWNER_PREFIX + owner_id)
        if "account" in changes:
            owner = msgspec.structs.replace(owner, account_changed_at=context.at_ms)
        _notify(ledger, context, before, owner)
    ledger.owners[owner_id] = owner
    ledger.for_mongodb(owner)
    return OK


def _earlier_email(owner: Owner, context: Context) -> str:
    """Return the address that was replaced lately. Further changes in that time do not displace it, so nobody
    can redirect the warning about a changed account by changing the address first."""
    return owner.earlier_email if context.at_ms < (owner.email_changed_at or 0) + EARLIER_EMAIL_MS else ""


def _notify(ledger: Ledger, context: Context, before: Owner, after: Owner) -> None:
    name = before.name or before.id
    if after.account != before.account:
        text = f"from {abbreviated(before.account)} to {abbreviated(after.account)}"
        for address in filter(
            None, dict.fromkeys((_earlier_email(before, context), before.email, after.email))
        ):
            ledger.notices.add(context, notices.ACCOUNT, name, text=text, to=address)
    if after.email != before.email and before.email:
        text = f"to {abbreviated(after.email)}"
        ledger.notices.add(context, notices.EMAIL, name, text=text, to=before.email)


def abbreviated(value: str) -> str:
    """Return enough of an account or address for its owner to recognize it."""
    if value.startswith(OTHER):
        is_short = len(value.removeprefix(OTHER)) < 8
        return f"{OTHER}...{'' if is_short else value[-4:]}"
    if "@" in value:
        local, _, domain = value.partition("@")
        return f"{local[:2]}... at {domain}"
    return f"{value[:4]}...{value[-4:]}" if value else "none"


@_owner(
    "OWNER LIST [cursor]",
    READ,
    words=(2, 3),
    reach=Reach.FLEET,
    slow=True,
    nested=False,
    help="Returns up to 2000 owners as JSON",
)
def list_owners(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Owners are never removed, so the cursor is a place in the order of their creation."""
    begin = min(arguments.integer(words[2], "cursor", low=0) if len(words) > 2 else 0, len(ledger.owners))
    end, own = begin + OWNERS_A_PAGE, context.actor.owner
    if own:
        page, end = [ledger.owners[own]] if own in ledger.owners else [], len(ledger.owners)
    else:
        page = list(islice(ledger.owners.values(), begin, end))
    details = PAYEE_FIELDS if context.rules >= Rules.PAYEE_DETAILS else ()
    owners = [
        {"id": each.id, "name": each.name or each.id, "email": each.email, "account": each.account}
        | {"account_changed_at": each.account_changed_at}
        | {name: getattr(each, name) for name in details}
        | ({"erased": True} if each.is_erased else {})
        | listed_edits(ledger, context, OWNER, each.id)
        for each in page
    ]
    return msgspec.json.encode({"cursor": end if end < len(ledger.owners) else None, "owners": owners})


def listed_edits(ledger: Ledger, context: Context, kind: str, its_id: str) -> dict[str, tuple[Edit, ...]]:
    """Return the field `edits` of a list's item, if it has any. An owner's login does not get the field."""
    edits = ledger.edits.of(kind, its_id)
    return {"edits": edits} if edits and not context.actor.owner else {}


def known_owner(ledger: Ledger, raw: bytes) -> str:
    """Return the id of an existing owner. Raises RefusedError."""
    owner_id = arguments.owner_id(raw)
    if owner_id not in ledger.owners:
        raise RefusedError(f"ERR there is no owner {owner_id}: create it with OWNER SET {owner_id}")
    return owner_id


def require_own(ledger: Ledger, owner_id: str, raw_follower: bytes) -> None:
    """Raise RefusedError unless the follower is this owner's. The error does not reveal whether it exists."""
    if ledger.terms.of(raw_follower.decode("latin-1")).owner != owner_id:
        raise RefusedError(f"NOPERM this user reaches only the followers of the owner {owner_id}")


def email_of(ledger: Ledger, follower_id: str) -> str:
    """Return the e-mail address of a follower's owner; "" if there is none."""
    owner = ledger.owners.get(ledger.terms.of(follower_id).owner)
    return owner.email if owner else ""
