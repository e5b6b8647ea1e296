"""`super-node money SUBCOMMAND`: the options, and the subcommands that change the books. For the reports, see
money_reports.py."""

from __future__ import annotations

import argparse
import errno
import os
from collections.abc import Callable
from pathlib import Path

import msgspec

from super_node.cli.options import Between, add_csv, add_json, add_xlsx, command_line
from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts import money_reports
from super_node.cli.payouts.common import (
    RETRY_S,
    parse_date,
    payment_as_json,
    warn,
    warn_if_empty,
    warn_if_superseded,
    with_advice,
)
from super_node.cli.payouts.spreadsheet import SpreadsheetError
from super_node.cli.streams import make_stdout_private
from super_node.ledger.money.journal import exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.pay_histories import PayHistories
from super_node.operations.reconcile import Reconciliation, reconcile
from super_node.operations.settings import read_if_possible
from super_node.operations.undo_entries import entry_with_id, undo_entry
from super_node.pay.bank_replies import MAX_BYTES, TOO_LARGE
from super_node.pay.bank_reports import BankReplyError
from super_node.pay.currency_units import display
from super_node.raft.cli.options import add_config
from super_node.raft.settings.files import read_limited
from super_node.raft.text.formatting import capitalized, counted
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import printable
from super_node.runtime.wording import abridged
from super_node.settings import Settings
from super_node.settings.shared import keys_in, with_values

