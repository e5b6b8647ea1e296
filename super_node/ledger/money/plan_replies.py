"""The reply of PLAN SHOW."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger.money.periods import Unit
from super_node.ledger.money.plans import Plan, PlanChange, PlanFile, PlanSource, read_plan
from super_node.runtime.rules import Rules


class ListedPlanChange(msgspec.Struct, frozen=True, kw_only=True):
    """Who set a plan, and when. period: the first period that the plan applies to."""

    serial: int
    at: int
    user: str
    source: PlanSource
    period: str
    begins_at: int
    unit: Unit
    plan: str
    approval: bool
    applied_index: int

    @classmethod
    def of(cls, change: PlanChange) -> ListedPlanChange:
        """Return a stored change as the reply has it."""
        return cls(
            serial=change.serial,
            at=change.at,
            user=change.user,
            source=change.source,
            period=change.period,
            begins_at=change.begins_at,
            unit=change.unit,
            plan=change.plan,
            approval=change.approval,
            applied_index=change.applied_index,
        )


class PeriodPlan(msgspec.Struct, frozen=True, kw_only=True):
    """A reply to PLAN SHOW. approval: whether payouts require one now. configured: the file of a majority of
    the members. differing: the members with another file."""

    period: str
    change: ListedPlanChange | None
    next_period: str | None
    approval: bool
    approval_source: Annotated[str | None, Rules.SHARED_SETTINGS] = None  # who has set payouts.approval
    is_unused: Annotated[bool, Rules.FIRST_CALENDAR] = False  # see Ledger.is_unused
    configured: PlanFile
    differing: list[str]
    changes: int = 0  # how often any plan was changed
    coming: list[str] = []  # the planned periods after the running one

    @property
    def plan(self) -> Plan | None:
        """The period's plan, if it has one."""
        return read_plan(self.change.plan) if self.change else None

    def is_overridden_by(self, plan: Plan) -> bool:
        """Whether a plan differs from the period's in more than the pool that PERIOD START takes over."""
        own = self.plan
        return own is not None and plan != msgspec.structs.replace(own, pool=plan.pool or own.pool)

    @property
    def is_set_by_command(self) -> bool:
        """Whether the plan comes from `plan set` or the browser, and not from the nodes' configuration."""
        return self.change is not None and self.change.source == PlanSource.COMMAND
