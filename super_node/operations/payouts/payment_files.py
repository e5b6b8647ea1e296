"""Assigns a payout's payments to the files for a bank or a wallet. pay/ has the formats."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from pathlib import PurePath
from typing import NamedTuple

import msgspec

from super_node.clients import accounts
from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.operations.payouts.plan_advice import plan_advice
from super_node.pay import paypal, safe, sepa
from super_node.pay.compute import PayoutResult
from super_node.pay.plan import Plan
from super_node.pay.transfers import Format, PayerError, PaymentOrder, PlanMismatch, Transfer, parts, total_of
from super_node.runtime.wording import abridged, owner_label, worded
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings

FORMATS: dict[str, Format] = {"sepa": sepa, "safe": safe, "paypal": paypal}


class PaymentFileError(Exception):
    """A payment file cannot be made. The message names the option or key, and the fix."""


class FileRequest(NamedTuple):
    """The payment files that a user wants."""

    names: Mapping[str, str]  # the file's name for each wanted key of FORMATS; further parts are NAME-2.ext
    execute_on: date | None = None  # for SEPA; by default the day on which the payout began
    reissue: bool = False  # write an exported file again under the current settings
    inherited: Collection[str] = ()  # keys that the user has not given, and that therefore correct no file
    may_be_retry: bool = True  # a command can be repeated, but a form applies only once

    def only(self, formats: Container[str]) -> FileRequest:
        """Return the request without the other formats."""
        names = {name: file for name, file in self.names.items() if name in formats}
        return self._replace(names=names, execute_on=self.execute_on if "sepa" in names else None)

    def order(
        self, payout: str, period: str, currency: str, begun_at_ms: int, settings: PayoutSettings
    ) -> PaymentOrder:
        """Return what the files of this payout depend on."""
        begun = datetime.fromtimestamp(begun_at_ms // 1000, zone_named(settings.timezone))
        return PaymentOrder(payout, period, currency, begun_at_ms, self.execute_on or begun.date(), settings)


NO_FILES = FileRequest({})


class PlanOrigin(NamedTuple):
    """Where a plan can be changed. period: "" for what is owed. payout: "" until it has frozen the plan."""

    period: str
    payout: str = ""


class FileSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    """One file, with the number and the sum of its payments. token: what a Safe file sends."""

    format: str
    path: str
    payments: int
    total: str
    token: str | None = None


class LeftOut(msgspec.Struct, frozen=True):
    """A payment that no file contains, and the reason."""

    owner: str
    amount: str
    reason: str


class Export(msgspec.Struct, frozen=True):
    """Describes the files and what they leave out. `payout --json` prints it as it is."""

    currency: str
    files: list[FileSummary]
    left_out: list[LeftOut]
    warnings: list[str]


class PaymentFiles(NamedTuple):
    """A payout's payment files."""

    export: Export
    contents: dict[str, dict[str, bytes]]  # by format and file name
    transfers: dict[str, Sequence[Transfer]]  # by format

    @property
    def used_formats(self) -> list[str]:
        """The formats that have any transfer."""
        return [name for name, transfers in self.transfers.items() if transfers]

    @property
    def all_transfers(self) -> Iterator[Transfer]:
        """The transfers of all formats."""
        for transfers in self.transfers.values():
            yield from transfers


def check(
    request: FileRequest,
    settings: PayoutSettings,
    plan: Plan,
    origin: PlanOrigin,
    *,
    skip: Collection[str] = (),
) -> None:
    """Raise PaymentFileError if a requested format cannot express the plan.

    skip: the formats whose files do not depend on these settings."""
    if request.execute_on is not None and "sepa" not in request.names:
        raise PaymentFileError("--execute-on is the date of a SEPA file: add --sepa FILE")
    for name in request.names:
        if name in skip:
            continue
        try:
            check_format(name, settings, plan, origin)
        except ValueError as error:
            raise PaymentFileError(worded(f"--{name}: {_with_fix(error)}", page=str(error))) from error


def _with_fix(error: ValueError) -> str:
    if not isinstance(error, PayerError):
        return str(error)
    commands = [f"`settings set payouts.{key} VALUE`" for key in (error.key, *error.other_keys)]
    return f"{error}. Use {' and '.join(commands)}"


def check_format(name: str, settings: PayoutSettings, plan: Plan, origin: PlanOrigin) -> None:
    """Raise ValueError if a format cannot express the plan, or PayerError for one of the payer's details."""
    if mismatch := FORMATS[name].plan_mismatch(plan.currency, plan.decimals):
        raise ValueError(mismatch_text(mismatch, origin))
    FORMATS[name].check(settings, plan.currency)

    if name == "sepa":
        _verify_checksum("payer_iban", sepa.compact(settings.payer_iban))
    elif name == "safe":
        _verify_checksum("token", settings.token or "")


def mismatch_text(mismatch: PlanMismatch, origin: PlanOrigin) -> str:
    """Return the problem with the fixes that reach this payout."""
    problem = f"{mismatch.problem}: pay those owners by hand from the list"
    if mismatch.max_decimals is None:
        if not origin.period:  # a balance keeps its currency
            return problem
        return f"{problem}, or {plan_advice('another currency', origin.period, origin.payout)}"

    decimals = mismatch.max_decimals
    if origin.period:
        change = worded(f"payouts.decimals set to {decimals}", page=f"{decimals} decimals")
        return f"{problem}, or {plan_advice(change, origin.period, origin.payout)}"

    # A payout of what is owed has the decimals of the books, which only a period's payout changes.
    fix = worded(f"run `settings set payouts.decimals {decimals}`", page=f"give the plan {decimals} decimals")
    if origin.payout:
        fix = f"undo this payout, {fix}"
    return f"{problem}, or {fix}, and leave the amounts to the payout of the running period"


