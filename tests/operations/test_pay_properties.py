"""Previews equal the payouts, and a review misses no money. acts.py has the steps."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import chain, takewhile
from pathlib import Path
from typing import Any

import msgspec
import pytest

from super_node.ledger.field_types import DAY_MS
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import read_roster
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.service_changes import can_be_corrected
from super_node.operations.undo_acts import ActUndo
from super_node.pay.compute import PlanError, payee_of
from super_node.runtime.asking import ClusterError
from tests.operations import acts
from tests.operations.acts import Act, Draw, any_steps, new_draw, wander
from tests.operations.histories import SEEDS, TURN_MS, Amounts, History, earned, nonzero
from tests.support.local_cluster import DAILY, TURNS

# --- Previews

Table = tuple[str, str]  # a preview's basis and period


def real_amounts(history: History) -> dict[Table, Amounts]:
    """Make all payouts on a copy, and return the amounts of each table. Raises PlanError."""
    history = history.fork()
    amounts: dict[Table, Any] = defaultdict(Counter, {("balance", ""): history.balances()})
    running = history.periods()[-1].name
    back_pay = []
    for payout in [*history.pay_all(), history.payout(running, dry_run=True)]:
        period = payout.period.name
        if period != running:
            amounts["closed", period] = earned(payout)
        back_pay += payout.result.back_pay

    for basis in ("at_best", "next"):
        period = history.close_period()
        amounts[basis, period] = earned(history.payout(period))

    for currency in ("EUR", "CHF"):  # back pay waits if the plan's currency has changed
        with suppress(ClusterError):
            back_pay += pay_owed(
                history, DAILY, history.new_id(), currency=currency, back_pay=True
            ).result.back_pay
    for row in back_pay:
        amounts["back_pay", row.period][payee_of(row)] += Decimal(row.amount)
    return amounts


def is_foreseeable(history: History) -> bool:
    """Whether all services have been up in the running period, and stay up in the next."""
    history = history.fork()
    period_client = LedgerClient(history).period
    shares = [
        *period_client.all_shares(history.close_period()),
        *period_client.all_shares(history.close_period()),
    ]
    return all(share.up_ms == share.enrolled_ms for share in shares)


def has_exact_forecast(history: History) -> bool:
    """Whether all services are up for the rest of the running period, whatever they have been so far.

    The forecast takes less than a turn of missing time for a late turn, and has points to within a turn."""
    history = history.fork()
    period = history.periods()[-1]
    so_far = LedgerClient(history).period.all_shares(period.name)
    enrolled_ms = Counter[str]()
    for share in so_far:
        enrolled_ms[share.follower] += share.enrolled_ms
    lags = [max(enrolled_ms.values()) - time_ms for time_ms in enrolled_ms.values()]
    if history.pays_points() or any(0 < lag_ms < TURN_MS for lag_ms in lags):
        return False

    at_end = LedgerClient(history).period.all_shares(history.close_period())
    whole_ms = Counter[str]()
    for share in at_end:
        whole_ms[share.follower] += share.enrolled_ms
    if any(whole_ms[service] < period.until - period.begins_at for service in enrolled(history)):
        return False  # it has joined in this period, and is forecast only to within a turn

    not_up_ms = [sum(share.enrolled_ms - share.up_ms for share in shares) for shares in (so_far, at_end)]
    return not_up_ms[0] == not_up_ms[1]


def inexact_tables(history: History) -> set[str]:
    """If services take turns, the running period's figures end at different moments."""
    return {"at_best"} if history.policy["turn_every"] > 1 else set()


def assert_effects(
    effects: Any, before: dict[Table, Amounts], after: dict[Table, Amounts], skipped: set[str]
) -> None:
    tables = {(effect["basis"], effect["period"]): effect["owners"] for effect in effects}
    for table in before.keys() | after.keys() | tables.keys():
        if table[0] in skipped:
            continue
        real = {
            owner: (before[table].get(owner, 0), after[table].get(owner, 0))
            for owner in {*before[table], *after[table]}
        }
        shown = {
            row["owner"]: (Decimal(row["before"]), Decimal(row["after"])) for row in tables.get(table, [])
        }
        assert shown == {owner: (old, new) for owner, (old, new) in real.items() if old != new}, table


def assert_plan_effects(
    preview: Any, period: str, before: dict[Table, Amounts], after: dict[Table, Amounts], skipped: set[str]
) -> None:
    (table,) = {("closed", period), ("at_best", period)} & after.keys()
    if table[0] not in skipped:
        assert nonzero({row["owner"]: row["before"] or 0 for row in preview["owners"]}) == before[table]
        assert nonzero({row["owner"]: row["after"] for row in preview["owners"]}) == after[table]
    for effect in preview["later"]:
        later = effect["basis"], effect["period"]
        assert_effects([effect], {later: before[later]}, {later: after[later]}, skipped)


def enrolled(history: History) -> set[str]:
    return {service.id for service in read_roster(history).followers.values() if not service.retired}


