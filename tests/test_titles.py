"""The words for periods, payouts and accounts, and the isolation of users' text."""

from __future__ import annotations

import pytest

from super_node.runtime.bidi import isolated, isolated_html
from super_node.runtime.titles import payout_title, period_title, short_account


@pytest.mark.parametrize(
    ("name", "title"),
    [
        ("2027-11", "November 2027"),
        ("2027-11-2", "November 2027 (second payout)"),
        ("2027-11-02", "2 November 2027"),
        ("2027-11-02-3", "2 November 2027 (third payout)"),
        ("2027-W05-7", "week 5 of 2027 (payout 7)"),
        ("owed-2027-12", "December 2027 (extra payout)"),
        ("2027-13", "2027-13"),
        ("Christmas", "Christmas"),
    ],
)
def test_the_title_of_a_payout(name: str, title: str) -> None:
    assert payout_title(name) == title


def test_a_period_without_its_year() -> None:
    assert period_title("2027-11", year=False) == "November"


def test_only_ibans_and_wallets_are_shortened() -> None:
    assert short_account("DE41500105170123450001") == "DE41…0001"
    assert short_account("ann.meyer@example.org") == "ann.meyer@example.org"


def test_a_name_cannot_reorder_its_sentence() -> None:
    assert isolated("Eve\u202e gets 10.50") == "Eve gets 10.50"
    once = isolated("Bonus for דוד לוי: 10.50")
    assert once == "Bonus for \u2068דוד לוי\u2069: 10.50"
    assert isolated(once) == once


def test_a_page_is_isolated_except_for_the_values_of_its_forms() -> None:
    fields = '<input value="דוד\u202e"><textarea>דוד\u202e</textarea><p dir="auto">דוד 1</p>'
    assert isolated_html(f"<p>דוד\u202e: 5</p>{fields}") == f"<p><bdi>דוד</bdi>: 5</p>{fields}"
