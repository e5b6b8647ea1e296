"""Prices a difference in a service's inputs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property

from super_node.ledger.money.payments import Share
from super_node.operations.payouts.changes.inputs import always_up, earns_nothing
from super_node.operations.payouts.changes.service_differences import Difference
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.pay.currency_units import display, signed_money, to_units
from super_node.pay.what_if import WhatIf


class Pricing:
    """The effects in one payout."""

    def __init__(self, payout: PeriodPayout) -> None:
        self._payout = payout
        self._plan = payout.plan
        self._above_cap: dict[str, int] = {}  # by payee, less the gains that the cap has hidden so far

    @cached_property
    def _what_if(self) -> WhatIf:
        return WhatIf(self._plan, self._payout.period.length_ms, self._payout.result)

    def effect(self, lines: Sequence[Share], difference: Difference) -> tuple[str, str]:
        """Return the effect on the owners' amounts, and an addition to the text if something hides it."""
        units = _total(difference, self._what_if.gains(lines, difference.instead))
        addition = ""
        if not units and earns_nothing(lines) and difference.code == ConcernCode.WEIGHT:
            with_new = self._what_if.gains(lines, [always_up(line) for line in lines])
            with_old = self._what_if.gains(lines, [always_up(share) for share in difference.instead])
            addition = self.addition(sum(with_old.values()) - sum(with_new.values()), "if it were up")
        elif not units and self._plan.cap:
            uncapped = self._what_if.gains(lines, difference.instead, capped=False)
            addition = self.addition(_total(difference, uncapped), "without the cap")
            units = min(self._below_cap(uncapped), to_units(self._plan.cap, self._plan.decimals))
        return signed_money(units, self._plan.decimals), addition

    def joint_effect(self, lines: Sequence[Share], instead: Sequence[Share]) -> tuple[int, str]:
        """As `effect`, for several services, and in the smallest unit."""
        units = larger_side(self._what_if.gains(lines, instead))
        if units or not self._plan.cap:
            return units, ""
        uncapped = self._what_if.gains(lines, instead, capped=False)
        return 0, self.addition(larger_side(uncapped), "without the cap")

    def loss(self, lines: Sequence[Share], instead: Sequence[Share]) -> int:
        """Return the sum of the losses against other shares, as a negative number of the smallest unit."""
        return sum(min(0, units) for units in self._what_if.gains(lines, instead).values())

    def _below_cap(self, uncapped_gains: Mapping[str, int]) -> int:
        """Two gains that each reach the cap would hide each other. So it hides only as much as it takes."""
        units = 0
        for payee, gain in uncapped_gains.items():
            if gain > 0:
                above = self._above_cap.get(payee, self._what_if.above_cap(payee))
                units += max(0, gain - above)
                self._above_cap[payee] = max(0, above - gain)
        return units

    def addition(self, units: int, condition: str) -> str:
        """Return the end of a summary that names an effect under a condition; "" for no effect."""
        amount = display(signed_money(units, self._plan.decimals), self._plan.currency)
        return f"; {amount} {condition}" if units else ""


def _total(difference: Difference, gains: Mapping[str, int]) -> int:
    """A transfer's gains and losses would cancel, so its effect is the larger side."""
    if difference.code != ConcernCode.TRANSFER:
        return sum(gains.values())
    return abs(larger_side(gains))


def larger_side(gains: Mapping[str, int]) -> int:
    """Return the sum of the gains or that of the losses, whichever is larger. Under a pool, they cancel."""
    won = sum(units for units in gains.values() if units > 0)
    lost = sum(gains.values()) - won
    return max(won, lost, key=abs)
