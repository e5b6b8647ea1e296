"""A form shows the cluster's values, and says "saved" only if something has changed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.forecast import Forecast
from super_node.operations.plans import find_plan
from super_node.pay.compute import PlanError
from super_node.runtime.wording import period_label
from tests.support.local_network import LocalNetwork, local_network


@pytest.fixture
def monthly(tmp_path: Path) -> Iterator[LocalNetwork]:
    """config.yaml has the plan."""
    with local_network(tmp_path, payouts={"currency": "EUR", "pool": 900}) as network:
        network.cluster.add_fleet()
        network.cluster.run_interval()
        yield network


def test_the_pay_period_changes_after_a_preview_and_can_be_changed_back(monthly: LocalNetwork) -> None:
    cluster = monthly.cluster
    olga = monthly.visitor("operator")
    month = LedgerClient(cluster).period.all_periods()[0]

    preview = olga.send("/settings", "Save", period="week")
    assert "will end on" in preview.text and "until you set a plan for a week" in preview.text
    assert LedgerClient(cluster).period.all_periods()[0] == month

    assert "The settings are saved" in olga.send(preview, "Change the pay period").text
    forecast = Forecast(cluster)
    shortened = forecast.periods[-1]
    assert shortened.until < month.until
    for payment in forecast.payout(shortened).payments:
        assert f"{payment.earned} EUR" in preview.text
    with pytest.raises(PlanError, match="amounts are for a month"):
        forecast.earned(forecast.coming[0])
    assert olga.get("/settings").form("Save").values["period"] == "week"

    preview = olga.send("/settings", "Save", period="month")
    assert "until you set a plan" not in preview.text
    saved = olga.send(preview, "Change the pay period").text
    assert "The settings are saved" in saved and "now ends" not in saved
    assert LedgerClient(cluster).period.all_periods()[0] == month


def test_an_edit_after_the_preview_needs_a_new_preview(monthly: LocalNetwork) -> None:
    olga = monthly.visitor("operator")
    preview = olga.send("/settings", "Save", period="week")
    assert "Pay by the day?" in olga.send(preview, "Change the pay period", period="day").text
    assert olga.get("/settings").form("Save").values["period"] == "month"


def test_the_warning_names_the_running_period(monthly: LocalNetwork) -> None:
    running = find_plan(monthly.cluster, None).period
    for unit in ("week", "day"):
        warnings = monthly.run("settings", "set", "payouts.period", unit).err
        assert f"period {period_label(running)} now ends when the next {unit} begins" in warnings


def test_an_unchanged_form_is_not_called_saved(monthly: LocalNetwork) -> None:
    olga = monthly.visitor("operator")
    old = olga.get("/settings")
    assert "The settings are saved" in olga.send("/settings", "Save", title="Valley").text
    assert "Nothing has changed" in olga.send("/settings", "Save").text
    assert "Nothing has changed" in olga.send(old, "Save", title="Valley").text

    LedgerClient(monthly.cluster).fleet.post("news", "News", "A new mast")
    assert "Nothing has changed" in olga.send("/announcements/news/edit", "Save").text
    assert "is corrected" in olga.send("/announcements/news/edit", "Save", text="Two masts").text

    monthly.cluster.ok("FOLLOWER", "SET", "job", "ENROLL")
    olga.send("/services/job/push", "Create", every="5m", grace="2m")
    assert olga.get("/services/job/push").form("Save").values["grace"] == "2m"
    assert "Nothing has changed" in olga.send("/services/job/push", "Save").text
    assert "The schedule is saved" in olga.send("/services/job/push", "Save", every="10m").text
