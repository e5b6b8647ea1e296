"""The keys of `payouts` are read exactly, and become a plan or an error that names the key."""

from __future__ import annotations

from fractions import Fraction
from pathlib import Path

import msgspec
import pytest

from super_node.ledger.money.plans import PlanKey
from super_node.pay.currency_units import display, to_money, to_units
from super_node.pay.plan import Plan, Step, in_words, plan_of, typed_amount
from super_node.raft.settings import ConfigError
from super_node.settings import PayoutSettings, Settings, load_settings, settings_from
from tests.pay.figures import plan


def load(tmp_path: Path, line: str, **environ: str) -> Settings:
    (path := tmp_path / "config.yaml").write_text(f"payouts:\n  {line}\n", encoding="utf-8")
    return load_settings(path, environ)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("5000", "5000"),
        ("5000.10", "5000.1"),
        ('"82.19"', "82.19"),
        ("82,19", "82.19"),
        ("0.123456789012345678", "0.123456789012345678"),
        ("123456789012345678901.000000000000000001", "123456789012345678901.000000000000000001"),
        ("1_000", "1000"),
        ("5,000", "5000"),
        ("5.000,50", "5000.5"),
        ("1.2340", "1.2340"),
        ("0100", "100"),
        ("0", "0"),
    ],
)
def test_an_amount_is_exact_in_the_file_and_in_a_variable(tmp_path: Path, typed: str, meant: str) -> None:
    settings = load(tmp_path, f"pool: {typed}")
    assert settings.payouts.pool == meant
    assert load(tmp_path, "pool: 1", SUPER_NODE_PAYOUTS__POOL=typed) == settings
    assert settings_from(msgspec.to_builtins(settings)) == settings


def test_steps_mean_the_same_however_they_are_written(tmp_path: Path) -> None:
    steps = {"90": "0.5", "99.5": "1"}
    for typed in ('{90: 0.5, "99.5": 1}', '{99.50: 1.0, "90": "0.50"}', "\n    90: .5\n    99.5: 1"):
        assert load(tmp_path, f"steps: {typed}").payouts.steps == steps
    assert load(tmp_path, "", SUPER_NODE_PAYOUTS__STEPS="{90: 0.5, 99.5: 1}").payouts.steps == steps
    assert plan("currency: EUR, pool: 1, steps: {100: 1, 9: 0.5}").steps == (
        Step("9", "0.5"),
        Step("100", "1"),
    )


@pytest.mark.parametrize(
    ("line", "key", "words"),
    [
        ("pool: -1", "pool", "negative"),
        ("pool: -0.5", "pool", "negative"),
        ("pool: 1e3", "pool", "type digits"),
        ("pool: 5k", "pool", "type digits"),
        ("pool: -5 EUR", "pool", "negative"),
        ("steps: {0.5: 1, 0.5%: 1}", "steps", "twice"),
        ("steps: {90%: 120%}", "steps", "0 to 1"),
        ("pool: true", "pool", "exact number"),
        ("pool: !!float 0.1", "pool", "exact number"),
        (f"rate: {'9' * 23}", "rate", "too long"),
        ("minimum: null", "minimum", "exact number"),
        ("decimals: 37", "decimals", "0 to 36"),
        ("currency: €", "currency", "EUR"),
        ("steps: 90", "steps", "{90: 0.5"),
        ("steps: {}", "steps", "one or more"),
        ("steps: {high: 1}", "steps", "type digits"),
        ("steps: {90: all}", "steps[90]", "type digits"),
        ("steps: {90: 1, 90.0: 1}", "steps", "twice"),
        ("steps: {101: 1}", "steps", "0 to 100"),
        ("steps: {90: 80}", "steps", "0 to 1"),
        ("steps: {90: 1, 100: 0.5}", "steps", "must not fall"),
        (f"steps: {{90: 0.{'1' * 19}}}", "steps", "18 decimals"),
        ("timezone: Europe/Berlim", "timezone", "Europe/Berlin"),
        ("payer_iban: 12345", "payer_iban", "IBAN"),
        ("payer_bic: COBA", "payer_bic", "8 or 11"),
        ("token: 0x12", "token", "40 hex digits"),
    ],
)
def test_a_wrong_value_is_refused_at_load(tmp_path: Path, line: str, key: str, words: str) -> None:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, line)
    assert caught.value.key == f"payouts.{key}"
    assert words in caught.value.problem


def test_the_advice_for_an_ambiguous_amount_fits_the_currency(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"type 1125, or an amount with at most 2 decimals$"):
        plan_of(load(tmp_path, "pool: 1.125", SUPER_NODE_PAYOUTS__CURRENCY="EUR").payouts)


