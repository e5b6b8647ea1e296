"""What an undo cannot restore. A sheet's preview and its undo both ask `lasting_effects`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.followers import ACTIVE
from super_node.operations.acts import can_be_restored
from super_node.operations.fleet.roster import Roster
from super_node.runtime.rules import Rules
from super_node.runtime.wording import abridged


class Remainder(Enum):
    """The value is the sentence, with a place for the names. The most urgent comes first."""

    REPORTS = (
        "the reports of {} do not resume by themselves: create a new push token or access file if there was "
        "one, and start the reporting program again"
    )
    FIRST_OWNER = "the first owner of {} stays until every node has release 0.15.0"
    CHECK = (
        "the health check of {} stays, because the former check had a secret, a query or a body: enter it "
        "again, or upload the right sheet"
    )
    ACCOUNT = "the account of {} stays, because another owner now has the former account"
    ACCESS = "any access file of {} stays revoked: create a new one"
    ADDRESS = "any address for notifications about {} stays removed: its owner must enter it again"
    STATE = "{} returns as an active service, although it was banned or had left"
    CHANGED_AGAIN = "what was changed again since then stays, for {}"
    OWNER = "the added owner {} stays, with a service or with pay"
    PAID = (
        "the pay for {} has a payout, and stays as it is: undo that payout and repeat this undo, or make up "
        "for it with a bonus or deduction"
    )
    DOWNTIME = "any downtime that the changed health check of {} causes stays until you excuse it"
    PROGRAM = "refused reports of {} are lost, and a reporting program that has exited must be started again"


# These may not occur, so they do not make an undo incomplete.
POSSIBLE = (Remainder.DOWNTIME, Remainder.PROGRAM)


def in_words(names_by_kind: Mapping[Remainder, Sequence[str]]) -> list[str]:
    """Return a sentence for each kind that has names."""
    sentences = []
    for kind in Remainder:
        names = list(dict.fromkeys(names_by_kind.get(kind, ())))
        if names:
            sentences.append(kind.value.format(abridged(names)))
    return sentences


def can_be_undone_now(entry: ListedAuditEntry, roster: Roster) -> bool:
    """Whether the rules version in force can take back an entry's change of the pay."""
    return roster.rules >= Rules.UNDONE_OWNERS or entry.action != AuditAction.OWNER or bool(entry.old)


def lasting_effects(entry: ListedAuditEntry, roster: Roster) -> Iterator[Remainder]:
    """Yield what stays of a change even if it is undone before anything else happens."""
    service = roster.followers.get(entry.follower or "")
    if service is None:
        return

    match entry.action:
        case AuditAction.CHECK if not can_be_restored(entry):
            yield Remainder.CHECK
        case AuditAction.CHECK if not service.retired:
            yield Remainder.DOWNTIME
        case AuditAction.OWNER if not can_be_undone_now(entry, roster):
            yield Remainder.FIRST_OWNER
        case AuditAction.OWNER if entry.old:
            if not entry.is_kept:
                yield Remainder.ADDRESS
            if service.check is None:
                yield Remainder.PROGRAM if entry.is_kept else Remainder.ACCESS
        case AuditAction.RETIRE:
            if entry.old != ACTIVE:
                yield Remainder.STATE
            if service.check is None:
                yield Remainder.PROGRAM