_Handler = Callable[[Asker, Settings, argparse.Namespace], None]
_OWNER = "an owner's id or name"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `super-node money`."""
    parser.description = "Show what each owner is owed and what became of each payment, and correct both."
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")

    def add(name: str, handler: _Handler, text: str) -> argparse.ArgumentParser:
        added = subcommands.add_parser(name, help=text, description=f"{capitalized(text)}.")
        added.set_defaults(handler=handler)
        add_json(added)
        add_config(added)
        return added

    _add_reports(add)
    adjust = add("adjust", _adjust, "credit a bonus or a deduction, which the next payout includes")
    adjust.add_argument("owner", metavar="OWNER", help=_OWNER)
    adjust.add_argument("amount", metavar="AMOUNT", help="such as 25, or -12.50 for a deduction")
    move = add("move", _move, "move what one owner is owed to another")
    move.add_argument(
        "source", metavar="FROM", help=f"{_OWNER}, or service:ID for a service without an owner"
    )
    move.add_argument("target", metavar="TO", help=_OWNER)
    move.add_argument("--amount", metavar="AMOUNT", help="the part to move (default: all)")
    for each in (adjust, move):
        each.add_argument(
            "--reason", required=True, metavar="TEXT", help="why; the owner's statement shows it"
        )
        each.add_argument(
            "--currency", metavar="CODE", help="a currency of the books (default: that of the plan)"
        )
    once = "such as a ticket; it applies once, so a retry is safe"
    derived = "default: derived from the owner, the amount and the reason"
    adjust.add_argument("--id", dest="key", metavar="ID", help=f"{once} ({derived})")
    move.add_argument("--id", dest="key", required=True, metavar="ID", help=once)
    undo = add("undo", _undo, "undo a bonus, a deduction or a move with the opposite entry")
    undo.add_argument("key", metavar="ID", help="the id that `money adjust` or `money move` has printed")
    undo.add_argument("--reason", default="", metavar="TEXT", help="why (default: entered by mistake)")
    _add_payment_changes(add)

    account = add("account", _account, "change the account to which an existing owner is paid")
    account.add_argument("owner", metavar="OWNER", help=_OWNER)
    account.add_argument(
        "account", metavar="ACCOUNT", help="an IBAN, an Ethereum address, an email address, or other:TEXT"
    )
    account.add_argument(
        "--holder", metavar="NAME", help="the account's holder, or '' for the owner (default: unchanged)"
    )
    account.add_argument("--allow-shared", action="store_true", help="allow another owner's account")


def _add_payment_changes(add: Callable[[str, _Handler, str], argparse.ArgumentParser]) -> None:
    confirm = add("confirm", _settle, "mark one payment as paid")
    confirm.add_argument("--reason", metavar="TEXT", help="required if the payment is returned or undone")
    confirm.add_argument(
        "--on", type=parse_date, metavar="DATE", help="the day on which the money was sent (default: today)"
    )
    returned = add("return", _settle, "mark one payment as returned, so that its amount is owed again")
    returned.set_defaults(on=None)
    reopen = add("reopen", _reopen, "reopen a payment that was marked as paid by mistake")
    reopen.add_argument(
        "--all",
        action="store_true",
        help="also the rest of its file that --paid has marked",
    )
    for each in (returned, reopen):
        each.add_argument(
            "--reason", required=True, metavar="TEXT", help="why; the owner's statement shows it"
        )
    for each in (confirm, returned, reopen):
        each.add_argument("payment", metavar="PAYMENT", help=f"an id from `money payments`, or {_OWNER}")
        each.add_argument("--payout", metavar="NAME", help="the payout, if that owner has several payments")
    bank = add("reconcile", _reconcile, "mark payments as paid or returned, as the bank's reply reports them")
    bank.add_argument(
        "file", type=Path, metavar="FILE", help="a pain.002, camt.052, camt.053 or camt.054, or a zip of them"
    )
    bank.add_argument("--dry-run", action="store_true", help="show the changes without making them")


def _add_reports(add: Callable[[str, _Handler, str], argparse.ArgumentParser]) -> None:
    balances = add(
        "balances", money_reports.balances, "show what each owner was credited, is owed and was paid"
    )
    payments = add("payments", money_reports.payments, "list the payments with their ids and states")
    payments.add_argument("--payout", metavar="NAME", help="only the payments of this payout")
    payments.add_argument("--open", action="store_true", help="only the payments that are due or exported")
    entries = add(
        "entries", money_reports.entries, "list the entries of the books, with their users and reasons"
    )
    for each in (balances, payments, entries):
        each.add_argument("owner", nargs="?", metavar="OWNER", help=f"{_OWNER} (default: all owners)")
        each.add_argument("--year", type=Between(1970, 9000), metavar="YEAR", help="only this calendar year")
        add_csv(each)
        add_xlsx(each)


def run(options: argparse.Namespace) -> int:
    """Return 0, or 1 if a request fails. Raises ConfigError."""
    settings, command = client_settings(options.config), f"money {options.subcommand}"
    warn_if_empty(options.config, settings)
    if options.json:
        make_stdout_private()
    try:
        with connect(settings, RETRY_S) as cluster:
            shared = read_if_possible(cluster)
            warn_if_superseded(shared)
            taken = shared.taken_by(settings, keys_in(os.environ))
            options.handler(cluster, with_values(settings, taken), options)
    except ClusterError as error:
        return failed(command, printable(with_advice(error)))
    except BankReplyError as error:
        return failed(command, printable(f"{options.file}: {error}"))
    except SpreadsheetError as error:
        return failed(command, error)
    return 0


def _adjust(cluster: Asker, settings: Settings, options: argparse.Namespace) -> None:
    entry = options.owner, options.amount, options.currency, options.reason
    if options.key is None:
        options.key = books.new_adjustment_key(cluster, settings.payouts, *entry)
    _print_posted(books.adjust(cluster, settings.payouts, *entry, options.key), "credited", options)


def _move(cluster: Asker, settings: Settings, options: argparse.Namespace) -> None:
    given = options.source, options.target, options.amount, options.currency, options.reason, options.key
    _print_posted(books.move(cluster, settings.payouts, *given), "moved", options)


def _undo(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    with step_bar() as progress:
        transaction = entry_with_id(cluster, options.key, progress)
    warnings = undo_entry(cluster, transaction, options.reason)
    for warning in warnings:
        warn(warning)

    entry = transaction.entries[-1]
    if options.json:
        undone = {"owner": entry.owner, "amount": entry.signed_amount, "currency": transaction.currency}
        print_json({"id": options.key, **undone, "warnings": warnings})
    else:
        amount = display(entry.signed_amount, transaction.currency)
        print(printable(f"{options.key} is undone: {entry.owner} no longer has that entry of {amount}"))


def _print_posted(posted: books.Posted, verb: str, options: argparse.Namespace) -> None:
    if options.json:
        print_json(msgspec.structs.asdict(posted) | {"id": options.key})
    else:
        print(printable(f"{options.key}: {verb} {display(posted.amount, posted.currency)} to {posted.owner}"))
        _print_owed(posted.owner, posted.owed, posted.currency, options)


def _settle(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    payment, owed = books.settle(
        cluster,
        books.payment_id_of(cluster, options.payment, options.payout),
        is_paid=options.subcommand == "confirm",
        reason=options.reason,
        paid_on=options.on,
    )
    if options.json:
        print_json(payment_as_json(payment) | {"owed": owed})
    else:
        if options.subcommand == "return" and payment.state == PaymentState.PAID:
            print("the overpayment is returned, and the payment itself stays paid")
        print(
            f"payment {payment.id} of {display(payment.amount, payment.currency)} to {payment.owner} is "
            f"{payment.state}"
        )
        if payment.state == PaymentState.RETURNED and exact(owed) > 0:
            command = command_line(options.config, "money", "account", payment.owner, "ACCOUNT")
            print(f"if the account was wrong or is closed, first run `{command}`")
        _print_owed(payment.owner, owed, payment.currency, options)
    if exact(owed) < 0:
        for warning in PayHistories(cluster).surplus_warnings(payment.owner).values():
            warn(printable(warning))


def _reopen(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    payment_id = books.payment_id_of(cluster, options.payment, options.payout)
    with step_bar() as progress:
        payments = books.reopen(
            cluster, payment_id, options.reason, whole_file=options.all, progress=progress
        )
    if options.json:
        print_json({"payments": [payment_as_json(each) for each in payments]})
    else:
        for each in payments:
            print(
                f"payment {each.id} of {display(each.amount, each.currency)} to {each.owner} is {each.state}"
            )
        if options.all:
            _print_still_paid(cluster, payments[0].payout)


def _print_still_paid(cluster: Asker, payout: str) -> None:
    paid = [payment for payment in books.list_payments(cluster, payout) if payment.state == PaymentState.PAID]
    if paid:
        print(f"still paid: {abridged([payment.owner for payment in paid])}")


def _account(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    before, after = books.set_account(
        cluster, options.owner, options.account, holder=options.holder, is_shared=options.allow_shared
    )
    if options.json:
        shown = {"owner": after.id, "name": after.name, "account": after.account, "holder": after.holder}
        print_json(shown | {"before": before.account})
        return

    holder = f", in the name of {after.holder}" if after.holder else ""
    print(printable(f"{after.name} ({after.id}) is paid to {after.account}{holder}"))
    if after.account != before.account:
        print(printable(f"the account was {before.account or 'empty'}: change it in your fleet file too"))


def _print_owed(owner: str, owed: str, currency: str, options: argparse.Namespace) -> None:
    if exact(owed) > 0:
        command = command_line(options.config, "payout", "NAME", "--owed", "--owner", owner)
        print(
            f"{owner} is owed {display(owed, currency)}: the next payout includes it, or `{command}` pays it "
            "now"
        )
    elif exact(owed) < 0:
        print(f"{owner} has a balance of {display(owed, currency)}, which the next payouts withhold")


def _reconcile(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    try:
        content = read_limited(options.file, MAX_BYTES)
    except OSError as error:
        if error.errno == errno.EFBIG:
            raise BankReplyError(TOO_LARGE) from None
        raise BankReplyError(f"cannot be read: {error.strerror}") from None
    with step_bar() as progress:
        found = reconcile(cluster, content, dry_run=options.dry_run, progress=progress)
    if options.json:
        shown = msgspec.structs.asdict(found) | {"dry_run": options.dry_run}
        shown["unmatched"] = [
            msgspec.structs.asdict(each.report) | {"why": each.why, "difference": each.difference}
            for each in found.unmatched
        ]
        del shown["lines"]
        print_json(shown)
    else:
        _print_reconciliation(found, options)
        _advise_on_returns(cluster, found, options)
    for warning in found.warnings:
        warn(printable(warning))
    if found.unmatched:
        warn(f"not matched, and so in no balance: {counted(len(found.unmatched), 'report')} of the bank")


def _print_reconciliation(found: Reconciliation, options: argparse.Namespace) -> None:
    rows = [(it.id, it.owner, display(it.amount, it.currency), it.kind, it.reason) for it in found.changes]
    print_table(
        ("payment", "owner", "amount", "state", "reason"),
        rows,
        right={"amount"},
        title=f"{options.file}: {found.kind}",
    )
    others = [
        (
            it.outcome,
            it.date,
            it.payment_id or it.file_id,
            each.payment.owner if each.payment else it.name or it.account,
            f"{it.amount} {it.currency}".strip(),
            f"fee {each.fee}" if each.fee else each.difference,
            it.reason,
            each.why,
        )
        for each in found.unmatched
        for it in [each.report]
    ]
    head = ("report", "date", "id", "party", "amount", "difference", "reason", "why it is not matched")
    print_table(head, others, right={"amount", "difference"})
    changed = f"{counted(len(found.changes), 'change')}{' (dry run, not recorded)' * options.dry_run}"
    print(
        f"{changed}, {found.known:,} already recorded, {len(found.unmatched):,} not matched, "
        f"{found.ignored:,} pending or other income"
    )


def _advise_on_returns(cluster: Asker, found: Reconciliation, options: argparse.Namespace) -> None:
    returned = [change.id for change in found.changes if change.state == PaymentState.RETURNED]
    if not options.dry_run and PayHistories(cluster).any_owed(LedgerClient(cluster).money.find(returned)):
        command = command_line(options.config, "payout", "NAME", "--owed")
        correction = command_line(options.config, "money", "account", "OWNER", "ACCOUNT")
        print(
            f"returned amounts are owed again: correct the accounts with `{correction}`, then run "
            f"`{command}` or the next payout"
        )
