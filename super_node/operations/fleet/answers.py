"""What the operator has said about the doubtful changes of a fleet file.

An answer that matches nothing is refused, because its author expects a result that the file does not have.
An answer that describes the stored state is accepted, so that a command can be repeated. A page offers only
the answers that match.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.plan import ChangeAction, FleetPlan
from super_node.operations.fleet.roster import did_you_mean, folded
from super_node.operations.fleet.sheet import SheetProblem
from super_node.runtime.asking import Asker, NoPermissionError

_WAY_BACK = "run `super-node fleet undo`, and then apply the file again. Otherwise omit the option"


class SheetAnswers(NamedTuple):
    """The operator's answers. The first three have owners' names as the file spells them.

    sharing: these owners may get another owner's details. It can also have ids.
    confirmed: these columns have emptied or moved cells on purpose (accidents.py)."""

    renamed_to: Collection[str] = ()
    sold_to: Collection[str] = ()
    sharing: Collection[str] = ()
    confirmed: Collection[str] = ()


NO_ANSWERS = SheetAnswers()


def is_among(owner: ListedOwner, names_or_ids: Collection[str]) -> bool:
    """Return whether one of the answers names an owner."""
    return any(typed == owner.id or folded(typed) == folded(owner.name) for typed in names_or_ids)


def unmatched_answers(cluster: Asker, plan: FleetPlan, answers: SheetAnswers) -> Iterator[SheetProblem]:
    """Yield an error for each option of the command line that has no effect. Raises ClusterError."""
    for option, names, mismatch in (
        ("--renamed-to", answers.renamed_to, _not_a_rename),
        ("--sold-to", answers.sold_to, _not_a_sale),
        ("--allow-shared", answers.sharing, None),
    ):
        for typed in names:
            owner = next((owner for owner in plan.owners if is_among(owner, [typed])), None)
            if owner is None:
                known = [owner.name for owner in plan.owners]
                problem = f"the file has no such owner{did_you_mean(typed, known) or ': omit the option'}"
            else:
                problem = mismatch(cluster, plan, owner) if mismatch else ""

            if problem:
                yield SheetProblem(None, None, f"{option} {typed!r} matches nothing, because {problem}")

    for column in answers.confirmed:
        if plan.changes and column not in plan.doubtful_columns:
            message = f"--confirm {column} matches nothing, because no such cell is emptied or moved: omit it"
            yield SheetProblem(None, None, message)


def _not_a_rename(cluster: Asker, plan: FleetPlan, owner: ListedOwner) -> str:
    """Return why an owner of the file has not got their name by a rename, with the way on; or ""."""
    for change in plan.changes:
        if (change.kind, change.id) != (EditSubject.OWNER, owner.id):
            continue
        if change.action == ChangeAction.ADD:
            return (
                "the file would add this owner. For a rename, replace the former name in all of its rows, "
                "and keep the owner id"
            )
        if OwnerField.NAME in change.fields:
            return ""

    if _was_renamed(cluster, owner):
        return ""
    return (
        "this owner exists, and no rename is on record. If a sheet has recorded the rename as a sale, "
        f"{_WAY_BACK}"
    )


def _not_a_sale(cluster: Asker, plan: FleetPlan, owner: ListedOwner) -> str:
    """Return why an owner of the file is no buyer, with the way on; or ""."""
    is_buyer = any(change.terms.owner == owner.id for change in plan.changes)
    if is_buyer or not _was_renamed(cluster, owner):
        return ""
    return (
        "this owner has got that name by a rename, and gets no service now. If a sheet has recorded the sale "
        f"as a rename, {_WAY_BACK}"
    )


def _was_renamed(cluster: Asker, owner: ListedOwner) -> bool:
    with suppress(NoPermissionError):
        for page in LedgerClient(cluster).fleet.audit_pages(owner.id):
            for entry in page.entries:
                if entry.action == AuditAction.OWNER_NAME:
                    return folded(entry.new or owner.id) == folded(owner.name)
    return False
