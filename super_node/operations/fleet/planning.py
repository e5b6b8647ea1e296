"""Works out the commands that make the cluster's fleet equal to a file. Nothing here does I/O.

Each change is one atomic, idempotent command. After any prefix of them, planning again gives the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

import msgspec

from super_node.ledger import arguments
from super_node.ledger.enrollment.edits import ENROLLED, RETIRED, EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.followers import LEFT
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_types import SECRET_PART
from super_node.ledger_client import follower as follower_commands
from super_node.operations.fleet.accidents import refuse_accidents
from super_node.operations.fleet.ambiguous import ignored_options, without
from super_node.operations.fleet.answers import NO_ANSWERS, SheetAnswers
from super_node.operations.fleet.check_change import (
    HIDDEN,
    CheckChange,
    CheckError,
    Fields,
    check_change,
)
from super_node.operations.fleet.comparisons import Compared, comparison_warnings
from super_node.operations.fleet.conflicts import Conflicts, Overwrite, keep_all, replaced
from super_node.operations.fleet.matching import (
    MatchedKind,
    Matching,
    Spelling,
    SubjectInCluster,
    SubjectInFile,
    likeness,
    similar,
)
from super_node.operations.fleet.owner_planning import plan_owners, refuse_shared
from super_node.operations.fleet.pairing import current_check
from super_node.operations.fleet.plan import ChangeAction, FleetChange, FleetPlan, NewTerms
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.rows import doubtful_join, join_rows
from super_node.operations.fleet.sheet import STEP, FleetSheet, SheetEntry, SheetProblem, follower_noun
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import worded

_FOLLOWERS = MatchedKind(EditSubject.FOLLOWER, "name", "id", arguments.outside_id)


class _MatchedRow(msgspec.Struct, gc=False):
    """An entry with its follower as the cluster has it, if it exists, and its owner as the file has it."""

    entry: SheetEntry
    id: str
    current: ListedFollower | None
    owner: ListedOwner | None
    matched_by_url: bool  # neither the id nor the name has matched
    stays_retired: bool = False


def make_plan(
    sheet: FleetSheet,
    roster: Roster,
    *,
    prune: bool = False,
    answers: SheetAnswers = NO_ANSWERS,
    overwrite: Overwrite = keep_all,
    advance: Callable[[int], None] = lambda _count: None,
) -> FleetPlan:
    """Return the plan, with the sheet's own errors and warnings. `advance` counts rows.

    overwrite: decides which changes that were made elsewhere the file replaces."""
    plan = FleetPlan(errors=list(sheet.errors), warnings=list(sheet.warnings))
    conflicts = Conflicts(plan.conflicts, overwrite)

    entries = []
    for entry in sheet.entries:
        name_or_id = entry.fields.get("name") or entry.fields.get("id")
        if name_or_id:
            entries.append(entry)
    entries = join_rows(entries, roster, plan.errors)
    entries = _without_other_data(plan, sheet, entries, roster)

    matching = _match_followers(plan, entries, roster, prune=prune)
    advance(0)

    services = [roster.followers.get(follower_id) for follower_id in matching.ids]
    owners = plan_owners(plan, entries, services, roster, answers, overwrite)
    row_exists = [service is not None for service in services]
    _refuse_wrong_sheet(plan, sheet, row_exists, prune=prune)
    rows = _matched_rows(entries, owners, matching, roster)

    # A buyer's details apply even if the transfer does not.
    refuse_shared(plan, [(row.entry.row, row.current, row.owner) for row in rows], roster, answers)
    edited = [(row, row.current) for row in rows if row.current and row.current.edits]
    asked = [_keep_edits(row, current, roster, conflicts) for row, current in edited]
    if prune:
        _keep_additions(plan, matching, conflicts)
    _refuse_similar_groups(plan, rows, roster, prune=prune)

    changes = _plan_followers(plan, rows, roster, advance)
    if "url" in sheet.headers:
        _warn_of_missing_urls(plan, changes.values())
    _order(plan, changes, matching, roster, prune=prune)
    refuse_accidents(plan, entries, asked, roster, answers.confirmed)

    if not plan.errors:
        plan.warnings += comparison_warnings(_compared(plan, rows, roster))

    for problems in (plan.errors, plan.warnings):
        problems.sort(key=lambda problem: problem.row or 0)
    return plan


def _match_followers(plan: FleetPlan, entries: list[SheetEntry], roster: Roster, *, prune: bool) -> Matching:
    """Find each entry's follower, and add the followers without an entry to `plan.missing`."""
    file_traits, cluster_traits = _traits(entries, roster.followers.values())
    in_file = [
        SubjectInFile(entry.row, entry.fields.get("id", ""), entry.fields.get("name", ""), trait)
        for entry, trait in zip(entries, file_traits, strict=True)
    ]
    in_cluster = (
        SubjectInCluster(follower.id, follower.name, trait, follower.retired, replaced(follower, "name"))
        for follower, trait in zip(roster.followers.values(), cluster_traits, strict=True)
    )

    kind = _FOLLOWERS._replace(noun=follower_noun())
    matching = Matching(kind, in_file, in_cluster, prune=prune)
    plan.errors += matching.errors
    plan.missing = [roster.followers[stored.id] for stored in matching.absent.values() if not stored.retired]
    return matching


