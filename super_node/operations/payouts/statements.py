"""Assembles a statement for each owner of a period's payout, and the record that `verify` recomputes."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from typing import NamedTuple

from super_node.database.report import DisabledError, Records, ReportError
from super_node.ledger.money.payments import UNOWNED
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.statement_facts import Facts, as_booked
from super_node.pay import record
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import PREVIEW_FILE, RECORD_FILE
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import moment_label, worded
from super_node.settings import Settings


class StatementError(Exception):
    """The statements cannot be made. The message names the cause and the fix."""


class StatementFile(NamedTuple):
    """One owner's statement. is_partial: it lacks changes or outages, which an earlier export may have."""

    name: str
    content: bytes
    is_partial: bool


class PayoutStatements(NamedTuple):
    """A payout's record and statements. `files` renders one statement at a time, and can be read once."""

    record_name: str
    record: bytes
    anonymous: bytes  # the record for the owners
    files: Iterator[StatementFile]
    warnings: list[str]


def assemble_statements(
    cluster: Asker,
    settings: Settings,
    payout: PeriodPayout,
    open_records: Callable[[], AbstractContextManager[Records]],
    progress: Progress = quiet,
) -> PayoutStatements:
    """Return the statements of a payout or a dry run. Raises StatementError and ClusterError.

    open_records: connects to MongoDB. It is called only if the ledger has dropped some outages."""
    recorded = payout.recorded
    period = PeriodInfo.of(payout.period)
    content = record.encode(payout.name, period, payout.plan, payout.result)
    sha256 = record.sha256_of(content)
    if recorded and sha256 != recorded.sha256:
        raise StatementError(
            f"the ledger's data for payout {payout.name} does not match the recorded hash, which happens "
            "after a restore from the payout's list: use the statements that were written earlier"
        )

    progress("reading changes and outages", 0, 0)
    payer = settings.payouts.payer_name or settings.web.title or settings.cluster.name
    facts = Facts(
        cluster,
        payer,
        payout.name,
        period,
        payout.plan,
        payout.result,
        sha256,
        recorded.complete_at if recorded else None,
        settings.web.contact,
    )
    warnings = _complete_outages(facts, open_records)
    if facts.changes_from:
        warnings.append(
            f"the statements lack the changes before {moment_label(facts.changes_from)}: "
            "see MongoDB's collection audit"
        )
    return PayoutStatements(
        RECORD_FILE if recorded else PREVIEW_FILE,
        content,
        facts.anonymous.content,
        _render(cluster, facts, payout, progress),
        warnings,
    )


def _render(
    cluster: Asker, facts: Facts, payout: PeriodPayout, progress: Progress
) -> Iterator[StatementFile]:
    booked = {payment.owner: payment for payment in payout.payments}
    names = file_names(facts.payments)
    for done, (owner, name) in enumerate(names.items(), 1):
        statement = facts.statement(owner)
        if payout.books:
            statement = as_booked(cluster, statement, payout.name, booked.get(owner))
        is_partial = bool(facts.changes_from) or any(map(statement.unlisted_ms, statement.lines))
        yield StatementFile(name, facts.renderer.render(statement).encode(), is_partial)
        progress("writing statements", done, len(names))
    facts.close()


def file_names(payees: Iterable[str]) -> dict[str, str]:
    """Return the name of each owner's file. Some file systems ignore case, so ids that differ only in case
    get a suffix that no id can have."""
    owners = [payee for payee in payees if not payee.startswith(UNOWNED)]
    spellings = Counter(owner.lower() for owner in owners)
    names = {}
    for owner in owners:
        if spellings[owner.lower()] == 1:
            names[owner] = f"{owner}.html"
        else:
            suffix = hashlib.sha256(owner.encode()).hexdigest()[:8]
            names[owner] = f"{owner}~{suffix}.html"
    return names


def _complete_outages(facts: Facts, open_records: Callable[[], AbstractContextManager[Records]]) -> list[str]:
    """Add the outages that only MongoDB has. Return warnings."""
    if not facts.lacking():
        return []
    advice = _when_up_to_date("MongoDB does not have these outages")
    try:
        with open_records() as records:
            facts.complete(records)
    except DisabledError:
        advice = "Only MongoDB keeps older outages, and database.enabled is false"
    except ReportError as error:
        advice = _when_up_to_date(str(error))
    if not (lines := facts.lacking()):
        return []
    examples = ", ".join(line.follower for line in lines[:5])
    if len(lines) > 5:
        examples += ", …"
    return [
        f"some downtime of {counted(len(lines), 'service')} ({examples}) is not itemized. The amounts "
        f"are not affected. {advice}"
    ]


def _when_up_to_date(why: str) -> str:
    return worded(
        f"Repeat the command when MongoDB is up to date: {why}",
        page="Download the statements again when MongoDB is up to date",
    )
