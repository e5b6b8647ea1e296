"""Previews equal the payouts, a review misses no money, and undoing leads back. See histories.py."""

from __future__ import annotations

from collections import Counter, defaultdict
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.pay.compute import payee_of
from tests.operations.histories import OWNERS, SEEDS, SERVICES, Amounts, History, nonzero
from tests.support.local_cluster import TURNS

# --- Previews


def earned(payout: PeriodPayout) -> Amounts:
    return nonzero({payment.owner: payment.earned for payment in payout.result.payments})


def real_amounts(history: History) -> dict[tuple[str, str], Amounts]:
    """Make all payouts on a copy, and return the amounts by a preview's basis and period."""
    history = history.fork()
    amounts: dict[tuple[str, str], Any] = defaultdict(Counter, {("balance", ""): history.balances()})
    running = history.periods()[-1].name
    for payout in [*history.pay_all(), history.payout(running, dry_run=True)]:
        period = payout.period.name
        amounts["so_far" if period == running else "closed", period] = earned(payout)
        for row in payout.result.back_pay:
            amounts["back_pay", row.period][payee_of(row)] += Decimal(row.amount)

    for basis in ("forecast", "next"):
        period = history.close_period()
        amounts[basis, period] = earned(history.payout(period))
    return amounts


def any_sheet(history: History, path: Path) -> list[str]:
    choice = history.random.choice
    column, values = choice(
        [("weight", ["1", "3"]), ("group", ["hill", "dale"]), ("owner", [*OWNERS, "eva"])]
    )
    services = history.random.sample([*SERVICES, "new"], choice([1, 2, 5]))
    path.write_text(f"id,{column}\n" + "".join(f"{service},{choice(values)}\n" for service in services))
    print(path.read_text())
    unpaid = [period.name for period in history.periods() if not period.payout]
    return [
        "fleet",
        "apply",
        str(path),
        *choice([[], [], ["--prune"], ["--from-period", choice(unpaid), "wrong"]]),
    ]


@pytest.mark.parametrize("seed", SEEDS)
def test_every_preview_equals_the_change_in_the_real_payouts(seed: int, tmp_path: Path) -> None:
    history = History(seed)
    history.wander(6)
    fleet = LedgerClient(history).fleet
    for _ in range(5):
        history.wander(history.random.randrange(3))
        record_id = history.new_id()
        sheet = any_sheet(history, tmp_path / "fleet.csv")
        words = history.random.choice(
            [
                history.any_correction(record_id),
                history.any_excuse(record_id),
                history.any_withdrawal(),
                sheet,
            ]
        )
        before = real_amounts(history)
        corrections = len(list(fleet.all_corrections()))
        shares = LedgerClient(history).period.all_shares(history.periods()[-1].name)

        preview = history.cli(*words, "--dry-run")
        if preview is None:
            continue
        assert history.cli(*words) is not None
        after = real_amounts(history)

        # The running period has either the figures so far, or a forecast. The copy has no further
        # downtime, and the points of a part of a period come true only to within a turn.
        effects = {(effect["basis"], effect["period"]): effect["owners"] for effect in preview["effects"]}
        is_corrected = words is not sheet or len(list(fleet.all_corrections())) > corrections
        skipped = {"forecast"} if is_corrected else {"so_far"}
        if any(share.down_ms for share in shares):
            skipped |= {"forecast", "next"}
        if "basis" in history.plan:
            skipped.add("forecast")
        for key in before.keys() | after.keys() | effects.keys():
            if key[0] not in {*skipped, "if_enrolled", "unowned"}:
                real = {
                    owner: (before[key].get(owner, 0), after[key].get(owner, 0))
                    for owner in {*before[key], *after[key]}
                }
                shown = {
                    row["owner"]: (Decimal(row["before"]), Decimal(row["after"]))
                    for row in effects.get(key, [])
                }
                assert shown == {owner: (old, new) for owner, (old, new) in real.items() if old != new}, key


# --- The review