def _matched_rows(
    entries: list[SheetEntry], owners: list[ListedOwner | None], matching: Matching, roster: Roster
) -> list[_MatchedRow]:
    """Return each entry together with its follower and its owner."""
    rows = []
    for position, (entry, follower_id, owner) in enumerate(zip(entries, matching.ids, owners, strict=True)):
        current = roster.followers.get(follower_id)
        matched_by_url = position in matching.by_trait
        rows.append(_MatchedRow(entry, follower_id, current, owner, matched_by_url))
    return rows


def _traits(entries: list[SheetEntry], followers: Collection[ListedFollower]) -> tuple[list[str], list[str]]:
    """Return what identifies each entry and each follower after a rename: the URLs, and also CONNECT unless
    an entry with those URLs lacks that column."""
    in_file = []
    without_connect = {""}  # the traits to which CONNECT is not added
    for entry in entries:
        urls = entry.url
        if entry.also:
            urls = _trait([row.url for row in entry.rows])
        in_file.append(urls)
        if "connect" not in entry.options and all("connect" not in row.options for row in entry.also):
            without_connect.add(urls)

    for position, entry in enumerate(entries):
        if in_file[position] not in without_connect:
            in_file[position] = _trait([f"{row.url} {row.connect}" for row in entry.rows])

    in_cluster = []
    for follower in followers:
        trait = _trait(follower.urls)
        if trait not in without_connect:
            trait = _trait([f"{check.url} {check.connect or ''}" for check in follower.checks])
        in_cluster.append("" if SECRET_PART in trait else trait)  # different URLs may look the same
    return in_file, in_cluster


def _trait(checks: list[str]) -> str:
    return "\n".join(sorted(checks))


def _without_other_data(
    plan: FleetPlan, sheet: FleetSheet, entries: list[SheetEntry], roster: Roster
) -> list[SheetEntry]:
    """Remove the columns that hold the operator's own data. Until then, CONNECT cannot be matched."""
    if not _has_doubtful_cells(entries):
        return entries

    without_connect = [without(entry, {"connect"}) for entry in entries]
    follower_ids = _match_followers(FleetPlan(), without_connect, roster, prune=False).ids
    services = []
    for entry, follower_id in zip(entries, follower_ids, strict=True):
        current = roster.followers.get(follower_id) or ListedFollower(follower_id)
        services.append((entry, current))

    ignored = ignored_options(services, sheet.explicit, plan.errors, plan.warnings)
    if not ignored:
        return entries
    return [without(entry, ignored) for entry in entries]


def _has_doubtful_cells(entries: list[SheetEntry]) -> bool:
    for entry in entries:
        for row in entry.rows:
            if row.doubts:
                return True
    return False


def _compared(plan: FleetPlan, rows: list[_MatchedRow], roster: Roster) -> Iterator[Compared]:
    """Yield the services that may have FRESH after the plan, including those that the file lacks."""
    changes = {change.id: change for change in plan.changes if change.kind == EditSubject.FOLLOWER}
    row_numbers = {row.id: row.entry.row for row in rows}
    for follower_id in roster.followers | changes:
        old = roster.followers.get(follower_id) or ListedFollower(follower_id)
        had_fresh = any(endpoint.fresh for endpoint in old.checks)
        if not had_fresh and not (follower_id in changes and changes[follower_id].check):
            continue

        change = changes.get(follower_id) or FleetChange(
            EditSubject.FOLLOWER, ChangeAction.CHANGE, follower_id, old.name, []
        )
        if change.action in (ChangeAction.RETIRE, ChangeAction.REMOVE_CHECK):
            continue
        if (old.retired or old.state == LEFT) and change.action == ChangeAction.CHANGE:
            continue

        check = change.check
        if not check and "url" not in change.fields and had_fresh:
            check = current_check(old)
        if check and (check.fresh or check.also):
            yield Compared(
                id=follower_id,
                name=change.name,
                check=check,
                row=row_numbers.get(follower_id),
                is_set=change.check is not None,
            )


