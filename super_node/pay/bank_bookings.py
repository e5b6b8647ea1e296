"""Turns the bookings on a bank account (camt.052, camt.053 or camt.054) into BankReports.

A booking, which ISO 20022 calls an entry, is one debit or credit. It can contain batches, and a batch can
contain transfers. A bank may omit either level.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import date, datetime

from super_node.pay.bank_records import (
    BOOKED,
    INSTRUCTED,
    RETURN,
    SUBFAMILY,
    Record,
    iban_of,
    money_of,
    one_line,
    reason_of,
    reference_of,
)
from super_node.pay.bank_reports import DUPLICATE, BankOutcome, BankReport

_OWN_ID = re.compile(r"-[0-9A-F]{16}", re.IGNORECASE)  # the end of a payment's id
_RETURN_CODES = {"RRTN", "RPCR", "ARET", "AREV"}  # sub-families of bank transaction codes
_ENTRY_STATUSES = {"BOOK", "PDNG", "INFO", "FUTR"}
_CHARGE_CODES = {"CHRG", "FEES", "COMM"}


def entry_reports(account: Record, entry: Record, statement: int, position: int) -> Iterator[BankReport]:
    """Yield a report for each transfer of a booking, and for each batch that lists no transfers.

    `statement` and `position` are the positions of the statement and of the booking in the file."""
    batches = entry.parts or [Record("NtryDtls")]
    entry_direction = entry.code("CdtDbtInd")
    booked_on = _booking_date(entry)
    booked_at = _booking_time(entry)
    # A booking can net debits and credits, so each transfer may have its own direction. If no transfer has
    # the booking's direction, the transfers' directions are wrong and are ignored.
    is_netted = _has_transfer_in_direction(batches, entry_direction)

    for batch in batches:
        batch_id = reference_of(batch, "Btch/PmtInfId")
        message_id = reference_of(batch, "Btch/MsgId")
        is_alone = len(batch.parts) <= 1

        for transfer in batch.parts or [Record("TxDtls")]:
            direction = entry_direction
            if is_netted:
                direction = transfer.code("CdtDbtInd") or entry_direction
            outcome = _entry_outcome(entry, transfer, direction)

            payment_id = reference_of(transfer, "Refs/EndToEndId")
            file_id = reference_of(transfer, "Refs/PmtInfId") or batch_id
            if not file_id:
                file_id = reference_of(transfer, "Refs/MsgId") or message_id
            iban, name = _other_party(account, transfer, outcome, direction)
            names_batch = bool(file_id or batch.fields)
            names_payment = bool(payment_id or iban or name)
            whole_file = is_alone and names_batch and not names_payment

            # The total of the batch or the booking applies only if this report covers all of its transfers.
            is_only_transfer = is_alone and batch.first("Btch/NbOfTxs").lstrip("0") in ("", "1")
            covered_batch = None
            covered_entry = None
            if whole_file or is_only_transfer:
                covered_batch = batch
                if len(batches) == 1:
                    covered_entry = entry
            amount, currency = _amount(transfer, covered_batch, covered_entry)

            reason = reason_of(transfer, "RtrInf")
            if outcome == BankOutcome.RETURNED and not reason:
                reason = one_line(transfer.first("AddtlTxInf") or entry.first("AddtlNtryInf"))

            yield BankReport(
                outcome=outcome,
                payment_id=payment_id,
                file_id=file_id,
                whole_file=whole_file,
                amount=amount,
                currency=currency,
                account=iban,
                name=name,
                reason=reason,
                date=booked_on,
                time=booked_at,
                reference=reference_of(entry, "AcctSvcrRef") or reference_of(transfer, "Refs/AcctSvcrRef"),
                mentioned=_mentioned_id(entry, transfer),
                statement=statement,
                entry=position,
                statement_account=iban_of(account, "Acct/Id/IBAN") if outcome == BankOutcome.OTHER else "",
            )


def _has_transfer_in_direction(batches: list[Record], direction: str) -> bool:
    for batch in batches:
        for transfer in batch.parts:
            if transfer.code("CdtDbtInd") == direction:
                return True
    return False


def _entry_outcome(entry: Record, transfer: Record, direction: str) -> BankOutcome:
    """Return the outcome of one transfer of a booking. `direction` is DBIT or CRDT."""
    status = entry.code("Sts", "Sts/Cd")
    if status not in _ENTRY_STATUSES:
        return BankOutcome.UNKNOWN
    if status == "INFO" and transfer.first(*RETURN):  # the transfer failed before it was booked
        if DUPLICATE.search(reason_of(transfer, "RtrInf")):
            return BankOutcome.DUPLICATE
        return BankOutcome.REJECTED
    if status != "BOOK":
        return BankOutcome.PENDING

    code = transfer.code(SUBFAMILY) or entry.code(SUBFAMILY)
    if code in _CHARGE_CODES:  # a charge may repeat the references of its transfer
        return BankOutcome.OTHER

    is_reversed = (
        entry.code("RvslInd") in ("TRUE", "1")
        or bool(transfer.first(*RETURN))
        or not _RETURN_CODES.isdisjoint((code, entry.code(SUBFAMILY)))
    )
    if direction == "CRDT" and is_reversed:
        return BankOutcome.RETURNED
    # A reversing debit takes back a credit, and pays nobody.
    if direction == "DBIT" and not is_reversed:
        return BankOutcome.DEBITED
    return BankOutcome.OTHER


def _amount(transfer: Record, batch: Record | None, entry: Record | None) -> tuple[str, str]:
    """Return a transfer's amount and currency.

    The instructed amount is preferred, because the booked amount may include charges or a conversion. `batch`
    and `entry` are None if their totals may include other transfers."""
    if instructed := money_of(transfer, INSTRUCTED):
        return instructed
    if entry and (instructed := money_of(entry, INSTRUCTED)):
        return instructed

    if booked := money_of(transfer, *BOOKED):
        return booked
    if batch and (booked := money_of(batch, "Btch/TtlAmt")):
        return booked
    if entry and (booked := money_of(entry, *BOOKED)):
        return booked
    return "", ""


def _other_party(account: Record, transfer: Record, outcome: BankOutcome, direction: str) -> tuple[str, str]:
    """Return the IBAN and the name of the party that does not own the account. Both are empty if unclear."""
    creditor = _party(transfer, "Cdtr")
    debtor = _party(transfer, "Dbtr")
    if outcome not in (BankOutcome.RETURNED, BankOutcome.REJECTED):
        return creditor if direction == "DBIT" else debtor

    # In a return, some banks keep the roles of the original transfer, and others swap them.
    own_iban = iban_of(account, "Acct/Id/IBAN")
    own_name = one_line(account.first("Acct/Ownr/Nm"))
    others_by_iban = []
    others_by_name = []
    for iban, name in (creditor, debtor):
        if iban not in ("", own_iban):
            others_by_iban.append((iban, name))
        elif not iban and name not in ("", own_name):
            others_by_name.append((iban, name))

    others = others_by_iban or others_by_name
    return others[0] if len(others) == 1 else ("", "")


def _party(transfer: Record, role: str) -> tuple[str, str]:
    """Return the IBAN and the name of a transfer's creditor (Cdtr) or debtor (Dbtr)."""
    iban = iban_of(transfer, f"RltdPties/{role}Acct/Id/IBAN")
    name = one_line(transfer.first(f"RltdPties/{role}/Nm"))
    return iban, name


