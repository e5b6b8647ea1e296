"""Prices a difference in a service's inputs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property

from super_node.ledger.money.payments import Share
from super_node.operations.payouts.changes.inputs import always_up, earns_nothing
from super_node.operations.payouts.changes.service_differences import Difference
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.pay.currency_units import display, signed_money
from super_node.pay.what_if import WhatIf


class Pricing:
    """The effects in one payout."""

    def __init__(self, payout: PeriodPayout) -> None:
        self._payout = payout
        self._plan = payout.plan

    @cached_property
    def _what_if(self) -> WhatIf:
        return WhatIf(self._plan, self._payout.period.length_ms, self._payout.result)

    def effect(self, lines: Sequence[Share], difference: Difference) -> tuple[str, str]:
        """Return the effect on the owners' amounts, and an addition to the text if something hides it."""
        units = _total(difference, self._what_if.gains(lines, difference.instead))
        addition = "" if units else self._hidden_effect(lines, difference)
        return signed_money(units, self._plan.decimals), addition

    def _hidden_effect(self, lines: Sequence[Share], difference: Difference) -> str:
        if earns_nothing(lines) and difference.code == ConcernCode.WEIGHT:
            with_new = self._what_if.gains(lines, [always_up(line) for line in lines])
            with_old = self._what_if.gains(lines, [always_up(share) for share in difference.instead])
            units = sum(with_old.values()) - sum(with_new.values())
            condition = "if it were up"
        else:
            units = _total(difference, self._what_if.gains(lines, difference.instead, capped=False))
            condition = "without the cap"

        amount = display(signed_money(units, self._plan.decimals), self._plan.currency)
        return f"; {amount} {condition}" if units else ""


def _total(difference: Difference, gains: Mapping[str, int]) -> int:
    """A transfer's gains and losses would cancel, so its effect is the larger side."""
    if difference.code != ConcernCode.TRANSFER:
        return sum(gains.values())
    won = sum(units for units in gains.values() if units > 0)
    return max(won, won - sum(gains.values()))
