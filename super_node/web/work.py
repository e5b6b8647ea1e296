"""The pending work of the current user, for the start page and for the counts in the navigation."""

from __future__ import annotations

from collections import Counter

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.operations.payouts.period_totals import PeriodTotal
from super_node.operations.work import Task, TaskKind, pending_work
from super_node.web.money_pages import READ
from super_node.web.routes import Needs
from super_node.web.visit import visit

COUNTS_S = 10.0  # how old the counts may be, unless a form was sent to this node
_READER = Needs(*READ)
_ROLES = {
    LoginRole.OPERATOR: Needs(*READ, "OWNER SET", "ACL SETUSER"),
    LoginRole.TREASURER: Needs(*READ, "MONEY APPROVE"),
}
_MENUS = {  # all other steps belong to the payouts
    TaskKind.PROBLEMS: "monitoring.cluster",
    TaskKind.REQUESTS: "requests.index",
    TaskKind.PLAN: "plan.edit",
    TaskKind.FIND_APPROVER: "people.index",
    TaskKind.INVITE: "people.index",
}


def _has(needs: Needs) -> bool:
    return visit.is_logged_in and needs.denial(visit.user, {}) is None


def role() -> str:
    """Return the role that the user's permissions amount to. A user with a password has no recorded role."""
    return next((name for name, needs in _ROLES.items() if _has(needs)), "")


def may_read_books() -> bool:
    """Whether the user may see all owners' money."""
    return _has(_READER)


def current_facts() -> WorkFacts | None:
    """Return None if the user may not read the books, or if the cluster does not reply."""
    return visit.site.work.get(0) if may_read_books() else None


def period_totals(facts: WorkFacts | None) -> dict[str, PeriodTotal] | None:
    """Return the amounts of the periods without a payout; None while the node computes them."""
    return visit.site.work.period_totals(facts, visit.site.board()) if facts else {}


def own_tasks(facts: WorkFacts | None) -> list[Task] | None:
    """Return what waits for the user; None if that is unknown, or if the user has no such work."""
    own_role = role()
    if facts is None or not own_role:
        return None
    tasks = pending_work(facts, len(visit.site.problems()))
    return [task for task in tasks if task.is_for(visit.user.name, own_role)]


def menu_counts() -> Counter[str]:
    """Return how much waits behind each link of the navigation, by its endpoint."""
    counts: Counter[str] = Counter()
    facts = visit.site.work.get(COUNTS_S) if role() else None
    for task in own_tasks(facts) or ():
        counts[_MENUS.get(task.step, "payouts.index")] += task.weight
    return counts
