"""Five years of daily periods in the state machine, without MongoDB: no limit changes an amount.

The bounds of periods, lists, outages, intervals and sessions are the real ones. Those that only a large fleet
reaches are lowered."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from super_node.commands import Error
from super_node.ledger import outbox, paged_list
from super_node.ledger.enrollment import audit
from super_node.ledger.measurement.uptime import MAX_OUTAGES
from super_node.ledger.money.periods import MAX_KEPT
from super_node.ledger.notification import notices
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.machine import snapshot
from super_node.machine.machine import Machine
from super_node.operations.payouts.period_payout import pay_period
from super_node.runtime.page_file import PageFile
from super_node.settings import load_settings
from tests.cli.payouts.test_old_payouts import statements
from tests.cli.payouts.test_period_payout import PAYER, Office

DAYS = 1826


def test_five_years(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name, value in (
        (audit, "MAX_AUDIT_ENTRIES", 500),
        (audit, "_DROPPED_AT_ONCE", 50),
        (notices, "MAX_NOTICES", 500),
        (outbox, "MAX_ROWS", 8000),
        (outbox, "MAX_RECORDS", 1000),
        (paged_list, "new_pages", partial(PageFile, tmp_path)),
    ):
        monkeypatch.setattr(module, name, value)
    office = Office(tmp_path)
    office.plan("payouts: {period: day, currency: EUR, rate: 100, " + PAYER + "}")
    cluster, ledger, settings = (
        office.cluster,
        office.ledger,
        load_settings(tmp_path / "config.yaml", {}).payouts,
    )
    cluster.ok(
        "FOLLOWER", "SET", "whale", "ENROLL", "WEIGHT", 10**18
    )  # it earns the most points in each turn
    office.pay("first", "--period", office.day())
    then, last_unpaid = statements(office, "first", tmp_path / "then"), []
    for day in range(1, DAYS):
        cluster.ok("ONCE", f"session-{day}", 1, "INCR", "days")
        period = office.day(a=day % 4)
        if day % 9 == 0:
            payments = pay_period(cluster, settings, period, period).result.payments
            assert [it.amount for it in payments[:2]] == [f"{100 - 10 * (day % 4)}.00", "200.00"], period
        else:
            last_unpaid = [*last_unpaid[-80:], (period, day % 4)]

    machine, (period, misses) = cluster.machine, last_unpaid[0]
    assert (
        ledger.outbox.dropped_rows
        and ledger.audit_trail.entries[0].serial > 1 < ledger.notices.kept[0].serial
    )
    assert {NoticeKind.OUTBOX, NoticeKind.EXPIRING, NoticeKind.EXPIRED} <= {
        each.kind for each in ledger.notices.kept
    }
    assert len(ledger.timesheet_of(ledger.known("a")).past_outages()) == MAX_OUTAGES
    assert sum(each.state(machine.at_ms) == "closed" for each in ledger.periods.in_order) == MAX_KEPT
    assert len(machine.sessions.by_name) <= 1 and len(machine.sessions.tombstones) <= 31
    assert isinstance(cluster.do("ONCE", f"session-{DAYS - 9}", 1, "INCR", "days"), Error)
    assert ledger.known("whale").earned == DAYS * 10 * 10**9
    assert office.amounts("late", "--period", period)["ann"] == f"{100 - 10 * misses}.00"

    now = statements(office, "first", tmp_path / "now")
    assert now.keys() == then.keys() and b"200.00" in now["bob.html"]
    assert all(now[name] == then[name] for name in then if name.endswith(".json"))
    assert "lack the changes" in office.run("payout", "first", "--statements", tmp_path / "now").out
    assert snapshot.load(Machine(machine.cluster_name), machine.dump()).digest() == machine.digest()
