"""Exports a payout: `draft_files` assembles the files, and `record_files` records them.

A file is recorded before it reaches the user. A recorded file is assembled again from what the books have of
it, so it has the same bytes unless the request has another date or payer. Such a copy is refused once the
books know that one of its payments must not be sent.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import date
from itertools import chain, filterfalse
from typing import NamedTuple

import msgspec

from super_node.ledger import lineage
from super_node.ledger.money.book_replies import (
    BookedPayout,
    ListedBalance,
    ListedPayment,
    ListedTransaction,
    Recipient,
)
from super_node.ledger.money.journal import ENTRIES_A_PAGE, WITH_OWN_IDS, PaymentFile
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts import approvals, payment_files, runs, token_accounts
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.file_contents import NO_FILE, by_file
from super_node.operations.payouts.lookups import recorded_details
from super_node.operations.payouts.payment_files import (
    Export,
    FileRequest,
    LeftOut,
    PaymentFileError,
    PaymentFiles,
    format_of,
)
from super_node.operations.payouts.period_payout import PeriodPayout, with_books
from super_node.pay import safe, sepa
from super_node.pay.transfers import PaymentOrder, Transfer
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import abridged, moment_label, owner_label, payout_label, user_label, worded
from super_node.settings import PayoutSettings

# The keys of `payouts` that each format's files depend on.
_FIRST_KEYS = {
    "sepa": ("payer_name", "payer_iban", "payer_bic"),
    "safe": ("currency", "decimals", "token"),
    "paypal": (),
}
# A file of a payout from before the books was written without these keys, and must keep its bytes.
_LATER_KEYS = {
    "sepa": ("payer_id", "payer_street", "payer_building", "payer_postcode", "payer_town", "payer_country"),
    "safe": (),
    "paypal": ("paypal_decimal_comma",),
}
_DECIMAL_COMMA = "payouts.paypal_decimal_comma"
MAIN_KEYS = {"sepa": "payer_iban", "safe": "token", "paypal": "paypal_decimal_comma"}


class Draft(NamedTuple):
    """Payment files that the user may not have yet. unrecorded: those that the books do not have."""

    payout: PeriodPayout
    request: FileRequest
    files: PaymentFiles
    unrecorded: list[PaymentFile]
    issue: int  # of a new SEPA file
    concerns: list[Concern]  # about the accounts
    doubts: list[Concern]  # that only the user can settle, before they get the files


def draft_files(
    cluster: Asker,
    settings: PayoutSettings,
    payout: PeriodPayout,
    request: FileRequest,
    progress: Progress = quiet,
) -> Draft:
    """Assemble the files of a complete payout. Raises ClusterError, PlanError and PaymentFileError."""
    books = payout.books
    recorded = payout.recorded
    assert recorded is not None
    if books is None:
        raise PaymentFileError(f"payout {payout.name} is not in the books yet: run this again")
    if books.is_superseded:  # the ledger cannot refuse the repeat of a recorded file
        raise PaymentFileError(lineage.REFUSAL)

    order = request.order(
        payout.name, payout.period.name, payout.plan.currency, recorded.begun_at or 0, settings
    )
    order = order._replace(issue=_issue(cluster, payout, request, order), seed=books.file_seed)
    accounts = [payment.account for payment in payout.payments]
    contracts = token_accounts.contracts_among(cluster, accounts, books, settings.token)
    if books.is_imported:
        draft = _draft_imported(cluster, payout, request, order, contracts)
    else:
        draft = _draft_booked(cluster, payout, request, order, contracts)

    _check_payments(cluster, draft, contracts)
    if draft.unrecorded and not books.is_imported:
        approvals.require_approval(books)
        if not books.exports:
            approvals.check_amounts(cluster, payout, progress)
    return draft


def preview_files(
    cluster: Asker, settings: PayoutSettings, preview: PeriodPayout, request: FileRequest
) -> Export:
    """Describe the files that a dry run's payout would have. Raises ClusterError and PaymentFileError."""
    rows = preview.result.payments
    transfers = [Transfer(row.owner, row.name, row.account, row.amount) for row in rows]
    contracts = token_accounts.contracts_among(cluster, [row.account for row in rows], None, settings.token)
    payment_files.check_payments(request, preview.result, contracts)

    order = request.order(preview.name, preview.period.name, preview.plan.currency, 0, settings)
    return payment_files.assemble(request, order, transfers, contracts=contracts).export


