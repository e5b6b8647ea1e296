"""The pay plan: the rules by which a period's figures become money, as a payout freezes them."""

from __future__ import annotations

from decimal import Decimal
from fractions import Fraction
from typing import Annotated, Literal

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from super_node.ledger.money.payments import Money, Text
from super_node.pay.money import display, to_money, to_units
from super_node.settings import ConfigError, PayoutSettings, ambiguities, exact_amount, iso_currency, steps_of


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """From this uptime on, a service earns this factor."""

    uptime_percent: Money
    factor: Money


class Plan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A complete pay plan. It has a pool, a rate or both. Plans with the same rules are equal.

    `pool` and `minimum` have all of the currency's decimals. `rate` may have more, and like the steps has no
    trailing zeros. `steps` are in ascending order; without steps, the factor is the uptime."""

    currency: Text
    decimals: Annotated[int, Meta(ge=0, le=36)]
    basis: Literal["time", "points"] = "time"
    steps: tuple[Step, ...] = ()
    pool: Money | None = None
    rate: Money | None = None
    minimum: Money = "0"
    min_measured_percent: Annotated[int, Meta(ge=0, le=100)] = 50


def thresholds(plan: Plan | PayoutSettings) -> tuple[Fraction, ...]:
    """Return the steps' uptimes in percent, for ledger.uptime.percent. The settings may be incomplete."""
    if isinstance(plan, Plan):
        return tuple(Fraction(step.uptime_percent) for step in plan.steps)
    return tuple(Fraction(uptime) for uptime, _ in steps_of(plan))


def plan_of(payouts: PayoutSettings, pool: str | None = None) -> Plan:
    """Return the configured plan. `pool` is the option --pool as typed, and replaces the configured pool.

    Raises ConfigError if the plan is incomplete or ambiguous, or if an amount does not fit the currency."""
    if payouts.currency is None:
        more = "" if (pool, payouts.pool, payouts.rate) != (None, None, None) else " and `pool: 5000`"
        raise ConfigError(
            "payouts.currency",
            f"is missing: to pay a period, add a plan below `payouts:`, such as `currency: EUR`{more}",
        )
    currency, decimals = _currency(payouts.currency, payouts.decimals)
    if errors := [*ambiguities(payouts if pool is None else replace(payouts, pool=None))]:
        raise ConfigError.of_all(errors)

    def money(typed: str, key: str, source: str = "settings") -> str:
        try:
            number = exact_amount(typed, payouts)
        except ValueError as problem:
            raise ConfigError(key, f"{typed!r} {problem}", source) from None
        try:
            return to_money(to_units(number, decimals), decimals)
        except ValueError as problem:
            raise ConfigError(
                key, f"{problem}: round it to the smallest unit of {currency}", source
            ) from None

    if pool is not None:
        pool = money(pool, "--pool", source="")
    elif payouts.pool is not None:
        pool = money(payouts.pool, "payouts.pool")
    elif payouts.rate is None:
        raise ConfigError(
            "payouts.pool",
            "is missing: add `pool`, the amount to share in each period, or `rate`, the amount for each unit "
            "of weight or each point; or give --pool",
        )
    return Plan(
        currency=currency,
        decimals=decimals,
        basis=payouts.basis,
        steps=tuple(Step(*step) for step in steps_of(payouts)),
        pool=pool,
        rate=payouts.rate and exact_amount(payouts.rate, payouts, is_rate=True),
        minimum=money(payouts.minimum, "payouts.minimum"),
        min_measured_percent=payouts.min_measured_percent,
    )


def in_words(plan: Plan, period: str) -> str:
    """Return the plan as sentences, so that the payer sees how it was read. period: month, week or day."""
    by_time = plan.basis == "time"
    pool = display(plan.pool or "0", plan.currency)
    if plan.rate is None:
        money = f"A pool of {pool} a {period} is shared by {'weight and time' if by_time else 'points'}."
    else:
        rate = display(plan.rate, plan.currency)
        money = f"Each unit of weight earns {rate} a {period}" if by_time else f"Each point earns {rate}"
        money += "." if plan.pool is None else f", up to {pool} a {period} for all services together."
    sentences = [money, _factor_in_words(plan)]
    if plan.min_measured_percent:
        sentences.append(
            f"It earns nothing if less than {plan.min_measured_percent}% of its time was measured."
        )
    if Decimal(plan.minimum):
        sentences.append(
            f"An amount below {display(plan.minimum, plan.currency)} is carried to the next payout."
        )
    return " ".join(sentences)


def _factor_in_words(plan: Plan) -> str:
    if not plan.steps:
        return "A service counts in proportion to its uptime."
    steps = (
        f"{'in full' if step.factor == '1' else f'{step.factor} times'} from {step.uptime_percent}% uptime"
        for step in reversed(plan.steps)
    )
    below = "" if plan.steps[0].uptime_percent == "0" else ", and not at all below that"
    return f"A service counts {', '.join(steps)}{below}."


def _currency(name: str, decimals: int | None) -> tuple[str, int]:
    """Return the currency's name and decimals. Configured decimals win, as a token may have an ISO code."""
    if known := iso_currency(name):
        name, decimals = known[0], known[1] if decimals is None else decimals
    if decimals is None:
        raise ConfigError(
            "payouts.decimals",
            f"is missing: ISO 4217 defines no decimals for {name}. Correct payouts.currency, or add the "
            "number of decimals, such as `decimals: 18`",
        )
    return name, decimals
