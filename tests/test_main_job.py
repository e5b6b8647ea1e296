"""The main job from end to end: three real nodes, a killed leader, rewards in MongoDB and a payment file.

It is the one test in `make test` that starts nodes as processes, so it lacks the marker `process`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from tests.support.cluster import running
from tests.support.local_cluster import IBAN, OTHER_IBAN, run_program
from tests.support.ports import free_port
from tests.support.services import service
from tests.support.waiting import eventually
from tests.support.zones import node_ending_on_demand

SHEET = f"""name,url,owner,account,group
roof,{{up}},Ann,{IBAN},hill
mill,{{up}},Bob,{OTHER_IBAN},town
shed,{{down}},Eve,AT611904300234573201,town
"""
# A group's pool goes to its only working service, so the amounts do not depend on how long the test takes.
PLAN = {
    "period": "day",
    "currency": "EUR",
    "budgets": {"hill": {"pool": 100}, "town": {"pool": 50}},
    "min_measured_percent": 0,
    "payer_name": "Community Network",
    "payer_iban": "DE02120300000000202051",
}


def test_a_sheet_is_paid_although_the_leader_is_killed(tmp_path: Path, server: EmbeddedServer) -> None:
    sheet, bank_file, end_of_period = tmp_path / "fleet.csv", tmp_path / "bank.xml", tmp_path / "end"
    settings: dict[str, Any] = {
        "checks": {"networks": ["127.0.0.1"]},
        "database": {"uri": server.uri, "name": "main_job"},
        "rewards": {"interval_ms": 1000, "ban_threshold": 1000},
        "payouts": PLAN,
    }
    with (
        service() as working,
        new_client(server.uri) as mongodb,
        running(tmp_path, program=node_ending_on_demand(end_of_period), **settings) as cluster,
    ):

        def command(*words: str | Path) -> Any:
            result = run_program(*words, "--json", "--config", cluster.config)
            assert result.code == 0, result.err
            return result.json

        def points(name: str) -> int:
            reward = mongodb["main_job"]["rewards"].find_one({"_id": name})
            return reward["amount"] if reward else 0

        def closed_periods() -> list[str]:
            periods = command("payouts")["unpaid_periods"]
            return [period["period"] for period in periods if period["state"] == "closed"]

        sheet.write_text(SHEET.format(up=working.url(), down=f"http://127.0.0.1:{free_port()}"))
        command("fleet", "apply", sheet)
        eventually(lambda: min(points("roof"), points("mill"), -points("shed")) > 0, "rewards in MongoDB")

        end_of_period.touch()
        cluster.kill(cluster.leader())
        before = cluster.execute(cluster.leader(), "REWARD", "BALANCE", "roof", idempotent=True)
        eventually(lambda: points("roof") > before, "a reward from the next leader")

        (period,) = eventually(closed_periods, "the end of the period")
        command("payout", "first", "--period", period, "--pool", "150", "--sepa", bank_file)

    transfers = ElementTree.parse(bank_file).iterfind(".//{*}CdtTrfTxInf")
    amounts = {each.findtext(".//{*}IBAN"): each.findtext(".//{*}InstdAmt") for each in transfers}
    assert amounts == {IBAN: "100.00", OTHER_IBAN: "50.00"}
