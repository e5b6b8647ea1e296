"""Mails say what has happened and what it means in money, and have one link."""

from __future__ import annotations

import re

import pytest

from super_node.ledger.enrollment import erasure
from super_node.ledger.money import excuse_commands
from super_node.ledger.notification import message_facts
from super_node.ledger.notification.watch import STEADY_TURNS
from super_node.ledger_client import LedgerClient
from super_node.notify.alerts import MANY_FAIL
from super_node.notify.marks import key_of
from super_node.operations import books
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
    for mail in (alert, reminder):
        assert "6,000.00 EUR" in mail.title and "If it lasts, it reduces their pay" in mail.body
    assert "EUR" not in all_clear.title  # the services can still reach the plan's step
    for mail in (alert, reminder, all_clear):
        assert "gw-4 and gw-5" in mail.body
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
    mesh.run("login-link", "olaf", "--role", "operator", "--email", OPERATOR)
    mesh.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    mesh.mails()
    mesh.run("login-link", "theo", "--role", "treasurer", "--email", "theo@example.org")
    (mail,) = mails_to(mesh, OPERATOR)
    assert "added theo to the staff as treasurer" in mail.title
    assert "theo@example.org" in mail.body and "password" not in mail.body


def test_a_name_cannot_reorder_a_mail(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("FOLLOWER", "SET", "gw-0", "NAME", "שער\u202e")
    mesh.cluster.ask("FOLLOWER", "RETIRE", "gw-0")
    (mail,) = mails_to(mesh, ANN)
    for text in (mail.title, mail.body):
        assert "\u2068שער\u2069 was retired" in text


def test_a_flapping_group_is_not_mailed_at_each_change(mesh: LocalNetwork) -> None:
    mails = []
    for _ in range(4):
        mails += alerts(mesh, VALLEY, 2) + alerts(mesh, [], 2)
    assert sum("Valley are down" in mail.title for mail in mails) == 2
    assert sum("no longer down" in mail.title for mail in mails) == 1
    assert sum("no longer down" in mail.title for mail in alerts(mesh, [], STEADY_TURNS)) == 1


def test_a_lasting_outage_hides_no_later_one(mesh: LocalNetwork) -> None:
    alerts(mesh, HALF, 5)
    began = mesh.cluster.now_ms
    (alert,) = alerts(mesh, [f"gw-{number}" for number in range(11)], 3)
    assert "5 services are down" in alert.title and "gw-9" in alert.body
    assert int(path_in(alert).removeprefix("/excuses/new?from=")) > began - 60_000


def test_the_mark_of_an_outage_has_no_name_that_would_outlast_an_erasure(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("FOLLOWER", "SET", "gw-0", "NAME", "Meyer")
    assert alerts(mesh, VALLEY, 2)
    assert "Meyer" not in str(mesh.cluster.machine.ledger.notices.marks)


def test_an_outage_that_costs_points_is_not_called_free(mesh: LocalNetwork) -> None:
    mesh.cluster.set_plan(basis="points", steps={"0%": 1})
    (alert,) = alerts(mesh, VALLEY, 2)
    assert "reduces their pay" in alert.body


@pytest.mark.parametrize("whole_payout", [True, False])
def test_a_payment_that_was_sent_is_not_announced_too(mesh: LocalNetwork, whole_payout: bool) -> None:
    mesh.cluster.ask("OWNER", "SET", "bob", "EMAIL", ANN)
    period = mesh.cluster.close_period()
    mesh.cluster.pay(period)
    (payment,) = LedgerClient(mesh.cluster).money.all_payments()
    mesh.cluster.ask(*(("REWARD", "PAID", period) if whole_payout else ("MONEY", "CONFIRM", payment.id)))

    (mail,) = mails_to(mesh, ANN)
    assert "was sent" in mail.title and "will be sent" not in mail.body
    assert "waits for a later payout" in mail.body, "Bob shares the mailbox"


def test_a_mail_has_the_latest_state_of_a_payment(mesh: LocalNetwork) -> None:
    mesh.cluster.pay(mesh.cluster.close_period())
    mesh.mails()
    (payment,) = LedgerClient(mesh.cluster).money.all_payments()
    mesh.cluster.ask("MONEY", "CONFIRM", payment.id)
    books.reopen(mesh.cluster, payment.id, "wrong row")
    mesh.cluster.ask("MONEY", "CONFIRM", payment.id)

    (mail,) = mails_to(mesh, ANN)
    news, _, history = mail.body.partition("Also since")
    assert "was sent" in mail.title and news.count("was sent") == 1
    assert "still pending" in history


def test_a_service_that_came_back_is_not_last_called_transferred(mesh: LocalNetwork) -> None:
    for owner in ("ann", "bob", "ann"):
        mesh.cluster.now_ms += 1000
        mesh.cluster.ask("FOLLOWER", "SET", "gw-9", "OWNER", owner)
    (mail,) = mails_to(mesh, ANN)
    assert re.findall(r"transferred (\w+) you", mail.body) == ["to", "from", "to"]


def test_each_owner_reads_of_their_own_part_of_an_excuse(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("OWNER", "SET", "bob", "EMAIL", "bob@example.org")
    alerts(mesh, ["gw-0"], 1)
    mesh.cluster.ask("FOLLOWER", "SET", "gw-0", "OWNER", "bob")
    alerts(mesh, ["gw-0"], 1)
    mesh.cluster.ask("FLEET", "EXCUSE", "e", "-1d", "now", "power cut")

    times = {mail.to: re.findall(r"\d\d:\d\d UTC", mail.body) for mail in mesh.mails()}
    assert times[ANN][1] == times["bob@example.org"][0]


def test_an_excuse_cannot_fill_the_notices(mesh: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(excuse_commands, "MAX_NOTIFIED", 2)
    alerts(mesh, HALF, 1)
    notices = mesh.cluster.machine.ledger.notices
    before = notices.newest
    mesh.cluster.ask("FLEET", "EXCUSE", "e", "-1d", "now", "power cut")
    assert notices.newest == before + 2


def test_an_erasure_finds_the_notice_for_an_owner_of_past_time(mesh: LocalNetwork) -> None:
    mesh.cluster.ask("OWNER", "SET", "cy", "EMAIL", "cy@example.org")
    period = mesh.cluster.close_period()
    mesh.cluster.ask("FLEET", "CORRECT", "c", "gw-0", period, "a typo", "OWNER", "cy")
    mesh.cluster.ask("FLEET", "WITHDRAW", "c", "gw-0", "no typo")
    ledger = mesh.cluster.machine.ledger
    assert "cy@example.org" in str(ledger.notices.kept)

    erasure.erase_history(ledger, "cy")
    assert "cy@example.org" not in str(ledger.notices.kept)
