"""Names what an undo of a plan could not restore, before the plan is applied."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry, ListedFollower
from super_node.ledger.enrollment.followers import LEFT
from super_node.ledger.enrollment.terms import audited_check
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan
from super_node.operations.fleet.roster import Roster
from super_node.operations.undo_remainders import Remainder, in_words, lasting_effects
from super_node.runtime.rules import Rules

_NOT_OF_CHECKS = {"name", "group", "owner", "weight"}


def not_undoable(plan: FleetPlan, roster: Roster) -> list[str]:
    """Return a sentence for each kind of effect that would stay."""
    names: dict[Remainder, list[str]] = defaultdict(list)
    for change in plan.changes:
        if change.kind != EditSubject.FOLLOWER or change.action == ChangeAction.ADD:
            continue
        for entry in _future_entries(change, roster.followers[change.id], roster.rules):
            for remainder in lasting_effects(entry, roster):
                names[remainder].append(change.name)
    return in_words(names)


def _future_entries(change: FleetChange, service: ListedFollower, rules: int) -> Iterator[ListedAuditEntry]:
    """Yield what the audit trail will record of a change, apart from the name, the group and the weight."""
    entry = partial(ListedAuditEntry, at=0, follower=service.id, is_kept_if_true=rules >= Rules.KEPT_FOR_UNDO)
    if change.action == ChangeAction.RETIRE:
        yield entry(action=AuditAction.RETIRE, old=LEFT if service.removed else service.state)
    if change.terms.owner is not None:
        yield entry(action=AuditAction.OWNER, old=service.owner or None)

    if change.action == ChangeAction.REMOVE_CHECK or change.fields.keys() - _NOT_OF_CHECKS:
        old = audited_check(service.check.as_dict(), int(bool(service.secrets))) if service.check else None
        yield entry(action=AuditAction.CHECK, old=old)
