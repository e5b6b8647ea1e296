"""The rows of a review, with their amounts. test_pay_properties.py shows that no row is missing."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.fleet.calendar import due_plan
from super_node.fleet.shared_settings import calendar_of
from super_node.pay.compute import back_pay_by_budget, earnings_of
from super_node.pay.what_if import WhatIf
from super_node.runtime.rules import Rules
from tests.operations.acts import wander
from tests.operations.histories import PLANS, History
from tests.operations.test_corrections import Fleet
from tests.support.local_cluster import LocalCluster


def paid_fleet(**plan: Any) -> Fleet:
    """Return three equal services whose first period is paid."""
    fleet = Fleet(**plan or {"pool": "900"})
    fleet.pay(0)
    return fleet


def review(fleet: Fleet, number: int, *options: str) -> Any:
    return fleet.command(
        "payout", f"payout-{number}", "--period", fleet.period(number).name, "--json", *options
    ).json


def rows(payout: Any) -> list[tuple[str | None, list[str], int]]:
    return [(row["service"], row["owners"], round(Decimal(row["amount"]))) for row in payout["changes"]]


@pytest.mark.slow
@pytest.mark.parametrize("has_audit_trail", [True, False])
@pytest.mark.parametrize(
    ("command", "row"),
    [
        ("FOLLOWER WEIGHT a 7", ("a", ["ann"], 400)),
        ("FOLLOWER SET a GROUP dale", ("a", ["ann"], -250)),
        ("FOLLOWER SET a OWNER cy", ("a", ["ann", "cy"], 300)),
        ("FOLLOWER RETIRE a", ("a", ["ann"], -300)),
        ("FOLLOWER SET d ENROLL OWNER cy", ("d", ["cy"], 150)),
        ("FLEET ANNOUNCE id now 12h works FOLLOWER a", ("a", ["ann"], 120)),
        ("OWNER SET bob ACCOUNT eve@example.org", (None, ["bob"], 300)),
        ("MONEY ADJUST bob -25 EUR fee id", (None, ["bob"], -25)),
    ],
)
def test_a_difference_is_one_row_with_its_effect(command: str, row: object, has_audit_trail: bool) -> None:
    fleet = paid_fleet(pool="900", budgets={"dale": {"pool": "50"}})
    fleet.ask(*command.split())
    fleet.close_period()
    if not has_audit_trail:
        fleet.machine.ledger.audit_trail.entries.clear()

    printed = fleet.command("payout", "preview", "--period", fleet.period(1).name, "--dry-run").out
    payout = review(fleet, 1)
    assert rows(payout) == [row]
    assert payout["changes"][0]["text"] in printed
    assert ("by olaf" in printed) == (has_audit_trail or "MONEY" in command)
    assert review(fleet, 1)["changes"] == payout["changes"]  # as its approver sees it

    fleet.now_ms += 1
    fleet.close_period()
    assert rows(review(fleet, 2)) == []


def test_adjusted_points_are_a_row_without_the_audit_trail() -> None:
    fleet = paid_fleet(rate="1", basis="points")
    fleet.ask("REWARD", "ADJUST", "b", "500", "the mast", "id")
    fleet.close_period()
    fleet.machine.ledger.audit_trail.entries.clear()
    assert rows(review(fleet, 1)) == [("b", ["bob"], 500)]


def test_a_late_change_is_listed_again_with_the_rest_of_its_effect() -> None:
    fleet = paid_fleet(rate="30")
    fleet.live(2)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "11")
    fleet.live(7)
    assert [rows(review(fleet, number)) for number in (1, 2, 3)] == [
        [("a", ["ann"], 100)],
        [("a", ["ann"], 200)],
        [],
    ]


def test_a_typo_of_a_service_that_earns_nothing_is_listed_again_once_it_earns() -> None:
    fleet = paid_fleet(rate="30", steps={"90": "1"})
    fleet.ask("FOLLOWER", "WEIGHT", "a", "11")
    fleet.live(1, "a")
    fleet.live(5)
    assert "300.00 EUR if it were up" in review(fleet, 1)["changes"][0]["text"]
    payout = review(fleet, 2)
    assert rows(payout) == [("a", ["ann"], 300)]
    assert "weight" in [concern["code"] for concern in payout["concerns"]]


def test_a_correction_that_an_empty_pool_has_hidden_is_listed_once_it_costs_money() -> None:
    fleet = paid_fleet()
    fleet.live(4)
    fleet.ask("FLEET", "CORRECT", "fix", "a", fleet.period(1).name, "why", "WEIGHT", "7", "ONWARD")
    review(fleet, 1, "--pool", "0")
    fleet.close_period()
    assert ("a", ["ann"], 400) in rows(review(fleet, 2))


def test_two_gains_do_not_hide_each_other_under_a_cap() -> None:
    fleet = Fleet(rate="100", cap="500")
    fleet.ask("FOLLOWER", "SET", "b", "OWNER", "ann")
    fleet.close_period()
    fleet.pay(1)
    for service in "ab":
        fleet.ask("FOLLOWER", "WEIGHT", service, "9")
    fleet.close_period()
    assert [amount for _, _, amount in rows(review(fleet, 2))] == [300, 0]


UP = "https://up.example/"
PUSH = f"PUSH d TOKEN {'ab' * 32}"


def checked_fleet() -> Fleet:
    """Return a fleet in which Cy's d is probed. It earns 300 a period, and period 1 has ended."""
    fleet = Fleet(rate="300")
    fleet.ask("FOLLOWER", "SET", "d", "ENROLL", "OWNER", "cy", "CHECK", "https://d.example/")
    fleet.close_period()
    return fleet