@pytest.mark.parametrize("quote", ["", '"'])
@pytest.mark.parametrize(
    ("key", "typed", "currency", "meanings"),
    [
        ("pool", "2.500", "EUR", ("2500", "2.5")),
        ("pool", "5.000", "EUR", ("5000", "5")),
        ("pool", "+12.750 EUR", "EUR", ("12750", "12.75")),
        ("pool", "1,125", "KWD", ("1125", "1.1250")),
        ("minimum", "1.500", "EUR", ("1500", "1.5")),
        ("rate", "1,125", "EUR", ("1125", "1.1250")),
        ("rate", "1.250", "EUR", ("1250", "1.25")),
    ],
)
def test_an_ambiguous_amount_loads_but_makes_no_plan(
    tmp_path: Path, quote: str, key: str, typed: str, currency: str, meanings: tuple[str, str]
) -> None:
    others = {"SUPER_NODE_PAYOUTS__CURRENCY": currency}
    if key == "minimum":
        others["SUPER_NODE_PAYOUTS__POOL"] = "9"
    settings = load(tmp_path, f"{key}: {quote}{typed}{quote}", **others)
    assert settings_from(msgspec.to_builtins(settings)) == settings
    with pytest.raises(ConfigError, match="type {} or {}$".format(*meanings)) as caught:
        plan_of(settings.payouts)
    assert caught.value.key == f"payouts.{key}"
    for meaning in meanings:
        corrected = plan_of(load(tmp_path, f"{key}: {meaning}", **others).payouts)
        assert Fraction(getattr(corrected, key)) == Fraction(meaning)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("pool: '2,500'", "pool: 2500"),
        ("pool: 2.50", "pool: 2.5"),
        ("pool: 1.000.000", "pool: 1000000"),
        ("pool: 5000 EUR, minimum: 10eur", "pool: 5000, minimum: 10"),
        ("pool: 'EUR 5 000,50'", "pool: 5000.5"),
        ("rate: 0.125", "rate: .125"),
        ("rate: '1,000'", "rate: 1000"),
        ("pool: 1, steps: {90%: 50%, 99.5 %: 100%}", "pool: 1, steps: {90: 0.5, 99.5: 1}"),
        ("pool: 1, steps: {'99,950': 1.000}", "pool: 1, steps: {99.95: 1}"),
        ("pool: 1, steps: {0%: 12.5%}", "pool: 1, steps: {0: 0.125}"),
        ("pool: 1, steps: {1%: 0.1, 50%: 1}", "pool: 1, steps: {1: 0.1, 50: 1}"),
    ],
)
def test_a_form_with_one_reading_is_accepted(typed: str, meant: str) -> None:
    assert plan(f"currency: EUR, {typed}") == plan(f"currency: EUR, {meant}")


def test_settings_have_plain_digits_and_periods(tmp_path: Path) -> None:
    for adverb, period in (("monthly", "month"), ("Weekly", "week"), ("daily", "day")):
        payouts = load(tmp_path, f"{{period: {adverb}, currency: EUR, pool: '2,500 EUR'}}").payouts
        assert (payouts.period, payouts.pool) == (period, "2500")
    assert plan("currency: EUR, rate: 1.1250").rate == "1.125"
    assert plan("currency: EUR, rate: 1.125").rate == "1.125"
    assert plan("currency: KWD, pool: 2.500").pool == "2.500"


@pytest.mark.parametrize(
    ("typed", "as_fractions", "as_percents"),
    [
        ("{0.9: 1}", "{90%: 1}", "{0.9%: 1}"),
        ("{1: 1}", "{100%: 1}", "{1%: 1}"),
        ("{0: 0.1, 0.99995: 1}", "{0%: 0.1, 99.995%: 1}", "{0%: 0.1, 0.99995%: 1}"),
    ],
)
def test_steps_that_may_be_fractions_make_no_plan(typed: str, as_fractions: str, as_percents: str) -> None:
    with pytest.raises(ConfigError) as caught:
        plan(f"currency: EUR, pool: 1, steps: {typed}")
    assert caught.value.problem.endswith(f"{as_fractions} or {as_percents}")
    high, low = (plan(f"currency: EUR, pool: 1, steps: {each}") for each in (as_fractions, as_percents))
    assert Fraction(high.steps[-1].uptime_percent) == 100 * Fraction(low.steps[-1].uptime_percent)


