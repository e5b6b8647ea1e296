"""`super-node payout NAME`: the options, and the output of a payout of points. For money, see
period_payout.py."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from pathlib import Path

from super_node.cli.gc_pause import gc_paused
from super_node.cli.options import (
    Between,
    OptionGroup,
    add_csv,
    add_json,
    add_no_members,
    add_xlsx,
    command_line,
)
from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts import payment_files, period_payout
from super_node.cli.payouts.common import (
    RETRY_S,
    DeclinedError,
    concerns_as_json,
    confirm,
    parse_date,
    print_concerns,
    print_state,
    run_as_json,
    warn,
    warn_if_empty,
    warn_if_superseded,
    with_advice,
)
from super_node.cli.payouts.spreadsheet import SpreadsheetError, check_target, write_xlsx
from super_node.cli.streams import make_stdout_private, print_csv
from super_node.database.report import to_csv
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.audit_copy import audit_copy
from super_node.operations.payouts.concern import Concern
from super_node.operations.payouts.concerns import of_points, of_undoing
from super_node.operations.payouts.payment_files import PaymentFileError
from super_node.operations.payouts.periods import PREVIOUS, period_name, select_period
from super_node.operations.payouts.points_payout import pay_points, preview_points, require_no_plan
from super_node.operations.payouts.review import unused_name
from super_node.operations.payouts.runs import Run, RunState, check_period, mark_paid, similar_payouts, undo
from super_node.operations.payouts.statements import StatementError
from super_node.operations.settings import read_if_possible
from super_node.pay.compute import PlanError
from super_node.raft.cli.options import add_config
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import printable
from super_node.settings import Settings

_HEAD = ("follower", "points")
_PLACEHOLDER = "{period}"
_PATHS = ("sepa", "safe", "paypal", "statements", "xlsx", "audit_copy")  # the options that may have it


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node payout`."""
    parser.usage = "%(prog)s [--period PERIOD | --owed] [options] [NAME]"
    parser.description = (
        "Pay the owners for a closed period, as in `payout 2027-11 --period 2027-11 --sepa november.xml`. "
        "With --owed, pay what the books owe. Without either, claim every service's points, and print them; "
        "that is refused if there is a pay plan. The command is idempotent: with the same NAME it "
        "resumes an interrupted payout or prints the same list again, and never pays twice."
    )
    parser.add_argument(
        "name",
        nargs="?",
        metavar="NAME",
        help="name of the payout, such as 2026-11 (default with --period: that of the period's payout, or "
        "else the period's name)",
    )
    add_config(parser)
    period_payout.add_options(parser.add_argument_group("what to pay"))
    _add_steps(parser.add_argument_group("before and after the payout"))
    payment_files.add_options(parser.add_argument_group("payment files"))

    lists = parser.add_argument_group("statements and lists")
    lists.add_argument(
        "--statements",
        type=Path,
        metavar="DIR",
        help="write an HTML statement for each owner, and the record that `verify` recomputes",
    )
    add_json(lists)
    add_csv(lists)
    add_xlsx(lists)

    points = parser.add_argument_group("a payout of points")
    add_no_members(points)
    points.add_argument(
        "--min",
        type=Between(1, 10**15),
        default=1,
        metavar="N",
        help="skip services with fewer than N points, which keep them for the next payout; the first run of "
        "a payout fixes N (default: 1)",
    )


def _add_steps(group: OptionGroup) -> None:
    instead = group.add_mutually_exclusive_group()
    instead.add_argument(
        "--dry-run", action="store_true", help="print the list, change nothing, and write no payment file"
    )
    instead.add_argument(
        "--undo",
        action="store_true",
        help="undo the payments and give back the claimed points, unless any is paid",
    )
    instead.add_argument(
        "--paid",
        action="store_true",
        help="mark the exported payments as paid, or all if no file was written; the payout can then no "
        "longer be undone",
    )
    instead.add_argument(
        "--approve",
        action="store_true",
        help="recompute the payout that another user has made, and approve its export",
    )
    instead.add_argument(
        "--audit-copy",
        type=Path,
        metavar="FILE",
        help="write the exported payment files, even paid ones, into one text file that no bank accepts; "
        "changes nothing",
    )
    group.add_argument(
        "--on",
        type=parse_date,
        metavar="DATE",
        help="with --paid, the day on which the money was sent (default: today)",
    )
    group.add_argument(
        "--unattended",
        action="store_true",
        help="for cron, with --period: if there is any concern, make no payout and no file, and exit with 1; "
        "never write a file a second time, and succeed if the payout is already exported or paid",
    )
    group.add_argument(
        "--yes",
        action="store_true",
        help="answer yes to the question before an approval, before a step that pays twice if the money was "
        "already sent, or before a file or --paid covers an account that has returned a payment; without a "
        "terminal, such a step fails otherwise",
    )


