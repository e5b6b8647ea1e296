"""An owner can follow a statement's calculation, and sees only text."""

from __future__ import annotations

import html
import re
from fractions import Fraction
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from super_node.ledger.money.payments import BackPay, Share
from super_node.pay.compute import Payee, compute
from super_node.pay.plan import Plan, Step
from super_node.pay.record import PeriodInfo, anonymous
from super_node.pay.statement import Change, Downtime, PayoutFacts, Renderer, Statement
from super_node.pay.statement_history import completed
from super_node.pay.statement_style import statement_style, used_rules
from tests.pay.payments import IBAN
from tests.support.examples import examples

HOUR_MS = 3_600_000
PERIOD = PeriodInfo("2026-12", 1_796_079_600_000, 1_798_758_000_000, "Europe/Berlin", 744 * HOUR_MS)
STEPS = (Step("90", "0.5"), Step("99", "1"))


def share(follower: str, owner: str, weight: int, up: int, down: int, unmeasured: int = 0) -> Share:
    """The times are hours."""
    return Share(
        follower=follower,
        owner=owner,
        weight_ms=weight * (up + down + unmeasured) * HOUR_MS,
        up_ms=up * HOUR_MS,
        down_ms=down * HOUR_MS,
        maintenance_ms=0,
        unmeasured_ms=unmeasured * HOUR_MS,
        points=10 * up,
        payable_points=9 * up,
    )


SHARES = [
    share("roof", "ann", 3, 740, 4),
    share("barn", "ann", 1, 290, 10),
    share("mast", "ann", 7, 600, 144),
    share("cellar", "ann", 1, 100, 0, 644),
    share("tower", "bob", 5, 743, 1),
]
BACK_PAY = [BackPay(period="2026-11", follower="roof", owner="ann", paid="1.00", due="4.10", amount="3.10")]


def page(text: str = "Ann", *, account: str = IBAN, is_preview: bool = False, **rules: Any) -> str:
    """Return Ann's statement. text: stands wherever a user's text can."""
    plan = Plan(currency="EUR", decimals=2, **rules)
    payees = {"ann": Payee("ann", text, account, None, "0.70")}
    result = compute(plan, PERIOD.length_ms, SHARES, payees, BACK_PAY)
    outages = {"roof": [Downtime(PERIOD.begins_at, PERIOD.begins_at + HOUR_MS, text)]}
    changes = [Change(PERIOD.begins_at, "roof", text)]
    renderer = Renderer(
        PayoutFacts(
            text,
            text,
            PERIOD,
            plan,
            result,
            "ab" * 32,
            is_preview,
            {"barn": text},
            anonymous(text, PERIOD, plan, result),
        )
    )
    return renderer.render(Statement(result.payments[0], result.lines[:4], BACK_PAY, outages, changes))


def text_of(markup: str) -> str:
    """Return what a reader sees, on one line."""
    return " ".join(html.unescape(re.sub("<style>.*</style>|<[^>]*>", " ", markup, flags=re.DOTALL)).split())


def number(text: str) -> Fraction:
    return Fraction(text.replace(",", "").rstrip("…"))


@pytest.mark.parametrize(
    "rules",
    [
        {"pool": "5000.00"},
        {"pool": "5000.00", "steps": STEPS},
        {"rate": "82.19"},
        {"rate": "82.19", "pool": "100.00"},
        {"rate": "82.19", "pool": "5000.00"},
        {"rate": "0.0037", "basis": "points"},
        {"pool": "5000.00", "basis": "points"},
    ],
)
def test_a_calculator_gives_the_same_amounts(rules: dict[str, Any]) -> None:
    text = text_of(page(**rules))
    products = re.findall(r"(\S+) EUR (\S+) × (\S+) × (\S+)", text)
    assert len(products) == 4
    for amount, base, factor, price in products:
        assert abs(number(base) * number(factor) * number(price) - number(amount)) < Fraction("0.01")
    sums = text[text.index("To the account") : text.index("Outages")]
    *parts, amount = map(number, re.findall(r"(\S+) EUR", sums))
    assert parts[:4] == [number(product[0]) for product in products]
    assert sum(parts) == amount


