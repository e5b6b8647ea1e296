"""The commands that make the cluster's fleet equal to a file, and the problems that were found in it."""

from __future__ import annotations

import hashlib
from enum import StrEnum
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.measurement.check_types import Check
from super_node.ledger_client.section import CommandWords
from super_node.operations.effects import Preview
from super_node.operations.fleet.check_change import (
    Fields,
)
from super_node.operations.fleet.conflicts import Conflict
from super_node.operations.fleet.handover import (
    NameChange,
    SharedDetail,
)
from super_node.operations.fleet.sheet import SheetProblem


class ChangeAction(StrEnum):
    """What a change does. `fleet apply --json` prints the values."""

    ADD = "add"
    CHANGE = "change"
    ENROLL = "enroll"  # a retired follower
    RETIRE = "retire"
    REMOVE_CHECK = "remove_check"  # of a retired follower, to make room for new checks


class NewTerms(NamedTuple):
    """What a change sets of the things that decide a service's pay. None leaves a value as it is."""

    weight: int | None = None
    group: str | None = None
    owner: str | None = None
    enrolled: bool | None = None


SAME_TERMS = NewTerms()


class FleetChange(msgspec.Struct, gc=False):
    """One command and what it does. `command` and `check` have secrets; `fields` may be printed."""

    kind: EditSubject
    action: ChangeAction
    id: str
    name: str
    command: list[str]
    fields: Fields = {}
    row: int | None = None
    check: Check | None = None  # that the command sets
    check_rows: tuple[int, ...] = ()  # the row of each of its endpoints
    terms: NewTerms = SAME_TERMS
    correction: CommandWords = ()  # a command that precedes `command`

    def __repr__(self) -> str:
        return f"Change({self.action} {self.kind} {self.id})"


class FleetPlan(msgspec.Struct):
    """`changes` are in the order in which they must run, and must not run if there are `errors`."""

    changes: list[FleetChange] = []
    missing: list[ListedFollower] = []  # enrolled, but not in the file
    unchanged: int = 0  # rows
    errors: list[SheetProblem] = []
    warnings: list[SheetProblem] = []
    conflicts: list[Conflict] = []  # `changes` lacks those that are kept
    name_changes: list[NameChange] = []  # with or without an answer
    shared: list[SharedDetail] = []  # likewise
    doubtful_columns: list[str] = []  # likewise: see accidents.py
    unmatched: list[SheetProblem] = []  # see answers.py
    owners: list[ListedOwner] = []  # the ids and names of all owners in the file
    previews: list[Preview] = []  # see pay_changes.py
    not_undoable: list[str] = []  # see undo_outlook.py
    is_priced: bool = False  # so empty `previews` mean that no amount changes

    def digest(self) -> str:
        """Return a hash that differs if the plan sets, replaces or keeps any other value."""
        digest = hashlib.sha256()
        for change in self.changes:
            # The id of a correction differs between the preview and its confirmation.
            digest.update(msgspec.json.encode([change.command, change.fields, change.correction[4:]]))
        for conflict in self.conflicts:
            digest.update(msgspec.json.encode(conflict))
        return digest.hexdigest()