def _keep_edits(
    row: _MatchedRow, current: ListedFollower, roster: Roster, conflicts: Conflicts
) -> FleetChange:
    """Remove the cells from a row that must not replace a change made elsewhere. Return the change that the
    row has asked for."""
    row.entry = entry = msgspec.structs.replace(row.entry, fields=dict(row.entry.fields))
    trial = FleetPlan()
    change = _plan_follower(trial, row, roster)
    if change.action == ChangeAction.ENROLL:
        row.stays_retired = conflicts.keeps(current, RETIRED, entry.row, {"state": (RETIRED, ENROLLED)})

    fields = dict(change.fields)

    def keeps(field: str) -> bool:
        step = fields.pop(field, None)
        return conflicts.keeps(current, field, entry.row, {field: step} if step else {})

    for column in filter(keeps, ("name", "group")):
        del entry.fields[column]
    if keeps("owner"):
        row.owner = roster.owner_of(current)
    if keeps("weight"):
        entry.weight = None
    # The other fields are the check's. After an error, the row's cells do not fit the current check.
    check: Fields = {"check": (HIDDEN, HIDDEN)} if trial.errors else fields
    if conflicts.keeps(current, "check", entry.row, check):
        entry.fields.pop("url", None)
        entry.options = {}
        entry.bare_check = None
        entry.keeps_credentials = False
        entry.keeps_url = False
        entry.also = ()
        entry.whole_send = ""
    return change


def _keep_additions(plan: FleetPlan, matching: Matching, conflicts: Conflicts) -> None:
    """Exempt the followers that were enrolled by a form or a command from retirement."""
    for follower in plan.missing:
        if conflicts.keeps(follower, ENROLLED, None, {"state": (ENROLLED, RETIRED)}):
            del matching.absent[follower.id]

    plan.missing = [follower for follower in plan.missing if follower.id in matching.absent]


def _plan_followers(
    plan: FleetPlan,
    rows: list[_MatchedRow],
    roster: Roster,
    advance: Callable[[int], None],
) -> dict[int, FleetChange]:
    """Return the changes by the index of their rows, and count the other rows in `plan.unchanged`."""
    changes = {}
    for at, row in enumerate(rows):
        entry = row.entry
        current = row.current
        change = _plan_follower(plan, row, roster)
        if row.matched_by_url and current and current.owner and "owner" in change.fields:
            message = (
                f"{change.name!r} has the URL of {current.name!r}, but a different owner. To rename and "
                f"transfer that {follower_noun()}, enter {current.id} in the column id; "
                "to add one, enter a new id"
            )
            plan.errors.append(SheetProblem(entry.row, "name", message))
        if problem := doubtful_join(entry, current):
            plan.errors.append(problem)
        if change.fields or change.action != ChangeAction.CHANGE:
            changes[at] = change
        if at % STEP == STEP - 1:
            advance(STEP)
    plan.unchanged = len(rows) - len(changes)
    return changes


def _refuse_wrong_sheet(plan: FleetPlan, sheet: FleetSheet, row_exists: list[bool], *, prune: bool) -> None:
    """Refuse a table that is probably not the fleet. row_exists: whether each row is an existing follower."""
    option = worded("--prune", page="“Retire missing services”")
    noun = follower_noun()
    if prune and plan.missing and not sheet.entries:
        message = f"has no rows, so {option} would retire every {noun}: list the {noun}s to keep"
        plan.errors.append(SheetProblem(None, None, message))

    if not sheet.rivals:
        return
    existing_count = row_exists.count(True)
    if 2 * existing_count > len(row_exists):
        return

    rival = max(sheet.rivals, key=lambda name: _fleet_columns(sheet.rivals[name]))
    own_fit = _fleet_columns(sheet.headers)
    rival_fit = _fleet_columns(sheet.rivals[rival])
    if prune and len(plan.missing) > existing_count and rival_fit >= own_fit:
        doubt = f"would retire {counted(len(plan.missing), noun)}"
    elif any(rival_fit) and not any(own_fit):
        doubt = "has neither URLs nor owners"
    else:
        return

    message = f"the sheet {sheet.name!r} comes first and {doubt}, so the fleet may be on the sheet {rival!r}"
    fix = worded("choose one with --sheet NAME", page="enter the “Worksheet” under “More options”")
    plan.errors.append(SheetProblem(None, None, f"{message}: {fix}"))


