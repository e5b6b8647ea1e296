"""An undo ends at the next change of the same value. A correction by hand warns of all that it overrides."""

from __future__ import annotations

from itertools import permutations

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger_client import LedgerClient
from super_node.operations import withdrawals
from super_node.operations.fleet.roster import read_roster
from super_node.operations.undo_acts import ActUndo
from super_node.runtime.asking import ClusterError
from tests.operations.test_corrections import Fleet
from tests.operations.test_withdrawals import owed
from tests.support.local_cluster import Result

EVEN = {"ann": "300.00", "bob": "300.00", "cy": "300.00"}


@pytest.fixture
def fleet() -> Fleet:
    fleet = Fleet(pool="900")
    fleet.pay(0)
    return fleet


def change(fleet: Fleet, *commands: str, turns: int = 1) -> list[ListedAuditEntry]:
    """Send commands at one moment, let turns pass, and return the commands' audit entries."""
    client = LedgerClient(fleet)
    serial = client.fleet.audit().entries[0].serial
    for command in commands:
        fleet.ask(*command.split())
    entries = [entry for entry in client.fleet.audit().entries if entry.serial > serial]
    fleet.live(turns)
    return entries


def planned(fleet: Fleet, entries: list[ListedAuditEntry]) -> ActUndo:
    return ActUndo(fleet, read_roster(fleet), entries)


def undo(fleet: Fleet, entries: list[ListedAuditEntry]) -> None:
    plan = planned(fleet, entries)
    previews = plan.preview().previews
    fleet.as_previewed(previews, lambda: plan.apply(fleet, "undo", "a typo"))
    fleet.now_ms += 5000


def service_a(fleet: Fleet) -> tuple[int, str, bool]:
    service = read_roster(fleet).followers["a"]
    return service.weight, service.owner, service.retired


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_a_correction_and_two_changes_are_undone_in_any_order(fleet: Fleet, order: tuple[int, ...]) -> None:
    fleet.live(1)
    fleet.correct(CorrectedValues(weight=7), onward=True)
    fleet.live(1)
    first = change(fleet, "FOLLOWER WEIGHT a 11")
    second = change(fleet, "FOLLOWER WEIGHT a 5")

    steps = (
        lambda: fleet.withdraw("fix", onward=True),
        lambda: undo(fleet, first),
        lambda: undo(fleet, second),
    )
    for number in order:
        steps[number]()
        fleet.now_ms += 5000
    fleet.close_period()
    assert fleet.earned(1) == fleet.earned(2) == EVEN
    assert service_a(fleet) == (1, "ann", False)


def test_a_later_change_back_to_the_same_value_stays(fleet: Fleet) -> None:
    wrong = change(fleet, "FOLLOWER WEIGHT a 4", turns=2)
    change(fleet, "FOLLOWER WEIGHT a 1")
    change(fleet, "FOLLOWER WEIGHT a 4", turns=3)
    undo(fleet, wrong)
    assert (fleet.earned(1), fleet.earned(2)["ann"]) == (EVEN, "600.00")
    assert service_a(fleet) == (4, "ann", False)


def test_a_corrected_period_stays_and_the_time_around_it_is_undone(fleet: Fleet) -> None:
    wrong = change(fleet, "FOLLOWER WEIGHT a 11", turns=9)
    fleet.correct(CorrectedValues(weight=4), 2)
    fleet.now_ms += 5000
    undo(fleet, wrong)
    assert (fleet.earned(1), fleet.earned(2)["ann"], fleet.earned(3)) == (EVEN, "600.00", EVEN)

    fleet.withdraw("fix")
    assert fleet.earned(2) == EVEN


@pytest.mark.parametrize("order", list(permutations(range(3))))
def test_changes_back_and_forth_are_undone_in_any_order(fleet: Fleet, order: tuple[int, ...]) -> None:
    changes = [change(fleet, f"FOLLOWER SET a OWNER {owner}") for owner in ("cy", "ann", "cy")]
    for number in order:
        undo(fleet, changes[number])
    assert (fleet.earned(1), service_a(fleet)) == (EVEN, (1, "ann", False))
    assert all(planned(fleet, entries).is_empty for entries in changes)


