"""Who can supersede a cluster. The other cluster is the fixture `local`, which answers at web.url."""

from __future__ import annotations

import re
import urllib.request
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.database.stored_ledger import StoredLedger
from super_node.ledger.lineage import LATER_BACKUP, Lineage, StoredHistory, Successor
from super_node.machine.machine import Machine
from super_node.operations.lineage import PROOF_PATH
from super_node.runtime.rules import Rules
from super_node.server.successor_watch import PAUSE_S, SuccessorWatch
from super_node.settings import Settings, settings_from
from super_node.status.problems import Code, Problem, distinct
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import CLUSTER_ID, LocalNetwork
from tests.support.services import page, service, silence
from tests.support.waiting import eventually

SECRET = "5e" * 32


class OldNode:
    """A node of a cluster that took its books over at the time 1000."""

    def __init__(self, directory: Path, url: str) -> None:
        self.directory = directory
        self.cluster = LocalCluster()
        self.cluster.machine.ledger.lineage = Lineage(SECRET, restored_at=1000)
        self.machine = self.cluster.machine
        self.settings = settings_from({"web": {"url": url}})
        self.cluster_id = "01" * 16
        self.has_quorum = True
        self.is_answered_by_another = True
        self.in_mongodb = ""
        self.later_history: StoredHistory | None = None
        self.later_backup: Successor | None = None
        self.now = 0.0
        self.last_log_index = 0
        self.start()

    def start(self) -> None:
        node: Any = self
        asker: Any = SimpleNamespace(ask=self.cluster.ok)
        self.watch = SuccessorWatch(
            node,
            self.directory,
            asker,
            lambda: self.is_answered_by_another,
            lambda: self.in_mongodb,
            lambda: self.later_history,
            lambda: self.later_backup,
        )

    def current_settings(self) -> Settings:
        return self.settings

    def status(self) -> Any:
        return SimpleNamespace(
            cluster_id=self.cluster_id,
            rules=self.machine.rules,
            role="leader",
            leader_id=1,
            node_id=1,
            term=1,
            last_log_index=self.last_log_index,
            has_quorum=self.has_quorum,
            is_paused=False,
            label=str,
        )

    def look(self) -> list[str]:
        self.now += PAUSE_S
        self.watch.step(self.now)
        return [problem.code for problem in self.watch.problems()]


@pytest.fixture
def old(local: LocalNetwork, tmp_path: Path) -> OldNode:
    local.cluster.machine.ledger.lineage = Lineage(SECRET, restored_at=2000)
    return OldNode(tmp_path, f"http://127.0.0.1:{local.ports[0]}")


def test_a_successor_at_the_domain_is_logged_until_it_is_overruled(old: OldNode) -> None:
    assert old.look() == ["superseded"]
    assert f"cli NODE OVERRULE {CLUSTER_ID}" in old.watch.problems()[0].fix
    old.settings = settings_from({})
    assert old.look() == ["superseded"]

    old.cluster.ok("NODE", "OVERRULE", CLUSTER_ID)
    assert old.look() == []


@pytest.mark.parametrize(
    "other",
    [
        Lineage("another secret", restored_at=2000),
        Lineage(restored_at=2000),
        Lineage(SECRET, restored_at=999),
    ],
    ids=["stranger", "drill", "predecessor"],
)
def test_no_other_cluster_supersedes_it(local: LocalNetwork, old: OldNode, other: Lineage) -> None:
    local.cluster.machine.ledger.lineage = other
    assert old.look() == []


def test_a_node_that_is_behind_is_not_superseded_by_its_own_cluster(old: OldNode) -> None:
    old.cluster_id = CLUSTER_ID
    assert old.look() == []


def test_a_stranger_cannot_repeat_a_successors_reply_or_break_the_watch(old: OldNode) -> None:
    with urllib.request.urlopen(f"{old.settings.web.url}{PROOF_PATH}?challenge=1") as response:
        recorded = response.read()
    odd_proof = '{"cluster_id": "a", "restored_at": 5000, "proof": "ü"}'.encode()
    for answer in (page(recorded), page(odd_proof), page(b"[" * 5000), page(b"\xff"), b"no HTTP", b""):
        with service(answer) as stranger:
            old.settings = settings_from({"web": {"url": stranger.url()}})
            assert old.look() == []
            assert stranger.requests


