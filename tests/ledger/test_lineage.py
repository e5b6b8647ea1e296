"""What a superseded cluster refuses, and how the operator overrules that."""

from __future__ import annotations

import json
from pathlib import Path
from unittest import mock

import pytest

from super_node.commands import COMMANDS, Error
from super_node.ledger.lineage import AT_WEB_URL, REFUSED_COMMANDS, Lineage, Successor
from super_node.runtime.asking import ClusterError
from tests.support.local_cluster import IBAN, LocalCluster
from tests.support.local_network import LocalNetwork

NEW = "ab" * 16
FOUND = json.dumps({"cluster_id": NEW, "restored_at": 2**45, "place": AT_WEB_URL})


@pytest.fixture
def period(local: LocalNetwork) -> str:
    """A closed period of Ann and Bob, who also have points."""
    local.cluster.add_fleet()
    for key, value in (("payer_name", "Fleet"), ("payer_iban", IBAN)):
        assert local.run("settings", "set", f"payouts.{key}", value).code == 0
    return local.cluster.close_period()


def test_no_kind_of_payout_begins_until_the_operator_overrules(local: LocalNetwork, period: str) -> None:
    cluster = local.cluster
    cluster.do("MONEY", "ADJUST", "ann", "5", "EUR", "bonus", "1")
    cluster.ok("~SUPERSEDED", FOUND)
    for options in (("--period", period), ("--owed",), ()):
        refused = local.run("payout", "p", *options)
        assert refused.code == 1
        assert "superseded" in refused.err
    assert "superseded" in str(cluster.do("REWARD", "CLAIM", "roof", 1, "own"))
    assert "superseded" in str(cluster.do("REWARD", "PAYOUT", "p", 0))
    assert not cluster.machine.ledger.payouts
    assert local.run("payout", "p", "--period", period, "--dry-run").code == 0

    assert isinstance(cluster.do("NODE", "OVERRULE", "cd" * 16), Error)
    for _ in range(2):
        assert local.run("cli", "NODE", "OVERRULE", NEW).code == 0
    cluster.ok("~SUPERSEDED", FOUND)
    assert local.run("payout", "p", "--period", period).code == 0
    actions = [entry.action for entry in cluster.machine.ledger.audit_trail.entries]
    assert (actions.count("superseded"), actions.count("overruled")) == (1, 1)


@pytest.mark.parametrize("command", ["REWARD PAYOUT", "PERIOD COMMIT"])
def test_an_interrupted_payout_is_not_completed(local: LocalNetwork, period: str, command: str) -> None:
    cluster = local.cluster
    assert cluster.interrupt(lambda: cluster.pay(period), lambda words: " ".join(words[:2]) == command)
    cluster.ok("~SUPERSEDED", FOUND)
    assert "superseded" in local.run("payout", period, "--period", period).err
    assert cluster.machine.ledger.payout_records[period].complete_at is None


@pytest.mark.parametrize("was_exported", [False, True])
def test_no_payment_file_is_written(
    local: LocalNetwork, period: str, tmp_path: Path, was_exported: bool
) -> None:
    first = ("--sepa", tmp_path / "first.xml") if was_exported else ()
    assert local.run("payout", "p", "--period", period, *first).code == 0
    local.cluster.ok("~SUPERSEDED", FOUND)

    refused = local.run("payout", "p", "--period", period, "--sepa", tmp_path / "again.xml")
    assert refused.code != 0
    assert "superseded" in refused.err
    assert not (tmp_path / "again.xml").exists()
    for older_program in (("PREPARE", "p", "run", 0, "[]"), ("EXPORT", "p", "run", 1, 0, "{}")):
        assert "superseded" in str(local.cluster.do("MONEY", *older_program))


def test_nobody_is_asked_to_pay_by_hand_or_can_write_into_the_old_books(
    local: LocalNetwork, period: str
) -> None:
    assert local.run("payout", "p", "--period", period).code == 0
    treasurer = local.visitor("treasurer")
    assert "Send payout" in treasurer.get("/").text
    local.cluster.ok("~SUPERSEDED", FOUND)

    assert "Send payout" not in treasurer.get("/").text
    for path in ("/", "/payouts", "/payouts/payout?name=p"):
        page = treasurer.get(path)
        assert (page.code, "restored elsewhere" in page.text) == (200, True)
    for words in (("payouts",), ("payout", "p", "--json"), ("money", "balances")):
        done = local.run(*words)
        assert (done.code, "do not pay" in done.err) == (0, True)
    assert local.run("payout", "p", "--paid").code == 1
    assert local.run("money", "adjust", "ann", "5", "--reason", "bonus", "--id", "1").code == 1
    assert COMMANDS.keys() >= REFUSED_COMMANDS


