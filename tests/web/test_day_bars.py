"""The uptime bars show local days, although the totals are kept by UTC day."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from super_node.web.day_bars import DayBar, Measurements, day_runs

BERLIN = ZoneInfo("Europe/Berlin")


def utc(moment: str) -> int:
    return 1000 * int(datetime.fromisoformat(f"2027-{moment}+00:00").timestamp())


UPTIMES = {utc("11-01 00:00"): 100.0, utc("11-02 00:00"): 95.14, utc("11-03 00:00"): 100.0}
OUTAGE = utc("11-02 22:50"), utc("11-03 00:00")
DOWN_MS = OUTAGE[1] - OUTAGE[0]
NOW = utc("11-03 12:00")


@pytest.mark.parametrize(
    ("zone", "second", "third"),
    [
        ("Europe/Berlin", ("partly", "down for 10 min"), ("down", "down for 1 h")),
        ("Asia/Tokyo", ("up", "no downtime"), ("down", "down for 1 h 10 min")),
        ("America/Los_Angeles", ("down", "down for 1 h 10 min"), ("up", "no downtime")),
    ],
)
def test_an_outage_is_split_at_local_midnight(
    zone: str, second: tuple[str, str], third: tuple[str, str]
) -> None:
    bars = Measurements(UPTIMES, [OUTAGE], DOWN_MS).bars(NOW, 2, ZoneInfo(zone))
    assert bars == [DayBar("2 Nov", *second), DayBar("3 Nov", *third)]


def test_today_begins_at_local_midnight() -> None:
    bars = Measurements(UPTIMES, [OUTAGE], DOWN_MS).bars(utc("11-03 23:30"), 2, BERLIN)
    assert [run.tooltip for run in day_runs(bars)] == ["3 Nov: down for 1 h", "4 Nov: no downtime"]


def test_the_last_day_of_summer_time_has_25_hours() -> None:
    bars = Measurements({}, [(utc("10-01 00:00"), NOW)], 0).bars(NOW, 4, BERLIN)
    assert [run.tooltip for run in day_runs(bars)] == [
        "31 Oct: down for 1 day 1 h",
        "Each day from 1 Nov to 2 Nov: down for 1 day",
        "3 Nov: down for 13 h",
    ]


@pytest.mark.parametrize("kept", [[], [(utc("11-02 22:50"), utc("11-02 22:51"))]])
def test_a_day_whose_outages_are_no_longer_kept_names_utc(kept: list[tuple[int, int]]) -> None:
    bars = Measurements(UPTIMES, kept, DOWN_MS).bars(NOW, 4, BERLIN)
    assert [bar.kind for bar in bars] == ["none", "up", "down", "up"]
    assert bars[2].text == "95.14% up (UTC day)"


def test_the_outages_of_a_former_owner_are_left_out() -> None:
    bars = Measurements({}, [OUTAGE], DOWN_MS).bars(NOW, 2, BERLIN, since_ms=utc("11-02 23:55"))
    assert [bar.text for bar in bars] == ["not measured", "down for 5 min"]


def test_the_local_day_before_the_enrollment_is_not_measured() -> None:
    bars = Measurements(UPTIMES, [OUTAGE], DOWN_MS, joined_at=utc("11-01 23:30")).bars(NOW, 3, BERLIN)
    assert [bar.kind for bar in bars] == ["none", "partly", "down"]
