"""What can be withdrawn, what stays, and which weight and points a correction pays."""

from __future__ import annotations

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger_client import LedgerClient
from super_node.operations import withdrawals
from super_node.operations.fleet.forecast import forecast
from super_node.operations.fleet.roster import read_roster
from super_node.operations.payouts import recompute, runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.plans import set_plan
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules
from tests.operations.test_corrections import TURN_MS, Fleet
from tests.support.local_cluster import SLOW_POLICY, LocalCluster


def of_ann(fleet: Fleet, *periods: int) -> list[int]:
    return [round(float(fleet.earned(number).get("ann", 0))) for number in periods]


def owed(fleet: Fleet) -> dict[str, str]:
    return {balance.owner: balance.owed for balance in LedgerClient(fleet).money.all_balances(owed=True)}


@pytest.mark.parametrize("paid", [1, 2])
def test_a_withdrawal_names_the_paid_period_and_takes_it_after_the_undo(paid: int) -> None:
    fleet = Fleet(rate="30")
    fleet.live(7)
    fleet.correct(CorrectedValues(weight=7), onward=True)
    payout = fleet.pay(paid)
    with pytest.raises(ClusterError, match=r"weight 7.*--onward"):
        fleet.withdraw("fix")
    fleet.withdraw("fix", onward=True)
    assert of_ann(fleet, paid, 3 - paid) == [210, 30]
    assert f"in {payout.period.name} it stays" in fleet.warnings[0]
    assert recompute.differences(Settlement(fleet, fleet.period(paid)), payout.recorded) == []

    runs.undo(fleet, payout.name)
    fleet.live(1)
    assert withdrawals.list_corrections(fleet)[0].can_be_withdrawn
    fleet.withdraw("fix", onward=True)
    fleet.live(4)
    assert (of_ann(fleet, 1, 2, 3, 4), fleet.warnings) == ([30] * 4, [])


def test_one_owners_back_pay_leaves_the_excuse_of_the_others_open() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1, "a", "b")
    fleet.ask("FOLLOWER", "SET", "a", "OWNER", "cy")
    fleet.live(1, "a")
    fleet.live(1)
    fleet.pay(1)
    fleet.live(1)
    fleet.excuse(fleet.period(1).begins_at, fleet.period(1).until)
    pay_owed(fleet, fleet.settings, "ann", owners=["ann"], back_pay=True)

    def waiting() -> list[str]:
        return [
            row.owner
            for row in pay_owed(fleet, fleet.settings, "rest", back_pay=True, dry_run=True).result.back_pay
        ]

    fleet.withdraw("storm", "b")
    assert waiting() == ["cy"]
    fleet.withdraw("storm")
    assert waiting() == [] and "stays for a," in fleet.warnings[0]
    runs.undo(fleet, "ann")
    assert waiting() == ["ann"]


def test_an_earlier_correction_can_be_withdrawn_before_a_later_one() -> None:
    fleet = Fleet(rate="30")
    fleet.live(3)
    fleet.correct(CorrectedValues(weight=7))
    fleet.correct(CorrectedValues(weight=2), its_id="later", begin=fleet.period(1).begins_at + TURN_MS)
    fleet.withdraw("fix")
    assert of_ann(fleet, 1) == [50]


def test_a_first_owner_is_previewed_with_the_balance_and_can_be_undone() -> None:
    fleet = Fleet(rate="30")
    fleet.ask("FOLLOWER", "SET", "spare", "ENROLL")
    fleet.live(7)
    fleet.pay(1)
    period = fleet.period(2)
    options = ["--period", period.name, "--from", str(period.until - TURN_MS), "--onward", "--reason", "hers"]
    shown = fleet.command(
        "fleet", "correct", "fix", "--follower", "spare", "--owner", "ann", *options, "--json"
    ).json
    after = {effect["basis"]: effect["owners"][-1]["after"] for effect in shown["effects"]}
    assert (
        (after["closed"], after["balance"])
        == (fleet.earned(2)["ann"], owed(fleet)["ann"])
        == ("60.00", "30.00")
    )

    fleet.withdraw("fix", onward=True)
    assert (of_ann(fleet, 2), owed(fleet)) == ([30], {"service:spare": "30.00"})


@pytest.fixture
def given_away() -> Fleet:
    """A correction has given Ann a service without an owner, and thereby the 30 EUR of its paid period."""
    fleet = Fleet(rate="30")
    fleet.ask("FOLLOWER", "SET", "spare", "ENROLL")
    fleet.live(3)
    fleet.pay(1)
    fleet.live(1)
    fleet.ask("FLEET", "CORRECT", "fix", "spare", fleet.period(2).name, "hers", "OWNER", "ann")
    return fleet


def test_a_withdrawn_first_owner_gets_nothing_when_an_earlier_payout_is_made_again(given_away: Fleet) -> None:
    given_away.withdraw("fix", onward=True)
    runs.undo(given_away, "payout-1")
    assert (of_ann(given_away, 1), owed(given_away)) == ([30], {})
    assert ["push token" in warning for warning in given_away.warnings] == [True]


