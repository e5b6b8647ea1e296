"""The options --sepa, --safe and --paypal of `super-node payout`: files to upload to a bank or a wallet.

An existing file is never changed or deleted, because it may be the only record of what was uploaded. The
exception is a Safe file with only its header, which stands in for a file in a wrong unit.
"""

from __future__ import annotations

import argparse
import contextlib
import re
import sys
from collections.abc import Iterator, Sequence
from datetime import date, datetime
from decimal import MAX_PREC, Decimal, localcontext
from itertools import permutations
from pathlib import Path

import msgspec

from super_node.cli.output import printable
from super_node.cli.private_files import check_writable, write_private
from super_node.clients import accounts
from super_node.ledger.money.payments import Payment
from super_node.pay import paypal, safe, sepa
from super_node.pay.money import display
from super_node.pay.plan import Plan
from super_node.pay.transfers import Format, Order, parts
from super_node.runtime.formatting import counted
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings

_FORMATS: dict[str, Format] = {"sepa": sepa, "safe": safe, "paypal": paypal}


class PaymentFileError(Exception):
    """A payment file cannot be written. The message names the option or key, and the fix."""


class Written(msgspec.Struct, frozen=True, omit_defaults=True):
    """One file, with the number and the sum of its payments. token: what a Safe file sends."""

    format: str
    path: str
    payments: int
    total: str
    token: str | None = None


class LeftOut(msgspec.Struct, frozen=True):
    """A payment that no written file contains, and the reason."""

    owner: str
    amount: str
    reason: str