def _verify_checksum(key: str, account: str) -> None:
    try:
        accounts.verify(account)
    except ValueError:
        raise PayerError(key, "has an invalid checksum: copy it again from its source") from None


def check_payments(request: FileRequest, result: PayoutResult, contracts: Container[str]) -> None:
    """Raise PaymentFileError if no requested file could have a payment of a new payout."""
    payments = [Transfer(row.owner, row.name, row.account, row.amount) for row in result.payments]
    taken, left_out = _assign(request, result.totals.currency, payments, contracts, already_exported=())
    if not any(taken.values()):
        fix = f"To make the payout without a file, omit --{' and --'.join(request.names)}"
        raise PaymentFileError(f"{why_no_file(left_out)}. {fix}")


def why_no_file(left_out: Sequence[LeftOut]) -> str:
    """Return why none of the requested files has a payment."""
    problem = worded("no file was written, because no payment fits", page="no payment is left for this file")
    reasons = [f"{owner_label(payment.owner)} ({payment.reason})" for payment in left_out]
    return f"{problem}: {abridged(reasons) or 'the payout pays nobody'}"


def assemble(
    request: FileRequest,
    order: PaymentOrder,
    payments: Sequence[Transfer],
    *,
    contracts: Container[str] = (),
    already_exported: Mapping[str, tuple[PaymentOrder, Sequence[Transfer]]] | None = None,
) -> PaymentFiles:
    """Return the requested files, after `check` has passed. contracts: the accounts that are a token.

    already_exported: what the formats have that were exported before. They take none of `payments`."""
    already_exported = already_exported or {}
    taken, left_out = _assign(request, order.currency, payments, contracts, already_exported)

    export = Export(currency=order.currency, files=[], left_out=left_out, warnings=[])
    files = PaymentFiles(export=export, contents={}, transfers={})
    for name, first_file in request.names.items():
        file_order, transfers = already_exported.get(name, (order, taken[name]))
        files.transfers[name] = transfers
        _add_files(files, name, first_file, file_order)

    sepa_order, sepa_transfers = already_exported.get("sepa", (order, taken["sepa"]))
    export.warnings.extend(_sepa_warnings(sepa_order, sepa_transfers))
    return files


def _add_files(files: PaymentFiles, name: str, first: str, order: PaymentOrder) -> None:
    """Encode a format's transfers in as many files as it requires. first: the name of the first file."""
    transfers = files.transfers[name]
    export = files.export
    files.contents[name] = {}
    for number, part in enumerate(parts(FORMATS[name], transfers), 1):
        file = part_name(first, number)
        files.contents[name][file] = FORMATS[name].encode(order, number, part)
        token = order.settings.token if name == "safe" else None
        export.files.append(FileSummary(name, file, len(part), total_of(part), token))

    if not transfers:
        export.warnings.append(f"{first} was not written: no payment fits --{name}")


def part_name(first: str, number: int) -> str:
    """Return the name of a format's file with this number, which is counted from 1."""
    if number == 1:
        return first
    return str(PurePath(first).with_stem(f"{PurePath(first).stem}-{number}"))


def format_of(account: str) -> str:
    """Return the format for this kind of account; "" if there is none."""
    return next((name for name, form in FORMATS.items() if form.ACCOUNT.fullmatch(account)), "")


def _assign(
    request: FileRequest,
    currency: str,
    payments: Sequence[Transfer],
    contracts: Container[str],
    already_exported: Container[str],
) -> tuple[dict[str, list[Transfer]], list[LeftOut]]:
    """Return each format's payments, and the others. already_exported: the formats that take no more."""
    taken: dict[str, list[Transfer]] = {name: [] for name in FORMATS}
    left_out = []
    for payment in payments:
        if not Decimal(payment.amount):
            continue

        name = format_of(payment.account)
        if payment.account.startswith(OTHER):
            reason = "its account is paid by hand, from the list"
        elif not name:  # the payout was restored from a list without accounts
            reason = "the payout has no valid account for it"
        elif payment.account in contracts:
            reason = "its account is a token's own contract, from which nobody can spend"
        elif name in already_exported:
            reason = worded(
                f"the --{name} file was written without it: see `money return`",
                page="the file was made without it",
            )
        elif mismatch := FORMATS[name].plan_mismatch(currency, 0):
            reason = mismatch.problem
        elif name not in request.names:
            reason = worded(f"its account requires --{name}", page="its account requires another format")
        else:
            reason = FORMATS[name].why_not(payment)

        if reason:
            left_out.append(LeftOut(payment.owner, payment.amount, reason))
        else:
            taken[name].append(payment)
    return taken, left_out


def _sepa_warnings(order: PaymentOrder, payments: Sequence[Transfer]) -> Iterator[str]:
    if payments and (abroad := sepa.outside_eea(order, payments)):
        yield (
            "a SEPA transfer from or to a bank outside the EEA requires the payer's postal address: "
            + worded(
                "set payouts.payer_town and payouts.payer_country", page="enter the town and the country"
            )
            + ", or ask your bank whether it adds the address. "
            f"This concerns: {', '.join(owner_label(payment.owner) for payment in abroad)}"
        )
    if nameless := [payment.owner for payment in payments if not sepa.recipient(payment)]:
        yield f"the SEPA file has the id instead of a name without letters or digits: {', '.join(nameless)}"


def can_express(form: str, currency: str, decimals: int) -> bool:
    """Return whether a format can pay amounts in this currency, with this many decimals."""
    return FORMATS[form].plan_mismatch(currency, decimals) is None
