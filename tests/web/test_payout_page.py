"""The figures, the warnings and the download of a payout's page."""

from __future__ import annotations

import pytest

from super_node.ledger.money.plans import Plan
from super_node.ledger_client import LedgerClient
from super_node.operations.effects import Basis, compared
from tests.support.visitors import Document, Visitor
from tests.web.test_money_pages import (  # noqa: F401
    BOB,
    DOWNLOAD,
    NEW_IBAN,
    PAYER,
    Club,
    click,
    club,
    export,
    make,
    net,
    otto,
    tess,
)

# ruff: noqa: F811


def test_the_change_compares_the_amounts_of_two_payouts(club: Club, tess: Visitor) -> None:
    club.ok("MONEY", "ADJUST", "o-1", "30", "EUR", "a disk", "first")
    make(tess)
    club.day()
    club.ok("MONEY", "ADJUST", "o-2", "500", "EUR", "a mast", "second")

    review = click(tess, "/payouts", "Review")
    for page in (review, tess.get(make(tess))):
        assert "-30.00 100.00" in page.text and "+500.00 700.00" in page.text
        assert "800.00 EUR Payout for 16 November: 330.00 EUR" in page.text


def test_a_line_explains_only_what_rounding_leaves_in_the_pool(club: Club, tess: Visitor) -> None:
    assert "rounded down" not in click(tess, "/payouts", "Review").text
    club.set_plan(club.period, pool="100", cap="50")
    assert "rounded down" not in click(tess, "/payouts", "Review").text
    club.set_plan(club.period, pool="100")
    assert "rounded down, so 0.01 EUR stays in the pool" in click(tess, "/payouts", "Review").text


def test_a_preview_knows_whether_rounding_explains_its_sums() -> None:
    def differs_by_rounding(ann: int, bob: int) -> bool:
        before = {"ann": 500, "bob": 500}
        after = {"ann": ann, "bob": bob}
        return compared(
            "", Basis.CLOSED, Plan(currency="EUR", decimals=2), before, after, {}
        ).differs_by_rounding

    assert differs_by_rounding(666, 333)
    assert not any(differs_by_rounding(*after) for after in ((600, 400), (600, 300), (501, 500)))


def test_an_undone_deduction_is_no_bonus(club: Club, tess: Visitor) -> None:
    club.ok("MONEY", "ADJUST", "o-2", "-7", "EUR", "a typo", "typo")
    assert club.command("money", "undo", "typo").code == 0

    entries = tess.get("/payouts/entries?owner=o-2").text
    assert "Earlier deduction undone" in entries and "Bonus" not in entries
    shown = club.command("payout", "test", "--period", club.period, "--dry-run", "--json").json
    assert not any("bonus" in concern["text"] for concern in shown["concerns"])


def warning_rows(page: Document) -> int:
    return page.body.partition(b'id="warnings"')[2].partition(b"</section>")[0].count(b"<tr>")


@pytest.mark.slow
def test_undo_all_is_one_warning_and_its_task_has_the_amount_of_the_page(
    club: Club, tess: Visitor, otto: Visitor
) -> None:
    club.set_plan(approval=True)
    club.ok("OWNER", "SET", "o-3", "NAME", "Cy", "ACCOUNT", "other:cash")
    club.ok("MONEY", "ADJUST", "o-3", "5", "EUR", "a cable", "cable")
    payout = make(tess)
    otto.send(payout, "Approve", understood="y")
    export(tess, payout)
    tess.send(click(tess, payout, "Mark the payout"), "Mark")
    tess.send(click(tess, payout, "Change state for Cy"), "Save", outcome="paid")
    tess.send(click(tess, payout, "Change state for Bob"), "Save", outcome="all pending", reason="too early")
    tess.send(click(tess, payout, "Change state for Cy"), "Save", outcome="pending", reason="not yet")

    page = otto.get(payout)
    assert page.body.count(b"Important") == 2
    assert "too early. Show all 2" in page.text and "300.00 at stake" in page.text
    assert f"{BOB} has not received 200.00 EUR" in page.text
    assert f"Check {warning_rows(page)} warnings" in page.text
    assert "Approve the payout for 16 November 2023: 305.00 EUR" in otto.get("/").links

    shown = club.command("payout", club.period, "--json").json
    assert [concern["code"] for concern in shown["concerns"]].count("reopened") == 3


def test_many_changed_accounts_or_unpaid_services_are_one_row(club: Club, tess: Visitor) -> None:
    make(tess)
    for number in range(3, 33):
        club.ok("OWNER", "SET", f"p-{number}", "ACCOUNT", "other:cash", "SHARED")
        club.ok("OWNER", "SET", f"p-{number}", "ACCOUNT", NEW_IBAN, "SHARED")
        club.ok("FOLLOWER", "SET", f"s-{number}", "ENROLL", "OWNER", f"p-{number}")
    club.day(s_1=3, s_2=3)

    page = click(tess, "/payouts", "Review")
    assert "2 of 32 services earn nothing. Show all 2" in page.text
    assert page.text.count("with the owner") == 25
    assert click(tess, page, "5 more warnings").text.count("with the owner") == 30


def downloads(club: Club) -> tuple[int, int]:
    """Return the numbers of recorded files and of recorded copies."""
    actions = [entry.action for entry in club.machine.ledger.audit_trail.entries]
    return len(LedgerClient(club).money.payout(club.period).exports), actions.count("payout.repeat")


@pytest.mark.parametrize(
    ("links", "recorded"), [((), (1, 0)), (("Get the SEPA",), (1, 1)), (("Get the SEPA", "reissue"), (2, 0))]
)
def test_a_double_click_delivers_the_file_and_counts_once(
    club: Club, tess: Visitor, links: tuple[str, ...], recorded: tuple[int, int]
) -> None:
    payout = make(tess)
    if links:
        export(tess, payout)
    form = click(tess, payout, *links)
    first, second = (tess.send(form, DOWNLOAD, **PAYER, understood="y") for _ in range(2))
    assert first.body.startswith(b"<?xml") and second.body == first.body
    assert downloads(club) == recorded


@pytest.mark.parametrize("has_changed", [False, True])
def test_a_later_click_asks_for_the_tick(club: Club, tess: Visitor, has_changed: bool) -> None:
    form = tess.get(make(tess))
    tess.send(form, DOWNLOAD, **PAYER)
    if has_changed:
        club.ok("REWARD", "PAID", club.period)
    else:
        club.now_ms += 6000

    again = tess.send(form, DOWNLOAD, **PAYER)
    if has_changed:
        assert "already paid" in again.text and DOWNLOAD not in again.text
    else:
        assert "already downloaded" in again.text
        assert tess.send(again, DOWNLOAD).invalid == ["understood"]
