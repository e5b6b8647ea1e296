"""A short `make year` finds nothing, and each of its checks finds a fault that is put in."""

from __future__ import annotations

import re
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import pytest
import redis

from super_node.pay import compute
from super_node.raft.settings import StorageSettings
from tests.proof.year import figures, model, node
from tests.proof.year.figures import WARM_UP, growth
from tests.proof.year.node import Node
from tests.proof.year.run import MailRun, MongoRun, Report, cost_ratios, days_of, live
from tests.support.mongodb import need_mongod

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

# This node ignores weekly windows after the first weeks, and leaks in its state and on its heap.
FAULTY_NODE = """
import runpy
from super_node.fleet import intervals
from super_node.fleet.intervals import next_system_command

def leaking(ledger, now_ms, *others, leaked=[]):
    ledger.notices.marks[str(now_ms)] = "leak"
    leaked += [bytes([1]) * 300 for _ in range(40)]
    return next_system_command(ledger, now_ms, *others)

intervals.next_system_command, intervals.MAX_REPEATS = leaking, 0
runpy.run_module("tests.proof.year.node_program", run_name="__main__")
"""


@pytest.fixture(scope="module")
def report(tmp_path_factory: pytest.TempPathFactory) -> Report:
    need_mongod()
    return live(MongoRun(tmp_path_factory.mktemp("year"), 12, days_of(2), seed=1, incidents=True))[0]


def test_two_months_with_every_incident_agree_with_the_model(report: Report) -> None:
    assert not report.violations and [each.name for each in report.months] == ["2038-01", "2038-02"]
    assert (report.done["restarts"], report.done["restores"], report.done["returns"]) == (3, 1, 2)


def test_people_who_act_only_on_mail_pay_every_month_without_mongodb(tmp_path: Path) -> None:
    (report,) = live(MailRun(tmp_path, 12, days_of(2), seed=1, incidents=True))
    assert not report.violations and [each.name for each in report.months] == ["2038-01", "2038-02"]
    assert (report.done["restores"], report.done["approvals"], report.done["reminders"]) == (1, 4, 1)


def test_a_run_may_end_before_a_returned_transfer_is_repeated(tmp_path: Path) -> None:
    (report,) = live(MailRun(tmp_path, 12, days_of(1, first_day=30), seed=1, incidents=False))
    assert not report.violations
    assert (report.done["returns"], report.done["approvals"]) == (1, 1)


def test_nobody_pays_without_a_mail(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SUPER_NODE_NOTIFY__PENDING_WORK", "false")
    with pytest.raises(node.RunError, match="nobody was asked to pay 2038-01"):
        live(MailRun(tmp_path, 12, days_of(1, first_day=30), seed=1, incidents=False))


def test_no_hour_passes_before_a_large_fleet_is_probed(tmp_path: Path) -> None:
    need_mongod()
    run = MongoRun(tmp_path, 300, days_of(1, first_day=31), seed=1, incidents=False)
    run._lead = 24  # as in the year: a wait for MongoDB would give the node time
    assert not live(run)[0].violations


def test_the_model_uses_nothing_of_the_product() -> None:
    assert not re.findall(r"^\s*(?:from|import) (?:super_node|tests)", Path(model.__file__).read_text(), re.M)


def test_wrong_uptime_wrong_pay_and_leaks_are_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    need_mongod()
    price = compute.price_of
    monkeypatch.setattr(compute, "price_of", lambda *given: price(*given) * Fraction(9999, 10000))
    monkeypatch.setattr(node, "PROGRAM", ("-c", FAULTY_NODE))
    monkeypatch.setattr(figures, "WARM_UP", 1)
    (faulty,) = live(MongoRun(tmp_path, 12, days_of(2, first_day=29), seed=1, incidents=False))
    found = "\n".join(faulty.violations)
    for check in (
        *("bank file 2038-01", "credited in 2038", "paid in 2038", "uptime of 2038-02", "uptime in MongoDB"),
        *("the state's notices.marks", "the number of objects", "the memory has grown"),
    ):
        assert check in found
    assert "uptime of 2038-01" not in found


@pytest.mark.parametrize(
    "figure",
    [
        "memory",
        "log_cache",
        "disk",
        "backup",
        "restart_s",
        "descriptors",
        "threads",
        "pages_s",
        "collections",
    ],
)
def test_each_figure_has_a_limit(report: Report, figure: str) -> None:
    steady = [report.months[-1]] * WARM_UP
    excess = {
        "log_cache": 64 << 20,
        "pages_s": {"owner": 60.0},
        "collections": {"intervals": (10**5, 0), "summary": (0, 0)},
    }
    grown = replace(steady[0], **{figure: excess.get(figure) or 20 * getattr(steady[0], figure)})
    assert not [*growth([*steady, steady[0]])] and len([*growth([*steady, grown])]) == 1


@pytest.mark.parametrize(("page_s", "reference_s", "violations"), [(3, 1, 1), (3, 2, 0), (1.5, 0.5, 1)])
def test_page_times_are_relative_to_the_speed_of_the_machine(
    report: Report, page_s: float, reference_s: float, violations: int
) -> None:
    early = replace(report.months[-1], pages_s={"public": 1.0}, reference_s=1.0)
    late = replace(early, pages_s={"public": page_s}, reference_s=reference_s)
    assert len([*growth([*[early] * WARM_UP, late])]) == violations


def test_the_costs_of_two_fleets_are_divided(report: Report) -> None:
    costly = replace(report, cpu_s={**report.cpu_s, "node": 16 * report.cpu_s["node"]})
    assert {what: ratio for what, ratio in cost_ratios(report, costly).items() if ratio != 1} == {
        "CPU of node": 16
    }


def test_a_restart_keeps_no_log_segment_in_memory(tmp_path: Path) -> None:
    node, segment_bytes = Node(tmp_path, None, hour=596_000), StorageSettings().segment_bytes
    try:
        node.start()
        empty = node.memory
        with redis.Redis("127.0.0.1", node._ports["client_port"]) as client:
            for _ in range(105):
                client.set("key", b"x" * (segment_bytes // 100))
            client.execute_command("RAFT", "SNAPSHOT")
        node.stop()
        node.start()
        assert node.memory < empty + segment_bytes / 2
    finally:
        node.stop()