def _draft_booked(
    cluster: Asker, payout: PeriodPayout, request: FileRequest, order: PaymentOrder, contracts: Container[str]
) -> Draft:
    """Assemble the files of a payout whose exports the books have all recorded."""
    assert payout.books is not None and payout.recorded is not None

    # A format that was exported before is either repeated or reissued. It takes no further payments.
    latest = _latest_exports(payout.books, request)
    _refuse_paid_formats(cluster, payout, request)
    repeated = {}
    for format_name, export in latest.items():
        if to_repeat := _to_repeat(payout, request, order, export):
            repeated[format_name] = to_repeat
    payment_files.check(request, order.settings, payout.plan, payout.plan_origin, skip=repeated)
    if "paypal" in request.names and "paypal" not in repeated and _DECIMAL_COMMA in request.inherited:
        _check_separator(cluster, order.settings.paypal_decimal_comma)

    already_exported: dict[str, tuple[PaymentOrder, Sequence[Transfer]]] = {}
    for format_name in sorted(latest.keys() - repeated):
        reissued = _exported_in(payout, format_name)
        _check_reissue(request.names[format_name], reissued)
        already_exported[format_name] = (order, _transfers(reissued))
    for format_name, export in repeated.items():
        already_exported[format_name] = as_recorded(cluster, order, export)
        _check_copy(payout, format_name, *already_exported[format_name])

    # The other formats take the payments that no file has yet.
    waiting = [payment for payment in payout.payments if payment.file is None]
    files = payment_files.assemble(
        request, order, _transfers(waiting), contracts=contracts, already_exported=already_exported
    )
    files.export.left_out.extend(_left_out(cluster, waiting))
    files.export.warnings.extend(_earlier_files(payout, request, order, latest, repeated))

    unrecorded = [
        _file(request, order, format_name)
        for format_name in files.used_formats
        if format_name not in repeated
    ]
    doubts = []
    if payout.recorded.paid_at and any(file.format not in latest for file in unrecorded):
        text = (
            f"{payout_label(payout.name)} is marked as paid, so its owners may have been paid by hand: "
            "upload the file only if they have not"
        )
        doubts.append(warning(ConcernCode.ALREADY_PAID, text))
    return Draft(payout, request, files, unrecorded, order.issue, _to_contracts(waiting, contracts), doubts)


def _to_contracts(payments: Iterable[ListedPayment], contracts: Container[str]) -> list[Concern]:
    """Return a concern for each of these payments that is left out because it goes to a token's contract."""
    transfers = [transfer for transfer in _transfers(payments) if transfer.account in contracts]
    return [token_accounts.left_out(transfer.owner, transfer.account) for transfer in transfers]


def _check_payments(cluster: Asker, draft: Draft, contracts: Container[str]) -> None:
    """Raise PaymentFileError if the files have no payment, or one that the books know to be wrong."""
    payout = draft.payout
    payees = {transfer.owner for transfer in draft.files.all_transfers}
    if not payees:
        _refuse_paid(cluster, payout, payout.payments if all(map(_is_paid, payout.payments)) else [])
        raise PaymentFileError(payment_files.why_no_file(draft.files.export.left_out))

    payments = [payment for payment in payout.payments if payment.owner in payees]
    if lost := [payment for payment in payments if payment.account in contracts]:
        raise PaymentFileError(
            f"these payments go to a token's own contract, from which nobody can spend: {_named(lost)}. "
            f"Unless they were sent, {_how_to_take_out(lost)}"
        )

    balances = LedgerClient(cluster).money.all_balances(owed=True)
    if concern := overdrawn(balances, payout, payees):
        raise PaymentFileError(concern.text)


