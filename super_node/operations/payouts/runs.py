"""What the payouts of points and of periods share: starting, claiming, undoing and marking as paid."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Iterable, Iterator, Sequence
from itertools import dropwhile, takewhile
from typing import NamedTuple, TypeVar

import msgspec

from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.payout_replies import ClaimedPoints, PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.reward import decode_payout
from super_node.operations.payouts.lookups import find_payout, list_payouts, totals_of
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.old_books import finish_booking, read_payments, read_payout_state
from super_node.operations.payouts.periods import period_name
from super_node.pay.compute import Result
from super_node.pay.money import display
from super_node.runtime.asking import Asker, ClusterError, NoPermissionError
from super_node.runtime.formatting import counted, utc_minute
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import moment_label, owner_label, worded

# follower, points
_Decoded = TypeVar("_Decoded")

PAY_ONCE = ". If the other run prints this list too, pay it once"


class Run(NamedTuple):
    """The outcome of one run of a payout."""

    state: str  # new, continued, complete, paid, undone or dry run
    since_ms: int | None  # when the payout entered this state
    note: str  # the state for people
    claims: Sequence[ClaimedPoints] = ()
    claimed_before: int = 0  # how many of the claims, the first ones, were made before this run
    to_pay: bool = False
    repeated: bool = False  # another run may have returned this list, so somebody could pay it twice


DRY_RUN = Run("dry run", None, "dry run, nothing claimed")


class ChangedError(ClusterError):
    """What the user has reviewed is out of date."""


def fingerprint(result: Result) -> str:
    """Return a hash of the amounts and accounts that a user reviews."""
    digest = hashlib.sha256(msgspec.json.encode(result.totals))
    for each in result.payments:
        digest.update(msgspec.json.encode(each))
    return digest.hexdigest()


def check_reviewed(result: Result, reviewed: str | None) -> None:
    """Raise ChangedError unless the result has this fingerprint. None accepts any result."""
    if reviewed is not None and reviewed != fingerprint(result):
        raise ChangedError("the amounts or accounts have changed since your review: check them again")


def start(cluster: Asker, *command: str) -> tuple[PayoutDescription, Run]:
    """Send REWARD START, PERIOD START or MONEY OWED, which begins a payout unless its name exists."""
    token = secrets.token_hex(8)
    payout = decode_payout(cluster.ask(*command, token))
    run = standing(payout)
    if run.state == "continued" and payout.run == token:
        run = Run("new", run.since_ms, f"new, claimed {utc_minute(run.since_ms)}")
    return payout, run


def standing(payout: PayoutDescription) -> Run:
    """Return the state in which a run finds an existing payout."""
    if payout.state == "paid":
        state, since_ms, note = "paid", payout.paid_at, "paid since {}, nothing taken now"
    elif payout.state == "broken off":
        state, since_ms, note = "continued", payout.begun_at, "begun at {} and broken off, or still running"
    else:
        since_ms = payout.complete_at or payout.begun_at  # an older release kept only the first claim's time
        state, note = "complete", "complete since {}, nothing taken now"
    return Run(state, since_ms, note.format(utc_minute(since_ms)), repeated=True)


def undo(cluster: Asker, name: str, period: str | None = None, progress: Progress = quiet) -> Run:
    """Return to every follower what the payout has claimed. period: refuse if the payout is for another."""
    known = find_payout(cluster, name)
    check_period(known, period)
    claims = all_claims(cluster, "UNDO", name, progress=progress)
    if known and known.pays_money:
        finish_booking(cluster, progress)
    since_ms = LedgerClient(cluster).reward.payouts(name)[0].undone_at
    if known and known.state == "undone":
        note = f"undone since {utc_minute(since_ms)}, nothing given back now"
        return Run("undone", since_ms, note, claims, repeated=True)
    done = (
        [f"{sum_in_words(claims)} given back"]
        if known is None or known.period or not known.pays_money
        else []
    )
    if known and (totals := totals_of(known)):
        done.append(f"payments of {display(totals.total, totals.currency)} cancelled")
    return Run("undone", since_ms, ", ".join(["undone", *done]), claims)


def undone_payouts(cluster: Asker, period: str, name: str) -> list[PayoutDescription]:
    """Return the undone payouts that the payout with this name replaces. period: "" for a payout of what is
    owed, which replaces those since the latest payout in force."""
    payouts = [each for each in list_payouts(cluster) if each.pays_money]
    if any(each.name == name and each.undone is None for each in payouts):
        payouts = [*dropwhile(lambda each: each.name != name, payouts)][1:]
    if not period:
        payouts = [*takewhile(lambda each: each.undone is not None, payouts)]
    return [each for each in payouts if each.period == period and each.undone is not None]


def _payable_by_hand(cluster: Asker, books: BookedPayout) -> list[str]:
    """Return the owners of the unconfirmed payments to `other:` accounts, which no export records."""
    if books.lacks_approval and not books.approved:
        return []
    payments = read_payments(cluster, "PAYOUT", books.opened.payout)
    return [
        it.owner
        for it in payments
        if it.account.startswith(OTHER) and it.state in (PaymentState.DUE, PaymentState.CANCELLED)
    ]


def uploaded_files(cluster: Asker, payouts: Iterable[PayoutDescription]) -> list[str]:
    """Return a warning for each file of these payouts that a bank may execute although the payout is
    undone."""
    warnings = []
    for payout in payouts:
        try:
            books = read_payout_state(cluster, payout.name) if payout.totals else None
        except NoPermissionError:  # an undo requires no permission to read the books
            warnings.append(
                f"this user may not read whether payout {payout.name} has been exported. If a file was "
                "uploaded, a new payout pays its owners twice"
            )
            continue
        if (
            books is None
            or not books.states[PaymentState.DUE]
            + books.states[PaymentState.EXPORTED]
            + books.states[PaymentState.CANCELLED]
        ):
            continue
        if by_hand := _payable_by_hand(cluster, books):
            warnings.append(
                f"these owners may have been paid by hand from the list of payout {payout.name}: "
                f"{some(by_hand, owner_label)}. Confirm such payments, or a new payout pays them twice"
            )
        files = [
            f"{each.file.name} (written by {each.user} on {moment_label(each.at)})"
            for each in books.exports
            if each.file
        ]
        if books.is_imported:
            files.append("any payment file that release 0.9.0 wrote")
        if files:
            exported = worded("exported to", page="downloaded as")
            warnings.append(
                f"payout {payout.name} has been {exported} {', '.join(files)}. If a file was uploaded, a "
                "new payout pays its owners twice. To pay one owner again, "
                + worded(
                    "use `money return` and `payout NAME --owed` instead; to record a transfer that was "
                    "made all the same, use `money confirm --reason`",
                    page="mark that payment as returned and pay what is owed instead. If a cancelled "
                    "payment was sent all the same, mark it as paid",
                )
            )
    return warnings


def settle_payments(cluster: Asker, name: str, progress: Progress) -> PayoutDescription:
    """Mark a payout of money as paid, and return it."""
    cluster.ask("REWARD", "PAID", name)
    finish_booking(cluster, progress)
    return LedgerClient(cluster).reward.payouts(name)[0]


def mark_paid(cluster: Asker, name: str, period: str | None = None, progress: Progress = quiet) -> Run:
    """Record that the money is sent. period: refuse if the payout is for another."""
    check_period(find_payout(cluster, name), period)
    cluster.ask("REWARD", "PAID", name)
    since_ms = LedgerClient(cluster).reward.payouts(name)[0].paid_at
    claims = all_claims(cluster, "DUE", name, progress=progress)
    return Run("paid", since_ms, f"paid since {utc_minute(since_ms)}, cannot be undone any more", claims)


def check_exists(known: PayoutDescription | None, name: str) -> None:
    """Raise ClusterError unless there is a complete payout to mark as paid."""
    if known is None or known.complete_at is None:
        raise ClusterError(f"payout '{name}' {'is not complete' if known else 'was never begun'}")


def check_period(known: PayoutDescription | None, period: str | None) -> None:
    """Raise ClusterError if the user has named a period that the payout does not pay."""
    if known and period and period_name(period) != known.period:
        raise ClusterError(f"payout '{known.name}' does not pay that period: see `payouts`")


def similar_payouts(cluster: Asker, name: str) -> list[PayoutDescription]:
    """Return the payouts whose names differ from a new name only in case or spacing."""

    def folded(text: str) -> str:
        return "".join(text.lower().split())

    similar = [each for each in list_payouts(cluster) if folded(each.name) == folded(name)]
    return similar if similar and not find_payout(cluster, name) else []


def all_claims(
    cluster: Asker, command: str, name: str, *more: str, progress: Progress
) -> list[ClaimedPoints]:
    """Run REWARD PAYOUT, DUE or UNDO for all followers, and return the claims."""
    batches = claim_batches(cluster, command, name, *more, progress=progress)
    return [claim for _, batch in batches for claim in batch]


def claim_batches(
    cluster: Asker, command: str, name: str, *more: str, progress: Progress
) -> Iterator[tuple[int, list[ClaimedPoints]]]:
    """Like all_claims, but yield each batch with the position of its first follower."""
    done, total = 0, 1
    while done < total:
        begin, reply = done, cluster.ask("REWARD", command, name, str(done), *more)
        done, total, claims = decode_reply(reply, tuple[int, int, list[ClaimedPoints]], command)
        progress(f"payout {name}", done, total)
        yield begin, claims


def decode_reply(reply: object, kind: type[_Decoded], command: str) -> _Decoded:
    """Convert the reply to a subcommand of REWARD."""
    try:
        return msgspec.convert(reply, kind)
    except msgspec.ValidationError as problem:
        raise ClusterError(f"unexpected reply to REWARD {command}: {str(reply)[:100]!r}") from problem


def sum_in_words(claims: Sequence[ClaimedPoints]) -> str:
    """Return, for example, "1,200 points of 3 followers"."""
    return f"{sum(points for _, points in claims):,} points of {counted(len(claims), 'follower')}"
