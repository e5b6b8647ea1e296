"""A SEPA credit transfer file: ISO 20022 pain.001.001.09, as the EPC's implementation guidelines restrict it.

The file has one batch. Postal addresses are optional and structured. It is written with the standard library,
because sepaxml gives each export a new message id and time.
"""

from __future__ import annotations

import re
import sys
import unicodedata
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from functools import cache
from html import escape
from xml.etree.ElementTree import Element, SubElement, indent, tostring

from anyascii import anyascii

from super_node.ledger.enrollment.account_syntax import IBAN
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS, COUNTRIES, Address
from super_node.pay.transfers import PayerError, PaymentOrder, PlanMismatch, Transfer, identifier
from super_node.settings import PayoutSettings

ACCOUNT = IBAN
MAX_ROWS = sys.maxsize  # the scheme has no limit
_NAMESPACE = "urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"
_MAX_AMOUNT = Decimal("999999999.99")
_ID_LENGTH, _NAME_LENGTH, _NOTE_LENGTH = 35, 70, 140
_ADDRESS_TAGS = {
    "street": "StrtNm",
    "building": "BldgNb",
    "postcode": "PstCd",
    "town": "TwnNm",
    "country": "Ctry",
}

# The IBAN prefixes of the scheme's countries (EPC409-09). Territories such as Jersey use their country's.
_EEA = "AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IS IT LI LT LU LV MT NL NO PL PT RO SE SI SK"
_OTHERS = "AD AL CH GB GI MC MD ME MK RS SM VA"
_IN_EEA = dict.fromkeys(_EEA.split(), True) | dict.fromkeys(_OTHERS.split(), False)

_NOT_LATIN = re.compile(r"[^A-Za-z0-9/?:().,'+-]+")
_SIMILAR = str.maketrans('&_"`[]{};', "+-''()(),")


def latin(text: str, length: int) -> str:
    """Transliterate text into the scheme's character set. Return "" if no letter or digit is left."""
    if not text.isascii():  # anyascii would spell out the name of an emoji
        text = anyascii("".join(" " if unicodedata.category(each) == "So" else each for each in text))
    text = re.sub("/+", "/", _NOT_LATIN.sub(" ", text.translate(_SIMILAR)))
    text = text.lstrip("/ ")[:length].rstrip("/ ")
    return text if any(map(str.isalnum, text)) else ""


def recipient(payment: Transfer) -> str:
    """Return the account holder's name as the file has it; "" if nothing is left of the name."""
    return latin(payment.name, _NAME_LENGTH)


def plan_mismatch(currency: str, decimals: int) -> PlanMismatch | None:
    """Return None if the plan is in euros and cents."""
    if currency != "EUR":
        return PlanMismatch(f"SEPA transfers are in EUR, and the payout is in {currency} (payouts.currency)")
    if decimals > 2:
        return PlanMismatch(f"SEPA does not take EUR with {decimals} decimals", max_decimals=2)
    return None


def check(settings: PayoutSettings, _currency: str) -> None:
    """Raise PayerError unless the payer's details are complete and valid."""
    no_iban = None
    if not settings.payer_iban:
        no_iban = PayerError("payer_iban", "is missing: give the IBAN of the paying account")
    if not latin(settings.payer_name or "", _NAME_LENGTH):
        raise PayerError("payer_name", "is missing: give the name of the paying account's holder", no_iban)
    if no_iban:
        raise no_iban
    if compact(settings.payer_iban)[:2] not in _IN_EEA:
        raise PayerError("payer_iban", "is outside SEPA: give the IBAN of an account in a SEPA country")
    if settings.payer_bic and not settings.payer_bic[4:6].isalpha():
        raise PayerError(
            "payer_bic", "has no country code as its 5th and 6th characters: correct or remove it"
        )
    if settings.payer_id and latin(settings.payer_id, _ID_LENGTH) != settings.payer_id:
        raise PayerError(
            "payer_id",
            "is not a valid SEPA id: use letters, digits and ? : ( ) . , ' + -, "
            "and single spaces or slashes only between them",
        )
    if address := _payer_address(settings):
        _check_payer_address(address)


def _payer_address(settings: PayoutSettings) -> Address | None:
    parts = settings.payer_street, settings.payer_building, settings.payer_postcode, settings.payer_town
    address = Address(*(each or "" for each in (*parts, (settings.payer_country or "").upper())))
    return None if address == Address() else address


def _check_payer_address(address: Address) -> None:
    if address.lacking:
        raise PayerError(
            f"payer_{address.lacking[0]}", "is missing: an address requires a town and a country"
        )
    if address.country not in COUNTRIES:
        raise PayerError("payer_country", "is not a country: give its ISO 3166 code, such as DE or GB")
    for part, length in ADDRESS_LENGTHS.items():
        text = getattr(address, part)
        if text and not 0 < len(latin(text, sys.maxsize)) <= length:
            raise PayerError(
                f"payer_{part}",
                f"does not fit a SEPA file: give up to {length} characters, "
                "counted in Latin letters, with at least one letter or digit",
            )


