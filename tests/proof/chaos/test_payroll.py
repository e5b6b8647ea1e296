"""The checks of services, fleet changes, periods and payouts find what is wrong, and nothing else."""

from __future__ import annotations

import threading
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from tests.proof.chaos import payroll
from tests.proof.chaos.clients import Findings
from tests.proof.chaos.listeners import MongoWatch
from tests.proof.chaos.payroll import Json, Terms, figures_of
from tests.proof.chaos.services import DOWN, FLAPPING, UP, check_services, unmeasured

PERIOD = {"period": "2000-01-01", "from": 0, "until": 1000, "state": "closed", "payout": "2000-01-01"}
NEXT = {"period": "2000-01-02", "from": 1000, "until": 2000, "state": "running", "payout": None}
TRAIL: list[Json] = [
    {"at": 100, "follower": "web", "action": "add", "new": {"owner": "ann"}},
    {"at": 400, "follower": "web", "action": "owner", "new": "cy"},
    {"at": 500, "follower": "web", "action": "retire", "new": "retired"},
]


def shares(**of_cy: Any) -> list[Json]:
    share = dict.fromkeys(payroll.FIGURES, 0) | {"follower": "web"}
    return [
        share | {"owner": "ann", "weight_ms": 300, "up_ms": 300},
        share | {"owner": "cy", "weight_ms": 100, "up_ms": 100} | of_cy,
    ]


def payout(**changes: Any) -> Json:
    owners = [
        {"owner": "ann", "earned": "750.00", "amount": "750.00", "carried": "0.00"},
        {"owner": "cy", "earned": "250.00", "amount": "0.00", "carried": "250.00"},
    ]
    return {
        "payout": "p",
        "owners": owners,
        "services": shares(),
        "total": "750.00",
        "remainder": "0",
    } | changes


def test_an_acknowledged_change_must_be_there_once() -> None:
    listed = [{"id": "web", "owner": "cy", "weight": 1, "retired": True}]
    assert not payroll.check_fleet({"web": Terms("cy", retired=True)}, listed)
    assert payroll.check_fleet({"web": Terms("cy", 2, retired=True)}, listed)
    changes: dict[str, list[payroll.Change]] = {"web": [("owner", "cy"), ("retired", True)]}
    assert not payroll.check_trail(changes, TRAIL)
    assert payroll.check_trail(changes, TRAIL[:-1])
    assert payroll.check_trail(changes, TRAIL + TRAIL[-1:])


@pytest.mark.parametrize("change", [{"state": "closing"}, {"from": 1}, {"payout": "another"}])
def test_a_period_only_moves_forward(change: Json) -> None:
    assert not payroll.check_periods([PERIOD], [PERIOD, NEXT])
    assert payroll.check_periods([PERIOD], [PERIOD | change, NEXT])
    assert payroll.check_periods([], [PERIOD, NEXT | {"from": 1001}])
    assert payroll.check_periods([PERIOD, NEXT], [PERIOD])


@pytest.mark.parametrize("change", [{"up_ms": 101}, {"owner": "ann"}, {"weight_ms": 200}])
def test_wrong_figures_are_found(change: Json) -> None:
    right, wrong = figures_of(shares()), figures_of(shares(**change))
    assert not payroll.check_figures(PERIOD, right, TRAIL) + payroll.check_copies(
        "it", right, {"node": right}
    )
    assert payroll.check_figures(PERIOD, wrong, TRAIL)
    assert payroll.check_copies("it", right, {"node 1": right, "MongoDB": wrong})


@pytest.mark.parametrize(
    ("paid", "figures", "previous", "complaint"),
    [
        (payout(remainder="0.01"), shares(), None, "not the pool"),
        (payout(total="750.01"), shares(), None, "not the sum"),
        (payout(), shares(), payout(), "carried in"),
        (payout(), shares(points=1), None, "its lines"),
        (payout(services=shares(down_ms=1)), shares(down_ms=1), None, "has earned"),
    ],
)
def test_a_wrong_payout_is_found(
    paid: Json, figures: list[Json], previous: Json | None, complaint: str
) -> None:
    assert not payroll.check_payout(payout(), figures_of(shares()), None)
    assert complaint in payroll.check_payout(paid, figures_of(figures), previous)[0]


@pytest.mark.parametrize(
    ("name", "field"),
    [("port", "down_s"), ("web", "down_s"), ("web", "penalties"), ("sick", "up_s"), ("closed", "earned")],
)
def test_a_service_that_is_measured_wrongly_is_found(name: str, field: str) -> None:
    nothing = {"up_s": 0, "down_s": 0, "earned": 0, "penalties": 0}
    infos = {each: nothing | {"up_s": 9} for each in UP} | {each: nothing | {"down_s": 9} for each in DOWN}
    assert unmeasured(infos | {FLAPPING: nothing | {"up_s": 1}}) == ["flapping has no down_s"]
    assert not check_services(infos, [])
    infos[name][field] = 1
    assert check_services(infos, [])
    assert bool(check_services(infos, [0.2])) == (name != "web")


def test_a_period_that_closes_twice_is_found() -> None:
    findings, period = Findings(), dict[str, Any](period="2000-01-01")
    watch, empty = MongoWatch("", findings, threading.Event()), SimpleNamespace(find=lambda *_: [])
    database = {"projection": empty, "rewards": empty, "periods": SimpleNamespace(find=lambda *_: [period])}
    for day in (None, 2, 2, 3):
        assert not findings.wrong
        period["closed_at"] = day and datetime(2000, 1, day, tzinfo=UTC)
        watch._look(database)
    assert findings.wrong
