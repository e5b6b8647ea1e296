"""What /api/v1/overview says of the members, without a node."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from super_node.raft.status import Heard
from super_node.server.problems import ProblemList
from super_node.settings import Settings
from super_node.status import Figures, why_not_ready
from super_node.status.member_events import MemberEvents
from super_node.status.meter import Meter
from super_node.web.overview import ClusterOverview, health
from super_node.web.reader import WorkerAsker
from tests.support.cluster import running
from tests.support.waiting import eventually
from tests.web.web_support import status


@pytest.mark.parametrize(
    ("changes", "level", "begins"),
    [
        ({}, "ok", "Healthy: node 2 is the leader, 3 of 3 members reachable, tolerates 1 failure"),
        (
            {"silent": (3,)},
            "warning",
            "No response from node 3: node 2 is the leader, 2 of 3 members reachable, cannot tolerate",
        ),
        ({"last_log_index": 500}, "warning", "Not ready: node 1 has 495 entries of its log to apply"),
        ({"silent": (2,)}, "critical", "Not ready: node 2 leads term 7, but is unreachable, 2 of 3"),
        ({"leader_id": None, "silent": (2, 3)}, "critical", "Not ready: node 1 knows of no leader in term 7"),
        (
            {"role": "leader", "leader_id": 1, "has_quorum": False},
            "critical",
            "Not ready: node 1 leads term 7, but no quorum answers it",
        ),
        ({"refusal": "refused by the others"}, "warning", "Not ready: refused by the others"),
        ({"role": "removed", "leader_id": None}, "critical", "Not ready: node 1 does not belong to the"),
    ],
)
def test_the_sentence_on_health_agrees_with_the_probe(
    changes: dict[str, object], level: str, begins: str
) -> None:
    seen = status(**changes)
    found, text = health(seen)
    assert (found, text[: len(begins)]) == (level, begins)
    assert found != "ok" or why_not_ready(seen) is None


def members(**changes: object) -> dict[int, dict[str, Any]]:
    overview = ClusterOverview(
        lambda: status(**changes), Meter(), WorkerAsker(lambda _request: False), problems=tuple, secure=True
    )
    return {each["id"]: each for each in overview.members()}


def test_a_member_is_shown_with_what_it_said_last() -> None:
    figures = Figures(version="9", applied_index=3, certificate_expires=int(time.time()) + 86400 * 5 + 60)
    heard = (Heard(2, 0.25, time.monotonic() - 3, figures),)
    shown = members(heard=heard, figures=Figures(version="8", applied_index=5), silent=(3,), learners=(3,))
    assert (shown[2]["role"], shown[2]["behind"], shown[2]["certificate_days"]) == ("leader", 2, 5)
    assert shown[2]["heard_s"] == pytest.approx(3, abs=1) and shown[2]["url"] == "https://h:3/"
    assert (shown[3]["role"], shown[3]["answers"], shown[3]["heard_s"]) == ("silent", False, None)
    assert shown[1]["version"] == "8" and shown[3]["version"] is None


def test_an_unreachable_member_has_no_figures_of_a_running_node() -> None:
    heard = (Heard(3, 0.25, time.monotonic() - 3, Figures(version="9", commands_s=5.0)),)
    lost = members(role="leader", leader_id=1, match=((2, 6), (3, 0)), heard=heard, silent=(3,))[3]
    assert [lost[key] for key in ("behind", "round_trip_ms", "commands_s")] == [None] * 3
    assert lost["version"] == "9"


def test_a_lost_node_and_a_new_leader_are_events() -> None:
    events = MemberEvents()
    assert events.since_last(status(leader_id=None, silent=(2, 3))) == []  # they have not started yet
    assert events.since_last(status()) == ["Node 2 is the leader, in term 7"]
    assert events.since_last(status(leader_id=None, silent=(2,))) == ["Node 2 became unreachable"]
    assert events.since_last(status(leader_id=3, term=8, silent=(2,))) == [
        "Node 3 is the new leader, in term 8"
    ]
    assert events.since_last(status(leader_id=3, term=8)) == ["Node 2 is reachable again"]


@pytest.mark.parametrize(("silent", "cause"), [((), "overloaded"), ((3,), "without the results of node 3")])
def test_missing_results_are_blamed_on_a_lost_node(silent: tuple[int, ...], cause: str) -> None:
    seen = status(silent=silent, unmeasured="overloaded=2/4")
    problems = ProblemList(lambda: seen, Settings).current()
    assert [cause in problem.text for problem in problems if problem.code == "unmeasured"] == [True]


def test_the_leader_knows_how_far_each_member_is() -> None:
    shown = members(role="leader", leader_id=1, match=((2, 6), (3, 1)))
    assert [shown[each]["behind"] for each in (1, 2, 3)] == [0, 0, 5]


@pytest.mark.process
@pytest.mark.alone
def test_survivors_know_of_a_killed_leader_within_4_s(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        dead = cluster.leader()
        cluster.kill(dead)

        def right(node: int) -> bool:
            url = f"http://127.0.0.1:{cluster.addresses[node]['http_port']}/api/v1/overview"
            with urlopen(url, timeout=4) as response:
                shown = json.load(response)
            silent = [each["id"] for each in shown["members"] if each["role"] == "silent"]
            return shown["leader"] not in (None, dead) and silent == [dead]

        eventually(lambda: all(map(right, cluster.alive())), "the new leader and the dead one", 4)
