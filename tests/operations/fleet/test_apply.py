"""A sheet is validated, planned and applied by the operations alone, as a page does it inside a node."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from super_node.clients.asker import UserAsker
from super_node.operations.fleet.apply import PartlyAppliedError, apply_sheet, plan_sheet
from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.roster import read_roster
from super_node.operations.fleet.sheet import SheetError, read_sheet
from super_node.runtime.rules import NEWEST
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.tables.reader import LIMITS
from tests.clients.clients_support import Harness
from tests.support.policy import members_json, policy_json

IBAN = "DE89370400440532013000"
UPLOAD = f"""name,url,header,owner,iban
north,http://127.0.0.1:9,X-Key: ${{TOKEN}},Ann Meyer,{IBAN}
south,,,Ann Meyer,
""".encode()
SHEET = read_sheet(UPLOAD, "fleet.csv", {"TOKEN": "secret"})
SETTINGS = Settings()


@pytest.fixture
def cluster() -> Iterator[UserAsker]:
    users = Users()
    port = Harness(users)
    port.backend.apply([[b"~RULES", b"%d" % version] for version in range(2, NEWEST + 1)])
    port.backend.apply([[b"~TERM", b"1", policy_json(), members_json("node-1")]])
    with port.server.asker_for(users.default, "page") as asker:
        yield asker
    port.close()


def test_a_sheet_is_planned_and_applied(cluster: UserAsker) -> None:
    plan = plan_sheet(cluster, SETTINGS, SHEET)
    assert [each.id for each in plan.changes] == ["ann-meyer", "north", "south"]
    assert not read_roster(cluster).followers

    reports: list[tuple[str, int, int]] = []
    applied = apply_sheet(cluster, SETTINGS, SHEET, progress=lambda *report: reports.append(report))
    roster = read_roster(cluster)
    assert (applied, reports[-1][1:]) == (plan, (3, 3))
    assert [each.owner for each in roster.followers.values()] == ["ann-meyer"] * 2
    assert roster.owners["ann-meyer"].account == IBAN
    assert plan_sheet(cluster, SETTINGS, SHEET).changes == []


def test_variables_come_only_from_the_caller(cluster: UserAsker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TOKEN", "the node's own")
    plan = apply_sheet(cluster, SETTINGS, read_sheet(UPLOAD, "fleet.csv", {}))
    assert [(each.row, each.column) for each in plan.errors] == [(2, "header")]
    assert not read_roster(cluster).owners


def test_a_rejected_change_names_its_row(cluster: UserAsker) -> None:
    def spoil(plan: FleetPlan) -> None:
        plan.changes[-1].command += ["WEIGHT", "none"]

    with pytest.raises(PartlyAppliedError) as raised:
        apply_sheet(cluster, SETTINGS, SHEET, on_plan=spoil)
    assert (raised.value.problem.row, [*read_roster(cluster).followers]) == (3, ["north"])
    assert cluster.ask("FLEET", "LEASE", "next", "1000") == 0


def test_an_upload_has_the_size_limit_of_a_file() -> None:
    with pytest.raises(SheetError, match="MB"):
        read_sheet(UPLOAD.ljust(LIMITS.file_bytes + 1), "fleet.csv", {})