def _check_copy(
    payout: PeriodPayout, format_name: str, order: PaymentOrder, transfers: Sequence[Transfer]
) -> None:
    """Raise PaymentFileError unless a recorded file may still be sent as it is."""
    payees = {transfer.owner for transfer in transfers}
    payments = [payment for payment in payout.payments if payment.owner in payees]
    exported = _exported_in(payout, format_name)
    if not all(map(_may_send, payments)):
        _check_reissue("this file", exported)
        settled = [payment for payment in payments if not _may_send(payment)]
        fix = worded("add --reissue, with a new file name", page="reissue the file")
        raise PaymentFileError(
            f"the file has payments that are paid or returned: {_named(settled)}. If the other payments "
            f"were not sent, {fix}. {_about_audit_copy()}"
        )

    if format_name == "safe":
        try:
            safe.check(order.settings, order.currency)
        except ValueError as error:
            fix = worded("Then add --reissue, with a new file name", page="Reissue the file with that token")
            raise PaymentFileError(f"in the recorded file, {error}. {fix}") from error


def _refuse_paid_formats(cluster: Asker, payout: PeriodPayout, request: FileRequest) -> None:
    """Raise PaymentFileError if a requested format was exported, and has only paid payments left."""
    paid: list[ListedPayment] = []
    paid_formats = []
    for format_name in request.names:
        exported = _exported_in(payout, format_name)
        if any(map(_is_paid, exported)) and not any(payment.state.is_open for payment in exported):
            paid += filter(_is_paid, exported)
            paid_formats.append(format_name)

    # Whoever repeats the month's command for one file must not be told to reopen the others.
    open_formats = {format_of(payment.account) for payment in payout.payments if payment.state.is_open}
    if paid and not (open_formats - {*paid_formats}).isdisjoint(request.names):
        raise PaymentFileError(f"{_paid_again(payout, paid)}: omit --{' and --'.join(paid_formats)}")
    _refuse_paid(cluster, payout, paid)


def _refuse_paid(cluster: Asker, payout: PeriodPayout, paid: Sequence[ListedPayment]) -> None:
    """Raise PaymentFileError for files that could only have these paid payments."""
    if not paid:
        return
    assert payout.books is not None

    steps = []
    for file, payments in by_file(cluster, payout.books, paid).items():
        condition = "the money was not sent" if file == NO_FILE else f"{file.name} was not executed"
        payment = next((marked for marked in payments if marked.action == JournalAction.SETTLE), payments[0])
        steps.append(f"If {condition}, run `money reopen {payment.id} --all --reason TEXT` first.")
    steps.append("To pay what is owed now, run `payout NAME --owed` with a new name.")
    fix = worded(
        " ".join(steps), page="If this file was not executed, choose “Change” beside one of them first."
    )

    if payout.books.exports:
        fix += f" {_about_audit_copy()}"
    raise PaymentFileError(f"{_paid_again(payout, paid)}. {fix.removesuffix('.')}")


def _paid_again(payout: PeriodPayout, paid: Sequence[ListedPayment]) -> str:
    return f"a file of {payout_label(payout.name)} would pay again what is already paid: {_named(paid)}"


def _about_audit_copy() -> str:
    return worded(
        "For a copy that no bank accepts, run `payout NAME --audit-copy FILE`",
        page="The payout's page has an audit copy, which no bank accepts",
    )


def _is_paid(payment: ListedPayment) -> bool:
    return payment.state == PaymentState.PAID


def _may_send(payment: ListedPayment) -> bool:
    """Whether a file may have the payment: it is open, and its account was not replaced after an export."""
    return payment.state.is_open and payment.recipient is not None


