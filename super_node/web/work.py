"""The pending work of the current user, for the start page and for the counts in the navigation."""

from __future__ import annotations

from collections import Counter

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.notification.work_replies import WorkFacts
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
_MENUS = {  # all other steps belong to /payouts
    TaskKind.PROBLEMS: "/cluster",
    TaskKind.REQUESTS: "/requests",
    TaskKind.PLAN: "/plan",
    TaskKind.FIND_APPROVER: "/people",
    TaskKind.INVITE: "/people",
}


def _has(needs: Needs) -> bool:
    return visit.is_logged_in and needs.denial(visit.user, {}) is None


def _role() -> str:
    """The permissions decide, because a user with a password or a certificate has no recorded role."""
    return next((role for role, needs in _ROLES.items() if _has(needs)), "")


def current_facts() -> WorkFacts | None:
    """Return None if the user may not read the books, or if the cluster does not reply."""
    return visit.site.work.get(0) if _has(_READER) else None


def own_tasks(facts: WorkFacts | None) -> list[Task] | None:
    """Return what waits for the user; None if that is unknown, or if the user has no such work."""
    role = _role()
    if facts is None or not role:
        return None
    tasks = pending_work(facts, len(visit.site.problems()))
    return [each for each in tasks if each.is_for(visit.user.name, role)]


def menu_counts() -> Counter[str]:
    """Return how much waits behind each link of the navigation, by its path."""
    counts: Counter[str] = Counter()
    facts = visit.site.work.get(COUNTS_S) if _role() else None
    for task in own_tasks(facts) or ():
        counts[_MENUS.get(task.step, "/payouts")] += task.weight
    return counts