def _fleet_columns(columns: Collection[str]) -> tuple[bool, bool]:
    """Return whether a table has URLs, and whether it has names with owners. A higher result fits better."""
    return "url" in columns, "name" in columns and ("owner" in columns or "owner id" in columns)


def _warn_of_missing_urls(plan: FleetPlan, changes: Collection[FleetChange]) -> None:
    """Warn once about new rows without a URL, because a note below the table looks like such a row, and once
    about the services that lose their URL."""
    if plan.errors:
        return

    added = [change for change in changes if change.action == ChangeAction.ADD and not change.check]
    emptied = [change for change in changes if "url" in change.fields and not change.check]
    fix = worded("run `super-node fleet push NAME`", page="choose “Push reports” on its page")
    for without_url, problem in (
        (added, "is new and has no URL, so it must send its own reports and is down until then"),
        (emptied, "loses its URL, so it must begin to send its own reports within a day"),
    ):
        if without_url:
            first = without_url[0]
            others = f" (and {len(without_url) - 1:,} more)" if len(without_url) > 1 else ""
            message = f"{first.name!r}{others} {problem}: to get a cron line, {fix}"
            plan.warnings.append(SheetProblem(first.row, None, message))


def _plan_follower(plan: FleetPlan, row: _MatchedRow, roster: Roster) -> FleetChange:
    """Return a row's change, which may be empty, and add its problems to the plan."""
    old = row.current or ListedFollower(row.id)
    name = row.entry.fields.get("name") or old.name
    terms = _new_terms(row, old)

    if row.current is None:
        action = ChangeAction.ADD
    elif terms.enrolled:
        action = ChangeAction.ENROLL
    else:
        action = ChangeAction.CHANGE
        if not row.stays_retired and (old.removed or old.state == LEFT):
            plan.warnings.append(SheetProblem(row.entry.row, None, _why_not_scored(old, name)))

    fields: Fields = {}
    if name != old.name:
        fields["name"] = (old.name, name)
    if terms.group is not None:
        fields["group"] = (old.group or None, terms.group or None)
    if terms.owner is not None:
        former = roster.owner_of(old)
        fields["owner"] = (former.name if former else None, row.owner.name if row.owner else None)
    if terms.weight is not None:
        fields["weight"] = (old.weight, terms.weight)

    checks = _plan_checks(plan, row.entry, old, name)
    command = follower_commands.set_command(
        row.id,
        enroll=bool(terms.enrolled),
        name=None if name == old.name else name,
        group=terms.group,
        owner=terms.owner,
        weight=terms.weight,
        keep_secrets=checks.keeps_secrets,
        check=checks.arguments,
    )
    return FleetChange(
        kind=EditSubject.FOLLOWER,
        action=action,
        id=row.id,
        name=name,
        command=list(command),
        fields=fields | checks.fields,
        row=row.entry.row,
        check=checks.check if checks.arguments else None,
        check_rows=checks.rows,
        terms=terms,
    )


def _new_terms(row: _MatchedRow, old: ListedFollower) -> NewTerms:
    """Return what a row changes of the values that decide its follower's pay."""
    cells = row.entry.fields
    weight = row.entry.weight
    group = cells.get("group")

    owner_id = None
    if row.owner:
        owner_id = row.owner.id
    elif "owner" in cells or "owner id" in cells:
        owner_id = ""

    returns = old.retired and not old.removed and not row.stays_retired
    return NewTerms(
        weight=None if weight == old.weight else weight,
        group=None if group == old.group else group,
        owner=None if owner_id == old.owner else owner_id,
        enrolled=True if row.current is None or returns else None,
    )


