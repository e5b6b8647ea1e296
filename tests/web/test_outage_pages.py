"""The pages agree on an outage, its dispute and a maintenance window."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from super_node.ledger.field_types import DAY_MS
from tests.ledger.findings_support import judge
from tests.support.local_network import LocalNetwork, local_network
from tests.web.served_ledger import ServedLedger, small_fleet

BUDGET = json.dumps({"away_budget_s": 8 * 3600, "away_budget_per": "month", "away_notice_s": 0})
PUBLIC = {"public": True}


@pytest.fixture
def net(tmp_path: Path) -> Iterator[LocalNetwork]:
    with local_network(tmp_path, web=PUBLIC, rewards={"interval_ms": 60_000}) as network:
        network.cluster.add_fleet()
        network.cluster.ok("~BUDGET", BUDGET)
        network.cluster.run_interval()
        yield network


def test_the_time_in_which_the_cluster_was_stopped_is_not_shown_as_downtime(net: LocalNetwork) -> None:
    net.cluster.run_interval(down=["roof"])
    net.cluster.now_ms += 2 * DAY_MS
    net.cluster.run_interval(down=["roof"])

    ann = net.visitor(owner="ann")
    own = ann.get("/o/ann")
    for page in (ann.get("/public"), own, ann.get(own.links["Dispute"]), ann.get("/f/roof/outages")):
        assert "Down for 2 min" in page.text and "own for 2 days" not in page.text, page.url
    assert "for 2 days" not in ann.get("/public").text + net.visitor("operator").get("/services").text


def test_the_operators_window_for_one_service_is_announced(net: LocalNetwork) -> None:
    begin = f"{datetime.fromtimestamp(net.cluster.now_ms // 1000 + 86_400, ZoneInfo('UTC')):%Y-%m-%dT%H:%M}"
    window = {"begins": begin, "ends": begin.replace("T00", "T02"), "reason": "a secret"}
    operator = net.visitor("operator")
    operator.send(operator.send("/excuses/new?service=roof&planned=1", "Preview", **window), "Apply")

    public = operator.get("/public").text
    assert "Planned maintenance roof" in public and "a secret" not in public
    assert b"Planned maintenance: roof" in operator.get("/public/feed.atom").body
    shown = json.loads(operator.get("/api/v1/public").body)
    assert shown["maintenance"] == [] and shown["services"][1]["maintenance"]


def test_a_card_shows_how_a_dispute_was_decided(net: LocalNetwork) -> None:
    ann, operator = net.visitor(owner="ann"), net.visitor("operator")

    def dispute(turns: int) -> str:
        for _ in range(turns):
            net.cluster.run_interval(down=["roof"])
        net.cluster.run_interval()
        return ann.send(ann.get("/f/roof/outages").links["Dispute"], "Send", note="A power cut").url

    operator.send(dispute(1), "Reject", reason="It was down")
    operator.send(dispute(30), "Accept")

    card = ann.get("/o/ann")
    assert "The dispute was rejected" in card.links and "Dispute" not in card.links
    assert re.search(r"Excused: 30 min of downtime. This adds 0\.0[45] EUR", card.text)


def test_the_rest_of_an_outage_can_be_disputed_after_a_rejection(net: LocalNetwork) -> None:
    ann = net.visitor(owner="ann")
    net.cluster.run_interval(down=["roof"])
    url = ann.send(ann.get("/o/ann").links["Dispute"], "Send", note="A power cut").url
    net.visitor("operator").send(url, "Reject", reason="It was down")
    for _ in range(2):
        net.cluster.run_interval(down=["roof"])

    assert "Down for 2 min" in ann.get(ann.get("/f/roof/outages").links["Dispute the rest"]).text


def test_a_running_outage_is_whole_again_once_its_excuse_is_undone(net: LocalNetwork) -> None:
    cluster = net.cluster
    began_at = cluster.now_ms
    cluster.run_interval(down=["roof"])
    window = "--from", "1m ago", "--until", "now", "--reason", "storm"
    assert cluster.command("fleet", "excuse", "x", "--all", *window).code == 0
    cluster.run_interval(down=["roof"])
    assert cluster.command("fleet", "withdraw", "x", "--reason", "a mistake").code == 0

    roof = json.loads(net.visitor().get("/api/v1/public").body)["services"][1]
    assert roof["health_since"] == began_at and [outage["from"] for outage in roof["outages"]] == [began_at]


def test_a_running_outage_has_the_reason_of_the_latest_check() -> None:
    book = small_fleet()
    first = ServedLedger(book).json("followers/db")["outages"][0]["reason"]
    judge(book, api="+++", db="555", **{"web-10": "fff", "web-9": "+++"})

    served = ServedLedger(book)
    latest = served.json("followers/db")["outages"][0]["reason"]
    assert "500" in latest and latest != first
    assert {outage["why"] for outage in served.json("fleet")["outages"]} == {latest}


@pytest.mark.parametrize("period", ["month", "week", "day"])
@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Los_Angeles", "Pacific/Kiritimati"])
def test_the_allowance_is_that_of_the_networks_month(tmp_path: Path, zone: str, period: str) -> None:
    with local_network(tmp_path, payouts={"timezone": zone, "period": period}) as net:
        cluster = net.cluster
        cluster.add_fleet()
        cluster.ok("~BUDGET", BUDGET)
        today = datetime.fromtimestamp(cluster.now_ms // 1000, ZoneInfo(zone))
        first = datetime(today.year + today.month // 12, today.month % 12 + 1, 1, tzinfo=ZoneInfo(zone))
        midnight = 1000 * int(first.timestamp())

        for begins_at in (midnight - 8 * 3_600_000, midnight):
            cluster.ok("FOLLOWER", "AWAY", "roof", begins_at, 8 * 3600, "new disks")


def test_a_refused_window_shows_the_allowance_of_its_own_month(net: LocalNetwork) -> None:
    later = datetime.fromtimestamp((net.cluster.now_ms + 45 * DAY_MS) // 1000, ZoneInfo("UTC")).replace(
        day=10
    )
    net.cluster.ok("FOLLOWER", "AWAY", "roof", 1000 * int(later.timestamp()), 6 * 3600, "new disks")

    window = {"begin": f"{later:%Y-%m}-20T08:00", "end": f"{later:%Y-%m}-20T11:00", "reason": "a new roof"}
    page = net.visitor(owner="ann").send("/f/roof/maintenance", "Plan maintenance", **window)
    assert f"Allowance left in {later:%B %Y} 2 h" in page.text and "Expected for" not in page.text
    assert "3 h is more than the allowance has left." in page.text


def test_a_proposal_that_waits_replaces_the_form_and_its_prompt(net: LocalNetwork) -> None:
    net.cluster.ok("OWNER", "SET", "ann", "ACCOUNT", "")
    ann = net.visitor(owner="ann")
    url = ann.get("/o/ann").links["Add your account"]
    ann.send(url, "Send", account="AT611904300234573201")

    assert "Add your account" not in ann.get("/o/ann").links
    assert "first undo that request" in ann.get(url).text and "Send the proposal" not in ann.get(url).text


def test_a_retired_service_gets_no_maintenance(net: LocalNetwork) -> None:
    ann = net.visitor(owner="ann")
    form = ann.get("/f/roof/maintenance")
    net.cluster.ok("FOLLOWER", "RETIRE", "roof")
    assert "is retired" in ann.send(form, "Plan maintenance", minutes="30", reason="new disks").text
    assert not net.cluster.machine.ledger.terms.of("roof").away