def test_a_withdrawal_takes_only_the_balance_that_the_owner_still_has(given_away: Fleet) -> None:
    given_away.ask("MONEY", "MOVE", "ann", "cy", "10", "EUR", "a gift", "move")
    given_away.withdraw("fix", onward=True)
    assert owed(given_away) == {"cy": "10.00", "service:spare": "20.00"}


def test_a_repeated_withdrawal_leaves_a_later_assignment(given_away: Fleet) -> None:
    given_away.withdraw("fix", onward=True)
    given_away.live(1)
    for owner in ("ann", ""):
        given_away.ask("FOLLOWER", "SET", "spare", "OWNER", owner)
    given_away.withdraw("fix", onward=True)
    assert owed(given_away) == {"ann": "30.00"}


def test_a_weight_is_reverted_in_a_period_with_many_parts() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    for owner in ["cy", "ann"] * 4:
        fleet.now_ms += 1
        fleet.ask("FOLLOWER", "SET", "a", "OWNER", owner)
    fleet.correct(CorrectedValues(weight=100))
    fleet.live(1)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "1")
    fleet.live(1)
    fleet.withdraw("fix", onward=True)
    assert of_ann(fleet, 1) == [30]


def test_the_preview_has_the_unpaid_time_between_two_owners() -> None:
    fleet = Fleet(rate="30")
    fleet.ask("FOLLOWER", "SET", "a", "OWNER", "")
    fleet.live(3)
    command = ("FOLLOWER", "SET", "a", "OWNER", "bob")
    (preview,) = [
        table for table in forecast(fleet, read_roster(fleet), {"a": [command]}) if table.basis == "unowned"
    ]
    fleet.ask(*command)
    fleet.pay(1)
    assert owed(fleet) == {"bob": preview.owners[-1].after} == {"bob": "30.00"}


@pytest.mark.parametrize("basis", ["time", "points"])
@pytest.mark.parametrize("state", ["down", "others down", "retired"])
def test_a_new_weight_has_a_price_whatever_the_state_of_the_services(state: str, basis: str) -> None:
    fleet = Fleet(pool="900", steps={"90": "1"}, basis=basis)
    fleet.live(1, *("bc" if state == "others down" else "a"))
    if state == "retired":
        fleet.ask("FOLLOWER", "RETIRE", "a")
    previews = forecast(fleet, read_roster(fleet), {"a": [("FOLLOWER", "SET", "a", "WEIGHT", "7")]})
    assert previews[-1].owners[-1].change == "400.00"


@pytest.mark.parametrize(("weight", "start", "earned"), [(10, 0, 800), (0, 0, 500), (4, 2, 560)])
def test_a_corrected_weight_does_not_scale_a_bonus(weight: int, start: int, earned: int) -> None:
    fleet = Fleet(rate="1", basis="points")
    fleet.ask("REWARD", "ADJUST", "a", "500", "the mast", "bonus")
    fleet.live(3)
    fleet.correct(CorrectedValues(weight=weight), begin=fleet.period(1).begins_at + start * TURN_MS)
    assert of_ann(fleet, 1) == [earned]
    fleet.withdraw("bonus")
    assert of_ann(fleet, 1) == [earned - 500]


