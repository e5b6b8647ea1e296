"""Turns a bank's status report (pain.002) into BankReports.

A status report states whether the bank has accepted a payment file. It can have a status at three levels: the
file, a batch in the file, and a transfer in a batch. A level without a status inherits the enclosing level's.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from super_node.pay.bank_records import Record, iban_of, money_of, one_line, reason_of, reference_of
from super_node.pay.bank_reports import DUPLICATE, BankOutcome, BankReplyError, BankReport

_OUTCOMES: dict[str, BankOutcome] = {
    "RJCT": BankOutcome.REJECTED,
    "CANC": BankOutcome.REJECTED,
    "ACSC": BankOutcome.DEBITED,
    "ACCC": BankOutcome.DEBITED,
    **dict.fromkeys(
        ("RCVD", "PDNG", "ACTC", "PATC", "ACCP", "ACFC", "ACSP", "ACWC", "ACWP"), BankOutcome.PENDING
    ),
    # Verification of payee. RCVC is a match. The others are a close match, no match, no result, and a file
    # with any of these three.
    "RCVC": BankOutcome.PENDING,
    **dict.fromkeys(("RVMC", "RVNM", "RVNA", "RVCM"), BankOutcome.UNVERIFIED),
}


def _outcome_of(status_code: str) -> BankOutcome:
    return _OUTCOMES.get(status_code, BankOutcome.OTHER)


class _Status(NamedTuple):
    """The status of a file, a batch or a transfer, completed from the levels that enclose it."""

    code: str = ""
    reason: str = ""
    is_duplicate: bool = False

    def of_part(self, record: Record) -> _Status:
        """Return the status of `record`, which is one level below this status."""
        code = record.code("GrpSts", "PmtInfSts", "TxSts") or self.code
        inherits = code == self.code or _OUTCOMES.get(code) == BankOutcome.REJECTED
        reason = reason_of(record, "StsRsnInf")

        texts = record.all("StsRsnInf/Rsn/Cd", "StsRsnInf/Rsn/Prtry", "StsRsnInf/AddtlInf")
        if any(map(DUPLICATE.search, texts)):
            return _Status(code, reason, is_duplicate=True)

        if inherits and (self.is_duplicate or not reason):
            reason = self.reason
        return _Status(code, reason, self.is_duplicate)

    @property
    def outcome(self) -> BankOutcome:
        outcome = _outcome_of(self.code)
        if self.is_duplicate and outcome == BankOutcome.REJECTED:
            return BankOutcome.DUPLICATE
        return outcome

    @property
    def code_and_reason(self) -> str:
        """The status code and the reason, as one line."""
        return one_line(f"status {self.code or 'missing'}: {self.reason}".removesuffix(": "))

    @property
    def explanation(self) -> str:
        """The text for a report's reason. It includes the status code if the outcome is too unspecific."""
        if self.outcome in (BankOutcome.OTHER, BankOutcome.UNVERIFIED):
            return self.code_and_reason
        if not self.reason and self.code == "CANC":
            return "cancelled"
        return self.reason


def status_reports(message: Record) -> Iterator[BankReport]:
    """Yield the reports of a pain.002. If it lists batches, the file's status is reported for each batch."""
    file = next((part for part in message.parts if part.tag == "OrgnlGrpInfAndSts"), None)
    if file is None:
        raise BankReplyError("is a pain.002 that does not name the original file: download it again")

    file_status = _Status().of_part(file)
    file_counts = _counted_outcomes(file)
    message_id = reference_of(file, "OrgnlMsgId")

    batches = [part for part in message.parts if part.tag == "OrgnlPmtInfAndSts"]
    for batch in batches or [Record("OrgnlPmtInfAndSts")]:
        status = file_status.of_part(batch)
        file_id = reference_of(batch, "OrgnlPmtInfId") or message_id
        listed = [_transfer_report(transfer, status.of_part(transfer), file_id) for transfer in batch.parts]
        yield from listed

        counts = _counted_outcomes(batch)
        if not counts and status.code == file_status.code:
            counts = file_counts
        totals = batch
        if len(batches) <= 1 and not batch.first("OrgnlNbOfTxs", "OrgnlCtrlSum"):
            totals = file
        size = _count(totals.first("OrgnlNbOfTxs"))

        if batch_status := _batch_status(status, listed, counts, size):
            outcome, reason = batch_status
            amount, _ = money_of(totals, "OrgnlCtrlSum") or ("", "")
            yield BankReport(outcome=outcome, file_id=file_id, whole_file=True, amount=amount, reason=reason)


def _transfer_report(transfer: Record, status: _Status, file_id: str) -> BankReport:
    """Return the report of a transfer that a pain.002 lists."""
    amount, currency = money_of(transfer, "OrgnlTxRef/Amt/InstdAmt") or ("", "")
    return BankReport(
        outcome=status.outcome,
        payment_id=reference_of(transfer, "OrgnlEndToEndId"),
        file_id=file_id,
        amount=amount,
        currency=currency,
        account=iban_of(transfer, "OrgnlTxRef/CdtrAcct/Id/IBAN"),
        name=one_line(transfer.first("OrgnlTxRef/Cdtr/Nm")),
        reason=status.explanation,
    )


def _count(text: str) -> int:
    """Return the number in `text`, or 0 if it is missing or invalid."""
    return int(text) if re.fullmatch("[0-9]{1,15}", text) else 0


def _counted_outcomes(record: Record) -> Counter[BankOutcome]:
    """Return the bank's count of transfers for each outcome in a file or a batch. Omit counts of zero."""
    codes = record.all("NbOfTxsPerSts/DtldSts")
    count_texts = record.all("NbOfTxsPerSts/DtldNbOfTxs")

    counts: Counter[BankOutcome] = Counter()
    for code, count_text in zip(codes, count_texts, strict=False):
        if count := _count(count_text):
            counts[_outcome_of(code.upper())] += count
    return counts


def _batch_status(
    status: _Status, listed: list[BankReport], counts: Counter[BankOutcome], size: int
) -> tuple[BankOutcome, str] | None:
    """Return the outcome and the reason for a whole batch, or None if only the listed transfers have one.

    If the bank lists transfers, the batch's status may be a mere summary of that list. The status then
    applies to all transfers only if the batch has a reason of its own, or if the bank's counts confirm it.
    `size` is the number of transfers in the batch, or 0 if the bank omits it."""
    outcome = _outcome_of(status.code)
    if outcome == BankOutcome.UNVERIFIED:
        return None if listed else (outcome, status.code_and_reason)

    transfer_outcomes = {report.outcome for report in listed} | counts.keys()
    duplicate = None
    if BankOutcome.DUPLICATE in transfer_outcomes:  # a duplicate has the status code of a rejection
        duplicate = next(report for report in listed if report.outcome == BankOutcome.DUPLICATE)
        transfer_outcomes.remove(BankOutcome.DUPLICATE)
        transfer_outcomes.add(BankOutcome.REJECTED)

    is_mixed = bool(transfer_outcomes - {outcome})
    is_partly_counted = 0 < counts.total() < size
    if outcome == BankOutcome.OTHER or is_mixed or is_partly_counted:
        return None if listed else (BankOutcome.OTHER, status.code_and_reason)

    if not listed or status.reason or counts.total() > len(listed):
        if duplicate:
            return duplicate.outcome, duplicate.reason
        return status.outcome, status.explanation

    if size <= len(listed) or outcome == BankOutcome.PENDING:
        return None
    return (
        BankOutcome.OTHER,
        f"status {status.code}, but only {len(listed):,} of {size:,} payments are listed",
    )