def run(options: argparse.Namespace) -> int:
    """Print the list to pay. Return 0, 1 if it is not complete, or 2 for options that contradict each other.
    Raises ConfigError."""
    settings = client_settings(options.config)
    try:
        _check_options(options)
        if options.json:
            make_stdout_private()
        warn_if_empty(options.config, settings)
        with gc_paused(), connect(settings, RETRY_S) as cluster:
            warn_if_superseded(read_if_possible(cluster))
            _fill_in_period(cluster, options)
            name = options.name
            existing = LedgerClient(cluster).reward.find_payout(name)
            if options.audit_copy:
                _write_audit_copy(cluster, options, existing)
                return 0
            if not (options.undo or options.paid or options.approve):
                _warn_of_similar_names(cluster, name)
            _check_fit(options, existing)
            is_money = (existing and existing.pays_money) or (
                (options.period or options.owed) and not options.paid
            )
            if options.undo or not is_money:
                _pay_points(cluster, settings, options, existing)
            elif options.min != 1:
                raise _UsageError(
                    "--min counts points: for a period, give its plan a payouts.minimum with "
                    "`plan set FILE --from PERIOD`"
                )
            else:
                period_payout.run(cluster, settings, options, existing)
    except DeclinedError as error:
        return failed("payout", printable(f"stopped, because {error}"))
    except _UsageError as error:
        failed("payout", error)
        return 2
    except ClusterError as error:
        return failed("payout", with_advice(error))
    except (SpreadsheetError, PlanError, PaymentFileError, StatementError) as error:
        return failed("payout", printable(str(error)))
    return 0


class _UsageError(Exception):
    """The options contradict each other."""


def _check_options(options: argparse.Namespace) -> None:
    changes_state = options.undo or options.paid or options.approve
    if changes_state and (options.min != 1 or options.no_members):
        raise _UsageError(
            "--undo, --paid and --approve apply to the whole payout: omit --min and --no-members"
        )
    if changes_state and (given := period_payout.given_options(options)):
        raise _UsageError(f"--undo, --paid and --approve only change the payout's state: omit {given[0]}")
    if options.audit_copy and (period_payout.given_options(options) or options.csv or options.xlsx):
        raise _UsageError("--audit-copy writes one file that has all formats: omit the other files")
    if options.on and not options.paid:
        raise _UsageError("--on is the day on which the money was sent: add --paid")
    if options.owed and options.period:
        raise _UsageError("--owed pays no period: omit --period")
    if (options.owner or options.currency) and not options.owed:
        raise _UsageError("--owner and --currency select what --owed pays: add --owed")
    if options.back_pay and not options.owed:
        raise _UsageError("a period's payout always has the back pay: omit --back-pay, or add --owed")
    if options.reissue and not payment_files.requested(options).names:
        raise _UsageError("--reissue writes a payment file again: add --sepa, --safe or --paypal")
    if options.name is None and options.period is None:
        raise _UsageError("give the payout's NAME, or --period")
    if options.unattended and (changes_state or options.yes or options.reissue or not options.period):
        raise _UsageError(
            "--unattended only makes and exports a period's payout: give --period, and omit --yes, "
            "--reissue, --undo, --paid and --approve"
        )
    if options.period is None and (templates := _with_placeholder(options)):
        raise _UsageError(f"--{templates[0].replace('_', '-')} has {_PLACEHOLDER}: add --period")
    if options.period is not None and not options.period.strip():
        raise _UsageError("--period is empty: give a period such as 2026-12")


def _with_placeholder(options: argparse.Namespace) -> list[str]:
    return [option for option in _PATHS if _PLACEHOLDER in str(getattr(options, option))]


def _fill_in_period(cluster: Asker, options: argparse.Namespace) -> None:
    """Replace `previous`, a missing name and the placeholder in paths. The period is looked up only once, so
    that all of them agree even at midnight."""
    if options.period is None:
        return
    templates = _with_placeholder(options)
    if not (
        templates or options.name is None or options.unattended or period_name(options.period) == PREVIOUS
    ):
        return

    period = select_period(LedgerClient(cluster).period.all_periods(), options.period)
    options.period = period.name
    for option in templates:
        setattr(options, option, Path(str(getattr(options, option)).replace(_PLACEHOLDER, period.name)))

    if options.name is not None:
        return
    if not period.payout and (options.undo or options.paid or options.approve or options.audit_copy):
        raise ClusterError(f"period {period.name} has no payout: see `payouts`")
    options.name = period.payout or unused_name(cluster, period.name)


