"""Jobs that push on their own schedule, against intervals of a minute."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Any

import msgspec
import pytest

from super_node.commands import Error
from super_node.ledger.measurement import pushes
from super_node.ledger.notification.notice_replies import NoticeRow
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.notify.events import Event
from super_node.notify.messages import of_events
from super_node.notify.network import NetworkFacts
from super_node.restore.from_mongodb.history import apply_history
from super_node.restore.from_mongodb.later import LaterRows
from super_node.runtime.rules import NEWEST, Rules
from super_node.security.rights import hash_of
from tests.ledger.findings_support import allow_maintenance, check, judge
from tests.ledger.ledger_driver import Driver
from tests.support.clock import START_MS

PASSES, FAILS = "~INGRESS http://proxy", "~INGRESS http://proxy 10000"


class Fleet(Driver):
    """Each follower's first token is its name. Times are seconds from the start."""

    def __init__(
        self, every_s: int = 60, names: Iterable[str] = "a", rules: int = NEWEST, **policy: Any
    ) -> None:
        super().__init__(rules=rules)
        self.start_ms = START_MS
        self.take_office(interval_ms=60_000, **policy)
        self.ok("OWNER SET ann")
        self.ok("OWNER SET bob")
        for name in names:
            self.ok("FOLLOWER SET", name, "ENROLL", "OWNER", "ann")
            self.ok("FOLLOWER PUSH", name, "TOKEN", hash_of(name), "EVERY", every_s)

    def run(
        self, minutes: int, at: Iterable[float] = (), tokens: Iterable[str] = "a", excused: int = 0
    ) -> None:
        moments = sorted(self.start_ms + int(1000 * each) for each in at)
        for _ in range(minutes):
            self.interval, end = self.interval + 1, self.at_ms + 60_000
            self.ok("~OPEN", self.interval, end, 1, self.policy)
            for moment in [each for each in moments if self.at_ms <= each < end]:
                self.at_ms = moment
                assert all(map(self.accepts, tokens))
            self.at_ms = end
            self.ok("~CLOSE", self.interval, 1, excused)

    def install(self, tokens: Iterable[str] = "a") -> Fleet:
        """Push in two consecutive periods. Times then count from the second push."""
        every_s = self.info("a")["push"]["every_s"]
        self.run(every_s // 60, [0], tokens)
        assert all(map(self.accepts, tokens))
        self.start_ms = self.at_ms
        return self

    def alerts(self) -> list[str]:
        return [each[2] for each in self.read("NOTICE LIST 0")[1] if each[3] == "ingress"]

    def accepts(self, token: str) -> bool:
        return self.do("~PUSH", hash_of(token)) == "OK"

    def of(self, fields: str, name: str = "a") -> tuple[Any, ...]:
        return tuple(map(self.info(name).__getitem__, fields.split()))


@pytest.mark.parametrize("turn_every", [1, 7])
@pytest.mark.parametrize("every_s", [60, 300, 3600])
def test_jitter_around_the_close_costs_nothing(every_s: int, turn_every: int) -> None:
    fleet, rng = Fleet(every_s, turn_every=turn_every), random.Random(1)
    fleet.run(200, [max(0, due + rng.uniform(-30, 30)) for due in range(0, 12_000, every_s)])
    assert fleet.of("uptime_percent unmeasured_s penalties") == ("100.00", 0, 0)
    assert fleet.of("earned") == (10 * len(range(0, 200, turn_every)),)


@pytest.mark.parametrize(("every_s", "turn_every"), [(60, 1), (300, 1), (60, 3)])
def test_uptime_follows_the_pushes_through_a_ban(every_s: int, turn_every: int) -> None:
    fleet = Fleet(every_s, turn_every=turn_every, ban_cooldown_s=3600)
    moments = [each for each in range(30, 7200, every_s) if not 600 <= each < 2400]
    fleet.run(50, moments)
    assert fleet.of("state health") == ("banned", "up")
    fleet.run(70, moments)
    assert fleet.of("state health unmeasured_s penalties") == ("active", "up", 0, 15)
    assert fleet.info("a")["down_s"] == pytest.approx(1800 - 60, abs=60 * turn_every)
    assert [each["code"] for each in fleet.info("a")["outages"]] == ["no_push"]


def test_the_owner_is_advised_to_check_the_job() -> None:
    fleet = Fleet().install()
    fleet.run(6, [0])
    events = [Event.of(msgspec.convert(each, NoticeRow)) for each in fleet.read("NOTICE LIST 0")[1]]
    assert {"down", "ban"} <= {each.kind for each in events}
    for event in events:
        body = of_events([event], NetworkFacts()).message("c", "", "").body
        assert "cron" in body and "JOIN" not in body


@pytest.mark.slow
def test_the_first_push_is_awaited_for_a_day() -> None:
    fleet = Fleet()
    fleet.run(1440)
    assert fleet.of("unmeasured_s balance") == (86_400, 0) and "first push" in fleet.info("a")["why"]
    assert fleet.ledger.events.undecided == 0
    fleet.run(1)
    fleet.ok("FOLLOWER PUSH a TOKEN", hash_of("b"))  # a new token hides no outage
    fleet.run(1)
    assert fleet.of("down_s") == (120,)


def test_a_service_that_was_banned_before_it_had_a_token_returns() -> None:
    fleet = Fleet(names="")
    fleet.ok("FOLLOWER SET a ENROLL")
    fleet.run(20)
    fleet.ok("FOLLOWER PUSH a TOKEN", hash_of("a"))
    fleet.run(2, [1210])
    assert fleet.of("state down_s up_s earned") == ("active", 1200, 120, 10)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["leader", "quorum", "stop", "maintenance"])