def why_not(payment: Transfer) -> str:
    """Return why the scheme cannot carry a payment to an IBAN; "" if it can."""
    if payment.account[:2] not in _IN_EEA:
        return f"the IBAN's country, {payment.account[:2]}, is not in SEPA"
    if Decimal(payment.amount) > _MAX_AMOUNT:
        return f"the amount is above SEPA's limit of {_MAX_AMOUNT:,} EUR"
    return ""


def outside_eea(order: PaymentOrder, payments: Sequence[Transfer]) -> list[Transfer]:
    """Return the payments that lack the payer's address, which is required if either bank is outside the EEA.

    The scheme never requires the recipient's address."""
    if _payer_address(order.settings):
        return []

    payer_country = compact(order.settings.payer_iban)[:2]
    if not _IN_EEA[payer_country]:
        return list(payments)
    return [payment for payment in payments if not _IN_EEA[payment.account[:2]]]


def file_id(payout: str, issue: int, seed: str = "") -> str:
    """Return the id of a file's message and batch. A bank refuses an id that it has seen."""
    return identifier(_ID_LENGTH, payout, issue, seed)


def encode(order: PaymentOrder, _part: int, payments: Sequence[Transfer]) -> bytes:
    """Return the XML file."""
    message_id = file_id(order.payout, order.issue, order.seed)
    payer = latin(order.settings.payer_name or "", _NAME_LENGTH)
    bic = compact(order.settings.payer_bic)
    total = sum(Decimal(payment.amount) for payment in payments)
    sums = {"NbOfTxs": str(len(payments)), "CtrlSum": f"{total:.2f}"}
    created = f"{datetime.fromtimestamp(order.begun_at_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"

    document = Element("Document", xmlns=_NAMESPACE)
    message = SubElement(document, "CstmrCdtTrfInitn")
    initiator = _party("InitgPty", payer, None, order.settings.payer_id)
    _add(message, "GrpHdr", {"MsgId": message_id, "CreDtTm": created, **sums, **initiator})
    fields = {
        "PmtInfId": message_id,
        "PmtMtd": "TRF",
        **sums,
        "PmtTpInf/SvcLvl/Cd": "SEPA",
        "ReqdExctnDt/Dt": order.execute_on.isoformat(),
        **_party("Dbtr", payer, _payer_address(order.settings), order.settings.payer_id),
        "DbtrAcct/Id/IBAN": compact(order.settings.payer_iban),
        f"DbtrAgt/FinInstnId/{'BICFI' if bic else 'Othr/Id'}": bic or "NOTPROVIDED",
        "ChrgBr": "SLEV",
    }
    _add(message, "PmtInf", fields)
    indent(document)

    # The transfers are inserted as text, which is faster: see _template.
    head, end, tail = tostring(document, encoding="unicode").rpartition("\n    </PmtInf>")
    note = latin(order.note, _NOTE_LENGTH)
    transfers = "".join(_transfer(order, payment, note) for payment in payments)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{head}{transfers}{end}{tail}\n'.encode()


def _transfer(order: PaymentOrder, payment: Transfer, note: str) -> str:
    name = recipient(payment) or latin(f"Owner {payment.owner}", _NAME_LENGTH)
    fields = {
        "PmtId/EndToEndId": identifier(_ID_LENGTH, order.payout, payment.owner, order.seed),
        "Amt/InstdAmt": f"{Decimal(payment.amount):.2f}",
        **_party("Cdtr", name, payment.address),
        "CdtrAcct/Id/IBAN": payment.account,
        "RmtInf/Ustrd": note,
    }
    return _template(*fields).format(*(escape(text, quote=False) for text in fields.values()))


@cache
def _template(*paths: str) -> str:
    """Return a transfer's XML with {} for each field. It is several times as fast as a tree of all
    transfers."""
    transfer = _add(Element("PmtInf"), "CdtTrfTxInf", dict.fromkeys(paths, "{}"))
    next(transfer.iter("InstdAmt")).set("Ccy", "EUR")
    indent(transfer, level=3)
    return f"\n      {tostring(transfer, encoding='unicode')}"


def _party(tag: str, name: str, address: Address | None, organisation: str | None = None) -> dict[str, str]:
    """Return a party's fields. An address without a town or a country is left out: banks reject it."""
    fields = {f"{tag}/Nm": name}
    if address:
        parts = {part: latin(getattr(address, part), length) for part, length in ADDRESS_LENGTHS.items()}
        if not Address(**parts).lacking:
            fields |= {f"{tag}/PstlAdr/{_ADDRESS_TAGS[part]}": text for part, text in parts.items() if text}
    if organisation:
        fields[f"{tag}/Id/OrgId/Othr/Id"] = organisation
    return fields


def _add(parent: Element, tag: str, fields: dict[str, str]) -> Element:
    """Append an element with nested elements for each path in `fields`. Adjacent paths share parents."""
    added = SubElement(parent, tag)
    for path, text in fields.items():
        element = added
        for name in path.split("/"):
            element = element[-1] if len(element) and element[-1].tag == name else SubElement(element, name)
        element.text = text
    return added


def compact(code: str | None) -> str:
    """Return an IBAN or a BIC without separators, in upper case."""
    return re.sub(r"[\s-]", "", code or "").upper()
