"""An excuse of an outage that goes on says that the rest counts."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.local_network import LocalNetwork, local_network

STILL_DOWN = "roof is still down"
REST_COUNTS = "the rest counts as downtime"


@pytest.fixture
def began_at(local: LocalNetwork) -> int:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.ok("FOLLOWER", "SET", "roof", "GROUP", "hill")
    cluster.run_interval()
    began_at = cluster.now_ms
    cluster.run_interval(down=["roof"])
    return began_at


@pytest.mark.parametrize("scope", ["service=roof", "group=hill", ""])
def test_the_form_its_confirmation_and_the_mail_say_so(
    local: LocalNetwork, began_at: int, scope: str
) -> None:
    local.start_notifier()
    operator = local.visitor("operator")
    url = f"/excuses/new?from={began_at}&{scope}"
    assert STILL_DOWN in operator.get(url).text
    assert STILL_DOWN in operator.send(url, "Apply", reason="storm").text

    (mail,) = (mail for mail in local.mails() if "is excused" in mail.body)
    assert REST_COUNTS in " ".join(mail.body.split()) and "need not" not in mail.body


def test_an_outage_that_is_over_needs_no_warning(local: LocalNetwork, began_at: int) -> None:
    local.cluster.run_interval()
    local.cluster.run_interval(down=["roof"])
    assert STILL_DOWN not in local.visitor("operator").get(f"/excuses/new?from={began_at}&service=roof").text


@pytest.mark.usefixtures("began_at")
@pytest.mark.parametrize("flags", [["--dry-run"], []])
def test_the_command_says_so(local: LocalNetwork, flags: list[str]) -> None:
    window = ["--from", "9h ago", "--until", "now"]
    result = local.cluster.command("fleet", "excuse", "x", "--all", *window, "--reason", "storm", *flags)
    assert result.code == 0 and STILL_DOWN in result.out


def test_an_accepted_dispute_says_so(local: LocalNetwork, began_at: int) -> None:
    ann = local.visitor(owner="ann")
    url = ann.send(ann.get("/o/ann").links["Dispute"], "Send", note="A power cut").url
    local.cluster.run_interval(down=["roof"])
    local.start_notifier()

    operator = local.visitor("operator")
    assert STILL_DOWN in operator.get(url).text
    assert STILL_DOWN in operator.send(url, "Accept").text
    assert any(REST_COUNTS in " ".join(mail.body.split()) for mail in local.mails())


@pytest.mark.parametrize("excused_turn", [0, 1], ids=["beginning", "middle"])
def test_the_public_page_keeps_the_beginning_of_a_partly_excused_outage(
    tmp_path: Path, excused_turn: int
) -> None:
    turn_ms = 8 * 3_600_000
    with local_network(tmp_path, web={"public": True}) as local:
        cluster = local.cluster
        cluster.add_fleet()
        cluster.run_interval()
        began_at = cluster.now_ms
        for turn in range(3):
            cluster.run_interval(down=["roof"])
            if turn == excused_turn:
                cluster.ok(
                    "FLEET",
                    "EXCUSE",
                    "x",
                    cluster.now_ms - turn_ms,
                    cluster.now_ms,
                    "storm",
                    "FOLLOWER",
                    "roof",
                )

        status = json.loads(local.visitor().get("/api/v1/public").body)
        times = {"from": began_at, "down_ms": 2 * turn_ms, "excused_ms": turn_ms}
        assert status["outages"] == [{"name": "roof", "group": "", **times}]
        roof = status["services"][1]
        assert (roof["health_since"], roof["outages"]) == (began_at, [{"until": None, **times}])
        text = local.visitor().get("/public").text
        assert "1 Dec 2023, 08:00 UTC: still down, for 1 day (8 h excused)" in text and "storm" not in text