def _why_not_scored(follower: ListedFollower, name: str) -> str:
    """Return the warning about a follower that has left or was removed."""
    if follower.removed:
        how = "was removed by an admin"
        command_name = "PARDON"
    else:
        how = "has left"
        command_name = "CHECK" if follower.check else "JOIN"

    fix = worded(f"send FOLLOWER {command_name} {follower.id} …", page="choose “Enroll again” in its form")
    return f"{name!r} {how} and is not scored: to reinstate it, {fix}"


def _plan_checks(plan: FleetPlan, entry: SheetEntry, old: ListedFollower, name: str) -> CheckChange:
    """Return how a follower's checks change, and add their problems to the plan."""
    if any(row.has_invalid_url for row in entry.rows):
        return CheckChange(None, [], {})
    try:
        change = check_change(entry, old)
    except CheckError as error:
        plan.errors.append(error.problem)
        return CheckChange(None, [], {})

    if change.check and not change.arguments and old.check and old.check.secrets_lost:
        message = f"a restore lost the secrets of {name!r}, so it is not probed: enter all again"
        plan.warnings.append(SheetProblem(entry.row, None, message))
    return change


def _refuse_similar_groups(plan: FleetPlan, rows: list[_MatchedRow], roster: Roster, *, prune: bool) -> None:
    """Refuse a new group that differs from another group only in case, spacing or Unicode form."""
    staying_groups = {}  # by the id of each follower that stays enrolled without a row
    if not prune:
        for follower in roster.followers.values():
            if not follower.retired:
                staying_groups[follower.id] = follower.group

    spellings: dict[str, Spelling] = {}
    for row in rows:
        staying_groups.pop(row.id, None)
        current = row.current or ListedFollower(row.id)
        group = row.entry.fields.get("group", current.group)
        is_stored = group == current.group
        if is_stored or group not in spellings:
            spellings[group] = Spelling(row.entry.row, group, is_stored)

    outside_file = dict.fromkeys(filter(None, staying_groups.values()))
    only_in_file = []
    for group, spelling in spellings.items():
        if group and group not in outside_file:
            only_in_file.append(spelling)

    for spelling, other in similar(only_in_file, outside_file):
        where = f"in row {other.row}" if other.row else "in the cluster"
        message = f"{spelling.text!r} {likeness(spelling, other)} {where}: use one spelling"
        plan.errors.append(SheetProblem(spelling.row, "group", message))


def _order(
    plan: FleetPlan, changes: dict[int, FleetChange], matching: Matching, roster: Roster, *, prune: bool
) -> None:
    """Add the followers' changes to the plan, so that the number of checks never exceeds its limit."""
    checked = {follower.id for follower in roster.followers.values() if follower.check}
    gaining = []
    losing = []
    for position, change in changes.items():
        if change.check is not None and change.id not in checked:
            gaining.append(position)
        elif change.check is None and "url" in change.fields:
            losing.append(position)

    excess = len(checked) + len(gaining) - len(losing) - MAX_CHECKS
    absent = [roster.followers[follower_id] for follower_id in matching.absent]
    spare = [follower for follower in absent if follower.check and (prune or follower.retired)]
    if excess > len(spare):
        retire = worded(
            "add --prune to retire followers that are not in the file", page="retire some services"
        )
        fix = "split the fleet" if prune else retire
        needed = MAX_CHECKS + excess - len(spare)
        message = f"the cluster would have {needed:,} checks, but the limit is {MAX_CHECKS:,}: {fix}"
        plan.errors.append(SheetProblem(None, None, message))

    if prune:
        plan.changes += [_retirement(follower) for follower in plan.missing]
    plan.changes += [_check_removal(follower) for follower in spare[: max(0, excess)]]
    plan.changes += [changes.pop(position) for position in losing]
    plan.changes += changes.values()


def _retirement(follower: ListedFollower) -> FleetChange:
    return FleetChange(
        kind=EditSubject.FOLLOWER,
        action=ChangeAction.RETIRE,
        id=follower.id,
        name=follower.name,
        command=list(follower_commands.retire_command(follower.id)),
        terms=NewTerms(enrolled=False),
    )


def _check_removal(follower: ListedFollower) -> FleetChange:
    return FleetChange(
        kind=EditSubject.FOLLOWER,
        action=ChangeAction.REMOVE_CHECK,
        id=follower.id,
        name=follower.name,
        command=list(follower_commands.set_command(follower.id, check=["OFF"])),
    )