def test_a_flag_counts_the_maintenance(monkeypatch: pytest.MonkeyPatch) -> None:
    cellar = replace(share("cellar", "ann", 1, 10, 0, 70), maintenance_ms=20 * HOUR_MS)
    monkeypatch.setitem(globals(), "SHARES", [*SHARES[:3], cellar])
    assert "flagged: only 30.00%" in text_of(page(pool="5000.00"))


def test_each_factor_has_its_reason() -> None:
    text = text_of(page(pool="5000.00", steps=STEPS))
    for reason in ("99.46%, reaches the step at 99%", "below the step at 90%", "flagged: only 13.44%"):
        assert reason in text
    assert "roof: Ann 1 Dec 2026, 00:00:00 CET to 1 Dec 2026, 01:00:00 CET 1 h" in text
    assert re.search("roof Not itemized[^0-9]* 3 h", text)


def test_what_is_held_back_says_why() -> None:
    assert re.search("Your payment 0.00 EUR .* no account", text_of(page(rate="1", account="")))
    assert "below the minimum of 50.00 EUR" in text_of(page(rate="1", minimum="50.00"))


def test_a_page_has_no_foreign_markup_and_no_full_account() -> None:
    markup = page('<script src="//x">{0}', pool="10.00")
    assert not re.search("<(script|link|img|a)\\b|url\\(", markup)
    assert text_of(markup).count('<script src="//x">{0}') == 10
    assert "DE89...3000" in markup
    assert not re.search(f"{IBAN}|bob|tower", markup)


def test_a_file_isolates_its_users_text() -> None:
    markup = page("\u202eשרה", rate="1")
    assert "\u202e" not in markup and "<bdi>שרה</bdi>" in markup


def test_a_statement_includes_only_the_style_that_it_needs() -> None:
    stylesheet = "/* a */ p:not(.x) { a: b; } :is(.x, .y) p, #z { c: d; } @media print { form { e: f; } }"
    assert used_rules(stylesheet, "<p>") == "p:not(.x){a:b}"
    assert used_rules(stylesheet, '<p class="y">') == "p:not(.x){a:b}:is(.x,.y) p,#z{c:d}"
    assert len(statement_style()) < 6000


def test_only_a_dry_run_is_a_preview() -> None:
    assert "preview" not in text_of(page(rate="1")).lower()
    assert "Preview: this is a dry run" in page(rate="1", is_preview=True)


_SPANS = (
    st.lists(st.integers(0, 40), unique=True)
    .map(sorted)
    .map(lambda ends: list(zip(ends[::2], ends[1::2], strict=False)))
)


def moments(spans: Any) -> list[int]:
    return [at for each in spans for at in range(each[0], each[1])]


@settings(max_examples=examples(100), deadline=None)
@given(_SPANS, _SPANS, _SPANS, st.integers(0, 40))
def test_stored_outages_fill_in_what_the_ledger_lacks(
    stored: Any, excused: Any, owned: Any, kept_from: int
) -> None:
    down = sorted(set(moments(stored)) & set(moments(owned)) - set(moments(excused)))
    listed = [Downtime(at, at + 1, "") for at in down if at >= kept_from]
    outages = [Downtime(*each, "") for each in stored]
    assert moments(completed(listed, outages, excused, owned, len(down))) == down
    # A MongoDB that lacks the corrections must not bring excused time back.
    assert set(moments(completed(listed, outages, [], owned, len(down)))) <= set(down)


def test_an_uptime_appears_on_its_side_of_a_step_with_many_decimals() -> None:
    text = page(pool="100.00", steps=(Step("99.462", "1"),))
    assert ">99.46%<" in text and "99.462%, reaches the step at 99.462%" in text
    assert ">96.67%<" in text and "96.67%, below the step" in text
    text = page(pool="100.00", steps=(Step("96.667", "1"),))
    assert ">96.66%<" in text and "96.66%, below the step at 96.667%" in text
