"""`super-node payout NAME` with --period or --owed: prints a payout of money, and writes its files."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from typing import Any

from super_node.cli.options import OptionGroup, command_line
from super_node.cli.output import print_json, print_table, step_bar
from super_node.cli.payouts import payment_files, statements
from super_node.cli.payouts.common import (
    DeclinedError,
    concerns_as_json,
    confirm,
    payment_as_json,
    print_concerns,
    print_state,
    run_as_json,
    warn,
)
from super_node.cli.payouts.plan_variables import read_variables
from super_node.cli.payouts.review import changes_as_json, outages_as_json, print_changes, summarize_actions
from super_node.cli.payouts.rewards import open_records
from super_node.cli.payouts.spreadsheet import check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.report import to_csv
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.journal import LEDGER_USER, is_zero
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import Line
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts import approvals, changes, downloads, exports, money_list, unattended
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns import before_marking_paid, before_paying, with_doubts, with_files
from super_node.operations.payouts.downloads import list_notes
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import Export, FileRequest
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period, with_books
from super_node.operations.payouts.periods import period_name
from super_node.operations.payouts.review import read_payout
from super_node.operations.payouts.runs import check_period, fingerprint
from super_node.operations.payouts.statements import assemble_statements
from super_node.operations.settings import Shared, read_if_possible
from super_node.pay.currency_units import display
from super_node.pay.period_text import period_span
from super_node.pay.plan import in_words, thresholds
from super_node.pay.variables import PlanVariables
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import printable
from super_node.runtime.wording import abridged
from super_node.settings import Settings
from super_node.settings.shared import keys_in, with_values


def add_options(parser: OptionGroup) -> None:
    """Add the options that pay a period."""
    parser.add_argument(
        "--period",
        metavar="PERIOD",
        help="pay money for a closed period, under its pay plan: such as 2026-12, "
        "2026-W52, 2026-12-24 or `previous`, or `current` with --dry-run; its name replaces `{period}` in "
        "the names of files",
    )
    parser.add_argument("--pool", metavar="AMOUNT", help="share this amount instead of the plan's pool")
    parser.add_argument(
        "--owed",
        action="store_true",
        help="pay all that the books owe, such as returned payments and bonuses, without a period or a "
        "minimum",
    )
    parser.add_argument(
        "--owner", action="append", metavar="OWNER", help="with --owed, pay only this owner; may be repeated"
    )
    parser.add_argument("--currency", metavar="CODE", help="with --owed, the currency if several are owed")
    parser.add_argument(
        "--back-pay",
        action="store_true",
        help="with --owed, also pay the back pay that the next period's payout would have",
    )


def given_options(options: argparse.Namespace) -> list[str]:
    """Return the given options that only a payout of money takes, --period and --owed aside."""
    names = ("pool", "sepa", "safe", "paypal", "execute_on", "reissue", "statements", "owner", "currency")
    return [f"--{name.replace('_', '-')}" for name in names if getattr(options, name) is not None]


def run(
    cluster: Asker, settings: Settings, options: argparse.Namespace, existing: PayoutDescription | None
) -> None:
    """Check the paths, run the payout, and write its output. existing: the payout that has this name.

    Raises the errors of pay_period, DeclinedError, SpreadsheetError and StatementError."""
    request = payment_files.requested(options)
    if options.unattended and options.dry_run and existing and existing.complete_at:
        check_period(existing, options.period)
        _preview_unattended_repeat(cluster, settings, request, existing)
        return
    kind = "dry run of payout" if options.dry_run else "payout"
    _check_paths(options, kind, request, is_new=existing is None)
    if existing is None and not (options.dry_run or options.unattended):
        _confirm_paying_again(cluster, options)
    if options.paid and existing and existing.state == PayoutStatus.TO_PAY:
        _confirm_sent_by_hand(cluster, settings, options, existing)

    shared = read_if_possible(cluster)
    variables = read_variables(options.config, settings.payouts)
    settings, request = _with_shared(shared, settings, request)
    pay = partial(_pay, cluster, settings, options, existing, variables)
    if options.unattended:
        payout, request = _pay_unattended(cluster, settings, options, request, existing, pay)
    else:
        payout = pay(dry_run=options.dry_run)
    _report(cluster, settings, options, kind, payout, request)


def _check_paths(options: argparse.Namespace, kind: str, request: FileRequest, *, is_new: bool) -> None:
    payment_files.check_paths(request, options.name, new=is_new)
    if options.xlsx is not None:
        check_target(options.xlsx, f"{kind} {options.name}")
    if options.statements is not None:
        statements.check(options.statements, options.name, dry_run=options.dry_run)


def _report(
    cluster: Asker,
    settings: Settings,
    options: argparse.Namespace,
    kind: str,
    payout: PeriodPayout,
    request: FileRequest,
) -> None:
    """Print the payout and its review, approve it if the options say so, and write its files and lists."""
    _print(cluster, options, kind, payout)
    review = _review(cluster, options, payout)
    concerns = review.concerns + review.actions
    if options.approve:
        payout = _approve(cluster, settings, options, payout)

    export = None
    if request.names and options.dry_run:
        planned = exports.preview_files(cluster, settings.payouts, payout, request)
        _print_lines(options, payment_files.lines(planned, verb="would write"))
    elif request.names:
        export, concerns = _write_payment_files(cluster, settings, options, payout, request, concerns)
        _print_lines(options, payment_files.lines(export))

    has_lists = options.json or options.csv or options.xlsx
    if has_lists and export:  # the lists must have the new states
        payout = with_books(cluster, payout)
    books = money_list.read_books(cluster, payout.books) if has_lists else None
    written = _write_lists(cluster, settings, options, kind, payout, books)
    if export:
        written["payment_files"] = export

    if options.json:
        print_json(_as_json(payout, review, concerns, written, books))
    elif payout.run.to_pay and not options.csv:
        _print_next_steps(options, payout)


def _as_json(
    payout: PeriodPayout,
    review: changes.Review,
    concerns: list[Concern],
    written: dict[str, Any],
    books: money_list.SavedBooks | None,
) -> dict[str, Any]:
    return {
        **run_as_json(payout.name, payout.run, serial=payout.serial),
        "sha256": payout.recorded and payout.recorded.sha256,
        "warnings": [concern.text for concern in concerns if concern.is_warning],
        "concerns": concerns_as_json(concerns),
        "changes": changes_as_json(review.changes),
        "cancelled": changes_as_json(review.cancelled),
        "outages": outages_as_json(review),
        **written,
        "needs_approval": payout.needs_approval,
        "approval": _approval_as_json(payout),
        "payments": [*map(payment_as_json, payout.payments)],
        "books": books,
        **money_list.json_fields(payout.period, payout.plan, payout.listed),
    }


def _pay_unattended(
    cluster: Asker,
    settings: Settings,
    options: argparse.Namespace,
    request: FileRequest,
    existing: PayoutDescription | None,
    pay: Callable[..., PeriodPayout],
) -> tuple[PeriodPayout, FileRequest]:
    """Return the payout, and the files to write. Raises DeclinedError instead if there is a concern."""
    is_made = existing is not None and existing.complete_at is not None
    payout = pay(dry_run=not is_made)
    request = _check_unattended(cluster, settings, request, payout)
    if not (is_made or options.dry_run):
        payout = pay(dry_run=False, reviewed=fingerprint(payout.result))
        request = unattended.files_to_write(request, payout)  # another run may have been faster
    return payout, request


def _preview_unattended_repeat(
    cluster: Asker, settings: Settings, request: FileRequest, existing: PayoutDescription
) -> None:
    """An ordinary dry run would compute the period again, although the job only reads its payout."""
    payout = read_payout(cluster, settings.payouts, existing)
    request = _check_unattended(cluster, settings, request, payout)
    files = ", ".join(request.names.values()) or "no payment file"
    print(printable(f"payout {payout.name}: {payout.run.note}; would write {files}"), file=sys.stderr)


def _check_unattended(
    cluster: Asker, settings: Settings, request: FileRequest, payout: PeriodPayout
) -> FileRequest:
    with step_bar() as progress:
        request, obstacles = unattended.plan_run(cluster, settings.payouts, payout, request, progress)
    if obstacles:
        print_concerns(obstacles)
        undone = "No file was written" if payout.recorded else "No payout was made"
        raise DeclinedError(
            f"of {counted(len(obstacles), 'concern')}. {undone}: review period {payout.period.name} in the "
            "browser, or run this command without --unattended"
        )
    return request


def _confirm_paying_again(cluster: Asker, options: argparse.Namespace) -> None:
    """Ask before a new payout replaces an undone one whose money may have been sent."""
    if options.yes:  # the review prints the same warnings
        return
    if about_undone := before_paying(cluster, period_name(options.period or ""), options.name):
        print_concerns(about_undone)
        confirm("Pay again?", is_answered=False)


def _confirm_sent_by_hand(
    cluster: Asker, settings: Settings, options: argparse.Namespace, existing: PayoutDescription
) -> None:
    """Ask before --paid marks a payout whose file may have been refused, so that nothing was sent."""
    if options.yes:
        return
    check_period(existing, options.period)
    if failed := before_marking_paid(cluster, settings.payouts, existing):
        print_concerns(failed)
        confirm("No payment file was written. Have you sent all payments yourself?", is_answered=False)


def _review(cluster: Asker, options: argparse.Namespace, payout: PeriodPayout) -> changes.Review:
    """Print the changes to standard output unless --json or --csv takes it, and the concerns to standard
    error. If one terminal shows both, a single line stands for the actions behind the changes."""
    with step_bar() as progress:
        review = changes.review(cluster, payout, progress, with_actions=True)
    prints_changes = not (options.json or options.csv or options.paid)
    if prints_changes:
        print_changes(review)

    if prints_changes and sys.stdout.isatty() and sys.stderr.isatty():
        print_concerns(review.concerns)
        summarize_actions(review)
    else:
        print_concerns(review.concerns + review.actions)
    return review


def _approve(
    cluster: Asker, settings: Settings, options: argparse.Namespace, payout: PeriodPayout
) -> PeriodPayout:
    token = downloads.token_to_approve(cluster, settings.payouts, payout)
    with_token = f", with the Safe token {printable(token)}" if token else ""
    total = display(payout.result.totals.total, payout.plan.currency)
    confirm(f"Approve {total} to these accounts{with_token}?", is_answered=options.yes)
    with step_bar() as progress:
        waiting = approvals.approve(cluster, payout, progress, token)
    _print_lines(options, [f"approved payout {payout.name}{with_token}"])
    if waiting:
        warn(waiting)
    return with_books(cluster, payout)


def _approval_as_json(payout: PeriodPayout) -> dict[str, object] | None:
    """Return how far the approval has come; None unless the payout waits for one."""
    books = payout.books
    if books is None or not payout.needs_approval:
        return None
    return {
        "users": books.approval.users,
        "excluded": None if books.excluded_approver in ("", LEDGER_USER) else books.excluded_approver,
        "has_unknown_maker": books.approval.has_unknown_maker,
    }


def _with_shared(shared: Shared, own: Settings, request: FileRequest) -> tuple[Settings, FileRequest]:
    keep = keys_in(os.environ)
    taken = shared.taken_by(own, keep)
    if request.names:
        for warning in shared.payer_conflicts(own, taken):
            warn(warning)
    return with_values(own, taken), request._replace(inherited=shared.inherited(own, keep))


def _print_next_steps(options: argparse.Namespace, payout: PeriodPayout) -> None:
    command = command_line(options.config, "payout", payout.name)
    approval = payout.books.approval if payout.books else None
    if payout.books and payout.needs_approval:
        if payout.books.needs_two_approvals:
            print(f"{approvals.LOST_MAKER}, so it needs two approvals")
        print(printable(f"before the export, {payout.books.next_approver} must run: {command} --approve"))
    elif options.approve and approval and approval.excluded_exporter:
        exporter = f"a user other than {approval.excluded_exporter}"
        print(printable(f"to export it, {exporter} must add --safe FILE to: {command}"))
    elif options.approve:
        print(f"to export it, add a file's option to: {command}")
    print(f"once the money is sent: {command} --paid\nto undo the payout: {command} --undo")


def _pay(
    cluster: Asker,
    settings: Settings,
    options: argparse.Namespace,
    existing: PayoutDescription | None,
    variables: PlanVariables,
    *,
    dry_run: bool,
    reviewed: str | None = None,
) -> PeriodPayout:
    with step_bar() as progress:
        given = {
            "files": payment_files.requested(options),
            "dry_run": dry_run,
            "reviewed": reviewed,
            "mark_paid": options.paid,
            "paid_on": options.on,
        }
        if options.owed or (existing and existing.pays_money and not existing.period and not options.period):
            selection = {
                "owners": options.owner or (),
                "currency": options.currency,
                "back_pay": options.back_pay,
            }
            return pay_owed(cluster, settings.payouts, options.name, **selection, **given, progress=progress)
        return pay_period(
            cluster,
            settings.payouts,
            options.name,
            options.period,
            pool=options.pool,
            writes_list=bool(options.csv or options.xlsx) and not options.paid,
            variables=variables,
            **given,
            progress=progress,
        )


def _print(cluster: Asker, options: argparse.Namespace, kind: str, payout: PeriodPayout) -> None:
    if options.dry_run and payout.unit:
        plan = in_words(payout.plan, payout.unit, is_partial=payout.period.is_partial)
        _print_lines(options, [f"plan: {plan}"])
    print_state(payout.name, payout.run)
    if not (options.json or options.csv):
        _print_list(f"{kind} {payout.name}", payout, PayHistories(cluster))
        print(printable(payout.run.note))


def _print_lines(options: argparse.Namespace, lines: Iterable[str]) -> None:
    for line in lines:
        print(printable(line), file=sys.stderr if options.json or options.csv else sys.stdout)


def _write_payment_files(
    cluster: Asker,
    settings: Settings,
    options: argparse.Namespace,
    payout: PeriodPayout,
    request: FileRequest,
    printed: list[Concern],
) -> tuple[Export, list[Concern]]:
    """Return what was written, and the concerns including those about the files."""
    with step_bar() as progress:
        draft = with_doubts(
            cluster, exports.draft_files(cluster, settings.payouts, payout, request, progress)
        )
    payment_files.check_room(request, draft.files)
    found = with_files(printed, draft, settings.payouts)
    elsewhere = {*(each.text for each in printed), *draft.files.export.warnings}
    print_concerns(each for each in found if each.text not in elsewhere)
    if draft.doubts:
        confirm(_question_about(draft.doubts), is_answered=options.yes)
    with step_bar() as progress:
        files = exports.record_files(cluster, settings.payouts, draft, progress)
    payment_files.write(request, files)
    return files.export, with_files(printed, draft._replace(files=files), settings.payouts)


def _question_about(doubts: Iterable[Concern]) -> str:
    owners: list[str] = []
    for doubt in doubts:
        if doubt.code == ConcernCode.FAILED_ACCOUNT:
            owners += doubt.owners
    if owners:
        return f"Write this file, although an earlier payment to the account of {abridged(owners)} failed?"
    return "Write this file?"


def _write_lists(
    cluster: Asker,
    settings: Settings,
    options: argparse.Namespace,
    kind: str,
    payout: PeriodPayout,
    books: money_list.SavedBooks | None,
) -> dict[str, Any]:
    """Write the lists and statements that the options ask for, and return what --json shows of them."""
    name, period, result = payout.name, payout.period, payout.listed
    rows = partial(
        money_list.rows,
        name,
        period,
        result,
        payout.serial,
        payout.states,
        books,
        needs_approval=payout.needs_approval,
    )
    shown: dict[str, Any] = {}
    if payout.needs_approval and (options.csv or options.xlsx):
        warn(f"payout {name} is not approved: do not pay from this list")
    if options.csv:
        print_csv(to_csv(money_list.HEAD, rows(typed=False)))
    if options.xlsx is not None:
        notes = list_notes(kind, payout)
        write_xlsx(options.xlsx, f"{kind} {name}", money_list.HEAD, rows(typed=True), notes)
    if options.statements is not None:
        with step_bar() as progress:
            assembled = assemble_statements(
                cluster, settings, payout, lambda: closing(open_records(settings, "payout")), progress
            )
            shown["statements"] = written = statements.write(options.statements, name, assembled)
        _print_lines(options, written.lines())
    return shown


def _print_list(title: str, payout: PeriodPayout, histories: PayHistories) -> None:
    """Print each owner's amount, and how the sums add up."""
    period, plan, result = payout.period, payout.plan, payout.listed
    states: dict[str, str] = dict(payout.states)
    for booked in payout.payments:
        if booked.state == PaymentState.RETURNED:
            states[booked.owner] = histories.return_label(booked).lower()
    holders = payout.holders
    totals, services = result.totals, dict[str, list[Line]]()
    for line in result.lines:
        services.setdefault(line.payee, []).append(line)
    head = (
        "owner",
        "services",
        "uptime",
        "earned",
        "back pay",
        "carried in",
        "withheld",
        "amount",
        "carried",
        "account",
        "holder",
        "state",
        "note",
    )
    table = []
    steps = thresholds(plan)
    for payment in result.payments:
        lines = services.get(payment.owner, [])
        uptime = percent(sum(line.up_ms for line in lines), sum(line.down_ms for line in lines), steps=steps)
        earnings = (f"{len(lines):,}", "–" if uptime is None else f"{uptime:.2f}%", display(payment.earned))
        row = (
            payment.name,
            *(earnings if period.name else ("", "", "")),
            _unless_zero(payment.back_pay),
            _unless_zero(payment.carried_in),
            _unless_zero(payment.withheld(plan.decimals)),
            display(payment.amount),
            _unless_zero(payment.carried),
            payment.account,
            holders.get(payment.owner, ""),
            states.get(payment.owner, ""),
            money_list.note_of(payment),
        )
        table.append(row)

    subject = f"period {period.name}, {period_span(period)}" if period.name else "what is owed"
    print_table(head, table, right=head[1:9], title=f"{title}: {subject}")
    paid = counted(sum(1 for each in result.payments if _unless_zero(each.amount)), "owner")
    print(f"to pay: {display(totals.total, totals.currency)} to {paid}")
    if returned := sum(map(histories.is_owed, payout.payments)):
        print(f"that includes {counted(returned, 'returned payment')}, which only a later payout can pay")
    used = {"to pay": totals.total, "carried": totals.carried, "remainder": totals.remainder}
    if totals.withheld:
        used["withheld"] = totals.withheld
    if period.name:
        sums = " + ".join(f"{display(amount)} {what}" for what, amount in used.items())
        print(f"{sums} = {display(totals.budget)} for the period + {display(totals.carried_in)} carried in")


def _unless_zero(amount: str) -> str:
    return "" if is_zero(amount) else display(amount)
