"""Decides what a payer must know. The command line and the pages only render these lists.

    scope.py        the payout under review, and the payouts before it
    uncompared.py   what the comparison in ../changes/ cannot show
    payees.py       the owners' accounts, balances and open requests
    returns.py      the accounts from which the last payment came back
    bank.py         overpayments, and the bank's bookings that are in no balance
    gaps.py         times of which the cluster has no record
    amounts.py      what follows from the plan and the result
    undone.py       what may have been sent of an undone payout

Everything is read from the ledger, so nothing depends on MongoDB. An ordinary month has no concerns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from datetime import date, datetime

from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts import runs
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns import amounts, bank, gaps, payees, returns, uncompared, undone
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.exports import Draft
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import read_payout
from super_node.operations.payouts.runs import RunState
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings

# What is looked up, the permission that it requires, and the function.
_LOOKUPS: list[tuple[str, str, Callable[[Scope], Iterable[Concern]]]] = [
    ("the bank's bookings", "+period|page", bank.in_books),
    ("the approvals of earlier payouts", "+period|page", uncompared.unapproved_credits),
    ("reopened payments", "+period|page", uncompared.earlier_reopenings),
    ("the tokens of earlier payouts", "+period|page", uncompared.of_token),
    ("excuses and changes of services and owners", "+fleet|audit", uncompared.gap_in_audit_trail),
    ("returned payments", "+period|page", returns.of_unsent),
    ("earlier payments to these accounts", "+period|page and +owner|list", payees.unproven_accounts),
    ("the unsent payments of earlier payouts", "+period|page", payees.forgotten_payments),
    ("the current accounts", "+owner|list", payees.former_accounts),
    ("negative balances", "+period|page", payees.negative_balances),
    ("the doubts of a restore", "+period|page", payees.restored_books),
    ("gaps in the record", "+period|page", gaps.of_money),
    ("open requests", "+owner|list", payees.open_requests),
]


def concerns(cluster: Asker, payout: PeriodPayout, progress: Progress = quiet) -> list[Concern]:
    """Return the concerns about a preview or a complete payout, without its changes. Raises ClusterError.

    A lookup that the user may not make becomes a concern itself. A settled payout has only its warnings."""
    with closing(Scope(cluster, payout)) as scope:
        return concerns_in(scope, progress)


def concerns_in(scope: Scope, progress: Progress) -> list[Concern]:
    """As `concerns`, for a caller that reads more of the scope."""
    payout = scope.payout
    all_concerns = list(amounts.warnings(payout))
    all_concerns += payees.warnings(payout.result, payout.redirected)
    all_concerns += payout.noted

    if scope.is_open:
        all_concerns += amounts.unpaid_services(payout)
        all_concerns += amounts.corrections(payout)
        all_concerns += amounts.surplus_decimals(scope)
        all_concerns += payees.token_contracts(scope)
        all_concerns += _look_up(scope, progress)
        is_new = payout.run.state != RunState.COMPLETE
        about_undone = before_paying(scope.cluster, payout.period.name, payout.name)
        all_concerns += [concern._replace(is_warning=is_new) for concern in about_undone]

    all_concerns += payees.due_payments(payout)
    all_concerns += payees.outdated_files(payout)
    all_concerns += payees.reopened_payments(payout)
    return all_concerns


def _look_up(scope: Scope, progress: Progress) -> Iterator[Concern]:
    for done, (subject, permission, lookup) in enumerate(_LOOKUPS):
        progress("reviewing the payout", done, len(_LOOKUPS))
        try:
            yield from lookup(scope)
        except NoPermissionError:
            yield _forbidden(subject, permission)


def _forbidden(subject: str, permission: str) -> Concern:
    return Concern(
        ConcernCode.UNKNOWN, f"this user may not read {subject}: an operator can grant {permission}"
    )


def with_doubts(cluster: Asker, draft: Draft) -> Draft:
    """Return a draft whose doubts include the accounts that have returned a payment. Raises ClusterError."""
    with closing(Scope(cluster, draft.payout)) as scope:
        return draft._replace(doubts=[*draft.doubts, *returns.of_draft(scope, draft)])


def before_marking_paid(cluster: Asker, settings: PayoutSettings, payout: PayoutDescription) -> list[Concern]:
    """Return the failed accounts of a payout without a file, whose file may have been refused for them."""
    books = LedgerClient(cluster).money.payout(payout.name)
    if books is None or books.exports or books.is_imported:
        return []
    with closing(Scope(cluster, read_payout(cluster, settings, payout))) as scope:
        return list(returns.of_unsent(scope))


def with_files(about_payout: Sequence[Concern], draft: Draft, settings: PayoutSettings) -> list[Concern]:
    """Return a payout's concerns together with those about its drafted payment files."""
    today = datetime.now(zone_named(settings.timezone)).date()
    about_files = [*draft.doubts, *draft.concerns, *_of_files(draft, today)]
    texts = {concern.text for concern in about_files}
    return [concern for concern in about_payout if concern.text not in texts] + about_files


def _of_files(draft: Draft, today: date) -> Iterator[Concern]:
    payout = draft.payout
    for text in draft.files.export.warnings:
        yield Concern(ConcernCode.FILE, text)
    if payout.books and payout.books.is_imported:
        text = "this payout was restored or made by an earlier release, so it may have been sent already"
        yield Concern(ConcernCode.IMPORTED, text)

    for file in draft.unrecorded:
        if file.format == "sepa" and date.fromisoformat(file.execute_on) < today:
            fix = worded("--execute-on DATE writes a file with another date", page="enter another date")
            text = f"the execution date {file.execute_on} has passed, so the bank may refuse the file: {fix}"
            yield Concern(ConcernCode.PAST_DATE, text)


def before_paying(cluster: Asker, period: str, name: str) -> list[Concern]:
    """Return the concerns about the undone payouts that this payout replaces. They need no amounts."""
    return of_undoing(cluster, runs.undone_payouts(cluster, period, name))


def of_undoing(cluster: Asker, payouts: Iterable[PayoutDescription]) -> list[Concern]:
    """Return the concerns about payouts that are undone, or are about to be."""
    about_payouts: list[Concern] = []
    for payout in payouts:
        about_payouts += undone.paid_by_later_payouts(cluster, payout)
        about_payouts += undone.double_payments(cluster, payout)
    return about_payouts


def of_points(cluster: Asker) -> list[Concern]:
    """Return the concerns about a new payout of whole balances of points."""
    try:
        return gaps.of_points(LedgerClient(cluster))
    except NoPermissionError:  # a payout of points does not require this read
        return []