def meddle(history: History) -> None:
    """Do one of the things by which a person can move money."""
    choice = history.random.choice
    record_id = history.new_id()
    owner = choice(OWNERS)
    payments = [payment.id for payment in LedgerClient(history).money.all_payments()]
    match history.random.randrange(15):
        case 0:
            history.cli(*history.any_correction(record_id))
        case 1:
            history.cli(*history.any_excuse(record_id))
        case 2:
            history.attempt("MONEY", "ADJUST", owner, choice([25, -7]), "EUR", "why", record_id)
        case 3:
            history.attempt("MONEY", "MOVE", "service:spare", owner, "ALL", "EUR", "why", record_id)
        case 4:
            history.attempt("MONEY", "RETURN", choice(payments or ["none"]), "closed")
        case 5:
            history.attempt("OWNER", "SET", owner, "ACCOUNT", choice(["mallory@example.org", ""]))
        case 6:
            history.attempt("REWARD", "ADJUST", history.any_service(), choice([40, -15]), "why", record_id)
        case 7:
            history.attempt(
                "FLEET", "ANNOUNCE", record_id, "now", 3600, "works", "FOLLOWER", history.any_service()
            )
        case 8:
            history.set_plan(**history.plan | choice([{"cap": "20"}, {"minimum": "500"}, {"pool": "800"}]))
        case 9:
            history.attempt("FOLLOWER", "SET", choice(["old", "new"]), "ENROLL")
        case 10:
            history.attempt("FOLLOWER", "LEAVE", history.any_service())
        case _:
            history.attempt(*history.any_setting())


def payments_of(payout: dict[str, Any]) -> set[tuple[str, str, str]]:
    return {
        (row["owner"], row["amount"], row["account"]) for row in payout["owners"] if Decimal(row["amount"])
    }


@pytest.mark.parametrize("seed", SEEDS)
def test_the_review_has_a_row_for_whatever_moves_money(seed: int) -> None:
    history = History(seed)
    history.wander(8)
    history.close_period()
    history.close_period({"a": 1})
    for payout in history.pay_all():
        history.ok("REWARD", "PAID", payout.name)
    period = history.periods()[-1].name
    outages = [history.outage() for _ in range(TURNS)]

    def review(meddles_at: list[int]) -> Any:
        other = history.fork()
        for turn, down in enumerate(outages):
            for _ in range(meddles_at.count(turn)):
                meddle(other)
            other.run_interval(down)
        if TURNS in meddles_at:
            meddle(other)
        return other.cli("payout", "reviewed", "--period", period)

    ordinary = review([])
    assert ordinary["changes"] == []
    for _ in range(8):
        payout = review(history.random.choices(range(TURNS + 1), k=history.random.choice([1, 1, 3])))
        moved = {owner for owner, _, _ in payments_of(payout) ^ payments_of(ordinary)}
        assert payout["changes"] or not moved
        if not history.plan["pool"]:  # without a pool, nobody's change affects another owner
            assert moved <= {owner for change in payout["changes"] for owner in change["owners"]}

        effects = [abs(Decimal(change["amount"])) for change in payout["changes"]]
        assert effects == sorted(effects, reverse=True)


# --- Undoing


def make_mistake(history: History) -> list[str]:
    """Make a mistake, and return the command that undoes it; nothing if it is refused."""
    record_id = history.new_id()
    withdrawal = ["fleet", "withdraw", record_id, "--onward", "--reason", "wrong"]
    match history.random.randrange(7):
        case 0:
            is_made = history.attempt(
                "MONEY", "ADJUST", history.random.choice(OWNERS), 2500, "EUR", "typo", record_id
            )
            return ["money", "undo", record_id] if is_made else []
        case 1:
            is_made = history.attempt("REWARD", "ADJUST", history.any_service(), 500, "typo", record_id)
        case 2 | 3:
            is_made = history.cli(*history.any_excuse(record_id))
        case _:
            is_made = history.cli(*history.any_correction(record_id))
    return withdrawal if is_made else []


@pytest.mark.parametrize("seed", SEEDS)
def test_undoing_everything_in_any_order_gives_the_amounts_without_it(seed: int) -> None:
    right = History(seed)
    right.wander(5)
    wrong = right.fork()
    random = right.random

    def next_turn() -> None:
        down = right.outage()
        weight = random.choice([None, None, 1, 3])
        service = right.any_service()
        for history in (right, wrong):
            history.run_interval(down)
            if weight:
                history.attempt("FOLLOWER", "WEIGHT", service, weight)

    undos = []
    for _ in range(7):
        if random.random() < 0.5:
            wrong.pay_something()
        if undo := make_mistake(wrong):
            undos.append(undo)
        next_turn()

    # A withdrawal leaves what a payout includes, so it is repeated once that payout is undone.
    for payout in [name for name in wrong.standing() if name not in right.standing()]:
        for undo in random.sample(undos, min(2, len(undos))):
            wrong.cli(*undo)
        wrong.undo_payout(payout)
        next_turn()
    refused = [undo for undo in random.sample(undos, len(undos)) if wrong.cli(*undo) is None]
    for undo in reversed(undos):  # a later correction may build on an earlier one
        if undo in refused:
            wrong.cli(*undo)

    for history in (right, wrong):
        history.close_period()
        history.close_period()
    assert [earned(payout) for payout in wrong.pay_all()] == [earned(payout) for payout in right.pay_all()]
    assert wrong.credited() == right.credited()