def _booking_date(entry: Record) -> str:
    """Return the booking's date as YYYY-MM-DD, or "" if it is missing or implausible."""
    try:
        day = date.fromisoformat(entry.first("BookgDt/Dt", "BookgDt/DtTm")[:10])
    except ValueError:
        return ""
    return day.isoformat() if 1970 < day.year < 3000 else ""


def _booking_time(entry: Record) -> str:
    """Return the booking's time, or "" if it has no offset from UTC or the bank also states a plain date."""
    text = entry.first("BookgDt/DtTm").upper()
    if "T" not in text or entry.first("BookgDt/Dt") or not _booking_date(entry):
        return ""

    try:
        # In ISO 20022, 24:00:00 is the end of the day.
        moment = datetime.fromisoformat(text.replace("T24:00:00", "T23:59:59"))
    except ValueError:
        return ""
    return moment.isoformat() if moment.tzinfo else ""


def _mentioned_id(entry: Record, transfer: Record) -> str:
    """Return the part of the free text that looks like the end of a payment's id, or "" if there is none.

    Spaces are ignored, because banks wrap a text at any position."""
    text = "".join(transfer.all("RmtInf/Ustrd", "AddtlTxInf")) + entry.first("AddtlNtryInf")
    id_match = _OWN_ID.search(text.replace(" ", ""))
    return id_match[0] if id_match else ""
