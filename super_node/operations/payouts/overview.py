"""Lists the payouts, the periods without a payout, and the followers' own claims that wait for payment."""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription, WaitingClaim
from super_node.operations.payouts.lookups import list_payouts, list_periods
from super_node.operations.payouts.old_books import read_balances, read_payments, read_payout_state
from super_node.operations.payouts.review import next_step
from super_node.operations.payouts.runs import all_claims, decode_reply
from super_node.runtime.asking import Asker, NoPermissionError, OldRulesError
from super_node.runtime.progress import Progress, quiet


class Overview(NamedTuple):
    """Payouts and periods are newest first, and claims oldest first."""

    payouts: list[PayoutDescription]
    unpaid_periods: list[ListedPeriod]
    own_claims: list[WaitingClaim]
    left_due: list[ListedPayment]  # payments that are not paid although their payout is marked as paid
    owed: list[ListedBalance]


def read_overview(cluster: Asker, progress: Progress = quiet) -> Overview:
    """Return what has been paid, and what waits for payment."""
    progress("reading payouts", 0, 0)
    payouts = list_payouts(cluster)
    for each in payouts:
        if each.followers is None:  # an older release kept no sums
            points = [n for _, n in all_claims(cluster, "DUE", each.name, progress=progress)]
            each.followers, each.points = len(points), sum(points)
    return Overview(
        payouts, _unpaid_periods(cluster), _waiting_claims(cluster, progress), *_open_money(cluster, payouts)
    )


def open_steps(cluster: Asker, payouts: list[PayoutDescription]) -> dict[str, str]:
    """Return the next_step of each unpaid payout that has payments, if the user may read the books."""
    steps = {}
    with suppress(NoPermissionError):
        for each in payouts:
            books = read_payout_state(cluster, each.name) if each.state == "to pay" and each.totals else None
            if books and any(books.states.values()):
                steps[each.name] = next_step(each, books)
    return steps


def mark_claim_paid(cluster: Asker, follower: str, claim_id: str) -> int:
    """Mark an own claim as paid. Return when it was first marked, in ms."""
    return decode_reply(cluster.ask("REWARD", "SETTLE", follower, claim_id), int, "SETTLE")


def _open_money(
    cluster: Asker, payouts: list[PayoutDescription]
) -> tuple[list[ListedPayment], list[ListedBalance]]:
    paid = {each.name for each in payouts if each.paid_at}
    try:
        return [each for each in read_payments(cluster, "OPEN") if each.payout in paid], read_balances(
            cluster, "OWED"
        )
    except (OldRulesError, NoPermissionError):
        return [], []


def _unpaid_periods(cluster: Asker) -> list[ListedPeriod]:
    try:
        return [each for each in list_periods(cluster) if each.payout is None]
    except OldRulesError:
        return []


def _waiting_claims(cluster: Asker, progress: Progress) -> list[WaitingClaim]:
    found: list[WaitingClaim] = []
    while True:
        after = (found[-1].follower, found[-1].id) if found else ()
        try:
            reply = cluster.ask("REWARD", "UNPAID", *after)
        except OldRulesError:
            if found:
                raise
            return []  # the ledger lists own claims only once all nodes are upgraded
        if not (page := decode_reply(reply, list[WaitingClaim], "UNPAID")):
            return found
        found += page
        progress("reading own claims", len(found), 0)