def _named(payments: Iterable[ListedPayment]) -> str:
    return abridged([f"{owner_label(payment.owner)} ({payment.id})" for payment in payments])


def _how_to_take_out(payments: Iterable[ListedPayment]) -> str:
    """Return how to get a file without these payments, and how their owners are paid then."""
    again = "repeat this command"
    if any(payment.file for payment in payments):
        again += " with --reissue and a new file name"
    return worded(
        f"run `money return PAYMENT --reason TEXT` for each, and {again}; `payout NAME --owed` then pays "
        "what these owners are still owed",
        page="mark each of these payments as returned first, and then pay what is owed",
    )


def _latest_exports(books: BookedPayout, request: FileRequest) -> dict[str, ListedTransaction]:
    """Return the latest export of each requested format that has one."""
    latest = {}
    for export in books.exports:
        if export.file and export.file.format in request.names:
            latest[export.file.format] = export
    return latest


def _check_separator(cluster: Asker, has_comma: bool) -> None:
    """Raise PaymentFileError if the nodes' files would give a PayPal file another decimal separator than
    the previous file had. PayPal could read other amounts, so only the payer may change it."""
    previous = _latest_paypal_details(cluster)
    if previous and previous.paypal_decimal_comma != has_comma:
        old, new = ("point", "comma") if has_comma else ("comma", "point")
        raise PaymentFileError(
            f"the previous PayPal file had a decimal {old}, but the nodes' files give a {new}: "
            f"choose with `settings set {_DECIMAL_COMMA} true` or `false`, and run this again"
        )


def _latest_paypal_details(cluster: Asker) -> PayoutSettings | None:
    client = LedgerClient(cluster)
    for payout in client.reward.all_payouts():
        books = client.money.payout(payout.name) if payout.totals else None
        for export in reversed(books.exports if books else []):
            if export.file and export.file.format == "paypal":
                return recorded_details(export)
    return None


def _earlier_files(
    payout: PeriodPayout,
    request: FileRequest,
    order: PaymentOrder,
    latest: dict[str, ListedTransaction],
    repeated: dict[str, ListedTransaction],
) -> Iterator[str]:
    """Warn of the formats that were exported before. Both tables are by format."""
    for format_name, export in (latest | repeated).items():
        yield from _repeat_warnings(
            payout, _file(request, order, format_name), export, is_same=format_name in repeated
        )
        if export is not latest[format_name]:
            yield f"a later export has replaced {request.names[format_name]}: do not upload both"
        if format_name == "sepa" and format_name not in repeated and order.issue == export.issue:
            fix = "write a file with a new name and --reissue"
            yield f"the file keeps its message id: if the bank refuses it as a duplicate, {fix}"

    if "sepa" in latest and "sepa" not in repeated and request.execute_on is None:
        replaced = latest["sepa"].file
        if replaced and replaced.execute_on != order.execute_on.isoformat():
            yield (
                f"{request.names['sepa']} has the execution date {order.execute_on} instead of "
                f"{replaced.execute_on}" + worded(": --execute-on sets the date", page="")
            )


def _issue(cluster: Asker, payout: PeriodPayout, request: FileRequest, order: PaymentOrder) -> int:
    """Return which message id a new SEPA file gets. The bank's duplicate check prevents a second execution,
    so only an explicit reissue gets a new id, and a retry of that reissue does not."""
    books = payout.books
    if books is None or "sepa" not in request.names:
        return 1
    if books.is_imported and not request.reissue:
        return 1

    exports = books.sepa_exports
    if not exports:
        return 2 if books.is_imported else 1
    latest = max(reversed(exports), key=lambda export: export.issue)
    if not request.reissue:
        return latest.issue

    has_own_id = all(export.file == latest.file for export in exports if export.issue == latest.issue)
    if request.may_be_retry and has_own_id and latest.file == _file(request, order, "sepa"):
        _, recorded_transfers = as_recorded(cluster, order, latest)
        if _transfers(_exported_in(payout, "sepa")) == recorded_transfers:
            return latest.issue
    return latest.issue + 1


