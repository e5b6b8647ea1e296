"""The example of docs/guides/reissue.md."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.manual.example import Example, close_november, transfers
from tests.support.local_network import LocalNetwork

EXAMPLE = Example("guides/reissue.md")
(TABLE,) = EXAMPLE.tables()
REFUSED = {row[0]: row[1] for row in TABLE}
REISSUED = {row[0]: row[2] for row in TABLE}


def texts(sepa_file: bytes, path: str) -> list[str]:
    return [element.text or "" for element in ElementTree.fromstring(sepa_file).iterfind(f".//{path}")]


def content(sepa_file: bytes) -> dict[str, str]:
    """Return the file as a column of the example's table."""
    column = {name: f"{amount} EUR" for name, amount in transfers(sepa_file).items()}
    column["Paying account"] = texts(sepa_file, "{*}DbtrAcct//{*}IBAN")[0]
    column["Execution date"] = texts(sepa_file, "{*}ReqdExctnDt/{*}Dt")[0]
    return column


def reissue_in_the_browser(local: LocalNetwork) -> bytes:
    again, reissue, download = EXAMPLE.labels()
    tina = local.visitor("treasurer", user="tina")
    page = tina.get("/payouts/payout?name=November")
    page = tina.get(page.links[again])
    return tina.send(
        page.links[reissue], download, execute_on=REISSUED["Execution date"], understood="y"
    ).body


@pytest.mark.parametrize("where", ["browser", "command line"])
def test_the_reissued_file_has_the_same_payments(local: LocalNetwork, where: str) -> None:
    export, set_account, reissue = EXAMPLE.commands()
    close_november(local)
    export.check(local.run)
    refused = Path("november.xml").read_bytes()

    set_account.check(local.run)
    if where == "browser":
        reissued = reissue_in_the_browser(local)
    else:
        reissue.check(local.run)
        reissued = Path("november-new.xml").read_bytes()

    assert content(refused) == REFUSED
    assert content(reissued) == REISSUED
    assert texts(reissued, "{*}MsgId") != texts(refused, "{*}MsgId")
    assert texts(reissued, "{*}EndToEndId") == texts(refused, "{*}EndToEndId")

    payments = local.run("money", "payments", "--json").json["payments"]
    total = sum(Decimal(payment["amount"]) for payment in payments)
    assert set(EXAMPLE.amounts()) == {f"{total:,}"}


def test_a_reissue_says_why_its_file_has_less_than_the_payout(local: LocalNetwork) -> None:
    export, _, reissue = EXAMPLE.commands()
    close_november(local)
    export.check(local.run)
    payment = local.run("money", "payments", "--json").json["payments"][0]
    assert local.run("money", "return", payment["id"], "--reason", "closed").code == 0

    assert "--reissue" in local.run(*export.arguments).err
    assert "1 returned payment" in local.run(*reissue.arguments).out
    assert len(transfers(Path("november-new.xml").read_bytes())) == 2
    assert local.run("payout", "November", "--sepa", "copy.xml").code == 0
    assert "file with 2 payments" in local.visitor("treasurer").get("/payouts/payout?name=November").text


def test_a_reissue_warns_when_it_drops_the_chosen_date(local: LocalNetwork) -> None:
    close_november(local)
    export = ("payout", "November", "--period", "2027-11", "--sepa")
    assert local.run(*export, "1.xml", "--execute-on", "2027-12-15").code == 0

    assert "instead of" not in local.run(*export, "2.xml", "--reissue", "--execute-on", "2027-12-16").out
    assert "instead of" not in local.run(*export, "copy.xml").out
    assert "date 2027-12-01 instead of 2027-12-16" in local.run(*export, "3.xml", "--reissue").out