def test_the_latest_entry_of_the_log_can_be_undone(fleet: Fleet) -> None:
    fleet.live(1)
    plan = planned(fleet, change(fleet, "FOLLOWER WEIGHT a 4", turns=0))
    previews = plan.preview().previews
    assert {effect.owner: effect.after for effect in previews[0].owners} == EVEN


@pytest.mark.parametrize("is_enrolled_again", [True, False])
@pytest.mark.parametrize("is_by_hand", [True, False])
def test_a_sale_divides_the_time_of_a_wrong_retirement(
    fleet: Fleet, is_by_hand: bool, is_enrolled_again: bool
) -> None:
    fleet.live(1)
    wrong = change(fleet, "FOLLOWER RETIRE a")
    change(fleet, "FOLLOWER SET a OWNER cy", turns=3)
    change(fleet, *["FOLLOWER SET a ENROLL"] if is_enrolled_again else [])
    if is_by_hand:
        fleet.correct(CorrectedValues(enrolled=True), onward=True)
    else:
        undo(fleet, wrong)
    assert fleet.earned(1) == {"ann": "200.00", "bob": "300.00", "cy": "400.00"}
    assert fleet.earned(2) == {"bob": "300.00", "cy": "600.00"}


def test_a_change_after_a_repaired_retirement_can_be_undone(fleet: Fleet) -> None:
    fleet.now_ms += 5000
    retirement = change(fleet, "FOLLOWER RETIRE a")
    change(fleet, "FOLLOWER SET a ENROLL")
    wrong = change(fleet, "FOLLOWER SET a OWNER cy")
    undo(fleet, wrong)
    undo(fleet, retirement)
    assert fleet.earned(1) == EVEN


def test_a_sheet_is_undone_except_what_was_changed_again(fleet: Fleet) -> None:
    commands = (
        "FOLLOWER SET a WEIGHT 9 OWNER cy NAME wrong",
        "FOLLOWER RETIRE b",
        "FOLLOWER SET d ENROLL OWNER cy",
    )
    fleet.now_ms += 5000
    sheet = change(fleet, *commands)
    fleet.live(2, "d")
    change(fleet, "FOLLOWER WEIGHT a 2")

    undo(fleet, sheet)
    services = read_roster(fleet).followers
    assert fleet.earned(1) == EVEN
    assert service_a(fleet) == (2, "ann", False)
    assert (services["a"].name, services["b"].retired, services["d"].retired) == ("a", False, True)
    assert planned(fleet, sheet).is_empty


def test_the_downtime_of_an_undone_enrollment_reduces_no_pay(fleet: Fleet) -> None:
    fleet.live(1)
    change(fleet, "FOLLOWER RETIRE a")
    wrong = change(fleet, "FOLLOWER SET a ENROLL", turns=0)
    fleet.live(1, "a")
    undo(fleet, wrong)
    assert fleet.earned(1)["ann"] == "128.57"  # a third of a period at full uptime


def test_an_undo_can_be_undone(fleet: Fleet) -> None:
    right = change(fleet, "FOLLOWER WEIGHT a 4", turns=3)
    undo(fleet, right)
    fleet.withdraw("undo", onward=True)
    fleet.now_ms += 5000
    assert (fleet.earned(1)["ann"], service_a(fleet)) == ("600.00", (4, "ann", False))

    undo(fleet, right)
    assert fleet.earned(1) == EVEN