def check_preview(history: History, words: list[str]) -> None:
    """Run a command line without and with effect. Raises PlanError if back pay exceeds a pool."""
    before = real_amounts(history)
    was_foreseeable = is_foreseeable(history)
    was_exact = has_exact_forecast(history)

    preview = history.cli(*words, "--dry-run")
    if preview is None:
        return
    assert history.cli(*words) is not None
    after = real_amounts(history)

    skipped = {"if_enrolled", "unowned"} | inexact_tables(history)
    if not (was_foreseeable and is_foreseeable(history)):
        skipped.add("next")
    if not (was_exact and has_exact_forecast(history)):
        skipped.add("at_best")
    if words[0] == "plan":
        assert_plan_effects(preview, words[-1], before, after, skipped)
    else:
        assert_effects(preview["effects"], before, after, skipped)


@pytest.mark.parametrize("seed", SEEDS)
def test_every_preview_equals_the_change_in_the_real_payouts(seed: int, tmp_path: Path) -> None:
    history = History(seed, tmp_path)
    wander(history, 8)
    for command_line, draw in any_steps(history, acts.PREVIEWED, 5):
        wander(history, history.random.randrange(3))
        try:
            check_preview(history, command_line(history, draw))
        except PlanError as error:
            print("no payout:", error)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_preview_of_an_undo_equals_the_change_in_the_real_payouts(seed: int, tmp_path: Path) -> None:
    history = History(seed, tmp_path)
    wander(history, 12)
    entries = list(filter(can_be_corrected, LedgerClient(history).fleet.audit().entries))
    recent = [entry for entry in entries if entry.at >= history.now_ms - 2 * DAY_MS]
    for entry in history.random.sample(recent, min(2, len(recent))):
        plan = ActUndo(history, read_roster(history), [entry])
        with suppress(PlanError):
            before = real_amounts(history)
            was_exact = has_exact_forecast(history)
            try:
                previews = plan.preview().previews
            except ClusterError as error:  # a group's excuse depends on the service's group
                assert "the excuse" in str(error)
                with pytest.raises(ClusterError, match="the excuse"):
                    plan.apply(history, history.new_id(), "wrong")
                continue
            plan.apply(history, history.new_id(), "wrong")

            skipped = {"if_enrolled", "unowned", "next"} | inexact_tables(history)
            if not (was_exact and has_exact_forecast(history)):
                skipped.add("at_best")
            assert_effects(msgspec.to_builtins(previews), before, real_amounts(history), skipped)
        history.pass_turn(history.outage())


# --- The review

Step = tuple[Act, Draw]


def payments_of(payout: dict[str, Any]) -> set[tuple[str, str, str]]:
    return {
        (row["owner"], row["amount"], row["account"]) for row in payout["owners"] if Decimal(row["amount"])
    }


def two_payouts(history: History, outages: Sequence[list[str]], steps: dict[int, list[Step]]) -> list[Any]:
    """On a copy, pay the next two periods, and return the JSON of each payout that is not refused.

    steps: by the number of turns before them. The last ones come just before the second payout."""
    history = history.fork()
    payouts = []
    turn = 0
    while len(payouts) < 2:
        for act, draw in steps.get(turn, ()):
            act(history, draw)
        for period in history.payable():
            payouts.append(history.cli("payout", period, "--period", period))
            history.attempt("REWARD", "PAID", period)
        history.pass_turn(outages[turn] if turn < len(outages) else [])
        turn += 1
    return list(takewhile(bool, payouts[:2]))


def assert_reviewed(payouts: Sequence[Any], ordinary: Sequence[Any], *, has_pool: bool) -> None:
    """Whatever has changed a payout is a row in its review, or was one in the review before."""
    rows = []
    for payout, without_steps in zip(payouts, ordinary, strict=False):
        rows += [row for row in payout["changes"] if row not in without_steps["changes"]]
        moved = {owner for owner, _, _ in payments_of(payout) ^ payments_of(without_steps)}
        assert rows or not moved
        if not has_pool:  # nobody's change affects another owner
            assert moved <= {owner for row in rows for owner in row["owners"]}

        # A script that stops on a concern pays no change. Only short maintenance is routine.
        if moved and payout is payouts[0] and any("of maintenance" not in row["text"] for row in rows):
            assert any(concern not in without_steps["concerns"] for concern in payout["concerns"])

        effects = [abs(Decimal(change["amount"])) for change in payout["changes"]]
        assert effects == sorted(effects, reverse=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_review_has_a_row_for_whatever_moves_money(seed: int, tmp_path: Path) -> None:
    history = History(seed, tmp_path)
    wander(history, 8)
    history.begin_afresh()
    outages = [history.outage() for _ in range(2 * TURNS)]

    ordinary = two_payouts(history, outages, {})
    assert [payout["changes"] for payout in ordinary] == [[], []]
    for _ in range(10):
        print("--- a new fork")
        steps = defaultdict(list)
        for step in any_steps(history, acts.CHANGES, history.random.choice([1, 2, 3])):
            steps[history.random.randrange(2 * TURNS + 1)].append(step)
        has_pool = any(payout["plan"]["pool"] for payout in ordinary)
        has_pool |= any(act in acts.OF_PLANS for act, _ in chain(*steps.values()))
        assert_reviewed(two_payouts(history, outages, steps), ordinary, has_pool=has_pool)

    history.close_period()
    usual = history.fork().cli("payout", "usual", "--period", history.payable()[0])
    if other := acts.pay_under_other_plan(history, new_draw(history)):
        assert_reviewed([other], [usual], has_pool=True)
