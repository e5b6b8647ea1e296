"""Jobs that push while web.url changes, against intervals of a minute."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.ledger.measurement import push_commands, pushes
from super_node.restore.from_mongodb.history import apply_history
from super_node.restore.from_mongodb.later import LaterRows
from super_node.runtime.rules import NEWEST, Rules
from super_node.security.rights import hash_of
from tests.ledger.test_pushes import Fleet

OLD, NEW, THIRD, TYPO = "https://old.test", "https://new.test", "https://third.test", "https://nwe.test"


class MovingFleet(Fleet):
    """The jobs a and b have pushed to OLD. A current notifier holds the lease."""

    def __init__(self, rules: int = NEWEST, *, is_reachable: bool = True) -> None:
        super().__init__(names="ab", rules=rules)
        self.set_url(OLD, passes=is_reachable)
        self.install("ab")
        self.do("NOTICE OFFER run 1000 0")
        self.do("NOTICE MARK 1 place 0", "sends moves", 1)

    def set_url(self, url: Any, *, passes: bool = True) -> None:
        self.ok("SETTINGS SET web.url", json.dumps(url))
        if passes:
            self.ok("~INGRESS", url)

    def push(self, minutes: int, **hosts: str) -> None:
        for _ in range(minutes):
            for name, host in hosts.items():
                self.ok("~PUSH", hash_of(name), host)
            self.run(1)

    def in_use(self) -> dict[str, int]:
        return {it["url"]: it["jobs"] for it in json.loads(self.read("SETTINGS SHOW"))["former_urls"]}

    def told(self) -> list[tuple[str, str]]:
        return [(notice.about, notice.text) for notice in self.ledger.notices.kept if notice.kind == "moved"]


def test_a_job_moves_with_its_first_push_to_the_new_host_or_with_a_new_token() -> None:
    fleet = MovingFleet()
    fleet.set_url(NEW)
    assert fleet.in_use() == {OLD: 2}
    fleet.push(1, a="New.test:443", b="10.0.0.1:7301")
    assert fleet.in_use() == {OLD: 1}
    fleet.ok("FOLLOWER PUSH b TOKEN", hash_of("another"))
    assert fleet.in_use() == {}


def test_an_outage_of_the_former_url_excuses_only_the_jobs_that_use_it() -> None:
    fleet = MovingFleet()
    fleet.set_url(NEW)
    fleet.push(1, a="old.test", b="new.test")
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.push(30, b="new.test")
    assert fleet.of("health down_s penalties") == ("unknown", 0, 0) and fleet.alerts() == ["unmeasured"]
    fleet.run(10)
    assert fleet.of("health") + fleet.of("health", "b") == ("unknown", "down")
    fleet.ok("~FORMERURL", OLD)
    fleet.run(5)
    assert fleet.of("health") == ("down",)


def test_a_dead_job_is_down_behind_a_working_former_url_and_stays_down_when_it_fails() -> None:
    fleet = MovingFleet()
    fleet.set_url(NEW)
    fleet.push(5, b="old.test")
    assert fleet.of("health") == ("down",)
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.run(10)
    assert fleet.of("health") + fleet.of("health down_s", "b") == ("down", "unknown", 0)


def test_a_job_with_a_cached_dns_record_is_excused_once_its_cache_expires() -> None:
    fleet = MovingFleet()
    fleet.set_url(NEW)
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.push(10, a="old.test", b="new.test")
    fleet.push(10, b="new.test")
    assert fleet.of("health down_s") == ("unknown", 0)


def test_a_test_that_never_passes_excuses_nobody_while_pushes_arrive_there() -> None:
    fleet = MovingFleet(is_reachable=False)
    fleet.set_url(NEW, passes=False)
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.push(10, b="old.test")
    assert fleet.of("health") == ("down",) and not fleet.told()
    fleet.push(51, b="old.test")
    assert len(fleet.told()) == 2


def test_owners_are_told_once_and_never_of_a_mistyped_url() -> None:
    fleet = MovingFleet()
    fleet.set_url(TYPO, passes=False)
    fleet.push(70, a="old.test", b="old.test")
    fleet.set_url(OLD)
    fleet.push(2, a="old.test", b="old.test")
    assert fleet.told() == [] and fleet.in_use() == {}
    fleet.set_url(TYPO, passes=False)
    fleet.set_url(NEW)
    fleet.push(5, a="old.test", b="old.test")
    assert fleet.told() == [("a", f"{OLD} {NEW}"), ("b", f"{OLD} {NEW}")]
    assert list(fleet.ledger.pushes.former_urls) == [OLD]


def test_each_job_keeps_its_own_url_through_several_changes() -> None:
    fleet = MovingFleet()
    fleet.set_url(NEW)
    fleet.push(1, a="old.test", b="old.test")
    fleet.set_url(THIRD)
    fleet.push(1, a="old.test", b="new.test")  # its owner has followed the first message late
    assert fleet.in_use() == {OLD: 1, NEW: 1}
    assert fleet.told()[2:] == [("a", f"{OLD} {THIRD}"), ("b", f"{NEW} {THIRD}")]
    fleet.set_url(OLD)
    fleet.push(1, a="old.test", b="new.test")
    assert fleet.in_use() == {NEW: 1}
    assert fleet.told()[4:] == [("a", f"{THIRD} {OLD}"), ("b", f"{NEW} {OLD}")]


def test_the_notices_wait_for_a_notifier_that_knows_them() -> None:
    fleet = MovingFleet()
    assert fleet.do("NOTICE OFFER older 1000 0") == 0
    fleet.run(1)
    assert fleet.do("NOTICE OFFER older 1000 0") == 2
    fleet.set_url(NEW)
    fleet.run(2)
    assert not fleet.told()
    fleet.do("NOTICE MARK 2", "sends moves", 2)
    fleet.run(1)
    assert len(fleet.told()) == 2


def test_a_former_url_lasts_only_while_it_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pushes, "KEPT_MS", 600_000)
    fleet = MovingFleet()
    fleet.set_url(TYPO, passes=False)
    fleet.set_url(NEW)
    fleet.push(20, a="old.test", b="new.test")
    assert list(fleet.ledger.pushes.former_urls) == [OLD]
    fleet.at_ms += 86_400_000  # the cluster was stopped
    fleet.take_office(interval_ms=60_000)
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.push(5, b="new.test")
    assert fleet.in_use() == {OLD: 1}
    fleet.push(10, b="new.test")
    assert not fleet.ledger.pushes.former_urls and fleet.of("health") == ("down",)


def test_after_a_change_of_the_path_a_push_in_spite_of_an_outage_shows_the_move() -> None:
    fleet = MovingFleet()
    fleet.set_url(f"{OLD}/fleet")
    fleet.push(1, a="old.test", b="old.test")
    fleet.ok("~FORMERURL", OLD, 10_000)
    fleet.push(10, b="old.test")
    assert fleet.in_use() == {OLD: 1} and fleet.of("health down_s") == ("unknown", 0)


@pytest.mark.parametrize("value", [None, 7, "https://[", {"a": 1}])
def test_the_former_url_outlasts_any_other_value(value: Any) -> None:
    fleet = MovingFleet()
    fleet.set_url(value, passes=False)
    fleet.push(2, a="old.test", b="]")
    assert fleet.in_use() == {OLD: 2} and not fleet.told()


def test_a_restore_repeats_a_change_from_after_the_backup() -> None:
    fleet, restored = MovingFleet(), MovingFleet()
    fleet.set_url(NEW)
    later = LaterRows(0, 0, 0, 0, [], [], [], {}, [], [], [], [], audit=fleet.ledger.audit_trail.entries[-1:])
    apply_history(restored.ledger, later, fleet.context)
    assert restored.in_use() == {OLD: 2}


def test_a_change_during_the_upgrade_counts_once_the_upgrade_is_complete() -> None:
    fleet = MovingFleet(Rules.FORMER_DOMAINS - 1)
    fleet.set_url(NEW)
    fleet.run(1)
    fleet.ok("FOLLOWER PUSH b TOKEN", hash_of("another"))
    assert not fleet.ledger.pushes.former_urls and b"former_urls" not in fleet.read("SETTINGS SHOW")
    fleet.rules = NEWEST
    push_commands.catch_up_with_url(fleet.ledger, fleet.at_ms)
    assert fleet.in_use() == {OLD: 1}
