"""The payout without a period, which claims every follower's whole balance."""

from __future__ import annotations

from super_node.ledger.points.payout_replies import ClaimedPoints
from super_node.operations.payouts import runs
from super_node.operations.payouts.lookups import find_payout
from super_node.operations.payouts.runs import Run, sum_in_words
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet


def pay_points(
    cluster: Asker, name: str, least: int = 1, *, members: bool = True, progress: Progress = quiet
) -> Run:
    """Claim what the payout has not claimed yet, and return its whole list.

    least: skip the followers with fewer points. members: include the cluster's own nodes."""
    first, run = runs.start(cluster, "REWARD", "START", name, *_selection(least, members))
    claims: list[ClaimedPoints] = []
    before = 0
    for begin, batch in runs.claim_batches(cluster, "PAYOUT", name, progress=progress):
        claims += batch
        if begin < first.done:
            before = len(claims)
    if first.followers is not None:  # a restored payout may resume in the middle of a batch
        before = first.followers
    note = run.note
    if run.state == "continued":
        earlier, later = sum_in_words(claims[:before]), sum_in_words(claims[before:])
        note += f": {earlier} claimed before this run, {later} since then{runs.PAY_ONCE}"
    if (first.least, bool(first.members)) != (least, members):
        nodes = "with" if first.members else "without"
        note += f". As the first run wanted it: --min {first.least}, {nodes} the cluster's own nodes"
    to_pay = first.applied_index is not None and run.state != "paid"
    return run._replace(note=note, claims=claims, claimed_before=before, to_pay=to_pay)


def preview_points(
    cluster: Asker, name: str, least: int = 1, *, members: bool = True, progress: Progress = quiet
) -> Run:
    """Return what `pay_points` would claim now. Nothing changes."""
    claims = runs.all_claims(cluster, "DUE", name, *_selection(least, members), progress=progress)
    run = runs.DRY_RUN._replace(claims=claims)
    if known := find_payout(cluster, name):
        note = f"{run.note}; this payout is there already, {runs.standing(known).note}"
        return run._replace(note=note, repeated=True)
    return run


def _selection(least: int, members: bool) -> tuple[str, str]:
    return str(least), "all" if members else "outside"