@pytest.mark.parametrize("is_first_payout", [True, False])
@pytest.mark.parametrize(
    ("commands", "words"),
    [
        ([f"CHECK d {UP}"], f"from https://d.example/ to {UP}"),
        ([f"CHECK d {UP}", "CHECK d https://d.example/"], f"to {UP}, then to https://d.example/"),
        (["CHECK d https://d.example/ STATUS 404"], "to https://d.example/ (status 404)"),
        (["CHECK d https://me:hush@d.example/?key=hush BODY hush HEADER X-Key hush"], "d.example/?…"),
        (["SET d CHECK OFF"], "from https://d.example/ to none"),
        (["SET d CHECK OFF", PUSH], "push reports changed from none to every"),
    ],
)
def test_a_changed_check_is_a_row_with_the_pay(
    commands: list[str], words: str, is_first_payout: bool
) -> None:
    fleet = checked_fleet()
    if not is_first_payout:
        fleet.pay(1)
    for command in commands:
        fleet.ask("FOLLOWER", *command.split())
    fleet.close_period()

    payout = review(fleet, 2)
    (row,) = [row for row in payout["changes"] if words in row["text"]]
    assert (row["service"], row["amount"]) == ("d", "300.00")
    assert "hush" not in str(payout)


def test_the_end_of_the_wait_for_new_access_after_a_sale_is_no_row() -> None:
    fleet = checked_fleet()
    fleet.ask("FOLLOWER", *PUSH.split())
    fleet.close_period()
    fleet.pay(1)
    fleet.pay(2)
    fleet.ask("OWNER", "SET", "dee")
    fleet.ask("FOLLOWER", "SET", "d", "OWNER", "dee")
    fleet.close_period()
    fleet.ask("FOLLOWER", "PUSH", "d", "OFF")
    fleet.close_period()
    (row,) = review(fleet, 4)["changes"]
    assert "owned by dee" in row["text"]


@pytest.mark.parametrize(("turns_before", "is_listed_again"), [(0, False), (2, True)])
def test_a_check_that_was_changed_late_is_listed_again(turns_before: int, is_listed_again: bool) -> None:
    fleet = checked_fleet()
    fleet.pay(1)
    fleet.live(turns_before)
    fleet.ask("FOLLOWER", "CHECK", "d", UP)
    fleet.live(9 - turns_before)
    row = ("d", ["cy"], 300)
    assert [rows(review(fleet, number)) for number in (2, 3, 4)] == [[row], [row] * is_listed_again, []]


@pytest.mark.parametrize(("turns_before", "count"), [(0, 0), (1, 1)])
def test_a_first_check_is_no_change_if_it_comes_with_the_enrollment(turns_before: int, count: int) -> None:
    fleet = paid_fleet(rate="300")
    fleet.ask("FOLLOWER", "SET", "d", "ENROLL", "OWNER", "cy")
    fleet.live(turns_before)
    fleet.ask("FOLLOWER", "CHECK", "d", UP)
    fleet.close_period()
    assert sum(UP in row["text"] for row in review(fleet, 1)["changes"]) == count


