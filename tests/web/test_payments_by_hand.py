"""The pages about payments that no file takes, and about the day of a payment."""

from __future__ import annotations

import re

import pytest

from super_node.operations.plans import set_plan
from tests.cli.payouts.test_payout_advice import UNKNOWN_TOKEN, USDT
from tests.support.local_cluster import IBAN
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Visitor
from tests.web.test_concerns import codes
from tests.web.test_money_pages import ANN, BOB, DOWNLOAD, MAKE, WALLET, Club, click, make
from tests.web.test_money_pages import club as club
from tests.web.test_money_pages import net as net
from tests.web.test_money_pages import otto as otto
from tests.web.test_money_pages import tess as tess


def prepare(club: Club, currency: str, ann: str, bob: str) -> None:
    """Give the closed period a currency, and the owners these accounts."""
    set_plan(club, {"payouts": {"currency": currency, "pool": "300"}}, "test", club.period)
    club.ok("OWNER", "SET", "o-1", "ACCOUNT", ann)
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", bob)


def make_despite_warnings(visitor: Visitor) -> str:
    review = click(visitor, "/payouts", "Review")
    consent = {"understood": "y"} if "I have read the warnings" in review.text else {}
    return visitor.send(review, MAKE, **consent).url


@pytest.mark.slow
@pytest.mark.parametrize(
    ("currency", "ann", "bob", "by_hand"),
    [
        ("GBP", IBAN, "other:cash", [ANN, BOB]),
        ("EUR", IBAN, "TR330006100519786457841326", [BOB]),
        ("INR", "ann@example.org", WALLET, [ANN]),
        ("HUF", "ann@example.org", USDT, [ANN]),
        ("EUR", IBAN, IBAN, []),
    ],
)
def test_an_undo_names_those_whom_the_page_said_to_pay_by_hand(
    club: Club, tess: Visitor, currency: str, ann: str, bob: str, by_hand: list[str]
) -> None:
    prepare(club, currency, ann, bob)
    page = tess.get(make_despite_warnings(tess))
    assert re.findall(rf"Pay ({ANN}|{BOB}) \S+\s{currency} by hand", page.text) == by_hand

    undo = click(tess, page, "Undo the payout")
    tess.send(undo, "Undo the payout", **({"understood": "y"} if by_hand else {}))
    for warned in (undo, click(tess, "/payouts", "Review")):
        named = "".join(re.findall("paid by hand from the list of (.*?) Confirm such", warned.text))
        assert [name for name in (ANN, BOB) if name in named] == by_hand


def test_the_review_leads_to_the_plan_whose_decimals_do_not_fit(club: Club, otto: Visitor) -> None:
    prepare(club, "HUF", "ann@example.org", "bob@example.org")
    review = click(otto, "/payouts", "Review")
    assert "decimals" in codes(review)

    preview = otto.send(click(otto, review, "Edit the plan"), "Preview", decimals="0")
    otto.send(preview, "Apply this plan")
    assert "decimals" not in codes(otto.get(review.url))
    assert b",200,HUF," in otto.send(make(otto), DOWNLOAD).body


@pytest.mark.parametrize("token", [USDT, UNKNOWN_TOKEN])
def test_a_tokens_contract_is_neither_in_the_file_nor_paid_by_hand(
    club: Club, tess: Visitor, token: str
) -> None:
    prepare(club, "USD", WALLET, token)
    assert ("token_account" in codes(click(tess, "/payouts", "Review"))) == (token == USDT)
    url = make_despite_warnings(tess)

    file = tess.send(url, DOWNLOAD, token=token)
    if token == UNKNOWN_TOKEN:  # only the form has it
        assert "token_account" in codes(file)
        file = tess.send(file, DOWNLOAD, understood="y")
    assert len(file.body.splitlines()) == 2 and club.states() == ["exported", "due"]

    page = tess.get(url)
    assert "token_account" in codes(page) and "by hand" not in page.text


def test_the_forms_refuse_an_account_with_a_chain(net: LocalNetwork, club: Club, otto: Visitor) -> None:
    owner = net.visitor(owner="o-1")
    assert owner.send("/owners/o-1/account", "Send", account=f"eth:{WALLET}").invalid == ["account"]
    club.ok("OWNER", "SET", "cy", "NAME", "Cy")
    assert "remove the prefix" in otto.send("/owners/cy/edit", "Save", account=f"eth:{WALLET}").text
    assert not club.machine.ledger.owners["cy"].account