class Export(msgspec.Struct, frozen=True):
    """The outcome of `write`. It is printed as JSON as it is, or for people by `lines`."""

    currency: str
    files: list[Written]
    left_out: list[LeftOut]
    warnings: list[str]

    def lines(self) -> Iterator[str]:
        """Yield plain lines of text."""
        for file in self.files:
            what = f"{counted(file.payments, 'payment')}, {display(file.total, self.currency)}"
            if file.token:
                what += f", in the token {file.token}. Sign only if one token is worth 1 {self.currency}"
            yield printable(f"wrote {file.path}: {what}")
        for each in self.left_out:
            yield f"in no file: {each.owner}, {display(each.amount, self.currency)}: {each.reason}"
        yield from (printable(f"warning: {each}") for each in self.warnings)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add --sepa, --safe, --paypal and --execute-on."""
    for name, text in (
        ("sepa", "write a SEPA credit transfer (pain.001.001.09) for the owners with an IBAN"),
        ("safe", "write a file for Safe's CSV Airdrop for the owners with an Ethereum address"),
        ("paypal", "write a file for PayPal's Payouts Web for the owners with an e-mail address as account"),
    ):
        parser.add_argument(f"--{name}", type=Path, metavar="FILE", help=text)
    parser.add_argument(
        "--execute-on",
        type=_date,
        metavar="DATE",
        help="the day on which the bank executes the SEPA file (default: the day on which the payout began)",
    )


def _date(text: str) -> date:
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a date: give one such as 2027-01-04") from None


def targets(options: argparse.Namespace) -> dict[str, Path]:
    """Return the file of each format that the options ask for."""
    return {name: path for name in _FORMATS if (path := getattr(options, name)) is not None}


def check(
    options: argparse.Namespace,
    settings: PayoutSettings,
    plan: Plan,
    payout_name: str,
    *,
    new: bool = False,
    any_unit: bool = False,
) -> None:
    """Raise PaymentFileError for the faults that are known before anything is claimed.

    new: the payout does not exist yet, so an existing file cannot be an earlier export of it.
    any_unit: as for `write`."""
    wanted = targets(options)
    if options.execute_on is not None and "sepa" not in wanted:
        raise PaymentFileError("--execute-on is the date of a SEPA file: add --sepa FILE")
    if "safe" in wanted and (settings.currency or "").upper() != plan.currency.upper():
        raise PaymentFileError(
            f"--safe: the payout is in {plan.currency}, but payouts.currency is not: use a file with "
            f"`currency: {plan.currency}` and a payouts.token that is worth 1 {plan.currency}"
        )
    for name, path in wanted.items():
        with _errors_of(name, path):
            _FORMATS[name].check(settings, plan.currency, plan.decimals)
            # Beside other formats, `write` leaves these payments out, so that the other owners are paid.
            if (
                len(wanted) == 1
                and not any_unit
                and (problem := _FORMATS[name].wrong_unit(settings, plan.currency))
            ):
                raise ValueError(problem)
            _check_checksum(name, settings)
            if path.is_dir():
                raise ValueError(f"{path} is a directory: give the name of a file")
            check_writable(path.parent)
            if new and (found := _existing(path)):
                raise ValueError(f"{found[0]} exists and is not of payout {payout_name}: give another name")
    for (name, path), (other, other_path) in permutations(wanted.items(), 2):
        if path.parent.samefile(other_path.parent) and _part_names(path).fullmatch(other_path.name):
            raise PaymentFileError(
                f"--{name} and --{other} may both write {other_path}: give different names"
            )


def _check_checksum(name: str, settings: PayoutSettings) -> None:
    key, account = {
        "sepa": ("payer_iban", sepa.compact(settings.payer_iban)),
        "safe": ("token", settings.token or ""),
    }.get(name, ("", ""))
    try:
        accounts.verify(account)
    except ValueError:
        raise ValueError(f"payouts.{key} has a typing error: copy it again from its source") from None


def write(
    options: argparse.Namespace,
    settings: PayoutSettings,
    payout_name: str,
    period_name: str,
    begun_at_ms: int,
    currency: str,
    payments: Sequence[Payment],
    *,
    any_unit: bool = False,
) -> Export:
    """Write the files that the options ask for, after `check` has passed. Raises PaymentFileError.

    If any file is in the way, no file is written.
    any_unit: write the Safe file even in a wrong unit, as release 0.9.0 did for its payouts."""
    wanted, export = targets(options), Export(currency, [], [], [])
    if not wanted:
        return export
    day = (
        options.execute_on
        or datetime.fromtimestamp(begun_at_ms // 1000, zone_named(settings.timezone)).date()
    )
    order = Order(payout_name, period_name, currency, begun_at_ms, day, settings)
    taken: dict[str, list[Payment]] = {name: [] for name in wanted}
    unfit = {
        name: form.wrong_unit(settings, currency)
        or ("" if name in wanted else f"its account requires --{name}")
        for name, form in _FORMATS.items()
    }
    if any_unit and "safe" in wanted:
        unfit["safe"] = ""
    for each in (each for each in payments if Decimal(each.amount)):
        name = next((name for name, form in _FORMATS.items() if form.ACCOUNT.fullmatch(each.account)), None)
        if name is None:  # the payout was restored from a list without accounts
            export.left_out.append(LeftOut(each.owner, each.amount, "the payout has no valid account for it"))
        elif reason := unfit[name] or _FORMATS[name].why_not(each):
            export.left_out.append(LeftOut(each.owner, each.amount, reason))
        else:
            taken[name].append(each)
    contents: dict[Path, bytes] = {}
    for name, first in wanted.items():
        # Scripts expect the file, so a wrong unit gives a file without rows.
        is_blank = name == "safe" and bool(unfit[name] and _for_safe(payments))
        for number, part in enumerate([[]] if is_blank else parts(_FORMATS[name], taken[name]), 1):
            path = first if number == 1 else first.with_stem(f"{first.stem}-{number}")
            contents[path] = _FORMATS[name].encode(order, number, part)
            token = settings.token if name == "safe" and part else None
            export.files.append(Written(name, str(path), len(part), _total(part), token))
        with _errors_of(name, first):
            _refuse_other_files(first, contents)
        if is_blank:
            export.warnings.append(
                f"{first} has only its header: correct payouts.token, and repeat the command"
            )
        elif not taken[name]:
            export.warnings.append(f"{first} was not written: no payment fits --{name}")
    export.warnings.extend(_sepa_warnings(order, taken.get("sepa", [])))
    for file, (path, content) in zip(export.files, contents.items(), strict=True):
        with _errors_of(file.format, path):
            write_private(path, content)
    return export


def confirm_unit(
    options: argparse.Namespace, settings: PayoutSettings, currency: str, payments: Sequence[Payment]
) -> list[str]:
    """Before a `write` with `any_unit`, print and return a warning if the Safe file's unit looks wrong.

    In a terminal, ask whether to go on. Raises PaymentFileError unless the answer is yes."""
    sent = options.safe and safe.other_unit(settings, currency)
    if not sent or not (rows := _for_safe(payments)):
        return []
    total = _total(rows)
    warning = printable(
        f"WRONG UNIT? {options.safe} sends {display(total)} of {sent} for {display(total, currency)}: "
        "nothing is converted. It is written only because this payout is from release 0.9.0. Do not sign it "
        f"unless one token is worth 1 {currency}: correct payouts.token, and export to another file"
    )
    print(f"warning: {warning}", file=sys.stderr)
    if sys.stdin and sys.stdin.isatty() and sys.stderr.isatty():
        print("Write this file? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise PaymentFileError("no file was written: correct payouts.token, or leave out --safe")
    return [warning]


def _for_safe(payments: Sequence[Payment]) -> list[Payment]:
    return [each for each in payments if Decimal(each.amount) and safe.ACCOUNT.fullmatch(each.account)]


def _total(payments: Sequence[Payment]) -> str:
    with localcontext(prec=MAX_PREC):
        return f"{sum(Decimal(each.amount) for each in payments) or Decimal(0):f}"


def _sepa_warnings(order: Order, payments: Sequence[Payment]) -> Iterator[str]:
    if payments and (abroad := sepa.outside_eea(order, payments)):
        yield (
            "a SEPA transfer from or to a bank outside the EEA requires the payer's postal address, and some "
            "banks also require the recipient's address or BIC. The file has neither, so ask your bank "
            f"whether it adds them. This concerns: {', '.join(each.owner for each in abroad)}"
        )
    if nameless := [each.owner for each in payments if not sepa.recipient(each)]:
        yield f"the SEPA file has the id instead of a name without letters or digits: {', '.join(nameless)}"


def _part_names(first: Path) -> re.Pattern[str]:
    """Match FILE.ext and FILE-2.ext to FILE-999.ext. A longer number is more likely a year than a part."""
    return re.compile(rf"{re.escape(first.stem)}(-([2-9]|[1-9][0-9]{{1,2}}))?{re.escape(first.suffix)}")


def _existing(first: Path) -> list[Path]:
    """Return the existing parts, except for a Safe file without rows, which may be replaced."""
    names = _part_names(first)
    return sorted(
        each for each in first.parent.iterdir() if names.fullmatch(each.name) and not _is_blank(each)
    )


def _is_blank(path: Path) -> bool:
    return path.is_file() and path.stat().st_size == len(safe.HEADER) and path.read_bytes() == safe.HEADER


def _refuse_other_files(first: Path, contents: dict[Path, bytes]) -> None:
    for path in _existing(first):
        if path not in contents:
            raise ValueError(
                f"{path} is not of this export and could be uploaded with it: move it, or give another name"
            )
        if not path.is_file() or path.read_bytes() != contents[path]:
            raise ValueError(f"{path} exists with other content: move it, or give another name")


@contextlib.contextmanager
def _errors_of(name: str, path: Path) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise PaymentFileError(printable(f"--{name}: {error}")) from error
    except OSError as error:
        raise PaymentFileError(
            printable(f"--{name}: cannot write {path}: {error.strerror or error}: give another path")
        ) from error