def _left_out(cluster: Asker, payments: Iterable[ListedPayment]) -> Iterator[LeftOut]:
    histories = PayHistories(cluster)
    for payment in filterfalse(_may_send, payments):
        why = f"it is {payment.state}"
        if histories.is_owed(payment):
            why += worded("; `payout NAME --owed` pays it", page=", and owed again")
        yield LeftOut(payment.owner, payment.amount, why)


def overdrawn(
    balances: Iterable[ListedBalance], payout: PeriodPayout, owners: Container[str]
) -> Concern | None:
    """Return the concern about those of these owners who are no longer owed their whole payment, as after a
    deduction or a confirmed earlier transfer."""
    negative = {}
    for balance in balances:
        if (
            balance.currency == payout.plan.currency
            and balance.owed.startswith("-")
            and balance.owner in owners
        ):
            negative[balance.owner] = balance.owed
    payments = [payment for payment in payout.payments if payment.owner in negative]
    if not payments:
        return None

    named = abridged(
        [f"{owner_label(payment.owner)} {negative[payment.owner]} ({payment.id})" for payment in payments]
    )
    text = (
        f"these owners now have a negative balance, so no file may have their payments: {named}. Unless a "
        f"payment was sent, set it off against the balance: {_how_to_take_out(payments)}"
    )
    return Concern(ConcernCode.OVERDRAWN, text, [payment.owner for payment in payments])


def _check_reissue(file: str, exported: Sequence[ListedPayment]) -> None:
    """Raise PaymentFileError unless the open ones among a format's exported payments can be reissued.

    A new file must not have a replaced account, and without that payment, --paid would mark what was never
    sent."""
    replaced = [payment for payment in exported if payment.state.is_open and payment.recipient is None]
    if replaced:
        raise PaymentFileError(
            f"these accounts were replaced after the export: {_named(replaced)}. "
            f"If the bank has not executed the first file, {_how_to_take_out(replaced)}"
        )

    if not any(map(_may_send, exported)):
        raise PaymentFileError(
            f"no payment is left for {file}, because all are returned"
            + worded(": `payout NAME --owed` with a new name pays them", page="")
        )


def _to_repeat(
    payout: PeriodPayout, request: FileRequest, order: PaymentOrder, latest: ListedTransaction
) -> ListedTransaction | None:
    """Return the export that the request asks for again; None if it asks for a new file in this format."""
    assert payout.books is not None and latest.file is not None
    wanted = _file(request, order, latest.file.format)
    if request.reissue:
        return None

    if wanted.format == "sepa" and wanted.execute_on != latest.file.execute_on:
        if request.execute_on is not None:
            return None
        same_command = [export for export in payout.books.exports if export.file == wanted]
        if same_command and wanted.name != latest.file.name:
            return same_command[-1]

    if f"payouts.{MAIN_KEYS[wanted.format]}" in request.inherited:
        return latest
    used_settings = {export.file.settings for export in payout.books.exports if export.file}
    if wanted.name == latest.file.name and wanted.settings in used_settings:
        return latest  # these settings are its own, or the outdated ones that it has corrected

    if _has_other_payer(order, wanted.format, recorded_details(latest)):
        return None
    return latest


def _has_other_payer(order: PaymentOrder, format_name: str, recorded: PayoutSettings | None) -> bool:
    """Whether the settings have the payer's details for this format, and they are not the recorded ones."""
    settings = order.settings
    if recorded is None or (format_name == "sepa" and not settings.payer_iban):
        return False
    if format_name == "safe":
        is_for_payout = (settings.currency or order.currency).upper() == order.currency.upper()
        return is_for_payout and settings.token not in (None, recorded.token)
    if sepa.compact(settings.payer_iban) == sepa.compact(recorded.payer_iban):
        settings = msgspec.structs.replace(settings, payer_iban=recorded.payer_iban)
    return any(getattr(settings, key) != getattr(recorded, key) for key in setting_keys(format_name))


