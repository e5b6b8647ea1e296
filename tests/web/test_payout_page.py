"""The figures, the warnings and the download of a payout's page."""

from __future__ import annotations

from super_node.ledger.money.plans import Plan
from super_node.operations.effects import Basis, compared
from tests.support.visitors import Visitor
from tests.web.test_money_pages import Club, click, club, make, net, otto, tess  # noqa: F401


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
