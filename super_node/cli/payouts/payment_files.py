"""The options --sepa, --safe and --paypal of `super-node payout`: files to upload to a bank or a wallet.

An existing file is never changed or deleted, because it may be the only record of what was uploaded.
"""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

from super_node.cli.options import OptionGroup
from super_node.cli.payouts.common import parse_date
from super_node.operations.payouts.payment_files import (
    FORMATS,
    Export,
    FileRequest,
    PaymentFileError,
    PaymentFiles,
)
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted
from super_node.runtime.private_files import check_writable, write_private


def add_options(parser: OptionGroup) -> None:
    """Add --sepa, --safe, --paypal, --execute-on and --reissue."""
    for name, text in (
        ("sepa", "write a SEPA credit transfer (pain.001.001.09) for the owners with an IBAN"),
        ("safe", "write a file for Safe's CSV Airdrop for the owners with an Ethereum address"),
        ("paypal", "write a file for PayPal's Payouts Web for the owners with an email address as account"),
    ):
        parser.add_argument(f"--{name}", type=Path, metavar="FILE", help=text)
    parser.add_argument(
        "--execute-on",
        type=parse_date,
        metavar="DATE",
        help="the day on which the bank executes the SEPA file (default: the day on which the payout began)",
    )
    parser.add_argument(
        "--reissue",
        action="store_true",
        default=None,
        help="write an exported file with the current payer details and addresses, if the bank has refused "
        "it; the payments keep their ids, and a SEPA file gets a new message id",
    )


def requested(options: argparse.Namespace) -> FileRequest:
    """Return the files that the options ask for."""
    names = {name: str(path) for name in FORMATS if (path := getattr(options, name)) is not None}
    return FileRequest(names, options.execute_on, bool(options.reissue))


def check_paths(request: FileRequest, payout_name: str, *, new: bool) -> None:
    """Raise PaymentFileError unless the files can be written.

    new: the payout does not exist yet, so an existing file cannot be an earlier export of it."""
    paths = {name: Path(file) for name, file in request.names.items()}
    for name, path in paths.items():
        with _errors_of(name, path):
            if path.is_dir():
                raise ValueError(f"{path} is a directory: give the name of a file")
            check_writable(path.parent)
            if new and (found := _existing(path)):
                raise ValueError(
                    f"{found[0]} exists and does not belong to payout {payout_name}: choose another name"
                )
    for (name, path), (other, other_path) in permutations(paths.items(), 2):
        if path.parent.samefile(other_path.parent) and _part_names(path).fullmatch(other_path.name):
            raise PaymentFileError(
                f"--{name} and --{other} may both write {other_path}: choose different names"
            )


def check_room(request: FileRequest, files: PaymentFiles) -> None:
    """Raise PaymentFileError if another file is in the way."""
    for name, first in request.names.items():
        with _errors_of(name, first):
            _refuse_other_files(Path(first), files.contents[name])


def write(request: FileRequest, files: PaymentFiles) -> None:
    """Write the files, or none if another file is in the way. Raises PaymentFileError."""
    check_room(request, files)
    for name, contents in files.contents.items():
        for file, content in contents.items():
            with _errors_of(name, file):
                write_private(Path(file), content)


def write_audit_copy(path: Path, content: bytes) -> None:
    """Write the file, unless another file is in the way. Raises PaymentFileError."""
    with _errors_of("audit-copy", path):
        if path.exists() and not (path.is_file() and path.read_bytes() == content):
            raise ValueError(f"{path} exists with different content: move it, or choose another name")
        write_private(path, content)


def lines(export: Export, verb: str = "wrote") -> Iterator[str]:
    """Describe the written files for people."""
    for file in export.files:
        what = f"{counted(file.payments, 'payment')}, {display(file.total, export.currency)}"
        if file.token:
            what += f", in the token {file.token}. Sign only if one token is worth 1 {export.currency}"
        yield f"{verb} {file.path}: {what}"
    for each in export.left_out:
        yield f"not in any file: {each.owner}, {display(each.amount, export.currency)}: {each.reason}"
    yield from (f"warning: {each}" for each in export.warnings)


def _part_names(first: Path) -> re.Pattern[str]:
    """Match FILE.ext and FILE-2.ext to FILE-999.ext. A longer number is more likely a year than a part."""
    return re.compile(rf"{re.escape(first.stem)}(-([2-9]|[1-9][0-9]{{1,2}}))?{re.escape(first.suffix)}")


def _existing(first: Path) -> list[Path]:
    """Return the existing parts."""
    names = _part_names(first)
    return sorted(path for path in first.parent.iterdir() if names.fullmatch(path.name))


def _refuse_other_files(first: Path, contents: dict[str, bytes]) -> None:
    for path in _existing(first):
        if str(path) not in contents:
            raise ValueError(
                f"{path} does not belong to this export, and could be uploaded with it by mistake: "
                "move it, or choose another name"
            )
        if not path.is_file() or path.read_bytes() != contents[str(path)]:
            raise ValueError(f"{path} exists with different content: move it, or choose another name")


@contextlib.contextmanager
def _errors_of(name: str, path: Path | str) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise PaymentFileError(f"--{name}: {error}") from error
    except OSError as error:
        raise PaymentFileError(
            f"--{name}: cannot write {path}: {error.strerror or error}: choose another path"
        ) from error