@pytest.mark.parametrize(
    ("before", "command", "words"),
    [
        ("LEAVE d", "PARDON d sorry", "pardoned"),
        ("LEAVE d", "SET d ENROLL", "readmitted"),
        (PUSH, f"PUSH d TOKEN {'cd' * 32}", "new push token"),
    ],
)
def test_a_pardon_or_a_new_token_is_a_row(before: str, command: str, words: str) -> None:
    fleet = Fleet(rate="300")
    fleet.ask("FOLLOWER", "SET", "d", "ENROLL", "OWNER", "cy")
    fleet.ask("FOLLOWER", *before.split())
    fleet.live(6)
    fleet.pay(2)
    fleet.ask("FOLLOWER", *command.split())
    fleet.close_period()
    assert [words in row["text"] for row in review(fleet, 3)["changes"]] == [True]


@pytest.mark.parametrize(
    ("basis", "key", "values", "amounts"),
    [
        ("points", "reward", [100, 100, 100], [630, 900, None]),
        ("points", "reward", [10, 10, 100], [90, 900, None]),
        ("points", "reward", [10, 100, 10], [360, None, None]),
        ("time", "reward", [100, 100, 100], [None, None, None]),
        ("time", "ban_threshold", [1, 1, 1], [3, None, None]),
    ],
)
def test_a_changed_policy_is_a_row(
    basis: str, key: str, values: list[int], amounts: list[int | None]
) -> None:
    fleet = Fleet(rate="1", basis=basis)
    fleet.close_period()
    fleet.pay(1)
    old = fleet.policy[key]
    for value in values:
        fleet.policy[key] = value
        fleet.live(1)
    fleet.live(6)

    for number, amount in enumerate(amounts, start=2):
        payout = review(fleet, number)
        assert rows(payout) == ([(None, ["ann", "bob", "cy"], amount)] if amount else [])
        assert all(f"rewards.{key} from {old} to " in row["text"] for row in payout["changes"])


@pytest.mark.parametrize(("rules", "count"), [(Rules.AUDITED_POLICY - 1, 0), (Rules.AUDITED_POLICY, 1)])
def test_only_newer_rules_record_a_changed_policy(rules: int, count: int) -> None:
    cluster = LocalCluster(rules)
    for change in ({"outcomes": "exceptions"}, {"reward": 11}, {}):
        cluster.policy |= change
        cluster.run_interval()
    assert [entry.action for entry in cluster.machine.ledger.audit_trail.entries].count("policy") == count


def test_the_approver_sees_another_name_for_the_payment_file() -> None:
    fleet = paid_fleet()
    fleet.ask("OWNER", "SET", "ann", "NAME", "Mallory")
    assert rows(review(fleet, 0)) == [(None, ["ann"], 300)]


def test_an_earlier_typo_does_not_hide_the_rest_of_a_change() -> None:
    fleet = paid_fleet(rate="30")
    fleet.live(2)
    for weight in ("1000", "1", "11"):
        fleet.ask("FOLLOWER", "WEIGHT", "a", weight)
    fleet.live(4)
    review(fleet, 1)
    assert rows(review(fleet, 2)) == [("a", ["ann"], 200)]


def test_a_weight_that_counts_only_for_the_points_of_one_turn_is_a_row(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fleet = Fleet(rate="1", basis="points")
    fleet.close_period()
    fleet.pay(1)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "10")
    open_interval = fleet.open_interval
    monkeypatch.setattr(
        fleet, "open_interval", lambda: (open_interval(), fleet.ok("FOLLOWER", "WEIGHT", "a", 1))
    )
    fleet.close_period()
    assert rows(review(fleet, 2)) == [("a", ["ann"], 90)]


