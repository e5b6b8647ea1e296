"""The example of docs/guides/corrections.md."""

from __future__ import annotations

import re
import shlex
from decimal import Decimal

import pytest

from tests.manual.example import NOVEMBER, Example, close_november, one_line, table_text
from tests.support.local_network import LocalNetwork

EXAMPLE = Example("guides/corrections.md")
(TABLE,) = EXAMPLE.tables()
BEFORE = {row[0]: row[1] for row in TABLE}
AFTER = {row[0]: row[2] for row in TABLE}


@pytest.fixture(autouse=True)
def mistake(local: LocalNetwork) -> None:
    (weight,) = re.findall(r"typed (\d+) as the weight", EXAMPLE.prose)
    local.cluster.ok("FOLLOWER", "SET", "School", "WEIGHT", weight)
    close_november(local)
    local.cluster.run_interval()


def pay_for_november(local: LocalNetwork) -> dict[str, str]:
    payout = local.run("payout", "November", "--period", NOVEMBER, "--dry-run", "--json").json
    return {owner["name"]: f"{owner['amount']} EUR" for owner in payout["owners"]}


def test_in_the_browser(local: LocalNetwork) -> None:
    money, review, undo, apply = EXAMPLE.labels()
    (change,) = EXAMPLE.quotes()
    pool, wrong_price, right_price, effect = EXAMPLE.amounts()
    olaf = local.visitor("operator", user="olaf")

    page = olaf.get(olaf.get("/").links[money])
    page = olaf.get(page.links[f"{review} November 2027"])
    assert f"To 3 owners {pool} EUR" in page.text
    assert f" {effect} {undo} {change}" in page.text

    preview = olaf.get(page.links[f"{undo} {change}"])
    assert table_text(TABLE) in preview.text

    olaf.send(preview, apply, reason="a typo")
    assert pay_for_november(local) == AFTER

    (units,) = re.findall(r"Ann has (\d+) units", EXAMPLE.prose)
    assert BEFORE["Ann Meyer"] == f"{int(units) * Decimal(wrong_price)} EUR"
    assert AFTER["Ann Meyer"] == f"{int(units) * Decimal(right_price)} EUR"


def test_on_the_command_line_and_back(local: LocalNetwork) -> None:
    (correct,) = EXAMPLE.commands()
    correct.check(local.run)
    assert pay_for_november(local) == AFTER

    (undo,) = Example("guides/corrections.md", "Undo a correction").blocks("sh")
    assert local.run(*shlex.split(undo)[1:]).code == 0
    assert pay_for_november(local) == BEFORE


@pytest.mark.parametrize("is_onward", [True, False])
def test_the_owners_mail_has_the_corrected_time(local: LocalNetwork, is_onward: bool) -> None:
    local.start_notifier()
    (correct,) = EXAMPLE.commands()
    local.run(*(word for word in correct.arguments if is_onward or word != "--onward"))
    (mail,) = [mail for mail in local.mails() if mail.to == "cy@example.org"]
    assert ("to 1 December" in one_line(mail.body)) != is_onward