def _check_fit(options: argparse.Namespace, existing: PayoutDescription | None) -> None:
    """Raise an error if the options do not fit the payout that has this name."""
    if options.approve and not (existing and existing.totals):
        raise ClusterError(f"'{options.name}' is not a complete payout of money: `payouts` lists them")
    if options.on and existing and not existing.pays_money:
        raise _UsageError(f"payout '{existing.name}' pays points, so it is not in the books: omit --on")
    is_owed = existing is not None and existing.pays_money and not existing.period
    if (is_owed or options.owed) and (options.pool or options.statements):
        raise _UsageError(
            "a payout of what is owed has no pool and no statements: the next period's statements list it"
        )
    if (
        existing
        and is_owed
        and existing.state == PayoutStatus.INTERRUPTED
        and (options.paid or not (options.owed or options.undo))
    ):
        raise ClusterError(
            f"payout '{existing.name}' is not complete: repeat its command with --owed, or undo it"
        )


def _write_audit_copy(
    cluster: Asker, options: argparse.Namespace, existing: PayoutDescription | None
) -> None:
    if existing is None:
        raise ClusterError(f"there is no payout '{options.name}': `payouts` lists them")
    check_period(existing, options.period)

    payment_files.write_audit_copy(options.audit_copy, audit_copy(cluster, existing))
    if options.json:
        print_json({"payout": existing.name, "audit_copy": str(options.audit_copy)})
    else:
        print(printable(f"wrote {options.audit_copy}: a copy of the payment files that no bank accepts"))


def _warn_of_similar_names(cluster: Asker, name: str) -> None:
    if similar := similar_payouts(cluster, name):
        others = ", ".join(f"'{each.name}' ({each.state})" for each in similar)
        warn(
            f"'{name}' is a new payout, although its name differs only in case or spacing from {others}. "
            "To print an existing payout's list, type its name exactly"
        )


def _list_kind(options: argparse.Namespace) -> str:
    if options.dry_run:
        return "dry run of payout"
    if options.undo:
        return "undone payout"
    return "payout"


def _pay_points(
    cluster: Asker, settings: Settings, options: argparse.Namespace, existing: PayoutDescription | None
) -> None:
    name = options.name
    if given := period_payout.given_options(options):
        raise _UsageError(f"{given[0]} requires a period: add one, such as --period 2026-12")

    kind = _list_kind(options)
    if options.xlsx is not None:
        check_target(options.xlsx, f"{kind} {name}")
    concerns: list[Concern] = []
    if existing and options.undo and existing.state == PayoutStatus.TO_PAY:
        concerns = of_undoing(cluster, [existing])
    elif not (existing or options.undo or options.paid):
        require_no_plan(settings.payouts)
        concerns = of_points(cluster)
    print_concerns(concerns)
    if concerns and options.undo:
        confirm(f"Undo payout {name}?", is_answered=options.yes)

    with step_bar() as progress:
        progress(f"payout {name}", 0, 0)
        if options.paid:
            result = mark_paid(cluster, name, options.period, progress)
        elif options.undo:
            result = undo(cluster, name, options.period, progress)
        else:
            operation = preview_points if options.dry_run else pay_points
            result = operation(cluster, name, options.min, members=not options.no_members, progress=progress)
    print_state(name, result)
    if options.json:
        shown = run_as_json(name, result, concerns=concerns_as_json(concerns))
        if warnings := [concern.text for concern in concerns if concern.is_warning]:
            shown["warnings"] = warnings
        print_json(shown)
    elif options.csv:
        print_csv(to_csv(_HEAD, result.claims))
    elif existing and existing.pays_money:
        _print_note(name, result, concerns)
    else:
        _print_list(name, result, command_line(options.config, "payout", name))
    if options.xlsx is not None:
        notes = ((kind, name), ("state", result.note))
        write_xlsx(options.xlsx, f"{kind} {name}", _HEAD, result.claims, notes)


def _print_note(name: str, result: Run, concerns: Sequence[Concern]) -> None:
    """Print what has happened to a payout of money. Nothing records whether its list was paid from."""
    print(printable(f"payout {name}: {result.note}"))
    if result.state == RunState.UNDONE and not (result.repeated or concerns):
        print(
            "if you have paid an owner by hand, run `money confirm PAYMENT --reason TEXT`; "
            "otherwise a new payout pays them twice"
        )


def _print_list(name: str, result: Run, command: str) -> None:
    """Print the list for people. For a resumed payout, a column shows which claims are from earlier runs."""
    head: tuple[str, ...] = _HEAD
    rows: Sequence[tuple[str | int, ...]] = result.claims
    if result.state == RunState.CONTINUED:
        head = (*head, "claimed")
        rows = [(*row, "earlier" if n < result.claimed_before else "now") for n, row in enumerate(rows)]
    sums = (counted(len(rows), "follower"), sum(points for _, points in result.claims), "")[: len(head)]
    print_table(head, [*rows, sums], right=("points",), title=f"payout {name}")
    print(result.note)
    if result.to_pay:
        print(f"once the money is sent: {command} --paid")
        print(f"to return the points: {command} --undo")
