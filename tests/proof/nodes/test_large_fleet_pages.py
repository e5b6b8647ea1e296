"""The leader imports and pays 20,000 services for a browser, with the default election timeouts."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from super_node.operations import people
from super_node.remote.cluster import connect
from super_node.runtime.asking import fields
from super_node.settings import load_settings
from tests.proof.year.world import iban
from tests.support.cluster import Cluster, running
from tests.support.visitors import Visitor
from tests.support.waiting import eventually
from tests.support.zones import node_ending_on_demand
from tests.web.test_money_pages import click, export

pytestmark = [pytest.mark.process, pytest.mark.alone, pytest.mark.timeout(900)]

SERVICES, OWNERS = 20_000, 8000


@contextmanager
def on_a_steady_leader(cluster: Cluster, visitor: Visitor, work: str) -> Iterator[None]:
    leader, began_s = cluster.leader(), time.monotonic()
    visitor.port, term = cluster.addresses[leader]["http_port"], cluster.info(leader)["term"]
    yield
    print(f"{work}: {time.monotonic() - began_s:.1f} s")
    assert {cluster.info(each)["term"] for each in cluster.ids} == {term}, work


def preview_everything(cluster: Cluster, operator: Visitor) -> None:
    """Preview, make and withdraw an excuse and a correction of every service."""
    sheet = (
        "fleet.csv",
        "".join(["name,weight\n", *(f"Dach {n},{2 + n % 3}\n" for n in range(SERVICES))]).encode(),
    )
    with on_a_steady_leader(cluster, operator, "preview of one service"):
        assert "amount changes for" in operator.send("/services/dach-1/edit", "Save", weight="999").text
    with on_a_steady_leader(cluster, operator, "preview of a sheet"):
        assert "amount changes for" in operator.send("/sheet", "Show", file=sheet).text
    with on_a_steady_leader(cluster, operator, "preview of a correction"):
        page = operator.send("/sheet", "Show", file=sheet, correct="2000-01-01", reason="typos")
    with on_a_steady_leader(cluster, operator, "correction"):
        assert "is applied" in operator.send(page, "Apply").text
    with on_a_steady_leader(cluster, operator, "preview of an excuse"):
        begins = time.strftime("%Y-%m-%dT%H:%M", time.gmtime(time.time() - 3600))
        page = operator.send("/excuses/new", "Preview", begins=begins, reason="storm")
    with on_a_steady_leader(cluster, operator, "excuse and withdrawal"):
        page = click(operator, operator.send(page, "Apply"), "Undo storm")
        assert "no longer applies" in operator.send(page, "Undo", reason="no storm").text


def test_no_import_preview_or_payout_causes_an_election(tmp_path: Path) -> None:
    plan = {"period": "day", "currency": "EUR", "pool": 500_000, "steps": {0: 1}, "min_measured_percent": 0}
    rows = (f"Dach {n},Müller {n % OWNERS},{iban(n % OWNERS)}\n" for n in range(SERVICES))
    sheet = "fleet.csv", "".join(["name,owner,account\n", *rows]).encode()
    program, rewards = (
        node_ending_on_demand(tmp_path / "end"),
        {"interval_ms": 15_000, "ban_threshold": 100, "excuse_above_percent": 100},
    )
    with (
        running(tmp_path, program=program, payouts=plan, rewards=rewards) as cluster,
        connect(load_settings(cluster.config, {}), 30) as asker,
    ):
        operator = Visitor(cluster.addresses[1]["http_port"])
        operator.send(people.make_link(asker, "", "default"), "Log in")
        with on_a_steady_leader(cluster, operator, "import"):
            assert "is applied" in operator.send(operator.send("/sheet", "Show", file=sheet), "Apply").text
        last = "FOLLOWER", "INFO", f"dach-{SERVICES - 1}"
        eventually(lambda: fields(asker.ask(*last))["health"] == "down", "a turn of every service", 90)
        preview_everything(cluster, operator)
        (tmp_path / "end").touch()
        cluster.lead(cluster.followers()[0])
        eventually(lambda: '"closed"' in asker.ask("PERIOD", "LIST"), "the close", 120)
        with on_a_steady_leader(cluster, operator, "payout"):
            review = click(operator, "/payouts", "Review").url  # of a partial period
            payout = operator.send(f"{review}?pool={plan['pool']}", "Make the payout", understood="y").url
            assert export(operator, payout).body.count(b"<InstdAmt") == OWNERS
        with on_a_steady_leader(cluster, operator, "statements"):
            assert click(operator, payout, "Download the statements").body.startswith(b"PK")
