"""The one list of problems: inside a node, and as each interface shows it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from super_node import main
from super_node.raft.status import Heard
from super_node.server.problems import ProblemList
from super_node.settings import DatabaseSettings, Settings
from super_node.status import Figures
from super_node.status.problems import Code, Problem
from tests.conftest import ROOT
from tests.support.loop import loop_of
from tests.support.services import page, service
from tests.support.waiting import eventually
from tests.web.browsing import network
from tests.web.web_support import status


class World:
    def __init__(self) -> None:
        self.now_s = 0
        self.settings = Settings()
        self.of_ledger: list[Problem] = []
        self._list = ProblemList(
            lambda: self._status, lambda: self.settings, lambda _: self.of_ledger, lambda: self.now_s
        )

    def since(self, **changes: Any) -> dict[str, int]:
        """Let a second pass. Return the second in which each problem began, by code."""
        self.now_s += 1
        self._status = status(**{"node_id": 1, "role": "follower", "leader_id": 2} | changes)
        return {each.code: each.since // 1000 for each in self._list.current()}


def heard(free: int = 10**10, **figures: Any) -> tuple[Heard]:
    return (Heard(2, 1.0, 0.0, Figures(disk_free_bytes=free, **figures)),)


def test_a_problem_keeps_its_start_until_it_ends() -> None:
    world = World()
    assert world.since(heard=heard(10**8)) == {"disk_low": 1}
    assert world.since(heard=heard(10**7), leader_id=None) == {"disk_low": 1, "no_leader": 2}
    assert world.since(heard=heard()) == {}
    assert world.since(heard=heard(5)) == {"disk_low": 4}


def test_a_restarted_node_takes_the_start_from_its_peers() -> None:
    world = World()
    world.now_s = 100
    assert world.since(heard=heard(5, problem_starts=((("disk_low", "2"), 7000),))) == {"disk_low": 7}


def test_the_manual_lists_every_code() -> None:
    manual = (ROOT / "docs/operating/monitoring.md").read_text()
    assert [code for code in Code if f"`{code}`" not in manual] == []


def test_the_leaders_problem_keeps_its_start_across_an_election() -> None:
    world, away = World(), heard(database_state="away")
    world.since(heard=away)
    world.since(leader_id=None)
    assert world.since(heard=away) == {"database_unreachable": 1}
    world.settings = Settings(database=DatabaseSettings(enabled=False))
    assert world.since(heard=away, database_lag=10**6) == {}


def test_an_outdated_ledger_neither_opens_nor_ends_a_problem() -> None:
    world = World()
    world.of_ledger = [Problem(code="mail_failing", text="a", fix="b")]
    world.since()
    world.of_ledger = [Problem(code="no_sender", text="a", fix="b")]
    assert world.since(leader_id=None) == {"mail_failing": 1, "no_leader": 2}


def test_a_node_outside_the_cluster_reports_only_that() -> None:
    assert World().since(role="removed", leader_id=None, silent=(2, 3)) == {"node_removed": 1}
    assert World().since(refusal="new data", leader_id=None, silent=(2, 3)) == {"node_rejected": 1}


@pytest.mark.process
def test_all_interfaces_show_what_single_nodes_have_found(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def keys(problems: list[dict[str, Any]]) -> set[tuple[str, str]]:
        assert all(each["since"] and each["fix"] for each in problems)
        return {(each["code"], each["subject"]) for each in problems}

    def all_nodes_list(wanted: set[tuple[str, str]]) -> bool:
        return all(
            {each.key for each in loop_of(node).application.meter.problems} == wanted
            for node in net.nodes.by_id.values()
        )

    for name in ("CHECK_S", "MAX_GAP_S"):
        monkeypatch.setattr(f"super_node.server.backups.{name}", 0.2)
    (tmp_path / "backups").mkdir()
    (tmp_path / "backups/node-2").touch()
    settings = {"database": {"enabled": False}, "backup": {"keep": 1, "dir": str(tmp_path / "backups")}}
    with (
        service(page(status=502)) as proxy,
        network(tmp_path, 3, web={"url": proxy.url(path="/fleet")}, **settings) as net,
    ):
        wanted = {("site_down", ""), ("backup_failed", "2")}
        eventually(lambda: all_nodes_list(wanted), "the problems", 20)
        command = ["status", "--json", "--config", str(net.config)]
        assert main(command) == 0
        assert keys(json.loads(capsys.readouterr().out)["problems"]) == wanted
        assert main([*command, "--strict"]) == 1
        assert keys(json.loads(net.visitor("operator").get("/api/v1/problems").body)["problems"]) == wanted
        assert b'{code="backup_failed",subject="2"}' in net.visitor("operator").get("/metrics").body
        (tmp_path / "backups/node-2").unlink()
        proxy.answer = page(net.nodes.leader().status().cluster_id.encode())
        eventually(lambda: all_nodes_list(set()), "the end of the problems", 20)
        assert main([*command, "--strict"]) == 0