def test_undos_are_undone_from_the_latest_and_name_what_stays(fleet: Fleet) -> None:
    sheet = change(fleet, "FOLLOWER WEIGHT a 5", "FOLLOWER SET d ENROLL OWNER cy")
    later = change(fleet, "FOLLOWER WEIGHT a 2")
    undo(fleet, sheet)
    undo(fleet, later)
    with pytest.raises(ClusterError, match="undo-2"):
        fleet.withdraw("undo", onward=True)
    fleet.withdraw("undo-2", onward=True)
    fleet.withdraw("undo", onward=True)
    assert [text.partition(".")[0] for text in fleet.warnings] == ["these services stay retired: d"]


def test_an_old_period_with_joined_weights_must_be_corrected_before_an_undo(fleet: Fleet) -> None:
    fleet.live(1)
    wrong = change(fleet, "FOLLOWER WEIGHT a 3", turns=12)
    with pytest.raises(ClusterError, match="not on record"):
        undo(fleet, wrong)

    fleet.correct(CorrectedValues(weight=1))
    undo(fleet, wrong)
    assert fleet.earned(1) == fleet.earned(4) == EVEN


@pytest.mark.parametrize(
    "options", ["UNDO soon", "UNDO {0}-{0}", "UNDO {0}-{1}", "UNDO {0} ONWARD", "UNDO {0} FROM {0}"]
)
def test_an_invalid_span_is_refused(fleet: Fleet, options: str) -> None:
    fleet.live(1)
    span = options.format(fleet.now_ms - 1000, fleet.now_ms + 1).split()
    with pytest.raises(ClusterError, match=r"UNDO takes|the end must be"):
        fleet.ask("FLEET", "CORRECT", "id", "a", fleet.period(1).name, "why", "WEIGHT", "2", *span)


@pytest.mark.parametrize("is_in_backup", [True, False])
def test_a_restore_recovers_an_undo(server: EmbeddedServer, is_in_backup: bool) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client, pool="900")
        fleet.live(1)
        wrong = change(fleet, "FOLLOWER RETIRE a")
        change(fleet, "FOLLOWER SET a ENROLL")
        fleet.back_up()
        undo(fleet, wrong)
        if is_in_backup:
            fleet.back_up()
        before = fleet.figures(), withdrawals.list_corrections(fleet)
        fleet.project()
        fleet.restore()
    assert (fleet.figures(), withdrawals.list_corrections(fleet)) == before
    assert fleet.earned(1) == EVEN


# --- Corrections by hand


def test_a_correction_warns_of_a_later_retirement_only(fleet: Fleet) -> None:
    change(fleet, "FOLLOWER RETIRE a")
    change(fleet, "FOLLOWER SET a ENROLL", turns=2)
    fleet.correct(CorrectedValues(enrolled=True), onward=True)
    assert fleet.warnings == []

    fleet.live(1)
    change(fleet, "FOLLOWER RETIRE a")
    fleet.correct(CorrectedValues(enrolled=True), 1, "again", onward=True)
    (warning,) = fleet.warnings
    assert warning.count("retirement of a") == 1


def test_a_correction_warns_of_another_that_it_overrides(fleet: Fleet) -> None:
    fleet.live(6)
    fleet.correct(CorrectedValues(weight=0), 2, "unpaid")
    fleet.correct(CorrectedValues(weight=2), onward=True)
    (warning,) = fleet.warnings
    assert "correction of a to weight 0" in warning


def correct_first_owner(fleet: Fleet, period: int, owner: str = "cy") -> Result:
    words = ["--follower", "spare", "--period", fleet.period(period).name, "--onward", "--owner", owner]
    result = fleet.command("fleet", "correct", f"to-{owner}", *words, "--reason", "wrong", "--json")
    fleet.now_ms += 5000
    return result


@pytest.fixture
def wrongly_named(fleet: Fleet) -> Fleet:
    """Bob has got a service without an owner, and thereby the 450 EUR of its paid period."""
    change(fleet, "FOLLOWER SET spare ENROLL WEIGHT 3", turns=4)
    fleet.pay(1)
    change(fleet, "FOLLOWER SET spare OWNER bob")
    return fleet