@pytest.mark.parametrize(
    ("keys", "phrases"),
    [
        (
            "pool: 2500, minimum: 10",
            ["2,500.00 EUR a week", "weight", "proportion", "50%", "below 10.00 EUR"],
        ),
        ("rate: 25, pool: 90", ["weight earns 25 EUR a week", "up to 90.00 EUR"]),
        ("rate: 0.125, basis: points", ["point earns 0.125 EUR"]),
        ("pool: 1, steps: {90: 0.5, 99.5: 1}", ["in full from 99.5%", "0.5 times from 90%", "not at all"]),
    ],
)
def test_a_plan_is_stated_in_words(keys: str, phrases: list[str]) -> None:
    words = in_words(plan(f"currency: EUR, {keys}"), "week")
    assert [each for each in phrases if each not in words] == []


def test_a_token_address_stays_text(tmp_path: Path) -> None:
    address = "0x" + "00" * 19 + "1f"
    assert load(tmp_path, f"token: {address}").payouts.token == address


@pytest.mark.parametrize(
    ("keys", "currency", "pool"),
    [
        ("currency: EUR", "EUR", "7.00"),
        ("currency: eur", "EUR", "7.00"),
        ("currency: JPY", "JPY", "7"),
        ("currency: KWD", "KWD", "7.000"),
        ("currency: HUF, decimals: 0", "HUF", "7"),
        ("currency: USDm, decimals: 6", "USDm", "7.000000"),
    ],
)
def test_a_currency_brings_its_decimals(keys: str, currency: str, pool: str) -> None:
    found = plan(f"{keys}, pool: 7")
    assert (found.currency, found.pool) == (currency, pool)
    assert msgspec.json.decode(msgspec.json.encode(found), type=Plan) == found


@pytest.mark.parametrize(
    ("keys", "pool", "key"),
    [
        ("pool: 1", None, "payouts.currency"),
        ("currency: EUR", None, "payouts.pool"),
        ("currency: USDm, pool: 1", None, "payouts.decimals"),
        ("currency: XAU, pool: 1", None, "payouts.decimals"),
        ("currency: EUR, pool: 0.001", None, "payouts.pool"),
        ("currency: JPY, pool: 1, minimum: 0.5", None, "payouts.minimum"),
        ("currency: EUR, pool: 1", "0.001", "--pool"),
        ("currency: EUR, pool: 1", "much", "--pool"),
        ("currency: EUR, pool: 1", "12.750", "--pool"),
        ("currency: EUR, pool: 1", "5 USD", "--pool"),
        ("currency: EUR, pool: 5000 USD", None, "payouts.pool"),
        ("currency: EUR, rate: 5 USD", "1", "payouts.rate"),
    ],
)
def test_an_incomplete_plan_names_the_key(keys: str, pool: str | None, key: str) -> None:
    with pytest.raises(ConfigError) as caught:
        plan(keys, pool)
    assert caught.value.key == key


def test_without_a_plan_the_error_says_what_to_add() -> None:
    with pytest.raises(ConfigError, match=r"currency: EUR.*pool: 5000"):
        plan_of(Settings().payouts)


def test_the_option_replaces_the_pool() -> None:
    assert plan("currency: EUR, pool: 1", "5,000") == plan("currency: EUR", "5000.00")
    assert plan("currency: EUR", "5,000").pool == "5000.00"
    assert plan("currency: EUR, pool: 2.500", "2500 EUR").pool == "2500.00"


def test_money_is_converted_and_shown_exactly() -> None:
    assert [to_units(each, 2) for each in ("12.5", "12.500", "0.05", "7")] == [1250, 1250, 5, 700]
    assert [to_money(5, decimals) for decimals in (0, 1, 3)] == ["5", "0.5", "0.005"]
    assert display("1234567.500000", "USDm") == "1,234,567.50 USDm"
    assert [display(each) for each in ("1000", "0.000000000000000001")] == ["1,000", "0.000000000000000001"]
    for wrong in ("0.001", "-1", "1e3", "", "1_0"):
        with pytest.raises(ValueError, match="decimal"):
            to_units(wrong, 2)
    with pytest.raises(ValueError, match="negative"):
        to_money(-1, 2)


@pytest.mark.parametrize("typed", ["25 €", "€25", "25,00€"])
def test_a_currency_sign_stands_for_its_code(typed: str) -> None:
    assert typed_amount(typed, "EUR", 2, "AMOUNT") == "25.00"
    with pytest.raises(ConfigError, match="EUR"):
        typed_amount(typed, "USD", 2, "AMOUNT")


def test_each_field_of_a_plan_has_a_key_and_a_setting() -> None:
    assert tuple(PlanKey) == Plan.__struct_fields__
    assert set(PlanKey) <= set(PayoutSettings.__struct_fields__)
