"""After a correction, a period pays what it would pay without the mistake, and what the preview said."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.enrollment.erasure import erase
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.state import Context
from super_node.ledger_client import LedgerClient
from super_node.operations import corrections, requests, withdrawals
from super_node.operations.corrections import CorrectionRequest
from super_node.operations.effects import Preview
from super_node.operations.fleet import forecast
from super_node.operations.fleet.maintenance import announce_window, excuse_downtime, window_warnings
from super_node.operations.fleet.roster import read_roster
from super_node.operations.payouts import recompute
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.payouts.statement_facts import Facts
from super_node.pay import record
from super_node.pay.plan import file_of
from super_node.pay.record import PeriodInfo
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings
from tests.operations.books_cluster import FragileCluster
from tests.support.local_cluster import TURNS

TURN_MS = DAY_MS // TURNS
BUDGETS = {"pool": "300", "budgets": {"hill": {"pool": "600"}}}
MISTAKES = {
    "weight": ("FOLLOWER SET a WEIGHT 11", CorrectedValues(weight=1)),
    "group": ("FOLLOWER SET a GROUP upland", CorrectedValues(group="hill")),
    "owner": ("FOLLOWER SET a OWNER cy", CorrectedValues(owner="ann")),
    "retired": ("FOLLOWER RETIRE a", CorrectedValues(enrolled=True)),
}


class Fleet(FragileCluster):
    """Ann, Bob and Cy have the services a, b and c. The first two are in the group hill."""

    def __init__(self, uri: str = "", client: Any = None, **plan: Any) -> None:
        super().__init__(NEWEST, uri, client)
        self.settings = msgspec.convert(
            {"period": "day", "currency": "EUR", **(plan or BUDGETS)}, PayoutSettings
        )
        self.ok("PLAN", "SET", self.period(0).name, msgspec.json.encode(file_of(self.settings)))
        for owner, group in (("ann", "hill"), ("bob", "hill"), ("cy", "")):
            self.ok("OWNER", "SET", owner, "ACCOUNT", f"{owner}@example.org")
            self.ok("FOLLOWER", "SET", owner[0], "ENROLL", "OWNER", owner, "GROUP", group)
        self.close_period()
        self.user = "olaf"

    def period(self, number: int) -> Any:
        return LedgerClient(self).period.all_periods()[::-1][number]

    def live(self, turns: int, *down: str) -> None:
        for _ in range(turns):
            self.run_interval(down)

    def earned(self, number: int) -> dict[str, str]:
        settlement = Settlement(self, self.period(number))
        payments = settlement.compute(settlement.period_plan.plan).payments
        return {each.owner: each.earned for each in payments if float(each.earned)}

    def pay(self, number: int) -> Any:
        return pay_period(self, self.settings, f"payout-{number}", self.period(number).name)

    def as_previewed(self, previews: list[Preview], change: Callable[[], object]) -> None:
        """Make a change, and compare its effect on each closed, unpaid period with the previews."""
        periods = {
            n: it.name for n, it in enumerate(LedgerClient(self).period.all_periods()[:0:-1]) if not it.payout
        }
        before = {number: self.earned(number) for number in periods}
        change()
        for number, name in periods.items():
            shown = {it.owner: it.after for each in previews if each.period == name for it in each.owners}
            assert self.earned(number) == {
                who: it for who, it in (before[number] | shown).items() if float(it)
            }

    def correct(self, values: CorrectedValues, number: int = 1, its_id: str = "fix", **options: Any) -> None:
        correction = CorrectionRequest(its_id, self.period(number).name, "a typo", **options)
        commands = [correction.command("a", values)]
        previews, self.warnings, _ = corrections.preview_correction(
            self, read_roster(self), correction, {"a": values}
        )
        self.as_previewed(previews, lambda: corrections.send(self, commands))

    def excuse(self, begin: int, end: int, its_id: str = "storm") -> None:
        previews, _, _ = corrections.preview_excuse(self, read_roster(self), begin, end)
        self.as_previewed(previews, lambda: excuse_downtime(self, its_id, str(begin), str(end), "a storm"))

    def withdraw(self, its_id: str, *services: str, onward: bool = False) -> None:
        listed = withdrawals.find_correction(self, its_id, services)
        previews, self.warnings, _ = withdrawals.preview_withdrawal(
            self, read_roster(self), listed, onward=onward
        )
        self.as_previewed(previews, lambda: withdrawals.withdraw(self, listed, "not so", onward=onward))

    def figures(self) -> object:
        ledger = self.machine.ledger
        timesheet = ledger.timesheet_of(ledger.known("a"))
        shares = [
            LedgerClient(self).period.all_shares(each.name, full=True)
            for each in LedgerClient(self).period.all_periods()
            if each.state == "closed"
        ]
        return shares, timesheet.down_ms, timesheet.maintenance_ms, timesheet.past_outages()


@pytest.mark.slow
@pytest.mark.parametrize("noticed_after", [1, 2, 3, 6])
@pytest.mark.parametrize("kind", MISTAKES)
def test_a_correction_gives_the_amounts_without_the_mistake(kind: str, noticed_after: int) -> None:
    mistake, values = MISTAKES[kind]
    right, wrong = Fleet(), Fleet()
    for fleet in (right, wrong):
        fleet.live(1, "b")
    wrong.ask(*mistake.split())
    wrong.live(noticed_after)
    right.live(noticed_after)
    assert wrong.earned(1) != right.earned(1)
    wrong.correct(values, onward=True)
    wrong.correct(values, onward=True)
    wrong.restart()
    for fleet in (right, wrong):
        fleet.live(11 - noticed_after)
    assert [*map(wrong.earned, range(5))] == [*map(right.earned, range(5))]
    assert len(withdrawals.list_corrections(wrong)) == 1
    assert len(json.loads(wrong.ask("NOTICE", "WORK"))["unpaid"]) == 5


@pytest.mark.parametrize("kind", MISTAKES)
def test_a_plan_by_points_is_corrected_too(kind: str) -> None:
    fleet = Fleet(basis="points", **BUDGETS)
    fleet.live(1)
    fleet.ask(*MISTAKES[kind][0].split())
    fleet.live(1)
    fleet.ask("FOLLOWER", "SET", "a", "ENROLL", "WEIGHT", "1")
    fleet.live(1)
    fleet.correct(MISTAKES[kind][1])
    assert [*map(float, fleet.earned(1).values())] == pytest.approx([300] * 3, abs=0.011)
    payout = fleet.pay(1)
    assert recompute.differences(Settlement(fleet, fleet.period(1)), payout.recorded) == []

    # Programs of 0.10.0 reject unknown fields, and pay for `payable_points`.
    shares = json.loads(fleet.ask("PERIOD", "SHARES", fleet.period(1).name, "0", "FULL"))["shares"]
    lines = json.loads(fleet.ask("MONEY", "PAGE", payout.name, "0"))["lines"]
    for rows in (shares, lines):
        assert not any("corrections" in each or "corrected_points" in each for each in rows)
        assert sorted(each["payable_points"] for each in rows) == sorted(
            each.points_to_pay for each in payout.result.lines
        )


def test_a_later_change_is_not_overridden_by_a_correction_of_the_running_period() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    fleet.correct(CorrectedValues(weight=2))
    fleet.live(1)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "5")
    fleet.live(1)
    assert float(fleet.earned(1)["ann"]) == pytest.approx(90, abs=0.011)


def test_a_sale_that_was_entered_late_leaves_each_owner_their_own_downtime() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1, "a")
    fleet.live(2)
    fleet.correct(CorrectedValues(owner="cy"), begin=fleet.period(1).begins_at + 2 * TURN_MS)
    assert {who: round(float(it)) for who, it in fleet.earned(1).items()} == {"ann": 10, "bob": 30, "cy": 40}
    assert read_roster(fleet).followers["a"].owner == "ann"


@pytest.mark.parametrize("kind", MISTAKES)
def test_a_later_start_keeps_an_earlier_change_that_was_right(kind: str) -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "4")
    fleet.live(1)
    fleet.ask(*MISTAKES[kind][0].split())
    begin = fleet.now_ms - 60_000
    fleet.live(2)
    fleet.correct(CorrectedValues(4, "hill", "ann", enrolled=True), begin=begin, onward=True)
    assert float(fleet.earned(1)["ann"]) == pytest.approx(90, abs=0.011)
    assert "from 1 to 4" not in str(fleet.warnings)
    assert "weight 4" in fleet.command("fleet", "withdraw", "fix", "--dry-run").err
    fleet.correct(CorrectedValues(weight=4), its_id="whole")
    assert "from 1 to 4" in str(fleet.warnings)


@pytest.mark.parametrize("noticed_after", [1, 3])
def test_points_after_a_retirement_do_not_prevent_a_later_start(noticed_after: int) -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    fleet.ask("FOLLOWER", "RETIRE", "a")
    begin = fleet.now_ms - 60_000
    fleet.now_ms += 1000
    fleet.ask("REWARD", "ADJUST", "a", "10", "like the reward of a turn that was open", "id")
    fleet.live(noticed_after)
    fleet.correct(CorrectedValues(enrolled=True), begin=begin, onward=True)
    fleet.live(1)
    assert fleet.earned(1)["ann"] == "30.00"


@pytest.mark.parametrize(
    ("withdrawn", "earned"), [(["a"], 30), (["b"], 24), (["a", "b"], 20), (["b", "a"], 20)]
)
@pytest.mark.parametrize("order", ["ab", "ba"])
def test_time_stays_excused_while_any_excuse_covers_it(order: str, withdrawn: list[str], earned: int) -> None:
    fleet = Fleet(rate="30")
    fleet.live(1, "a")
    fleet.live(2)
    start = fleet.period(1).begins_at
    for each in order:
        fleet.excuse(start, start + (TURN_MS // 2 if each == "a" else 2 * TURN_MS), each)
    for each in withdrawn:
        fleet.withdraw(each)
    assert round(float(fleet.earned(1)["ann"])) == earned


def test_the_preview_of_back_pay_shows_who_bears_it() -> None:
    fleet = Fleet(pool="900")
    fleet.live(1, "a")
    fleet.live(5)
    fleet.pay(0)
    fleet.pay(1)
    fleet.live(1)
    fleet.excuse(fleet.period(1).begins_at, fleet.period(1).until)
    assert round(float(fleet.earned(2)["bob"])) == 275
    fleet.withdraw("storm")


def test_the_right_owner_can_dispute_an_outage_from_the_time_of_a_wrong_transfer() -> None:
    fleet = Fleet()
    fleet.live(1)
    fleet.ask(*MISTAKES["owner"][0].split())
    fleet.live(1, "a")
    fleet.live(1)
    fleet.correct(CorrectedValues(owner="ann"), onward=True)
    (outage,) = LedgerClient(fleet).follower.outages("a")
    LedgerClient(fleet).request.dispute("d", "a", outage.begins_at, outage.until, "not my fault")
    assert requests.find_request(fleet, "d").owner == "ann"


def test_the_preview_of_an_excuse_until_now_covers_a_running_outage() -> None:
    fleet = Fleet(pool="900", steps={"100": "1"})
    fleet.live(2, "a")
    (preview,) = corrections.preview_excuse(
        fleet, read_roster(fleet), fleet.period(1).begins_at - TURN_MS, None, follower="a"
    ).previews[-1:]
    assert (preview.owners[-1].owner, preview.owners[-1].after) == ("ann", "300.00")


def test_a_withdrawal_ends_the_maintenance_that_continues_the_excuse() -> None:
    fleet = Fleet()
    fleet.live(1, "a")
    assert [len(window_warnings(read_roster(fleet), each, None, 60)) for each in (None, "a", "b")] == [
        2,
        2,
        1,
    ]
    announce_window(fleet, "storm", "now", "3d", "a storm", follower="a")
    fleet.excuse(fleet.period(1).begins_at, fleet.now_ms)
    fleet.withdraw("storm")
    assert LedgerClient(fleet).fleet.windows() == []


def test_both_owners_are_notified_of_a_backdated_transfer() -> None:
    fleet = Fleet()
    for owner in ("ann", "bob", "cy"):
        fleet.ask("OWNER", "SET", owner, "EMAIL", f"{owner}@example.org")
    fleet.live(3)
    fleet.correct(CorrectedValues(owner="cy"))
    notices = fleet.machine.ledger.notices.kept
    assert [each.to for each in notices if each.kind == "corrected"] == ["ann@example.org", "cy@example.org"]


def test_an_old_period_with_a_changed_weight_is_first_corrected_as_a_whole() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    fleet.ask("FOLLOWER", "WEIGHT", "a", "11")
    fleet.live(11)
    begin = fleet.period(1).begins_at + TURN_MS
    with pytest.raises(ClusterError, match="whole period"):
        fleet.correct(CorrectedValues(weight=2), begin=begin)
    fleet.correct(CorrectedValues(weight=1))
    fleet.correct(CorrectedValues(weight=2), its_id="second", begin=begin)
    assert fleet.earned(1)["ann"] == "50.00"
    with pytest.raises(ClusterError, match="'second' builds on it"):
        fleet.withdraw("fix")


def test_the_time_before_a_service_was_added_is_not_paid() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    for words in ("SET d ENROLL OWNER cy", "RETIRE d"):
        fleet.ask("FOLLOWER", *words.split())
    fleet.live(1)
    fleet.ask("FOLLOWER", "SET", "d", "ENROLL")
    fleet.live(1)
    fleet.ask("FLEET", "CORRECT", "x", "d", fleet.period(1).name, "oops", "ENROLLED")
    assert round(float(fleet.earned(1)["cy"])) == 50


_STEPS = st.one_of(
    st.sampled_from([words for words, _ in MISTAKES.values()] + ["FOLLOWER SET a ENROLL", "up", "down"] * 2),
    st.sampled_from([values for _, values in MISTAKES.values()] + [CorrectedValues(weight=0), None, None]),
)


@given(st.lists(st.tuples(_STEPS, st.integers(0, DAY_MS - 1)), max_size=12))
def test_withdrawing_everything_gives_the_measured_figures(steps: list[tuple[Any, int]]) -> None:
    fleet = Fleet()
    for step, _ in steps:
        if isinstance(step, str):
            if step.startswith("FOLLOWER"):
                fleet.ask(*step.split())
            fleet.live(1, *(["a"] if step == "down" else []))
    fleet.live(4)
    measured, start = fleet.figures(), fleet.period(1).begins_at
    for number, (step, offset) in enumerate(steps):
        if step is None:
            fleet.excuse(start + offset, min(start + offset + 2 * TURN_MS, fleet.now_ms), str(number))
        elif isinstance(step, CorrectedValues):
            try:
                fleet.correct(step, its_id=str(number), begin=start + offset if offset % 2 else 0)
            except ClusterError as error:
                if "whole period" not in str(error):
                    raise
    for its_id in sorted(
        (each.first.id for each in withdrawals.list_corrections(fleet)), key=int, reverse=True
    ):
        fleet.withdraw(its_id)
    assert fleet.figures() == measured


def test_a_payout_ends_the_draft_and_shows_the_correction() -> None:
    fleet = Fleet()
    fleet.live(3)
    fleet.correct(CorrectedValues(owner="cy"))
    paid = fleet.pay(1)
    for change in (
        lambda: fleet.correct(CorrectedValues(weight=2), its_id="late"),
        lambda: fleet.ask("FLEET", "WITHDRAW", "fix", "a", "no"),
    ):
        with pytest.raises(ClusterError, match="payout"):
            change()
    result = Settlement(fleet, fleet.period(1)).recorded(paid.recorded)
    figures = paid.name, PeriodInfo.of(paid.period), paid.plan, result
    verdict = record.verify(record.encode(*figures))
    assert (verdict.sha256, verdict.record.version) == (paid.recorded.sha256, 3)
    assert "olaf: a typo" in "".join(each.corrections for each in verdict.record.inputs.shares)
    facts = Facts(fleet, "payer", *figures, verdict.sha256, paid.recorded.complete_at, None)
    assert b"olaf" not in facts.anonymous.content
    assert record.verify(facts.anonymous.content).differences == []
    assert ["a typo" in str(facts.statement(each)) for each in ("cy", "bob")] == [True, False]


def test_a_withdrawal_leaves_a_period_that_was_paid_with_the_excuse() -> None:
    fleet = Fleet(rate="30")
    fleet.live(2)
    fleet.live(2, "a")
    fleet.live(2)
    fleet.excuse(fleet.period(1).begins_at, fleet.now_ms)
    fleet.pay(1)
    fleet.withdraw("storm")
    assert [round(float(fleet.earned(each)["ann"])) for each in (1, 2)] == [30, 20]


@pytest.mark.parametrize("is_settled", [False, True])
def test_an_accepted_dispute_can_be_withdrawn_until_its_back_pay(is_settled: bool) -> None:
    fleet = Fleet(rate="30")
    fleet.live(1, "a")
    fleet.live(5)
    fleet.pay(1)
    fleet.live(1)
    (outage,) = LedgerClient(fleet).follower.outages("a")
    LedgerClient(fleet).request.dispute("d", "a", outage.begins_at, outage.until, "your fault")
    LedgerClient(fleet).request.accept("d", "")
    (listed,) = withdrawals.list_corrections(fleet)
    if is_settled:
        assert fleet.pay(2).result.back_pay
        with pytest.raises(ClusterError, match="already includes"):
            withdrawals.withdraw(fleet, listed, "no")
    else:
        fleet.withdraw(listed.first.id)
        assert (fleet.pay(2).result.back_pay, requests.find_request(fleet, "d").state) == ([], "rejected")


@pytest.mark.parametrize("backup_at", range(6))
def test_a_restore_recovers_corrections_and_withdrawals(server: EmbeddedServer, backup_at: int) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client)
        fleet.live(1, "a")
        fleet.live(3)
        start = fleet.period(1).begins_at
        steps = (
            lambda: fleet.excuse(start, start + TURN_MS),
            lambda: fleet.withdraw("storm"),
            lambda: fleet.excuse(start, start + TURN_MS // 2, "shorter"),
            lambda: fleet.excuse(start, start + 2 * TURN_MS // 3, "overlapping"),
            lambda: fleet.correct(CorrectedValues(weight=3), begin=start + TURN_MS),
        )
        for number, step in enumerate(steps):
            if number == backup_at:
                fleet.back_up()
            step()
        before = fleet.figures(), withdrawals.list_corrections(fleet)
        fleet.project()
        fleet.restore()
    assert (fleet.figures(), withdrawals.list_corrections(fleet)) == before


def test_maintenance_of_one_service_is_paid_even_for_a_whole_period() -> None:
    fleet = Fleet(rate="30")
    fleet.live(1)
    announce_window(fleet, "mast", "now", "3d", "a new mast", follower="a")
    fleet.live(5, "a", "b")
    assert [fleet.earned(each)["ann"] for each in (1, 2)] == ["30.00", "30.00"]
    assert "bob" not in fleet.earned(2)
    paid = fleet.pay(1)
    assert (
        record.verify(
            record.encode(paid.name, PeriodInfo.of(paid.period), paid.plan, paid.result)
        ).record.version
        == 3
    )


@pytest.mark.parametrize("kind", MISTAKES)
def test_a_forecast_comes_true(kind: str) -> None:
    fleet = Fleet()
    fleet.live(1)
    previews = forecast.forecast(fleet, read_roster(fleet), {"a": [tuple(MISTAKES[kind][0].split())]})
    fleet.ask(*MISTAKES[kind][0].split())
    fleet.live(5)
    for number, preview in zip((1, 2), previews, strict=True):
        shown = dict.fromkeys(("ann", "bob", "cy"), 300.0) | {
            it.owner: float(it.after) for it in preview.owners
        }
        assert {each: float(fleet.earned(number).get(each, 0)) for each in shown} == pytest.approx(
            shown, abs=0.011
        )


def test_the_commands_preview_correct_and_withdraw(tmp_path: Path) -> None:
    fleet = Fleet()
    fleet.live(1, "b")
    fleet.live(3)
    period, before = fleet.period(1), fleet.earned(1)
    (tmp_path / "fleet.csv").write_text("name,weight\na,2\n")
    for words in (
        ["correct", "x", "--follower", "a", "--period", period.name, "--weight", "3", "--reason", "typo"],
        ["apply", tmp_path / "fleet.csv", "--from-period", period.name, "wrong sheet"],
        [
            "excuse",
            "y",
            "--group",
            "hill",
            "--from",
            str(period.begins_at),
            "--until",
            str(period.until),
            "--reason",
            "storm",
        ],
    ):
        dry_run = fleet.command("fleet", *words, "--dry-run", "--json")
        assert dry_run.code == 0, dry_run.err
        shown = json.loads(dry_run.out)["effects"][0]["owners"]
        assert shown[0]["after"] in fleet.command("fleet", *words, "--dry-run").out
        assert fleet.earned(1) == before
        assert fleet.command("fleet", *words).code == 0
        assert fleet.earned(1) == before | {each["owner"]: each["after"] for each in shown}
        (listed,) = json.loads(fleet.command("fleet", "withdraw", "--json").out)["corrections"]
        assert fleet.command("fleet", "withdraw", listed["id"], "--onward", "--reason", "no").code == 0
        assert fleet.earned(1) == before


def test_giving_money_to_an_erased_owner_causes_a_warning() -> None:
    fleet = Fleet()
    wrong = CorrectionRequest("wrong", fleet.period(0).name, "typo")
    fleet.ask(*wrong.command("a", CorrectedValues(weight=0)))
    machine = fleet.machine
    erase(machine.ledger, Context(machine.applied_index, 1, fleet.now_ms, NEWEST), "ann")
    listed = withdrawals.find_correction(fleet, "wrong")
    _, withdrawn, _ = withdrawals.preview_withdrawal(fleet, read_roster(fleet), listed)
    _, corrected, _ = corrections.preview_correction(
        fleet, read_roster(fleet), wrong._replace(id="right"), {"a": CorrectedValues(weight=1)}
    )
    assert "Erased owner 1" in withdrawn[0] and "Erased owner 1" in corrected[-1]
