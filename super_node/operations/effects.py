"""Who gains and who loses by a change. previews.py computes it before the change applies."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from enum import StrEnum, auto
from typing import NamedTuple, assert_never

import msgspec

from super_node.ledger.money.journal import as_decimal, decimals_of, exact, rounded_down
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.plans import Plan
from super_node.pay.currency_units import signed_money
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import owner_label, period_label

MAX_EFFECTS = 200  # owners on a page: those who lose most, and those who gain most


class Effect(msgspec.Struct, frozen=True):
    """What an owner earns in a period. before: None if the period had no usable plan."""

    owner: str
    name: str
    before: str | None
    after: str

    @property
    def label(self) -> str:
        """The owner's name, or what to call a service without an owner."""
        return owner_label(self.owner) if self.owner.startswith(UNOWNED) else self.name

    @property
    def change(self) -> str:
        """After − before."""
        return as_decimal(exact(self.after) - exact(self.before or "0"), decimals_of(self.after))


class Basis(StrEnum):
    """The figures that a preview is computed from."""

    CLOSED = auto()
    BACK_PAY = auto()
    NEXT = auto()
    AT_BEST = auto()
    IF_ENROLLED = auto()
    BALANCE = auto()
    UNOWNED = auto()


class Side(NamedTuple):
    """The total gain or the total loss in a preview. label: the owner's name, or the number of owners."""

    label: str
    amount: str


class Preview(msgspec.Struct, frozen=True):
    """The owners whose amount changes in one period, the largest loss first. before, after: of all owners."""

    period: str
    basis: Basis
    currency: str
    before: str
    after: str
    owners: list[Effect]

    def sides(self) -> list[Side]:
        """Return the total gain and the total loss. A side without owners is left out."""
        first_gain = bisect_left(self.owners, 0, key=lambda effect: exact(effect.change))
        sides = []
        for effects in (self.owners[first_gain:], self.owners[:first_gain]):
            if effects:
                label = effects[0].label if len(effects) == 1 else counted(len(effects), "owner")
                units = sum(exact(effect.after) - exact(effect.before or "0") for effect in effects)
                sides.append(Side(label, as_decimal(units, decimals_of(self.after))))
        return sides

    @property
    def differs_by_rounding(self) -> bool:
        """Whether the gains and the losses differ only because each owner's pay is rounded down."""
        units = rounded_down(abs(exact(self.after) - exact(self.before)), decimals_of(self.after))
        return 0 < units <= len(self.owners) and len(self.sides()) == 2

    @property
    def title(self) -> str:
        """What the amounts are."""
        period = period_label(self.period)
        match self.basis:
            case Basis.CLOSED:
                return f"Pay for {period}"
            case Basis.BACK_PAY:
                return f"Back pay for {period}, which a later payout pays"
            case Basis.NEXT:
                return f"Expected for {period}, the first whole period, without downtime"
            case Basis.AT_BEST:
                return f"Expected for {period}, without further downtime"
            case Basis.IF_ENROLLED:
                return "Expected for a whole period, once the retired services are enrolled again and up"
            case Basis.BALANCE:
                return "Owed from earlier payouts"
            case Basis.UNOWNED:
                return f"Pay without an owner in {period}, which is passed on after its payout"
            case _:
                assert_never(self.basis)


def compared(
    period: str,
    basis: Basis,
    plan: Plan,
    before: Mapping[str, int],
    after: Mapping[str, int],
    names: Mapping[str, str],
) -> Preview:
    """Return the preview for two results of `Forecast.earned`. names: of the owners, by id."""
    changes = {owner: after.get(owner, 0) - before.get(owner, 0) for owner in before.keys() | after.keys()}
    affected = sorted(owner for owner, change in changes.items() if change)
    affected.sort(key=lambda owner: changes[owner])  # two sorts are faster than one that compares tuples

    effects = [
        Effect(
            owner=owner,
            name=names.get(owner) or owner,
            before=signed_money(before.get(owner, 0), plan.decimals),
            after=signed_money(after.get(owner, 0), plan.decimals),
        )
        for owner in affected
    ]
    return Preview(
        period=period,
        basis=basis,
        currency=plan.currency,
        before=signed_money(sum(before.values()), plan.decimals),
        after=signed_money(sum(after.values()), plan.decimals),
        owners=effects,
    )
