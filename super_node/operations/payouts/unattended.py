"""Decides what a payout may do when nobody watches it, as in a cron job."""

from __future__ import annotations

from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts import changes
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.exports import preview_files
from super_node.operations.payouts.payment_files import Export, FileRequest, format_of
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress
from super_node.runtime.wording import abridged
from super_node.settings import PayoutSettings


def plan_run(
    cluster: Asker, settings: PayoutSettings, payout: PeriodPayout, request: FileRequest, progress: Progress
) -> tuple[FileRequest, list[Concern]]:
    """Return the files to write, and the concerns that stop the run. payout: a dry run, or a complete payout.

    Raises ClusterError and PaymentFileError."""
    obstacles = []
    if payout.recorded:
        request = files_to_write(request, payout)
        if not request.names:
            return request, []
    else:
        obstacles += _skipped_periods(cluster, payout.period)
        if request.names:  # a format that nobody needs in this period is no concern
            files = preview_files(cluster, settings, payout, request).files
            request = request.only({file.format for file in files})
            obstacles += _of_files(payout, preview_files(cluster, settings, payout, request))

    review = changes.review(cluster, payout, progress, with_actions=True)
    return request, obstacles + review.concerns + review.actions


def _of_files(payout: PeriodPayout, export: Export) -> list[Concern]:
    """Return the files' warnings, and the payments that no file has although they are not paid by hand."""
    concerns = [Concern(ConcernCode.FILE, text) for text in export.warnings]
    by_hand = {payment.owner for payment in payout.result.payments if payment.account.startswith(OTHER)}
    for payment in export.left_out:
        if payment.owner not in by_hand:
            text = f"no file would pay {payment.owner}: {payment.reason}"
            concerns.append(Concern(ConcernCode.FILE, text, [payment.owner], amount=payment.amount))
    return concerns


def files_to_write(request: FileRequest, payout: PeriodPayout) -> FileRequest:
    """Return the requested files that a complete payout still needs.

    A copy is never among them: the first file may have been uploaded and moved away."""
    books = payout.books
    if books is None:
        return request
    if books.is_imported or (payout.recorded and payout.recorded.paid_at):
        return request.only(())

    exported = {export.file.format for export in books.exports if export.file}
    due = {format_of(payment.account) for payment in payout.payments if payment.state == PaymentState.DUE}
    return request.only(due - exported)


def _skipped_periods(cluster: Asker, period: ListedPeriod) -> list[Concern]:
    """Return a concern if the periods just before this one have no payout. The job never returns to them."""
    skipped = []
    for earlier in LedgerClient(cluster).period.all_periods():
        if earlier.until > period.begins_at:
            continue
        if earlier.payout or earlier.state != PeriodState.CLOSED:
            break
        skipped.append(earlier.name)
    if not skipped:
        return []

    text = f"no payout has paid {abridged(skipped[::-1])}: first run `payout --period {skipped[-1]}` for it"
    return [Concern(ConcernCode.EARLIER_PERIODS, text)]
