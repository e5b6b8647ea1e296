"""The option --statements of `super-node payout`: a page for each owner, and the payout's record.

A directory holds the statements of one payout, and its record file shows of which. A dry run's files are
replaced by the next run.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from super_node.cli.output import Advance, Stage, printable
from super_node.cli.payouts.rewards import open_records
from super_node.cli.private_files import check_writable, write_private
from super_node.database.report import ReportError
from super_node.ledger.money.payments import UNOWNED
from super_node.pay.compute import Result
from super_node.pay.facts import Facts
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo, Record, sha256_of
from super_node.pay.statement import PREVIEW_FILE, RECORD_FILE
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import counted, utc_minute
from super_node.settings import Settings


class StatementError(Exception):
    """The statements cannot be written. The message names the file and the fix."""


class Written(msgspec.Struct, frozen=True):
    """The outcome of `write`. It is printed as JSON as it is, or for people by `lines`."""

    directory: str
    statements: int
    record: str
    warnings: list[str]

    def lines(self) -> Iterator[str]:
        """Yield plain lines of text."""
        yield printable(
            f"wrote {counted(self.statements, 'statement')} to {self.directory}, and {self.record}"
        )
        yield from (printable(f"warning: {each}") for each in self.warnings)


def check(directory: Path, payout_name: str, *, dry_run: bool) -> None:
    """Raise StatementError unless this payout's statements may be written there. Nothing is created."""
    with _errors_of(directory):
        check_writable(next(each for each in (directory, *directory.parents) if each.exists()))
        if found := _record_in(directory / RECORD_FILE):
            if dry_run or found.payout != payout_name:
                raise ValueError(f"{directory} has the statements of payout {found.payout}")
        elif others := set(directory.glob("*.html")) - set(_preview_pages(directory)):
            raise ValueError(f"{min(others)} is not a statement of this payout")


def write(
    cluster: Asker,
    settings: Settings,
    directory: Path,
    payout_name: str,
    period: PeriodInfo,
    plan: Plan,
    result: Result,
    record_bytes: bytes,
    *,
    complete_at: int | None,
    stage: Stage = lambda _what, _total: None,
    advance: Advance = lambda _more: None,
) -> Written:
    """Write the record and the statements. Raises StatementError and ClusterError.

    complete_at: when the payout was completed, which hides later changes; None for a dry run."""
    is_preview = complete_at is None
    check(directory, payout_name, dry_run=is_preview)
    stage("reading changes and outages", None)
    payer = settings.payouts.payer_name or settings.cluster.name
    facts = Facts(cluster, payer, payout_name, period, plan, result, sha256_of(record_bytes), complete_at)
    warnings = _complete_outages(settings, facts)
    if facts.changes_from:
        warnings.append(
            f"the statements lack the changes before {utc_minute(facts.changes_from)}: "
            "see MongoDB's collection audit"
        )
    pages = file_names(each.owner for each in result.payments)
    record = directory / (PREVIEW_FILE if is_preview else RECORD_FILE)
    stage("writing statements", len(pages))
    with _errors_of(directory):
        _begin(record, record_bytes)
        for owner, name in pages.items():
            statement, path = facts.statement(owner), directory / name
            is_partial = facts.changes_from or any(map(statement.unlisted_ms, statement.lines))
            if not (is_partial and path.exists()):  # an earlier export may have had what is missing now
                write_private(path, facts.renderer.render(statement).encode(), sync=False)
            advance(1)
    return Written(str(directory), len(pages), str(record), warnings)


def file_names(payees: Iterable[str]) -> dict[str, str]:
    """Return the name of each owner's file. Some file systems ignore case, so ids that differ only in case
    get a suffix that no id can have."""
    owners = [each for each in payees if not each.startswith(UNOWNED)]
    alike = Counter(map(str.lower, owners))
    return {
        each: f"{each}.html"
        if alike[each.lower()] == 1
        else f"{each}~{hashlib.sha256(each.encode()).hexdigest()[:8]}.html"
        for each in owners
    }


def _complete_outages(settings: Settings, facts: Facts) -> list[str]:
    """Add the outages that only MongoDB has. Return warnings."""
    if not facts.lacking():
        return []
    why = "MongoDB does not have these outages"
    try:
        with contextlib.closing(open_records(settings, "payout")) as records:
            facts.complete(records)
    except ReportError as error:
        why = str(error)
    if not (lines := facts.lacking()):
        return []
    examples = ", ".join(line.follower for line in lines[:5]) + ", …" * (len(lines) > 5)
    return [
        f"some downtime of {counted(len(lines), 'service')} ({examples}) is not itemized. The amounts "
        f"are not affected. Repeat the command when MongoDB is up to date: {why}"
    ]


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
            raise ValueError(f"{record} exists with other content")
        return
    for each in (*_preview_pages(directory), directory / PREVIEW_FILE):
        each.unlink(missing_ok=True)
    write_private(record, content)


@contextlib.contextmanager
def _errors_of(directory: Path) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise StatementError(printable(f"--statements: {error}: give another directory")) from error
    except OSError as error:
        problem = f"cannot write to {directory}: {error.strerror or error}"
        raise StatementError(printable(f"--statements: {problem}: give another directory")) from error
