"""Mails say what has happened and what it means in money, and have one link."""

from __future__ import annotations

import re

import pytest

from super_node.ledger.notification import message_facts
from super_node.ledger_client import LedgerClient
from super_node.notify.alerts import MANY_FAIL
from super_node.notify.marks import key_of
from tests.support.local_network import LocalNetwork, Mail

OPERATOR = "olaf@example.org"
ANN = "ann@example.org"
VALLEY = ["gw-0", "gw-1", "gw-2"]
HALF = [f"gw-{number}" for number in range(6)]


@pytest.fixture
def mesh(local: LocalNetwork) -> LocalNetwork:
    """Ann and Bob have six services each. Three of Ann's are the group Valley."""
    cluster = local.cluster
    cluster.set_plan(pool="12000", steps={"90%": 1})
    cluster.ask("SETTINGS", "SET", "notify.alerts", f'["{OPERATOR}"]')
    cluster.ask("OWNER", "SET", "ann", "NAME", "Ann Meyer", "EMAIL", ANN, "ACCOUNT", "DE89370400440532013000")
    cluster.ask("OWNER", "SET", "bob", "NAME", "Bob")
    for number in range(12):
        service = f"gw-{number}"
        cluster.ask("FOLLOWER", "CHECK", service, f"https://{service}.example.org")
        owner = "ann" if service in HALF else "bob"
        cluster.ask(
            "FOLLOWER", "SET", service, "OWNER", owner, "GROUP", "Valley" if service in VALLEY else ""
        )
    local.start_notifier()
    cluster.run_interval()
    return local


def mails_to(mesh: LocalNetwork, address: str) -> list[Mail]:
    return [mail for mail in mesh.mails() if mail.to == address]


def alerts(mesh: LocalNetwork, down: list[str], turns: int) -> list[Mail]:
    """Return the operator's mails during some turns of eight hours."""
    mails = []
    for _ in range(turns):
        mesh.cluster.run_interval(down)
        mails += mails_to(mesh, OPERATOR)
    return mails


def path_in(mail: Mail) -> str:
    (path,) = re.findall(r"http://[^/]+(\S+)", mail.body)
    return str(path)


def test_a_power_cut_is_mailed_with_its_services_its_cost_and_the_form(
    mesh: LocalNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(message_facts, "SERVICES_A_PAGE", 5)
    alert, reminder = alerts(mesh, HALF, 4)
    (all_clear,) = alerts(mesh, [], 3)

    assert "6 services are down" in alert.title and "still down" in reminder.title
    assert re.fullmatch(r"/excuses/new\?from=\d+", path_in(alert))
    assert path_in(all_clear).startswith(f"{path_in(alert)}&until=")
    for mail in (alert, reminder, all_clear):
        assert "6,000.00 EUR" in mail.title
        assert "gw-4 and gw-5" in mail.body and "reduces their pay" in mail.body
        assert "excused" not in mail.title + mail.body


def test_a_whole_group_is_mailed_once_despite_a_retired_service_and_a_restart(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("FOLLOWER", "RETIRE", "gw-2")
    (alert,) = alerts(mesh, VALLEY[:2], 2)
    assert "2 services of the group Valley are down" in alert.title
    assert path_in(alert).startswith("/excuses/new?group=Valley&from=")

    mesh.start_notifier()
    for _ in range(3):
        mesh.cluster.now_ms += 600_000
        assert mails_to(mesh, OPERATOR) == []
    (all_clear,) = alerts(mesh, [], 2)
    assert "no longer down" in all_clear.title


def test_an_outage_that_an_older_release_has_announced_is_not_mailed_again(mesh: LocalNetwork) -> None:
    for _ in range(3):
        mesh.cluster.run_interval(HALF)
    mesh.cluster.machine.ledger.notices.marks[f"troubles {key_of(OPERATOR)}"] = f'["{MANY_FAIL}"]'
    mesh.start_notifier()
    assert alerts(mesh, HALF, 2) == []
    assert len(alerts(mesh, [], 2)) == 1


def test_a_payment_names_the_month_the_amount_and_the_account(mesh: LocalNetwork) -> None:
    period = mesh.cluster.close_period()
    mesh.cluster.pay(period)
    mesh.mails()
    mesh.cluster.ask("REWARD", "PAID", period)
    (mail,) = mails_to(mesh, ANN)
    assert mail.title == "test: Your pay for December, 6,000.00 EUR, was sent to DE89…3000"
    assert path_in(mail) == f"/o/ann/{period}"

    (payment,) = LedgerClient(mesh.cluster).money.all_payments()
    mesh.cluster.ask("MONEY", "RETURN", payment.id, "closed")
    (mail,) = mails_to(mesh, ANN)
    assert "6,000.00 EUR to DE89…3000 did not arrive" in mail.title


def test_an_owner_reads_what_was_excused_or_corrected_and_why(mesh: LocalNetwork) -> None:
    alerts(mesh, ["gw-0"], 1)
    alerts(mesh, [], 1)
    period = LedgerClient(mesh.cluster).period.all_periods()[0].name
    for command, subject in [
        (("EXCUSE", "e", "-1d", "now", "power cut"), "The outage of gw-0 is excused"),
        (("WITHDRAW", "e", "gw-0", "wrong day"), "counts as downtime again"),
        (("CORRECT", "c", "gw-0", period, "a typo", "WEIGHT", "3"), "gw-0 was corrected: weight 3"),
    ]:
        mesh.cluster.ask("FLEET", *command)
        (mail,) = mails_to(mesh, ANN)
        reason = next(word for word in command if " " in word)
        assert subject in mail.title and reason in mail.body
        assert path_in(mail) == "/o/ann"


def test_both_addresses_are_mailed_about_a_new_address(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("OWNER", "SET", "ann", "EMAIL", "new@example.org")
    bodies = {mail.to: mail.body for mail in mesh.mails()}
    assert "no longer come" in bodies[ANN] and "From now on" in bodies["new@example.org"]


def test_a_new_colleague_is_no_warning_about_a_password(mesh: LocalNetwork) -> None:
    mesh.cluster.command("login-link", "olaf", "--role", "operator", "--email", OPERATOR)
    mesh.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    mesh.mails()
    mesh.cluster.command("login-link", "theo", "--role", "treasurer", "--email", "theo@example.org")
    (mail,) = mails_to(mesh, OPERATOR)
    assert "added theo to the staff as treasurer" in mail.title
    assert "theo@example.org" in mail.body and "password" not in mail.body


def test_a_name_cannot_reorder_a_mail(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("FOLLOWER", "SET", "gw-0", "NAME", "שער\u202e")
    mesh.cluster.ask("FOLLOWER", "RETIRE", "gw-0")
    (mail,) = mails_to(mesh, ANN)
    for text in (mail.title, mail.body):
        assert "\u2068שער\u2069 was retired" in text
