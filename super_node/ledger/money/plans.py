"""The pay plans: the rules by which a period's figures become money, and from when each plan applies."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType

from super_node.ledger.field_types import Long, OpenEnum, Time
from super_node.ledger.money.payments import Money, Text
from super_node.ledger.money.periods import Periods, Unit

MAX_PLAN_BYTES = 16_384
CONFIG_USER = "(config.yaml)"  # in the audit trail


class PlanSource(OpenEnum):
    """Where a plan was set."""

    CONFIG = "config.yaml"
    COMMAND = "plan set"


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """From this uptime on, a service earns this factor."""

    uptime_percent: Money
    factor: Money


class Budget(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the services of a group share or earn. The group "" stands for all groups without a budget."""

    group: Text
    pool: Money | None
    rate: Money | None
    steps: tuple[Step, ...]


class PlanKey(StrEnum):
    """The fields of Plan. To add a key, add a member: mypy then names each place that must handle it."""

    CURRENCY = "currency"
    DECIMALS = "decimals"
    BASIS = "basis"
    STEPS = "steps"
    POOL = "pool"
    RATE = "rate"
    MINIMUM = "minimum"
    MIN_MEASURED_PERCENT = "min_measured_percent"
    BUDGETS = "budgets"
    CAP = "cap"


class Plan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A complete pay plan. It has a pool, a rate or budgets. Plans with the same rules are equal.

    `pool`, `minimum` and `cap` have all of the currency's decimals. `rate` may have more, and like the steps
    has no trailing zeros. `steps` are in ascending order; without steps, the factor is the uptime.
    The JSON has `budgets` and `cap` only if they are used, so 0.9.0 can read every other plan.

    Each field has a PlanKey, and is also the shared setting `payouts.FIELD`."""

    currency: Text
    decimals: Annotated[int, Meta(ge=0, le=36)]
    basis: Literal["time", "points"] = "time"
    steps: tuple[Step, ...] = ()
    pool: Money | None = None
    rate: Money | None = None
    minimum: Money = "0"
    min_measured_percent: Annotated[int, Meta(ge=0, le=100)] = 50
    budgets: tuple[Budget, ...] | UnsetType = UNSET
    cap: Money | UnsetType = UNSET

    def by_group(self) -> dict[str, Budget]:
        """Return all budgets. If the plan has only those of groups, the other services share nothing."""
        pool = self.pool
        if self.budgets and self.pool is None and self.rate is None:
            pool = "0"

        budgets = {"": Budget(group="", pool=pool, rate=self.rate, steps=self.steps)}
        for budget in self.budgets or ():
            budgets[budget.group] = budget
        return budgets

    @property
    def pays_anything(self) -> bool:
        """Whether any budget has neither a pool of 0 nor a rate of 0."""
        for budget in self.by_group().values():
            amounts = [amount for amount in (budget.pool, budget.rate) if amount is not None]
            if all(amount.strip("0.") for amount in amounts):
                return True
        return False


def read_plan(text: str) -> Plan | None:
    """Return the plan in a JSON text; None if it is no plan."""
    try:
        return msgspec.json.decode(text, type=Plan)
    except msgspec.MsgspecError, RecursionError:
        return None


class PlanFile(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """What a section `payouts` says. unit: what its amounts are for. plan: JSON; "" if it has no amounts."""

    unit: Unit = "month"
    plan: Annotated[str, Meta(max_length=MAX_PLAN_BYTES)] = ""
    approval: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether it says nothing about pay."""
        return not (self.plan or self.approval)


class PlanChange(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="plan"):
    """A plan and the beginning of its first period: a document of `plans`.

    unit, plan, approval: as in PlanFile."""

    serial: int
    at: Time
    user: str
    source: PlanSource
    period: str
    begins_at: Time = msgspec.field(name="from")
    unit: Unit
    plan: str
    approval: bool
    applied_index: Long

    @property
    def file(self) -> PlanFile:
        """What the change says."""
        return PlanFile(self.unit, self.plan, self.approval)


class Plans:
    """changes: all of them, oldest first. files: what each member's config.yaml says under rules 10.

    by_name_since: the periods that end after this moment have their plans by name; 0 under rules 10."""

    def __init__(self, periods: Periods) -> None:
        self._periods = periods
        self.changes: list[PlanChange] = []
        self.files: dict[str, PlanFile] = {}
        self.by_name_since = 0

    def beginning(self, change: PlanChange) -> int:
        """Return when a change begins to apply. A new time zone moves its first period."""
        period = self._periods.named(change.period)
        if period is not None and 0 < self.by_name_since < period.until:
            return period.begins_at
        return change.begins_at

    def at(self, at_ms: int) -> PlanChange | None:
        """Return the change that applies at a moment. A plan lasts until a plan with a later beginning."""
        begun = (change for change in self.changes if self.beginning(change) <= at_ms)
        return max(begun, key=lambda change: (self.beginning(change), change.serial), default=None)

    def pays_for_time(self, at_ms: int) -> bool:
        """Whether a plan is in force under which points do not affect money."""
        change = self.at(at_ms)
        plan = read_plan(change.plan) if change else None
        return plan is not None and plan.basis == "time"

    @property
    def configured(self) -> PlanFile:
        """The latest file that a majority of the members has had under rules 10."""
        for change in reversed(self.changes):
            if change.source == PlanSource.CONFIG:
                return change.file
        return PlanFile()