def test_a_cluster_that_answers_at_its_own_domain_asks_nobody(old: OldNode) -> None:
    old.is_answered_by_another = False
    assert old.look() == []


def test_a_successor_in_mongodb_counts_without_a_domain(old: OldNode) -> None:
    old.settings = settings_from({})
    old.in_mongodb = "02" * 16
    assert old.look() == ["superseded"]
    old.cluster.ok("NODE", "OVERRULE", old.in_mongodb)
    assert old.look() == old.look() == []


def test_a_node_that_restarts_without_a_quorum_finds_the_successor(old: OldNode) -> None:
    old.is_answered_by_another = False
    assert old.look() == []

    old.machine = Machine("unapplied")
    old.settings = settings_from({})
    old.has_quorum = False
    old.start()
    assert old.look() == ["superseded"]
    assert old.cluster.machine.ledger.lineage.successor is None
    assert [command[0] for command in old.watch.due_commands()] == [b"~SUPERSEDED"]


def test_the_alert_names_the_latest_payouts_which_the_successor_may_lack(old: OldNode) -> None:
    for name in ("first", "second", "third", "undone", "last"):
        old.cluster.now_ms += 60_000
        old.cluster.do("REWARD", "PAYOUT", name, 0)
    old.cluster.do("REWARD", "UNDO", "undone", 0)
    old.look()
    assert re.findall(r"(\w+) \(20", old.watch.problems()[0].fix) == ["last", "third", "second"]