@pytest.mark.parametrize("returns", [True, False])
def test_a_lost_push_is_excused_until_the_next_is_overdue(fault: str, returns: bool) -> None:
    fleet = Fleet(3600).install()
    allow_maintenance(fleet)
    fleet.run(60, [30])
    if fault == "leader":
        fleet.take_office(interval_ms=60_000, leader=2)
    elif fault == "maintenance":
        fleet.ok("FOLLOWER AWAY a now 60 reboot")
    fleet.at_ms += 60_000 * (fault == "stop")
    fleet.run(1, excused=int(fault == "quorum"))
    fleet.run(62, [7230] * returns)
    assert fleet.of("down_s penalties") == (0, 0)
    fleet.ok("FOLLOWER AWAY a now 60 again")  # a second window excuses only itself
    fleet.run(10)
    assert fleet.of("health") == ("up" if returns else "down",)


@pytest.mark.parametrize("turn_every", [1, 3])
def test_an_election_in_each_period_does_not_hide_a_dead_job(turn_every: int) -> None:
    def hours(count: int) -> tuple[Any, ...]:
        for _ in range(count):
            fleet.take_office(interval_ms=60_000, turn_every=turn_every)
            fleet.run(60, [30, 5 * 3600 + 30])
        return fleet.of("health")

    fleet = Fleet(3600, turn_every=turn_every).install()
    assert hours(3) + hours(2) + hours(1) + hours(1) == ("unknown", "down", "up", "unknown")


def test_a_long_loss_of_quorum_is_never_downtime() -> None:
    fleet = Fleet().install()
    fleet.run(30, [0], excused=1)
    fleet.run(2)
    assert fleet.of("down_s penalties") == (0, 0)


@pytest.mark.parametrize(("others", "health"), [("", "unknown"), ("bcd", "down")])
def test_mass_silence_is_downtime_only_if_other_pushes_arrive(others: str, health: str) -> None:
    fleet = Fleet(names="abcdefghij").install("abcdefghij")
    fleet.run(1, [0], "abcdefghij")
    fleet.run(3, [70, 130, 190], others)
    assert fleet.of("health penalties") == (health, 0)


def test_a_health_check_decides_until_it_is_removed() -> None:
    fleet = Fleet()
    check(fleet, "a")
    assert fleet.accepts("a")
    judge(fleet, a="555")
    assert fleet.of("health") == ("down",)
    fleet.ok("FOLLOWER CHECK a OFF")
    fleet.run(1)
    assert fleet.of("health") == ("up",)


