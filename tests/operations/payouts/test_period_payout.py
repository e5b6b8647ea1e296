"""A payout through the operations alone, as a web page makes it."""

from __future__ import annotations

import re
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.commands import Error
from super_node.fleet.calendar import due_plan
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.period_commands import due_closing
from super_node.operations.payouts import runs
from super_node.operations.payouts.exports import draft_files, record_files
from super_node.operations.payouts.payment_files import FileRequest, PaymentFileError
from super_node.operations.payouts.payout_overview import read_overview
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.payouts.statements import assemble_statements
from super_node.pay.compute import PlanError
from super_node.pay.record import verify
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from super_node.settings import settings_from
from tests.machine.machine_support import Driver
from tests.pay.payments import IBAN
from tests.support.local_cluster import is_read
from tests.support.policy import members_json, policy_json

SETTINGS = settings_from(
    {"payouts": {"period": "day", "currency": "EUR", "pool": "300", "payer_name": "Net", "payer_iban": IBAN}}
)
PLAN = SETTINGS.payouts
SEPA = FileRequest({"sepa": "first.xml"})


class ClosedDay:
    """An Asker for a state machine in which Ann's service was up for a whole period."""

    def __init__(self) -> None:
        self.do = do = Driver()
        ledger, policy = do.machine.ledger, policy_json(interval_ms=DAY_MS)
        for version in range(2, NEWEST + 1):
            self.ask("~RULES", version)
        self.ask("~TERM", 1, policy, members_json("node-1"))
        do.now_ms += DAY_MS - do.now_ms % DAY_MS
        self.ask(*due_plan(ledger.periods, PLAN, do.now_ms))
        self.ask("OWNER", "SET", "ann", "ACCOUNT", IBAN)
        self.ask("FOLLOWER", "SET", "a", "ENROLL", "OWNER", "ann")
        self.ask("~OPEN", 1, do.now_ms + DAY_MS, 1, policy)
        self.ask("FOLLOWER", "REPORT", "a", 1, "")
        do.now_ms += DAY_MS
        self.ask("~CLOSE", 1, 1, 0, "node-1")
        while closing := due_closing(ledger, do.now_ms):
            self.ask("~FINISH", closing.number)
        self.period = ledger.periods.in_order[ledger.periods.closed - 1].name

    def ask(self, *words: Any) -> Any:
        if is_read(words):
            reply = self.do.machine.read([word.encode() for word in words], self.do.now_ms)
        else:
            reply = self.do(*words)
        if isinstance(reply, Error):
            raise ClusterError(reply)
        return reply.decode() if isinstance(reply, bytes) else reply


def test_preview_pay_download_and_mark_as_paid() -> None:
    cluster, steps = ClosedDay(), list[object]()
    preview = pay_period(cluster, PLAN, "first", cluster.period, files=SEPA, dry_run=True)
    assert [(each.owner, each.amount) for each in preview.result.payments] == [("ann", "300.00")]
    assert (preview.recorded, read_overview(cluster).payouts) == (None, [])

    paid = pay_period(cluster, PLAN, "first", cluster.period, progress=lambda *step: steps.append(step))
    assert (paid.run.state, paid.run.repeated, paid.result) == ("new", False, preview.result)
    assert steps and [each.state for each in paid.payments] == ["due"]

    download = pay_period(cluster, PLAN, "first", files=SEPA)
    files = record_files(cluster, PLAN, draft_files(cluster, PLAN, download, SEPA))
    assert (download.run.state, download.run.repeated) == ("complete", True)
    assert re.findall(rb'Ccy="EUR">([0-9.]+)<', files.contents["sepa"]["first.xml"]) == [b"300.00"]

    statements = assemble_statements(
        cluster, SETTINGS, download, lambda: pytest.fail("MongoDB is not needed")
    )
    assert paid.recorded and verify(statements.record).sha256 == paid.recorded.sha256
    assert [(each.name, b"300.00" in each.content) for each in statements.files] == [("ann.html", True)]

    with pytest.raises(ClusterError):
        runs.mark_paid(cluster, "first", "1999-01")
    assert runs.mark_paid(cluster, "first", cluster.period).state == "paid"
    assert [each.state for each in read_overview(cluster).payouts] == ["paid"]


def test_the_guards_apply_without_the_command_line() -> None:
    cluster = ClosedDay()
    with pytest.raises(PlanError):
        pay_period(cluster, replace(PLAN, period="month"), "first", cluster.period)
    with pytest.raises(PaymentFileError):
        pay_period(cluster, replace(PLAN, currency="USD"), "first", cluster.period, files=SEPA)
    with pytest.raises(ClusterError):
        pay_period(cluster, PLAN, "first", "current")
    with pytest.raises(ClusterError):
        pay_period(cluster, PLAN, "first", cluster.period, mark_paid=True)
    assert read_overview(cluster).payouts == []
