"""The option --statements of `super-node payout`: a page for each owner, and the payout's record.

A directory holds the statements of one payout, and its record file names that payout. A dry run's files are
replaced by the next run.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from super_node.operations.payouts.statements import PayoutStatements, StatementError, file_names
from super_node.pay.record import Record
from super_node.pay.statement import ANONYMOUS_FILE, PREVIEW_FILE, RECORD_FILE
from super_node.raft.text.formatting import counted
from super_node.runtime.private_files import check_writable, write_private


class Written(msgspec.Struct, frozen=True):
    """The outcome of `write`. It is printed as JSON as it is, or for people by `lines`."""

    directory: str
    statements: int
    record: str
    anonymous: str
    warnings: list[str]

    def lines(self) -> Iterator[str]:
        """Yield plain lines of text."""
        yield f"wrote {counted(self.statements, 'statement')} to {self.directory}, and {self.record}"
        yield f"owners who ask for the record get {self.anonymous}, which has no ids"
        yield from (f"warning: {each}" for each in self.warnings)


def check(directory: Path, payout_name: str, *, dry_run: bool) -> None:
    """Raise StatementError unless this payout's statements may be written there. Nothing is created."""
    with _errors_of(directory):
        check_writable(next(each for each in (directory, *directory.parents) if each.exists()))
        if found := _record_in(directory / RECORD_FILE):
            if dry_run or found.payout != payout_name:
                raise ValueError(f"{directory} has the statements of payout {found.payout}")
        elif others := set(directory.glob("*.html")) - set(_preview_pages(directory)):
            raise ValueError(f"{min(others)} is not a statement of this payout")


def write(directory: Path, payout_name: str, statements: PayoutStatements) -> Written:
    """Write the record and the statements. Raises StatementError."""
    check(directory, payout_name, dry_run=statements.record_name == PREVIEW_FILE)
    record, count = directory / statements.record_name, 0
    with _errors_of(directory):
        _begin(record, statements.record)
        write_private(directory / ANONYMOUS_FILE, statements.anonymous)
        for file in statements.files:
            count += 1
            if not (file.is_partial and (directory / file.name).exists()):
                write_private(directory / file.name, file.content, sync=False)
    return Written(str(directory), count, str(record), str(directory / ANONYMOUS_FILE), statements.warnings)


def _record_in(path: Path) -> Record | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Record)
    except FileNotFoundError:
        return None
    except msgspec.DecodeError:
        raise ValueError(f"{path} is not the record of a payout") from None


def _preview_pages(directory: Path) -> list[Path]:
    record = _record_in(directory / PREVIEW_FILE)
    names = set(file_names(each.owner for each in record.results.payments).values() if record else ())
    return [each for each in directory.glob("*.html") if each.name in names]


def _begin(record: Path, content: bytes) -> None:
    """Remove a dry run's files, and write the record. It comes first, so an interrupted run is recognized."""
    directory = record.parent
    directory.mkdir(0o700, parents=True, exist_ok=True)
    if record.name == RECORD_FILE and record.exists():
        if record.read_bytes() != content:
            raise ValueError(f"{record} exists with different content")
        return
    for each in (*_preview_pages(directory), directory / PREVIEW_FILE):
        each.unlink(missing_ok=True)
    write_private(record, content)


@contextlib.contextmanager
def _errors_of(directory: Path) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise StatementError(f"--statements: {error}: choose another directory") from error
    except OSError as error:
        problem = f"cannot write to {directory}: {error.strerror or error}"
        raise StatementError(f"--statements: {problem}: choose another directory") from error