def _exported_in(payout: PeriodPayout, format_name: str) -> list[ListedPayment]:
    """Return the payments that a recorded file of this format has."""
    exported = [payment for payment in payout.payments if payment.file is not None]
    return [payment for payment in exported if format_of(payment.account) == format_name]


def _transfers(payments: Iterable[ListedPayment]) -> list[Transfer]:
    """Return the payments that a new file may have, with the booked amount and the current account."""
    transfers = []
    for payment in payments:
        recipient = payment.recipient
        if recipient is not None and _may_send(payment):
            transfers.append(
                Transfer(payment.owner, recipient.name, recipient.account, payment.amount, recipient.address)
            )
    return transfers


def setting_keys(format_name: str) -> tuple[str, ...]:
    """Return the keys of `payouts` that a format's files depend on."""
    return _FIRST_KEYS[format_name] + _LATER_KEYS[format_name]


def _file(request: FileRequest, order: PaymentOrder, format_name: str) -> PaymentFile:
    settings = {key: getattr(order.settings, key) for key in setting_keys(format_name)}
    name = request.names[format_name].encode(errors="replace").decode()[-1024:]
    return PaymentFile(
        format_name, name, order.execute_on.isoformat(), msgspec.json.encode(settings).decode()
    )


def as_recorded(
    cluster: Asker, order: PaymentOrder, export: ListedTransaction
) -> tuple[PaymentOrder, Sequence[Transfer]]:
    """Return all that an export's files depend on. Raises ClusterError and PaymentFileError."""
    assert export.file is not None
    try:
        settings = msgspec.json.decode(export.file.settings, type=PayoutSettings)
        order = order._replace(settings=settings, execute_on=date.fromisoformat(export.file.execute_on))
    except (msgspec.MsgspecError, ValueError) as problem:
        raise PaymentFileError(
            f"the recorded settings of {export.file.name} are invalid: "
            + worded("add --reissue", page="reissue the file")
        ) from problem

    entries = LedgerClient(cluster).money.exported_entries(export)
    transfers = [
        Transfer(entry.owner, entry.name, entry.account, entry.amount, entry.address) for entry in entries
    ]
    if WITH_OWN_IDS not in export.key:
        order = order._replace(seed="")
    return order._replace(issue=export.issue), transfers


def _repeat_warnings(
    payout: PeriodPayout, file: PaymentFile, earlier: ListedTransaction, *, is_same: bool
) -> Iterator[str]:
    """Yield the warnings for a file that repeats an earlier export (is_same) or replaces it."""
    assert earlier.file is not None
    earlier_export = (
        f"the export that {user_label(earlier.user)} made on {moment_label(earlier.at)} ({earlier.file.name})"
    )
    relation = "repeats" if is_same else "replaces"
    yield worded(
        f"{file.name} {relation} {earlier_export}: the bank must execute it only once",
        page=f"this file was already downloaded by {user_label(earlier.user)} on {moment_label(earlier.at)}. "
        "Continue only if that copy has not been executed and never will be, or the owners may be paid twice",
    )
    if is_same and file.settings != earlier.file.settings:
        advice = worded(": --reissue takes those of the settings", page="")
        yield f"{file.name} keeps the payer's details of that export{advice}"

    settled = [payment for payment in _exported_in(payout, file.format) if not _may_send(payment)]
    if settled and not is_same:
        changed = [f"{owner_label(payment.owner)} ({payment.state})" for payment in settled]
        yield f"{file.name} leaves out the payments that have changed since: {abridged(changed)}"


