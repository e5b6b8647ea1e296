"""Help, suggestions, questions and summaries: what a person in a terminal gets, and a script does not."""

from __future__ import annotations

import io
import json
import sys
from pathlib import Path

import pytest

from super_node.cli import output, streams
from super_node.cli.status import missing, to_table
from super_node.ledger_client import LedgerClient
from super_node.remote.link import Failure
from super_node.remote.reports import NodeReport, judge
from super_node.settings import Settings
from tests.support.local_cluster import SLOW_POLICY, LocalCluster, run_program
from tests.support.local_network import LocalNetwork


@pytest.fixture
def club() -> LocalCluster:
    cluster = LocalCluster(**SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    return cluster


@pytest.mark.parametrize(("typed", "meant"), [("stauts", "status"), ("fleet aply", "fleet apply")])
def test_a_typo_gets_a_suggestion(typed: str, meant: str) -> None:
    result = run_program(*typed.split())
    assert result.code == 2 and f" {meant}`?" in result.err


@pytest.mark.parametrize("command", ["", "payout", "fleet apply"])
def test_help_is_a_command(command: str) -> None:
    assert run_program("help", *command.split()) == run_program(*command.split(), "--help")


def test_a_bonus_without_an_id_is_entered_once(club: LocalCluster) -> None:
    first = club.command("money", "adjust", "ann", "25", "--reason", "a disk", "--json")
    again = club.command("money", "adjust", "ANN", "25.00", "--reason", "a disk")
    assert again.code == 1 and json.loads(first.out)["id"] in again.err
    assert club.command("money", "adjust", "ann", "25", "--reason", "a second disk").code == 0
    assert [balance.owed for balance in LedgerClient(club).money.all_balances()] == ["50.00"]


def test_the_list_shows_what_is_withheld(club: LocalCluster) -> None:
    club.command("money", "adjust", "ann", "-30", "--reason", "a cable")
    words = " ".join(club.command("payout", "p", "--period", club.close_period()).out.split())
    assert "earned withheld amount" in words and "100.00 30.00 70.00" in words


def test_status_begins_with_services_and_money_and_names_a_wide_outage(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.cluster.close_period()
    first_line = run_program("status", "--config", local.config).out.splitlines()[0]
    assert first_line.startswith("Healthy: 1 of 1 node, 2 of 2 services up. December waits for its payout.")

    for service in ("roof", "mill"):
        local.cluster.ask("FOLLOWER", "SET", service, "GROUP", "Valley")
    local.cluster.run_interval(["roof", "mill"])
    result = run_program("status", "--strict", "--config", local.config)
    assert result.code == 0
    assert "300.00 EUR" in result.out and "/excuses/new?group=Valley&from=" in result.out


def test_status_needs_attention_only_for_a_reason_that_it_names(local: LocalNetwork) -> None:
    def first_line() -> str:
        return run_program("status", "--config", local.config).out.splitlines()[0]

    local.cluster.ask("FOLLOWER", "CHECK", "roof", "http://roof.example/")
    assert first_line().startswith("Healthy: 1 of 1 node, 0 of 1 service up, 1 awaiting a measurement.")
    local.cluster.run_interval(["roof"])
    assert first_line().startswith("Needs attention")
    assert "fleet list --down" in first_line()


def test_status_names_each_stopped_node_once() -> None:
    settings = Settings()
    cluster = judge(
        tuple(NodeReport(node, {}, "refused", Failure.REFUSED) for node in settings.cluster.nodes)
    )
    text = str(to_table(cluster, missing(cluster, settings, Path("config.yaml")))).lower()
    assert [text.count(f"node {number}") for number in (1, 2, 3)] == [1, 1, 1]
    assert "--id 2" in text


def test_a_terminal_gets_isolated_text_and_exact_data(monkeypatch: pytest.MonkeyPatch) -> None:
    name = "\u202eدار"
    terminal = io.StringIO()
    monkeypatch.setattr(terminal, "isatty", lambda: True)
    monkeypatch.setattr(sys, "stdout", terminal)
    with streams.isolating_terminals():
        print(name, 5)
        output.print_json(name)
        streams.print_csv([name])

    text, as_json, as_csv = terminal.getvalue().split("\n")
    assert text == "\u2068دار\u2069 5"
    assert json.loads(as_json) == as_csv == name
