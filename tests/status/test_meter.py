"""Meter: percentiles, the last hour, and what people are told of."""

from __future__ import annotations

import logging

import pytest

from super_node.raft.application.meter import FULL_DISK, KEPT_ALERTS, QUIET_S, SAMPLE_INTERVAL_S, Histogram
from super_node.status import Figures, History
from super_node.status.meter import BAN, KEPT_COMMANDS, Meter, percentile_ms


def test_each_duration_is_counted_in_the_first_bucket_that_holds_it() -> None:
    times = Histogram(0.001, 3)
    for seconds in (0.0, 0.001, 0.0011, 0.004, 0.0041, 60.0):
        times.add(seconds)
    times.add(0.002, 10)
    assert times.bounds == [0.001, 0.002, 0.004]
    assert times.counts == [2, 11, 1, 2]
    assert times.sum_s == pytest.approx(60.0302)


@pytest.mark.parametrize(
    ("counts", "percent", "expected"),
    [
        ([0, 0, 0, 0], 99, None),
        ([100, 0, 0, 0], 99, 0.99),
        ([0, 100, 0, 0], 50, 1.5),
        ([98, 0, 2, 0], 99, 3.0),
        ([0, 0, 0, 5], 99, 4.0),  # longer than the last bound: nothing more is known
    ],
)
def test_percentiles_lie_within_their_bucket(
    counts: list[int], percent: float, expected: float | None
) -> None:
    assert percentile_ms([0.001, 0.002, 0.004], counts, percent) == pytest.approx(expected)


def look(meter: Meter, now_s: float) -> Figures:
    meter.look(now_s, Figures(clients=3, disk_free_bytes=7))
    return meter.figures


def test_figures_tell_of_the_last_seconds() -> None:
    meter = Meter()
    look(meter, 100)
    meter.calls[b"SET"] = 50
    meter.writes.add(0.0004, 50)
    meter.fsyncs.add(0.003)
    figures = look(meter, 105)
    assert (figures.commands_s, figures.clients, figures.disk_free_bytes) == (10.0, 3, 7)
    assert figures.latency_p99_ms == pytest.approx(0.4, rel=0.1) and figures.fsync_p99_ms == pytest.approx(
        4, rel=0.1
    )
    for second in range(106, 113):
        figures = look(meter, second)
    assert (figures.commands_s, figures.latency_p99_ms, figures.fsync_p99_ms) == (0, None, None)


def test_the_history_has_a_sample_each_step_and_keeps_an_hour() -> None:
    meter = Meter()
    for tick in range(60):
        look(meter, 1000 + tick * SAMPLE_INTERVAL_S * 1.01)  # the thread wakes up a little late each time
    assert meter.history.next in (12, 13)
    history = History()
    for number in range(History.KEPT + 10):
        history.add(Figures(commands_s=number))
    assert history.next == History.KEPT + 10
    assert history.since(0)["commands_s"] == list(range(10, History.KEPT + 10))
    assert history.since(history.next - 2)["commands_s"] == [History.KEPT + 8, History.KEPT + 9]
    assert history.since(history.next) == {key: [] for key in History.SERIES}


def told(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [
        record.getMessage() for record in caplog.records if record.name == "super_node.raft.application.meter"
    ]


def test_a_trouble_is_told_in_the_same_words_everywhere(caplog: pytest.LogCaptureFixture) -> None:
    meter = Meter()
    meter.alert(FULL_DISK, "the disk is full", logging.ERROR)
    assert told(caplog) == [meter.alerts[0].text] == ["the disk is full"]
    assert meter.alert_counts[FULL_DISK] == 1
    for _ in range(KEPT_ALERTS):
        meter.alert(FULL_DISK, "again")
    assert {each.text for each in meter.alerts} == {"again"}


def test_crowds_are_counted_and_told_once(caplog: pytest.LogCaptureFixture) -> None:
    now = 100.0
    meter = Meter(lambda: now)
    for number in range(1000):
        meter.alert_rate_limited(BAN, f"banned w-{number}")
    assert told(caplog) == ["banned w-0"]
    now += QUIET_S
    meter.alert_rate_limited(BAN, "banned x")
    assert told(caplog)[1:] == ["banned x (999 more before it)"]
    assert meter.alert_counts[BAN] == 1001


def test_a_slow_command_is_kept_cut_as_redis_cuts_it() -> None:
    meter = Meter()
    for _ in range(KEPT_COMMANDS + 5):
        meter.slow_command("MSET", [b"x" * 130] * 40, 0.25, "1.2.3.4:5", b"app")
    assert len(meter.slow_commands) == KEPT_COMMANDS
    newest = meter.slow_commands[-1]
    assert (newest.number, newest.took_us, newest.client_name) == (KEPT_COMMANDS + 4, 250_000, b"app")
    assert newest.words == [b"x" * 128 + b"... (2 more bytes)"] * 31 + [b"... (9 more arguments)"]


def test_error_codes_are_few_whatever_is_answered() -> None:
    meter = Meter()
    for answer in (
        b"-ERR no\r\n",
        b"-ERR again\r\n",
        b"-WRONGTYPE x\r\n",
        b"-strange Error\r\n",
        b"-\r\n",
        b"- x\r\n",
    ):
        meter.failed(answer)
    for number in range(100):
        meter.failed(b"-A%b x\r\n" % (b"B" * (number % 30) + b"CDEFG"[number % 5 : number % 5 + 1]))
    assert (meter.errors["ERR"], meter.errors["WRONGTYPE"]) == (2, 1)
    assert sum(meter.errors.values()) == 106 and len(meter.errors) <= 33