def _draft_imported(
    cluster: Asker, payout: PeriodPayout, request: FileRequest, order: PaymentOrder, contracts: Container[str]
) -> Draft:
    """Assemble the files of a payout that was made without the books. They may have been uploaded, so they
    keep their ids, accounts and payer's details unless they are reissued."""
    assert payout.books is not None
    if not request.reissue:
        defaults = PayoutSettings()
        newer = {key: getattr(defaults, key) for key in chain.from_iterable(_LATER_KEYS.values())}
        order = order._replace(settings=msgspec.structs.replace(order.settings, **newer))
    payment_files.check(request, order.settings, payout.plan, payout.plan_origin)
    files = payment_files.assemble(request, order, _transfers(payout.payments), contracts=contracts)
    files.export.left_out.extend(_left_out(cluster, payout.payments))

    accounts = {owner.id: owner.account for owner in LedgerClient(cluster).owner.list_all()}
    payees = {transfer.owner for transfer in files.all_transfers}
    in_files = [payment for payment in payout.payments if payment.owner in payees]
    replaced = [
        payment for payment in in_files if accounts.get(payment.owner, payment.account) != payment.account
    ]
    if replaced:
        raise PaymentFileError(
            f"this payout keeps accounts that were replaced after it was made: {_named(replaced)}. "
            f"If the bank has not executed an earlier file, {_how_to_take_out(replaced)}"
        )

    unrecorded = []
    for format_name in files.used_formats:
        file = _file(request, order, format_name)
        if not _is_recorded(payout.books, file, order.issue):
            unrecorded.append(file)
    concerns = _to_contracts(payout.payments, contracts)
    return Draft(payout, request, files, unrecorded, order.issue, concerns, doubts=[])


def _is_recorded(books: BookedPayout, file: PaymentFile, issue: int) -> bool:
    """Whether the books have this file under any name. A SEPA file must also have the same issue."""
    for export in books.exports:
        if file.format == "sepa" and export.issue != issue:
            continue
        if export.file and msgspec.structs.replace(export.file, name=file.name) == file:
            return True
    return False


def record_files(
    cluster: Asker, settings: PayoutSettings, draft: Draft, progress: Progress = quiet
) -> PaymentFiles:
    """Record the drafted files, and return them. Raises ClusterError, PlanError and PaymentFileError."""
    payout = draft.payout
    assert payout.books is not None
    for done, file in enumerate(draft.unrecorded):
        if file.format == "safe":  # if the ledger refuses this token, the next approver is shown it
            with suppress(NoPermissionError):
                approvals.approve_token(cluster, payout.books, settings.token or "")
        is_first = _export(cluster, payout.books, done, file, draft, progress)
        if not is_first:  # its file is now the one to repeat
            request = draft.request._replace(reissue=False)
            new_draft = draft_files(cluster, settings, with_books(cluster, payout), request)
            return record_files(cluster, settings, new_draft, progress)

    new_formats = {file.format for file in draft.unrecorded}
    for format_name in draft.files.used_formats:
        if format_name not in new_formats:
            LedgerClient(cluster).money.repeat(payout.name, runs.new_run_id(), format_name)
    return draft.files


def _export(
    cluster: Asker,
    books: BookedPayout,
    done: int,
    file: PaymentFile,
    draft: Draft,
    progress: Progress,
) -> bool:
    """Record one file, after `done` others of this run. Return False if another run has recorded one
    first."""
    money = LedgerClient(cluster).money
    name = books.opened.payout
    run_id = runs.new_run_id()
    if books.file_seed:
        run_id += WITH_OWN_IDS
    if file.format == "sepa" and draft.issue > 1:
        run_id += f"/issue-{draft.issue}"

    transfers = draft.files.transfers[file.format]
    page_starts = range(0, len(transfers), ENTRIES_A_PAGE)
    for page, begin in enumerate(page_starts):
        recipients = [
            Recipient(transfer.owner, transfer.account, transfer.name, transfer.address)
            for transfer in transfers[begin : begin + ENTRIES_A_PAGE]
        ]
        money.prepare(name, run_id, page, recipients)
        progress("recording the export", page + 1, len(page_starts))

    return money.export(name, run_id, pages=len(page_starts), earlier=len(books.exports) + done, file=file)