@pytest.mark.parametrize("restored", [False, True])
@pytest.mark.parametrize(
    ("change", "down_s"),
    [
        ("FOLLOWER PUSH a OFF", 300),
        (f"FOLLOWER PUSH a TOKEN {hash_of('b')}", 0),
        ("FOLLOWER SET a OWNER bob", 0),
        ("FOLLOWER RETIRE a", None),
    ],
)
def test_an_ended_token_stays_ended(change: str, down_s: int | None, restored: bool) -> None:
    fleet = Fleet(names="ac")
    fleet.run(1, [0])
    backup, since = Machine.load("test", fleet.machine().dump()).ledger, fleet.index
    fleet.ok(change)
    fleet.ok("FOLLOWER PUSH c EVERY 1h")
    assert not [each for each in "abc" if hash_of(each) in repr(next_batch(fleet.ledger, 1000))]
    if restored:
        audit = fleet.ledger.audit_trail.entries[backup.audit_trail.newest :]
        later = LaterRows(since, since, fleet.index, 1, [], {}, {}, {}, [], [], [], [], audit=audit)
        apply_history(backup, later, fleet.context)
        fleet.ledger = backup
    assert not fleet.accepts("a") and fleet.accepts("c") and fleet.info("c")["push"]["grace_s"] == 360
    fleet.run(5)
    assert down_s is None or fleet.of("down_s") == (down_s,)


def test_after_a_transfer_the_operator_is_notified_until_the_new_owner_reports() -> None:
    fleet = Fleet()
    fleet.ok("FOLLOWER SET a OWNER bob")
    fleet.run(3)
    assert [each[2:4] for each in fleet.read("NOTICE LIST 0")[1]] == [["unmeasured", "tokens"]]
    fleet.round("a")
    fleet.round()
    assert fleet.of("push health") == (None, "down")


def test_a_push_does_not_reverse_a_removal() -> None:
    fleet = Fleet()
    fleet.by("olga", "admin", "FOLLOWER LEAVE a")
    assert not fleet.accepts("a")
    fleet.ok("FOLLOWER PARDON a mistake")
    assert fleet.accepts("a")


def test_retries_and_invalid_commands_change_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pushes, "MAX_TOKENS", 2)
    fleet, new = Fleet(names="ab"), f"TOKEN {hash_of('new')}"
    fleet.join("c")
    fleet.at_ms += 1000
    assert fleet.read("FOLLOWER PUSH a TOKEN", hash_of("a")) == fleet.read("FOLLOWER PUSH c OFF") == "OK"
    for wrong in (
        *("a TOKEN s3cret", "a EVERY 0", "a GRACE 2d", "a OFF EVERY 1m", "a EVERY", "c EVERY 1m"),
        *(f"a TOKEN {hash_of('b')}", f"c {new}", f"node-1 {new}", f"nobody {new}"),
    ):
        reply = fleet.read(f"FOLLOWER PUSH {wrong}")
        assert isinstance(reply, Error) and "s3cret" not in reply, wrong


@pytest.mark.parametrize(
    ("moments", "rules", "health"),
    [
        ([0], NEWEST, "unknown"),
        ([0, 5, 40, 400], NEWEST, "unknown"),
        ([0, 59], NEWEST, "down"),
        ([0, 20, 40, 60], NEWEST, "down"),
        ([0], Rules.PUSHES, "down"),
    ],
)
def test_only_regular_pushes_end_the_setup(moments: list[int], rules: int, health: str) -> None:
    fleet = Fleet(rules=rules)
    fleet.run(12, moments)
    assert fleet.of("health") == (health,) and fleet.read("~SPACING", hash_of("a")) == 6000
    assert Machine.load("test", fleet.machine().dump()).ledger.pushes.jobs == fleet.ledger.pushes.jobs


@pytest.mark.parametrize(("every_s", "minutes", "turn_every"), [(60, 20, 1), (3600, 300, 3), (3600, 10, 1)])
def test_an_outage_of_the_proxy_is_unmeasured(
    every_s: int, minutes: int, turn_every: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pushes, "SILENCE_S", 60)  # a failing test has no such limit
    fleet = Fleet(every_s, "ab", turn_every=turn_every).install("ab")
    fleet.ok(PASSES)
    fleet.ok(FAILS)
    fleet.run(minutes)
    assert fleet.alerts() == ["unmeasured"]
    fleet.ledger = Machine.load("test", fleet.machine().dump()).ledger
    fleet.take_office(interval_ms=60_000, turn_every=turn_every, leader=2)
    fleet.ok(FAILS)
    fleet.run(70)
    assert fleet.info("a")["push"]["state"] == "interrupted" and "reach" in fleet.info("a")["why"]
    fleet.ok(PASSES)
    fleet.start_ms = fleet.at_ms
    fleet.run(75, range(every_s, 4500, every_s))
    assert fleet.of("health down_s penalties") == ("up", 0, 0)
    assert fleet.of("health", "b") == ("down",) and fleet.alerts() == ["unmeasured", "measured"]