def test_the_first_payout_compares_with_the_enrollment() -> None:
    fleet = Fleet(rate="30")
    assert rows(review(fleet, 0, "--dry-run")) == []
    for command in ("WEIGHT a 3", "RETIRE b", "SET d ENROLL OWNER cy WEIGHT 9"):
        fleet.ask("FOLLOWER", *command.split())
    fleet.close_period()
    assert rows(review(fleet, 1)) == [("d", ["cy"], 270), ("a", ["ann"], 60), ("b", ["bob"], -30)]


def test_a_mistake_and_its_correction_are_one_folded_line() -> None:
    fleet = paid_fleet()
    fleet.live(1)
    fleet.ask("FOLLOWER", "SET", "a", "WEIGHT", "11", "OWNER", "cy")
    fleet.ask("FOLLOWER", "RETIRE", "b")
    fleet.live(1)
    fleet.ask("FLEET", "CORRECT", "fix", "a", fleet.period(1).name, "typo", "WEIGHT", "1", "OWNER", "ann")
    fleet.ask("FLEET", "CORRECT", "fix", "b", fleet.period(1).name, "typo", "ENROLLED")
    fleet.close_period()
    payout = review(fleet, 1)
    assert (rows(payout), [line["service"] for line in payout["cancelled"]]) == ([], ["a", "b"])
    corrected = [concern["owners"] for concern in payout["concerns"] if concern["code"] == "correction"]
    assert corrected == [["ann"], ["bob"]]


def test_an_unapproved_payout_does_not_hide_a_change() -> None:
    fleet = paid_fleet()
    fleet.ask("REWARD", "PAID", "payout-0")
    fleet.ask("SETTINGS", "SET", "payouts.approval", "true")
    fleet.ask("FOLLOWER", "WEIGHT", "a", "7")
    fleet.live(6)
    assert rows(review(fleet, 1)) == rows(review(fleet, 2)) == [("a", ["ann"], 400)]


def test_a_balance_that_passes_to_a_new_owner_is_a_row_and_a_concern() -> None:
    fleet = Fleet(rate="30")
    fleet.ask("FOLLOWER", "SET", "spare", "ENROLL")
    fleet.close_period()
    fleet.pay(1)
    fleet.ask("FOLLOWER", "SET", "spare", "OWNER", "bob")
    payout = fleet.command("payout", "extra", "--owed", "--json").json
    assert rows(payout) == [(None, ["service:spare", "bob"], 30)]
    assert any(concern["code"] == "move" and "spare" in concern["text"] for concern in payout["concerns"])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2 * len(PLANS)))
def test_the_effect_of_one_service_is_that_of_computing_everything_again(seed: int, tmp_path: Path) -> None:
    history = History(seed, tmp_path)
    wander(history, 12)
    payout = history.payout(history.close_period(), dry_run=True)
    lines = payout.result.lines
    length_ms = payout.period.length_ms
    plan = replace(payout.plan, rate="100") if seed >= len(PLANS) else payout.plan  # with a pool, a ceiling

    for line in lines:
        other = replace(
            line, follower="other", owner="bob", group="hill", weight_ms=9 * line.weight_ms, payable_points=77
        )
        others = [other if share is line else share for share in lines]
        back_pay = back_pay_by_budget(plan, payout.result.back_pay)
        now = earnings_of(plan, length_ms, lines, back_pay).by_payee
        instead = earnings_of(plan, length_ms, others, back_pay).by_payee
        expected = {payee: now.get(payee, 0) - instead.get(payee, 0) for payee in (line.payee, "bob")}
        assert WhatIf(plan, length_ms, payout.result).gains([line], [other]) == expected


@pytest.mark.parametrize(("key", "value"), [("timezone", "Asia/Tokyo"), ("period", "week")])
def test_another_calendar_is_a_row(key: str, value: str) -> None:
    fleet = paid_fleet()
    fleet.ask("SETTINGS", "SET", f"payouts.{key}", f'"{value}"')
    ledger = fleet.machine.ledger
    fleet.ok(*due_plan(ledger.periods, calendar_of(ledger, {}), fleet.now_ms))
    fleet.set_plan(period=fleet.period(1).name if key == "timezone" else "2023-W46", pool="900")
    fleet.close_period()
    fleet.close_period()

    texts = [row["text"] for number in (1, 2) for row in review(fleet, number, "--pool", "900")["changes"]]
    assert len(texts) == 1 and f"to {value}" in texts[0] and "olaf" in texts[0]
