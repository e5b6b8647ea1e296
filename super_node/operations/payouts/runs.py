"""What the payouts of points and of periods share: starting, claiming, undoing and marking as paid."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Sequence
from datetime import date, tzinfo
from enum import StrEnum
from typing import NamedTuple

import msgspec

from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.payout_replies import ClaimBatch, ClaimedPoints, PayoutDescription, PayoutStatus
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.reward import all_batches
from super_node.operations.books import day_of, noon_of_sending
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.periods import period_name
from super_node.pay.compute import PayoutResult
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import utc_minute
from super_node.runtime.progress import Progress, quiet

PAY_ONCE = ". If the other run prints this list too, pay it once"


class RunState(StrEnum):
    """The state of a payout as one run sees it. `payout --json` prints the values."""

    NEW = "new"  # this run began it
    CONTINUED = "continued"  # another run began it
    COMPLETE = "complete"  # before this run
    PAID = "paid"
    UNDONE = "undone"
    DRY_RUN = "dry run"


class Run(NamedTuple):
    """The outcome of one run of a payout."""

    state: RunState
    since_ms: int | None  # when the payout entered this state
    note: str  # the state for people
    claims: Sequence[ClaimedPoints] = ()
    claimed_before: int = 0  # how many of the claims, the first ones, were made before this run
    to_pay: bool = False
    repeated: bool = False  # another run may have returned this list, so somebody could pay it twice


DRY_RUN = Run(RunState.DRY_RUN, None, "dry run, nothing claimed")


class ChangedError(ClusterError):
    """What the user has reviewed is out of date."""


def fingerprint(result: PayoutResult) -> str:
    """Return a hash of the amounts and accounts that a user reviews."""
    digest = hashlib.sha256(msgspec.json.encode(result.totals))
    for payment in result.payments:
        digest.update(msgspec.json.encode(payment))
    return digest.hexdigest()


def check_reviewed(result: PayoutResult, reviewed: str | None) -> None:
    """Raise ChangedError unless the result has this fingerprint. None accepts any result."""
    if reviewed is not None and reviewed != fingerprint(result):
        raise ChangedError("the amounts or accounts have changed since your review: check them again")


def new_run_id() -> str:
    """Return the id by which a run recognizes what it has begun in the ledger."""
    return secrets.token_hex(8)


def after_start(payout: PayoutDescription, run_id: str) -> Run:
    """Return the state of a run that has tried to begin a payout. Another run may have been faster."""
    if payout.state == PayoutStatus.INTERRUPTED and payout.run == run_id:
        return Run(RunState.NEW, payout.begun_at, f"new, claimed {utc_minute(payout.begun_at)}")
    return of_existing(payout)


def of_existing(payout: PayoutDescription, zone: tzinfo | None = None) -> Run:
    """Return the state in which a run finds an existing payout. zone: of the books, which count in days."""
    if payout.state == PayoutStatus.PAID:
        since = day_of(payout.paid_at, zone) if zone and payout.paid_at else utc_minute(payout.paid_at)
        note = f"paid since {since}, nothing taken now"
        return Run(RunState.PAID, payout.paid_at, note, repeated=True)

    if payout.state == PayoutStatus.INTERRUPTED:
        note = f"begun at {utc_minute(payout.begun_at)} and broken off, or still running"
        return Run(RunState.CONTINUED, payout.begun_at, note, repeated=True)

    since_ms = payout.complete_at or payout.begun_at  # an older release kept only the first claim's time
    note = f"complete since {utc_minute(since_ms)}, nothing taken now"
    return Run(RunState.COMPLETE, since_ms, note, repeated=True)


def undo(cluster: Asker, name: str, period: str | None = None, progress: Progress = quiet) -> Run:
    """Return to every follower what the payout has claimed. period: refuse if the payout is for another."""
    client = LedgerClient(cluster)
    payout = client.reward.find_payout(name)
    check_period(payout, period)

    claims = all_claims(client.reward.undo, name, progress)
    if payout and payout.pays_money:
        client.money.finish_booking(progress)

    since_ms = client.reward.payouts(name)[0].undone_at
    if payout and payout.state == PayoutStatus.UNDONE:
        note = f"undone since {utc_minute(since_ms)}, nothing given back now"
        return Run(RunState.UNDONE, since_ms, note, claims, repeated=True)

    note = "undone"
    if payout is None or payout.period or not payout.pays_money:
        note += f", {sum_in_words(claims)} given back"
    if payout and (totals := totals_of(payout)):
        note += f", payments of {display(totals.total, totals.currency)} cancelled"
    return Run(RunState.UNDONE, since_ms, note, claims)


def undone_payouts(cluster: Asker, period: str, name: str) -> list[PayoutDescription]:
    """Return the undone payouts that the payout with this name replaces. period: "" for a payout of what is
    owed, which replaces those since the latest payout in force."""
    payouts = [payout for payout in LedgerClient(cluster).reward.all_payouts() if payout.pays_money]
    if any(payout.name == name and payout.undone is None for payout in payouts):
        payouts = payouts_before(payouts, name)

    replaced = []
    for payout in payouts:
        is_undone = payout.undone is not None
        if not period and not is_undone:
            break
        if is_undone and payout.period == period:
            replaced.append(payout)
    return replaced


def payouts_before(newest_first: list[PayoutDescription], name: str) -> list[PayoutDescription]:
    """Return the payouts that began before the payout with this name; none if it is not listed."""
    for position, payout in enumerate(newest_first):
        if payout.name == name:
            return newest_first[position + 1 :]
    return []


def is_unconfirmed(state: PaymentState) -> bool:
    """Whether neither a user nor the bank has reported what became of a payment."""
    return state.is_open or state == PaymentState.CANCELLED


def settle_payments(
    cluster: Asker, name: str, progress: Progress, paid_on: date | None = None
) -> PayoutDescription:
    """Mark a payout of money as paid, by default today, and return it."""
    client = LedgerClient(cluster)
    if paid_on:
        client.reward.sent(name, noon_of_sending(cluster, name, paid_on))
    else:
        client.reward.paid(name)
    client.money.finish_booking(progress)
    return client.reward.payouts(name)[0]


def mark_paid(cluster: Asker, name: str, period: str | None = None, progress: Progress = quiet) -> Run:
    """Record that the money is sent. period: refuse if the payout is for another."""
    reward = LedgerClient(cluster).reward
    check_period(reward.find_payout(name), period)
    reward.paid(name)

    since_ms = reward.payouts(name)[0].paid_at
    claims = all_claims(reward.due, name, progress)
    note = f"paid since {utc_minute(since_ms)}, cannot be undone any more"
    return Run(RunState.PAID, since_ms, note, claims)


def check_exists(payout: PayoutDescription | None, name: str) -> None:
    """Raise ClusterError unless there is a complete payout to mark as paid."""
    if payout is None:
        raise ClusterError(f"payout '{name}' was never begun")
    if payout.complete_at is None:
        raise ClusterError(f"payout '{name}' is not complete")


def check_period(payout: PayoutDescription | None, period: str | None) -> None:
    """Raise ClusterError if the user has named a period that the payout does not pay."""
    if payout and period and period_name(period) != payout.period:
        raise ClusterError(f"payout '{payout.name}' does not pay that period: see `payouts`")


def similar_payouts(cluster: Asker, name: str) -> list[PayoutDescription]:
    """Return the payouts whose names differ from a new name only in case or spacing."""
    reward = LedgerClient(cluster).reward
    similar = [payout for payout in reward.all_payouts() if _folded(payout.name) == _folded(name)]
    if similar and reward.find_payout(name):
        return []
    return similar


def _folded(name: str) -> str:
    return "".join(name.lower().split())


def all_claims(send: Callable[[str, int], ClaimBatch], name: str, progress: Progress) -> list[ClaimedPoints]:
    """Return the claims of all followers. send: the client's reward.payout, reward.due or reward.undo."""
    claims = []
    for _, batch in all_batches(send, name):
        progress(f"payout {name}", batch.done, batch.total)
        claims += batch.claims
    return claims


def sum_in_words(claims: Sequence[ClaimedPoints]) -> str:
    """Return, for example, "1,200 points of 3 followers"."""
    return f"{sum(points for _, points in claims):,} points of {counted(len(claims), 'follower')}"