def test_an_outage_excuses_no_job_that_was_dead_although_others_bypass_the_proxy() -> None:
    fleet = Fleet(names="abc").install("abc")
    fleet.ok(PASSES)
    fleet.run(3, [60, 120], "bc")
    fleet.ok(FAILS)
    fleet.run(20, range(0, 2000, 60), "c")
    assert fleet.of("health unmeasured_s") == ("down", 0)
    assert fleet.of("health down_s", "b") == ("unknown", 0)


def test_a_fault_that_only_the_leaders_test_has_hides_no_job_that_dies_later() -> None:
    fleet = Fleet(names="ab").install("ab")
    fleet.ok(PASSES)
    fleet.ok(FAILS)
    fleet.run(3, [60, 120], "ab")
    fleet.run(10, range(0, 2000, 60), "b")
    assert fleet.of("health unmeasured_s") == ("down", 0)
    fleet.run(10)
    assert fleet.of("health") + fleet.of("down_s", "b") == ("down", 0)


def test_a_job_that_expires_before_the_outage_is_detected_is_excused_from_then_on() -> None:
    fleet = Fleet().install()
    fleet.run(3)
    fleet.ok("~INGRESS http://proxy 70000")
    fleet.run(9)
    assert fleet.of("health down_s") == ("unknown", 60)


def test_short_outages_in_each_period_do_not_hide_a_dead_job() -> None:
    fleet = Fleet(600).install()
    for _ in range(6):
        fleet.ok(FAILS)
        fleet.ok(PASSES)
        fleet.run(8)
    assert fleet.of("health") == ("down",)


def test_a_test_that_never_passes_counts_only_while_no_push_arrives() -> None:
    fleet = Fleet(names="ab").install("ab")
    fleet.ok(FAILS)
    fleet.run(10, range(30, 600, 60), "b")
    assert fleet.of("health") == ("down",) and not fleet.alerts()
    fleet.run(10)
    assert fleet.of("health") + fleet.of("down_s", "b") == ("down", 0) and fleet.alerts()


def test_a_leader_without_a_web_url_ends_the_outage() -> None:
    fleet = Fleet().install()
    fleet.ok(PASSES)
    fleet.ok(FAILS)
    fleet.take_office(interval_ms=60_000, leader=2)
    fleet.run(5)
    assert fleet.of("health") == ("down",)


@pytest.mark.parametrize(
    ("owners", "alive", "is_excused"), [("xyz", "", True), ("xyy", "", False), ("xyz", "d", False)]
)
def test_the_silence_of_three_owners_is_excused_for_a_limited_time(
    owners: str, alive: str, is_excused: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pushes, "SILENCE_S", 1200)
    fleet = Fleet(names="")
    for name, owner in zip("abcd", owners + "x", strict=True):
        fleet.ok("OWNER SET", owner)
        fleet.ok("FOLLOWER SET", name, "ENROLL", "OWNER", owner)
        fleet.ok("FOLLOWER PUSH", name, "TOKEN", hash_of(name))
    fleet.install("abcd").ok(PASSES)
    fleet.run(20, range(30, 1200, 60), alive)
    assert (fleet.of("down_s") == (0,)) == bool(fleet.alerts()) == is_excused
    fleet.run(6)
    assert fleet.of("health") == ("down",)


def test_a_reported_failure_is_downtime_until_the_next_plain_push() -> None:
    fleet = Fleet(3600)
    fleet.run(1, [0])
    fleet.ok("~PUSHDOWN", hash_of("a"))
    fleet.ok(FAILS)
    fleet.run(2)
    fleet.run(1, [190])
    assert fleet.of("health up_s down_s") == ("up", 120, 120)
    assert [each["code"] for each in fleet.info("a")["outages"]] == ["reported_down"]


@pytest.mark.parametrize(("silent_minutes", "health"), [(0, "unknown"), (5, "down")])
def test_a_reported_failure_expires_while_no_recovery_can_be_pushed(silent_minutes: int, health: str) -> None:
    fleet = Fleet().install()
    fleet.ok(PASSES)
    fleet.ok("~PUSHDOWN", hash_of("a"))
    fleet.run(silent_minutes)
    fleet.ok(FAILS)
    fleet.run(10)
    assert fleet.of("health") == (health,)
    fleet.ok(PASSES)
    fleet.run(4)
    assert fleet.of("health") == ("down",)