def test_a_node_without_a_quorum_rarely_repeats_a_handshake_that_hangs(
    old: OldNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.operations.lineage.TIMEOUT_S", 0.05)
    old.has_quorum = old.is_answered_by_another = False
    with service(silence) as proxy:
        old.settings = settings_from({"web": {"url": proxy.url("https")}})
        while old.now < 3600:
            old.look()
        eventually(lambda: len(proxy.requests) >= 2, "the requests")
        assert len(proxy.requests) == 2


def test_a_later_history_is_logged_until_it_is_overruled(old: OldNode) -> None:
    old.is_answered_by_another = False
    old.later_history = StoredHistory(10**6, 0, 1)
    assert old.look() == ["superseded"]
    (problem,) = old.watch.problems()
    assert " restore " in problem.fix
    assert "deduct" not in problem.fix

    old.cluster.ok("NODE", "OVERRULE", problem.subject)
    assert old.look() == old.watch.due_commands() == []


def test_the_advice_names_the_payouts_that_mongodb_lacks(old: OldNode) -> None:
    old.is_answered_by_another = False
    old.cluster.do("REWARD", "PAYOUT", "stored", 0)
    old.cluster.ok("~PROJECTED", old.cluster.machine.applied_index)
    old.cluster.do("REWARD", "PAYOUT", "only here", 0)
    old.later_history = StoredHistory(10**6, 0, 1)
    old.look()
    assert old.watch.problems()[0].fix.endswith("have sent: only here")


def test_a_node_that_is_still_applying_its_log_is_not_behind(old: OldNode) -> None:
    old.is_answered_by_another = False
    old.cluster.ok("~PROJECTED", 2)
    old.later_history = StoredHistory(old.cluster.machine.applied_index, 2, 1)
    assert old.look() == old.watch.due_commands() == []

    old.machine = Machine("unapplied")
    assert [command[0] for command in old.watch.due_commands()] == [b"~STORED"]
    assert old.look() == []
    assert old.cluster.machine.ledger.lineage.successor is None


def test_no_other_problem_gives_advice_beside_it(old: OldNode) -> None:
    old.look()
    (superseded,) = old.watch.problems()
    others = [replace(superseded, code=code) for code in (Code.NO_LEADER, Code.SITE_DOWN)]
    problems: list[Problem] = [*others, superseded]
    assert distinct(problems) == [superseded]


def test_importing_pymongo_does_not_use_up_the_time_of_the_first_look(
    old: OldNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = []
    old.cluster.machine.ledger.outbox.projected_index = 1
    with monkeypatch.context() as patch:
        patch.setattr("super_node.database.driver.load", lambda: calls.append("import"))
        patch.setattr("threading.Event.wait", lambda *_: calls.append("wait"))
        old.watch.wait_for_first_search()
    assert calls == ["import", "wait"]


def restart_with(old: OldNode, monkeypatch: pytest.MonkeyPatch, stored: StoredLedger) -> None:
    """Restart a node whose cluster has written up to entry 2 to MongoDB, which then has `stored`."""
    monkeypatch.setattr("super_node.server.successor_watch.stored_ledger", lambda *_: stored)
    old.is_answered_by_another = False
    old.cluster.ok("~PROJECTED", 2)
    old.start()


def refusal(old: OldNode) -> str:
    old.look()
    return old.watch.why_not_paying() or ""


def test_a_node_pays_only_after_mongodb_has_answered(old: OldNode, monkeypatch: pytest.MonkeyPatch) -> None:
    restart_with(old, monkeypatch, StoredLedger(is_read=False))
    assert old.watch.why_not_paying().startswith("BUSY")
    assert "database.enabled false" in refusal(old)

    enabled, old.settings = old.settings, settings_from({"database": {"enabled": False}})
    assert not refusal(old)
    old.settings = enabled
    assert refusal(old)

    stored = StoredLedger(old.cluster_id, history=StoredHistory(2, 0, 1))
    monkeypatch.setattr("super_node.server.successor_watch.stored_ledger", lambda *_: stored)
    assert not refusal(old)
    monkeypatch.setattr(
        "super_node.server.successor_watch.stored_ledger", lambda *_: StoredLedger(is_read=False)
    )
    assert not refusal(old)


def test_a_node_without_a_cache_or_snapshot_waits_once_its_log_shows_mongodb(
    old: OldNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    unread = StoredLedger(is_read=False)
    monkeypatch.setattr("super_node.server.successor_watch.stored_ledger", lambda *_: unread)
    old.is_answered_by_another = False
    old.last_log_index = old.machine.applied_index + 1
    old.start()
    assert not refusal(old)

    old.cluster.ok("~PROJECTED", 2)
    assert "database.enabled false" in refusal(old)


def test_a_cluster_that_never_wrote_to_mongodb_does_not_wait_for_it(old: OldNode) -> None:
    old.is_answered_by_another = False
    old.cluster.ok("~PROJECTED", 2)
    assert old.watch.why_not_paying() is None


def test_a_log_that_has_outgrown_the_checkpoint_still_waits_for_the_projector(
    old: OldNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_with(old, monkeypatch, StoredLedger(old.cluster_id, history=StoredHistory(3, 2, 1)))
    assert refusal(old).startswith("BUSY")
    old.cluster.ok("~PROJECTED", 3)
    assert not refusal(old)


@pytest.mark.parametrize(
    ("writer", "index", "pays"),
    [("01" * 15 + "00", 2, True), ("01" * 15 + "00", 3, False), ("ee" * 16, 2, False)],
    ids=["recovered predecessor", "predecessor that went on", "unrecovered"],
)
def test_a_restored_cluster_does_not_pay_beside_books_that_it_lacks(
    old: OldNode, monkeypatch: pytest.MonkeyPatch, writer: str, index: int, pays: bool
) -> None:
    restart_with(old, monkeypatch, StoredLedger(writer, history=StoredHistory(index, 0, 1)))
    assert ("restore it again" not in refusal(old)) == pays


def test_a_later_backup_stops_payouts_before_older_members_can_log_it(old: OldNode) -> None:
    old.is_answered_by_another = False
    old.later_backup = Successor("node-1/late.backup", 5000, LATER_BACKUP)
    old.machine.rules = Rules.LATER_BACKUPS - 1
    assert "a backup has later changes" in refusal(old)
    assert old.machine.ledger.lineage.successor is None

    old.machine.rules = Rules.LATER_BACKUPS
    assert old.look() == ["superseded"]
    assert "backups/node-1/late.backup`" in old.watch.problems()[0].fix
    assert "a backup has later changes" in str(old.cluster.do("REWARD", "PAYOUT", "p", 0))
