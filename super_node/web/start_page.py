"""The start page answers three questions: is all well, how much is due, and what waits for this user?"""

from __future__ import annotations

from typing import NamedTuple

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.operations.payouts.period_totals import PeriodTotal
from super_node.operations.people import lacks_deputy
from super_node.operations.wide_outages import WideOutage
from super_node.operations.work import Task, TaskKind
from super_node.web import work
from super_node.web.first_steps import FirstSteps, first_steps
from super_node.web.routes import Needs
from super_node.web.service_list import ServiceList
from super_node.web.visit import visit

_SETUP = Needs("FOLLOWER SET", "PLAN SET")


class Agenda(NamedTuple):
    """facts: None for a user who may not read the books. totals: None while the node computes them.

    tasks: None for a user who has no such work."""

    steps: FirstSteps | None
    facts: WorkFacts | None
    totals: dict[str, PeriodTotal] | None
    tasks: list[Task] | None
    suggests_deputy: bool


def agenda() -> Agenda:
    """Return the money and the tasks. The cluster's problems have their own place on the page."""
    is_operator = visit.is_logged_in and _SETUP.denial(visit.user, {}) is None
    steps = first_steps(visit.site, is_operator=is_operator)
    facts = work.current_facts()
    totals = work.period_totals(facts)

    tasks = work.own_tasks(facts)
    if tasks:
        tasks = [_with_amount(task, totals or {}) for task in tasks if task.step is not TaskKind.PROBLEMS]

    roles = (
        [colleague.role for colleague in facts.staff if colleague.user != visit.user.name] if facts else []
    )
    suggests_deputy = is_operator and LoginRole.TREASURER in roles and lacks_deputy(roles)
    return Agenda(steps, facts, totals, tasks, suggests_deputy)


def _with_amount(task: Task, totals: dict[str, PeriodTotal]) -> Task:
    return task._replace(amount=totals[task.period].text) if task.period in totals else task


def current_outages(listing: ServiceList) -> list[WideOutage]:
    """Return the services that are down together, with the cost for a user who may read the books."""
    if listing.selection is None or not listing.is_current:
        return []
    return visit.site.work.outages(listing.selection.board, with_costs=work.may_read_books())