def test_a_first_owners_balance_follows_a_correction_and_its_withdrawal(wrongly_named: Fleet) -> None:
    effects = correct_first_owner(wrongly_named, 2).json["effects"]
    (balances,) = [effect["owners"] for effect in effects if effect["basis"] == "balance"]
    assert {row["owner"]: row["after"] for row in balances} == {"bob": "0.00", "cy": "450.00"}
    assert correct_first_owner(wrongly_named, 2).code == 0
    assert owed(wrongly_named) == {"cy": "450.00"}

    for _ in range(2):
        wrongly_named.withdraw("to-cy", onward=True)
        assert owed(wrongly_named) == {"bob": "450.00"}


@pytest.mark.parametrize(("first", "second", "heir"), [("cy", "ann", "ann"), ("ann", "cy", "cy")])
def test_two_corrections_of_a_first_owner_are_withdrawn_in_any_order(
    wrongly_named: Fleet, first: str, second: str, heir: str
) -> None:
    for owner in ("cy", "ann"):
        correct_first_owner(wrongly_named, 2, owner)
    for withdrawn, expected in ((first, heir), (second, "bob")):
        wrongly_named.withdraw(f"to-{withdrawn}", onward=True)
        wrongly_named.now_ms += 5000
        assert owed(wrongly_named) == {expected: "450.00"}


def test_a_backdated_sale_leaves_the_first_owners_balance(wrongly_named: Fleet) -> None:
    begin = wrongly_named.now_ms - 1000
    period = wrongly_named.period(2).name
    wrongly_named.ask("FLEET", "CORRECT", "sale", "spare", period, "sold", "FROM", str(begin), "OWNER", "cy")
    assert owed(wrongly_named) == {"bob": "450.00"}


def test_the_pay_between_two_owners_passes_to_the_corrected_owner(fleet: Fleet) -> None:
    change(fleet, "FOLLOWER SET spare ENROLL WEIGHT 3 OWNER ann", turns=0)
    fleet.now_ms += 1
    fleet.ask("FOLLOWER", "SET", "spare", "OWNER", "")
    fleet.live(4)
    change(fleet, "FOLLOWER SET spare OWNER bob")
    assert correct_first_owner(fleet, 2).code == 0
    fleet.pay(1)
    assert [*owed(fleet)] == ["cy"]


def test_a_wrong_first_owner_cannot_keep_an_earlier_unpaid_period(fleet: Fleet) -> None:
    change(fleet, "FOLLOWER SET spare ENROLL WEIGHT 3", turns=4)
    change(fleet, "FOLLOWER SET spare OWNER bob")
    refused = correct_first_owner(fleet, 2)
    assert refused.code == 1 and f"period {fleet.period(1).name} from" in refused.err
    fleet.restart()
    reply = fleet.do("FLEET", "CORRECT", "raw", "spare", fleet.period(2).name, "typo", "OWNER", "cy")
    assert f"period {fleet.period(1).name} from" in reply

    assert correct_first_owner(fleet, 1).code == 0
    assert fleet.earned(1) == {"ann": "150.00", "bob": "150.00", "cy": "600.00"}


def test_a_withdrawal_ends_at_a_later_change_to_the_same_value() -> None:
    right, wrong = Fleet(rate="30"), Fleet(rate="30")
    for fleet in (right, wrong):
        fleet.live(1)
        if fleet is wrong:
            fleet.correct(CorrectedValues(weight=7), onward=True)
        fleet.live(3)
        change(fleet, "FOLLOWER SET a WEIGHT 3", turns=2)
        change(fleet, "FOLLOWER SET a WEIGHT 7", turns=6)

    for _ in range(2):
        wrong.withdraw("fix", onward=True)
        assert service_a(wrong) == service_a(right)
        assert [*map(wrong.earned, range(1, 5))] == [*map(right.earned, range(1, 5))]
    assert not any(listed.keeps_settings for listed in withdrawals.list_corrections(wrong))