def test_a_payout_of_rules_11_keeps_its_scaled_bonus() -> None:
    cluster = LocalCluster(Rules.DRAFT_PERIODS, **SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    cluster.run_interval()
    cluster.ask("REWARD", "ADJUST", "roof", "500", "the mast", "bonus")
    period = cluster.close_period()
    cluster.ask("FLEET", "CORRECT", "fix", "roof", period, "typo", "WEIGHT", "2")
    cluster.pay(period)
    cluster.ok("~RULES", NEWEST)
    assert LedgerClient(cluster).period.all_shares(period)[0].corrected_points == 520
    runs.undo(cluster, period)
    assert LedgerClient(cluster).period.all_shares(period)[0].corrected_points == 20


def corrected_under_rules_11(*values: str) -> LocalCluster:
    cluster = LocalCluster(Rules.DRAFT_PERIODS, **SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    cluster.ask("FOLLOWER", "SET", "spare", "ENROLL")
    cluster.run_interval()
    cluster.ask("FLEET", "CORRECT", "fix", "spare", running_period(cluster), "typo", *values)
    cluster.run_interval()
    cluster.ok("~RULES", NEWEST)
    return cluster


def running_period(cluster: LocalCluster) -> str:
    return LedgerClient(cluster).period.all_periods()[0].name


def test_the_values_of_a_correction_of_rules_11_are_undone_too() -> None:
    cluster = corrected_under_rules_11("WEIGHT", "7")
    period = running_period(cluster)
    words = "fleet", "withdraw", "fix", "--reason", "typo"
    refusal = cluster.command(*words)
    assert refusal.code == 1 and "--onward" in refusal.err

    for _ in range(2):
        result = cluster.command(*words, "--onward")
        assert (result.code, result.err) == (0, "")
        cluster.run_interval()
    assert read_roster(cluster).followers["spare"].weight == 1
    (share,) = [row for row in LedgerClient(cluster).period.all_shares(period) if row.follower == "spare"]
    assert share.weight_ms == share.up_ms + share.down_ms + share.maintenance_ms + share.unmeasured_ms


def test_a_first_owner_of_rules_11_is_corrected_instead_of_undone() -> None:
    cluster = corrected_under_rules_11("OWNER", "ann")
    refusal = cluster.command("fleet", "withdraw", "fix", "--reason", "typo", "--onward")
    assert refusal.code == 1 and "new correction" in refusal.err

    options = "--follower", "spare", "--owner", "bob", "--period", running_period(cluster), "--onward"
    assert cluster.command("fleet", "correct", "right", *options, "--reason", "typo").code == 0
    assert read_roster(cluster).followers["spare"].owner == "bob"


def test_retired_time_is_paid_at_the_weight_before_it() -> None:
    fleet = Fleet(rate="30")
    fleet.ask("FOLLOWER", "WEIGHT", "a", "4")
    fleet.live(1)
    fleet.ask("FOLLOWER", "RETIRE", "a")
    fleet.live(5)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "1")
    fleet.correct(CorrectedValues(enrolled=True), onward=True)
    assert of_ann(fleet, 1, 2) == [120, 120]


def test_a_weight_that_is_set_after_a_stop_does_not_count_for_the_stop() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    fleet.now_ms += TURN_MS
    fleet.ask("FOLLOWER", "WEIGHT", "a", "4")
    fleet.live(1)
    assert of_ann(fleet, 1) == [60]


def test_a_bonus_is_undone_once_and_a_payout_with_it_is_named() -> None:
    fleet = Fleet(rate="30")
    fleet.ask("MONEY", "ADJUST", "ann", "2500", "EUR", "typo", "bonus")
    fleet.ask("MONEY", "MOVE", "ann", "bob", "7", "EUR", "typo", "move")
    assert fleet.command("money", "undo", "move", "--json").json["warnings"] == []
    fleet.pay(0)
    for _ in range(2):
        assert "payout-0 includes it" in fleet.command("money", "undo", "bonus").err
    assert owed(fleet) == {"ann": "-2500.00"}
    assert fleet.command("money", "undo", "other").code == 1
    assert "new id" in fleet.do("MONEY", "ADJUST", "ann", "2500", "EUR", "typo", "bonus")


def test_adjusted_points_that_a_payout_includes_are_named() -> None:
    fleet = Fleet(rate="1", basis="points")
    for service in "ab":
        fleet.ask("REWARD", "ADJUST", service, "500", "typo", "bonus")
    fleet.live(3)
    fleet.withdraw("bonus", "a")
    fleet.pay(1)
    result = fleet.command("fleet", "withdraw", "bonus", "--reason", "typo")
    assert "in part" in result.out and "stays for b," in result.err


def test_the_preview_of_a_plan_has_all_unpaid_periods() -> None:
    fleet = Fleet(rate="30")
    fleet.live(7)
    plan = {"payouts": {"currency": "EUR", "rate": "60"}}
    later = set_plan(fleet, plan, "test", fleet.period(1).name, dry_run=True).later
    set_plan(fleet, plan, "test", fleet.period(1).name)
    fleet.close_period()
    assert [{row.owner: row.after for row in preview.owners} for preview in later] == [
        fleet.earned(2),
        fleet.earned(3),
    ]


@pytest.mark.parametrize("backup_at", [0, 3, 5])
def test_a_restore_recovers_every_kind_of_withdrawal(server: EmbeddedServer, backup_at: int) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client, rate="1", basis="points")
        fleet.live(4, "a")
        steps = (
            lambda: fleet.ask("REWARD", "ADJUST", "a", "500", "typo", "bonus"),
            lambda: fleet.excuse(fleet.period(1).begins_at, fleet.now_ms),
            lambda: fleet.correct(CorrectedValues(weight=3, owner="cy", enrolled=True), onward=True),
            lambda: fleet.pay(2),
            lambda: [fleet.withdraw(its_id, onward=True) for its_id in ("storm", "fix")],
            lambda: runs.undo(fleet, "payout-2"),
            lambda: [fleet.withdraw(its_id) for its_id in ("storm", "fix", "bonus")],
        )
        for number, step in enumerate(steps):
            if number == backup_at:
                fleet.back_up()
            step()
            fleet.live(1)
        before = fleet.figures(), withdrawals.list_corrections(fleet)
        fleet.project()
        fleet.restore()
    assert (fleet.figures(), withdrawals.list_corrections(fleet)) == before


def test_a_restore_does_not_join_the_parts_that_a_correction_has_divided(server: EmbeddedServer) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client, rate="30")
        fleet.live(10)
        fleet.ask("FOLLOWER", "RETIRE", "a")
        fleet.correct(CorrectedValues(owner="cy"), begin=fleet.period(1).begins_at + 2 * TURN_MS)
        fleet.live(3)
        fleet.project()
        fleet.restore()
    assert of_ann(fleet, 1) == [20]
