"""The payout without a period, which claims every follower's whole balance."""

from __future__ import annotations

from functools import partial

from super_node.ledger.money.plans import read_plan
from super_node.ledger.points.payout_replies import ClaimedPoints
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.reward import all_batches
from super_node.operations.payouts import runs
from super_node.operations.payouts.runs import Run, RunState, sum_in_words
from super_node.pay.compute import PlanError
from super_node.pay.plan import file_of
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.settings import PayoutSettings


def require_no_plan(settings: PayoutSettings) -> None:
    """Raise PlanError if the settings have a pay plan, which pays the periods that have no stored plan.

    The ledger refuses a new payout of points because of a stored plan. Also raises ConfigError."""
    plan = read_plan(file_of(settings).plan)
    if plan is not None and plan.pays_anything:
        raise PlanError(
            "a payout of points would take what the pay plan in config.yaml pays for: add --period, with a "
            "period that `payouts` lists"
        )


def pay_points(
    cluster: Asker, name: str, least: int = 1, *, members: bool = True, progress: Progress = quiet
) -> Run:
    """Claim what the payout has not claimed yet, and return its whole list.

    least: skip the followers with fewer points. members: include the cluster's own nodes."""
    reward = LedgerClient(cluster).reward
    run_id = runs.new_run_id()
    payout = reward.start(name, least, members=members, run=run_id)
    run = runs.after_start(payout, run_id)

    claims: list[ClaimedPoints] = []
    claimed_before = 0
    for begin, batch in all_batches(reward.payout, name):
        progress(f"payout {name}", batch.done, batch.total)
        claims += batch.claims
        if begin < payout.done:
            claimed_before = len(claims)
    if payout.followers is not None:  # a restored payout may resume in the middle of a batch
        claimed_before = payout.followers

    note = run.note
    if run.state == RunState.CONTINUED:
        earlier = sum_in_words(claims[:claimed_before])
        later = sum_in_words(claims[claimed_before:])
        note += f": {earlier} claimed before this run, {later} since then{runs.PAY_ONCE}"
    if payout.least != least or payout.members != members:
        nodes = "with" if payout.members else "without"
        note += f". As the first run wanted it: --min {payout.least}, {nodes} the cluster's own nodes"

    to_pay = payout.applied_index is not None and run.state != RunState.PAID
    return run._replace(note=note, claims=claims, claimed_before=claimed_before, to_pay=to_pay)


def preview_points(
    cluster: Asker, name: str, least: int = 1, *, members: bool = True, progress: Progress = quiet
) -> Run:
    """Return what `pay_points` would claim now. Nothing changes."""
    reward = LedgerClient(cluster).reward
    claims = runs.all_claims(partial(reward.due, minimum=least, members=members), name, progress)
    run = runs.DRY_RUN._replace(claims=claims)

    if existing := reward.find_payout(name):
        note = f"{run.note}; this payout is there already, {runs.of_existing(existing).note}"
        return run._replace(note=note, repeated=True)
    return run
