"""After a transfer, each owner has its own time of a service, and sees nothing of the other owner."""

from __future__ import annotations

import json

import pytest

from tests.support.local_network import LocalNetwork
from tests.support.visitors import Visitor


@pytest.fixture
def sold(local: LocalNetwork) -> LocalNetwork:
    """Ann's service was down for one turn. Then it became Bob's, who has renamed it."""
    cluster = local.cluster
    cluster.add_fleet()
    cluster.ok("FOLLOWER", "SET", "roof", "NAME", "Attic")
    cluster.run_interval(down=["roof"])
    cluster.ok("FOLLOWER", "SET", "roof", "OWNER", "bob", "NAME", "Barn")
    cluster.run_interval()
    return local


def test_each_statement_has_only_its_owners_name_for_the_service(sold: LocalNetwork) -> None:
    period = sold.cluster.close_period()
    sold.cluster.pay(period)

    anns = sold.visitor(owner="ann").get(f"/o/ann/{period}").text
    assert "Attic" in anns and "Barn" not in anns and "Bob" not in anns
    bobs = sold.visitor(owner="bob").get(f"/o/bob/{period}").text
    assert "Barn" in bobs and "Attic" not in bobs and "Ann" not in bobs


@pytest.mark.parametrize(
    ("owner", "paths", "hidden"),
    [
        ("ann", ["/o/ann", "/api/v1/owners/ann", "/api/v1/audit"], ["Barn", "Bob", '"bob"']),
        (
            "bob",
            ["/o/bob", "/f/roof", "/api/v1/followers/roof", "/api/v1/audit"],
            ["Attic", "Ann", '"ann"', "ann →"],
        ),
    ],
)
def test_pages_and_json_have_nothing_of_the_other_owner(
    sold: LocalNetwork, owner: str, paths: list[str], hidden: list[str]
) -> None:
    visitor = sold.visitor(owner=owner)
    for path in paths:
        page = visitor.get(path)
        assert page.code == 200, path
        assert [word for word in hidden if word in page.body.decode()] == [], path


@pytest.mark.parametrize("options", [["--onward"], []])
def test_a_corrected_owner_names_neither_owner_to_the_other(local: LocalNetwork, options: list[str]) -> None:
    local.cluster.add_fleet()
    local.cluster.run_interval()
    period = "current" if options else local.cluster.close_period()
    correction = ["late", "--follower", "roof", "--period", period, "--owner", "bob", "--reason", "sold"]
    result = local.cluster.command("fleet", "correct", *correction, *options)
    assert result.code == 0, result

    trails = {name: local.visitor(owner=name).get("/api/v1/audit").body.decode() for name in ("ann", "bob")}
    assert '"late"' in trails["ann"] + trails["bob"]
    assert '"bob"' not in trails["ann"] and '"ann"' not in trails["bob"]


def test_the_new_owner_gets_no_uptime_of_a_shared_period(sold: LocalNetwork) -> None:
    def period(visitor: Visitor) -> object:
        return json.loads(visitor.get("/api/v1/followers/roof").body).get("period")

    assert period(sold.visitor("operator")) and not period(sold.visitor(owner="bob"))


def test_a_former_owner_disputes_an_outage_of_its_own_time(sold: LocalNetwork) -> None:
    sold.start_notifier()
    ann = sold.visitor(owner="ann")
    request = ann.send(ann.get("/o/ann").links["Dispute"], "Send", note="A power cut")
    assert ann.get(request.links["roof"]).url == "/o/ann"
    assert "The request is accepted" in sold.visitor("operator").send(request.url, "Accept").text

    mails = [mail for mail in sold.mails() if mail.to == "ann@example.org"]
    assert mails and not any("Barn" in mail.title + mail.body for mail in mails)
    assert "Excused: 8 h of downtime" in ann.get("/o/ann").text


def test_a_former_owner_cannot_dispute_the_time_of_the_new_owner(sold: LocalNetwork) -> None:
    cluster = sold.cluster
    began_at = cluster.now_ms
    cluster.run_interval(down=["roof"])
    ann = sold.visitor(owner="ann")
    assert "no longer on record" in ann.get(f"/owners/ann/dispute/roof?from={began_at + 1}").text
    assert ann.get("/owners/ann/dispute/mill?from=1").code == ann.get("/f/mill").code == 403

    dispute = "REQUEST", "DISPUTE", "late", "roof", began_at, cluster.now_ms, "not mine"
    assert "another owner" in cluster.do("~BY", "owner.ann", "owner:ann", *dispute)


def test_the_mail_about_a_correction_lacks_the_new_name(sold: LocalNetwork) -> None:
    sold.start_notifier()
    result = sold.cluster.command(
        "fleet",
        "correct",
        "typo",
        "--follower",
        "roof",
        "--period",
        "current",
        "--weight",
        "5",
        "--reason",
        "a typo",
    )
    assert result.code == 0, result
    (mail,) = (mail for mail in sold.mails() if mail.to == "ann@example.org")
    assert "Barn" not in mail.title + mail.body