def test_the_owners_mails_wait_until_the_operator_overrules(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    local.start_notifier()
    cluster.ok("~SUPERSEDED", FOUND)
    for _ in range(3):
        cluster.run_interval(down=["roof"])
    assert local.mails() == []

    cluster.ok("NODE", "OVERRULE", NEW)
    assert [mail.to for mail in local.mails()] == ["ann@example.org"]


def report_history(cluster: LocalCluster, applied_index: int, projected_index: int, **more: bool) -> None:
    history = {"applied_index": applied_index, "projected_index": projected_index, "written_at": 1}
    cluster.ok("~STORED", json.dumps(history | more))


@pytest.mark.parametrize(
    ("more_applied", "more_projected", "differs", "is_behind"),
    [(0, 0, False, False), (1, 0, False, True), (-1, 1, False, True), (-1, 0, True, True)],
    ids=["own history", "ahead of the log", "the log has grown past it", "other records"],
)
def test_the_ledger_decides_whether_mongodb_has_a_later_history(
    more_applied: int, more_projected: int, differs: bool, is_behind: bool
) -> None:
    cluster = LocalCluster()
    cluster.ok("~PROJECTED", 2)
    report_history(cluster, cluster.machine.applied_index + more_applied, 2 + more_projected, differs=differs)
    assert cluster.machine.ledger.lineage.is_behind == is_behind


def test_a_cluster_that_is_behind_stays_stopped_while_its_log_grows(local: LocalNetwork, period: str) -> None:
    cluster = local.cluster
    stored_index = cluster.machine.applied_index + 2
    report_history(cluster, stored_index, 0)
    for _ in range(3):
        cluster.run_interval()
    assert cluster.machine.applied_index > stored_index

    refused = local.run("payout", "p", "--period", period)
    assert (refused.code, "older state" in refused.err) == (1, True)
    assert "older state" in local.visitor("treasurer").get("/payouts").text

    cluster.ok("NODE", "OVERRULE", f"history-{stored_index}")
    report_history(cluster, stored_index, stored_index)
    assert local.run("payout", "p", "--period", period).code == 0
    report_history(cluster, 10**6, 0)
    assert cluster.machine.ledger.lineage.is_behind


def test_the_first_secret_stays() -> None:
    cluster = LocalCluster()
    for secret in ("first", "second"):
        cluster.ok("~LINEAGE", secret)
    assert cluster.machine.ledger.lineage.secret == "first"


def test_the_cluster_that_takes_over_is_the_later_one_even_if_its_clock_is_behind() -> None:
    superseded = Lineage("secret", restored_at=500, successor=Successor(NEW, 900, AT_WEB_URL))
    assert superseded.taken_over(100) == Lineage("secret", restored_at=901)
    assert superseded.taken_over(2000).restored_at == 2000


def test_a_node_that_must_not_pay_yet_answers_only_retries(local: LocalNetwork, period: str) -> None:
    local.cluster.set_plan(basis="points")
    claim = ("REWARD", "CLAIM", "roof", "1", "own")
    accepted = local.admin.ask(*claim)
    assert local.run("payout", "first", "--period", period).code == 0
    local.cluster.do("MONEY", "ADJUST", "ann", "5", "EUR", "bonus", "1")

    with mock.patch(
        "tests.support.local_network._Node.why_not_paying", return_value=Error("ERR not compared")
    ):
        assert local.admin.ask(*claim) == accepted
        assert local.run("payout", "first", "--json").code == 0
        file = local.config.with_name("first.xml")
        for options in (("first", "--sepa", file), ("second", "--owed")):
            assert "not compared" in local.run("payout", *options).err
        for command in (
            ("REWARD", "CLAIM", "roof", "1", "second"),
            ("ONCE", "s", "1", "REWARD", "PAYOUT", "p", "0"),
        ):
            with pytest.raises(ClusterError, match="not compared"):
                local.admin.ask(*command)
    assert list(local.cluster.machine.ledger.payouts) == ["first"] and not file.exists()
