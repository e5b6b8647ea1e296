"""Messages and JSON fields that the payout commands share."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable
from datetime import date
from pathlib import Path
from typing import Any

from super_node.database.documents import to_date
from super_node.ledger.lineage import REFUSAL
from super_node.ledger.money.book_replies import ListedPayment
from super_node.operations.payouts.concern import Concern, by_code
from super_node.operations.payouts.runs import Run
from super_node.operations.settings import Shared
from super_node.remote.cluster import ClusterError, UnavailableError
from super_node.runtime.formatting import printable
from super_node.settings import Settings, read_config

RETRY_S = 30.0  # for each command
_MAX_PRINTED = 20  # concerns with one code


class DeclinedError(Exception):
    """The user has not confirmed a step. The message says why."""


def parse_date(text: str) -> date:
    """Return the value of an option that takes a day."""
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a date: give one such as 2027-01-04") from None


def warn(text: str) -> None:
    """Print a warning to standard error."""
    print(printable(f"warning: {text}"), file=sys.stderr)


def print_concerns(found: Iterable[Concern]) -> None:
    """Print all warnings, and the first of the other concerns with each code."""
    for code, group in by_code(found).items():
        printed = [each for at, each in enumerate(group) if at < _MAX_PRINTED or each.is_warning]
        for each in printed:
            warn(each.text)
        if more := len(group) - len(printed):
            warn(f"and {more:,} more with the code {code} (see --json)")


def concerns_as_json(found: Iterable[Concern]) -> list[dict[str, object]]:
    """Return the field `concerns`."""
    ordered = (each for group in by_code(found).values() for each in group)
    return [{"code": each.code, "owners": each.owners, "text": each.text} for each in ordered]


def is_terminal() -> bool:
    """Return whether a person can answer a question."""
    return bool(sys.stdin and sys.stdin.isatty() and sys.stderr.isatty())


def confirm(question: str, *, is_answered: bool) -> None:
    """Raise DeclinedError unless the user answers the question with yes. is_answered: by --yes."""
    if is_answered:
        return
    if not is_terminal():
        raise DeclinedError(f"there is no terminal for the question '{question}' To answer it, add --yes")
    print(printable(f"{question} [y/N] "), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise DeclinedError("you did not confirm")


def warn_if_empty(config: Path, settings: Settings) -> None:
    """Explain in advance why a command may wait for nodes that do not exist."""
    if settings == Settings() and config.is_file() and not read_config(config):
        fix = "give your cluster's file with --config"
        warn(f"{config} is empty, so the default addresses are used: {fix}")


def with_advice(error: ClusterError) -> str:
    """Return the error's message, and advise running the command again if that can help."""
    if isinstance(error, UnavailableError):
        return f"{error}. Run it again: it resumes where it stopped"
    return str(error)


def print_state(name: str, run: Run) -> None:
    """Print the payout's state to standard error. A script gets it only if the list could be paid twice."""
    if run.repeated or sys.stderr.isatty():
        print(printable(f"payout {name}: {run.note}"), file=sys.stderr)


def run_as_json(name: str, run: Run, **more: object) -> dict[str, Any]:
    """Return the fields that `payout --json` prints for every kind of payout."""
    return {
        "payout": name,
        "claims": [{"follower": follower, "points": points} for follower, points in run.claims],
        **more,
        "state": run.state,
        "since": to_date(run.since_ms),
        "note": run.note,
        "claimed_before": run.claimed_before,
    }


def payment_as_json(payment: ListedPayment) -> dict[str, Any]:
    """Return a payment as --json prints it."""
    return {
        "id": payment.id,
        "payout": payment.payout,
        "owner": payment.owner,
        "account": payment.account,
        "amount": payment.amount,
        "currency": payment.currency,
        "state": payment.state,
        "at": to_date(payment.at),
        "user": payment.user,
        "reason": payment.reason,
        "file": payment.file,
        "overpaid": [to_date(at) for at in payment.overpaid],
    }


def warn_if_superseded(shared: Shared) -> None:
    """The lists of such a cluster can still be read, and must not be paid by hand."""
    if shared.superseded:
        warn(f"do not pay from these books: {REFUSAL}")
