"""Decides how the members' config.yaml files change the shared settings, which the whole cluster uses.

An operator can change a shared setting in two ways: with the command `settings set`, or by editing the file
on a majority of the members. The *ledger*, a part of the replicated state, stores three things for that:

    ledger.settings.values   the settings in force
    ledger.settings.files    a copy of the shared keys in each member's file
    ledger.settings.agreed   for each key, the last value that a majority of the files had

The files change a setting only when its *agreed* value changes. For example, all files say A, and an operator
sets B with the command. B stays in force, even after a restart or an election, because the agreed value is
still A. Once a majority of the files is edited to say C, the setting becomes C.

If a key disappears from a member's file, the ledger's copy marks it as REMOVED. Once a majority has removed
the key, the setting returns to its default. A node with a new data directory has no earlier copy, so a key
that its file lacks is not marked. A new, replaced or restored node thus resets no setting.

Two groups of keys need extra care. The *calendar* is the length of a pay period (month, week or day) and its
time zone. The *pay plan* says how much money the scored services earn in a period. Its keys must be valid as
a whole, and the ledger stores it separately (`ledger.plans`), as one JSON text for each change.

Shared settings exist since release 0.11.0. Release 0.10.0 stored only the pay plan of each member's file.
Names with "rules_10" refer to that release, which has version 10 of the state machine's rules.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress

from msgspec.structs import replace

from super_node.ledger.money.periods import unit_of
from super_node.ledger.money.plan_commands import first_period
from super_node.ledger.money.plans import PlanFile
from super_node.ledger.settings import APPROVAL, PERIOD, PLAN_KEYS, REMOVED, TIMEZONE, SettingsFile, Values
from super_node.ledger.settings_commands import Update, version_of
from super_node.ledger.state import Ledger
from super_node.pay.plan import file_of
from super_node.pay.plan_keys import changed_plan, plan_file, plan_values, with_plan, without_plan
from super_node.raft.settings import ConfigError
from super_node.settings import PayoutSettings, Settings
from super_node.settings.shared import DEFAULTS, SHARED_KEYS, shared_values, with_values

log = logging.getLogger(__name__)


def settings_file(settings: Settings, identity: str) -> SettingsFile:
    """Return the shared settings in a member's config.yaml, in the form that it sends to the leader.

    `identity` is the random id of the member's data directory."""
    values = shared_values(settings)
    # Replace the keys of the pay plan with their parsed form. That raises ConfigError if they are not a valid
    # plan on their own. They are then sent unchanged, because they may be valid with the current plan's keys.
    with suppress(ConfigError):
        values = with_plan(values, file_of(settings.payouts).plan)
    return SettingsFile(identity, values)


def present(values: Values) -> Values:
    """Return the values without the removed keys."""
    return {key: value for key, value in values.items() if value != REMOVED}


def confirmed_differences(ledger: Ledger) -> dict[str, list[str]]:
    """Return, by member, the keys for which its file does not have the agreed value.

    After an upgrade from 0.10.0, the ledger's copy of a file has only the pay plan, so all other keys would
    seem to differ. Therefore only the files that members have sent in full are compared, and the result is
    empty until a majority has done so. A full file has `cluster_values` (fleet/cluster_keys.py)."""
    members = ledger.followers.members
    arrived = [member for member, file in ledger.settings.files.items() if file.cluster_values]
    if 2 * len(arrived) <= len(members):
        return {}
    return ledger.settings.differing(set(arrived).intersection(members))


def calendar_of(ledger: Ledger, changes: Values) -> PayoutSettings:
    """Return the calendar after these changes. Only the result's `period` and `timezone` are filled in."""
    values = values_of(ledger) | changes
    return with_values(Settings(), {key: values[key] for key in (PERIOD, TIMEZONE) if key in values}).payouts


def values_of(ledger: Ledger) -> Values:
    """Return the shared settings that have a value, including the calendar."""
    return _planned_calendar(ledger) | {key: setting.value for key, setting in ledger.settings.values.items()}


def _planned_calendar(ledger: Ledger) -> Values:
    """Return the calendar of the last pay period that the ledger has stored (fleet/calendar.py).

    Release 0.10.0 stored the periods, but not the settings from which they were computed."""
    if not ledger.periods.in_order:
        return {}
    last = ledger.periods.in_order[-1]
    return shared_values(Settings(payouts=PayoutSettings(period=unit_of(last.name), timezone=last.zone)))


def due_update(
    ledger: Ledger,
    received: Mapping[str, SettingsFile],
    identities: Mapping[str, str],
    at_ms: int,
    *,
    is_restored: bool = False,
) -> Update | None:
    """Return the update that the members' files cause, or None if the ledger is up to date.

    `received` has the files that members have just sent. `identities` has the identity of each member's data
    directory, or "" if it is not known yet. `at_ms` is the leader's clock. `is_restored` means that the
    cluster was restored from a backup, so the files that release 0.10.0 stored are those of other nodes."""
    settings = ledger.settings
    stored_files = settings.files
    before = settings.agreed  # the agreed values before this update
    changes = {}  # the settings that this update changes

    # `by_name_since` is 0 until the first Update is applied. That update converts what release 0.10.0 has
    # stored: its calendar becomes a setting, and its calendar and pay plan count as already agreed.
    is_first_update = not ledger.plans.by_name_since
    if is_first_update:
        calendar = _planned_calendar(ledger)
        stored_files = {} if is_restored else _files_of_rules_10(ledger, identities)
        before = _values_of_rules_10(ledger.plans.configured) | before
        changes = {key: value for key, value in calendar.items() if key not in settings.values}
        before |= changes

    # Find the keys whose agreed value has changed.
    files = _newest_files(stored_files, received, identities, before)
    agreed = _agreed(before, files, len(identities))
    for key, value in agreed.items():
        if value != before.get(key):
            changes[key] = DEFAULTS.get(key, "null") if value == REMOVED else value  # a key may be obsolete

    # `configured` is the pay plan according to the files alone. If their agreed keys are not a valid plan, it
    # keeps its previous value. `plan` is the plan in force with the changes applied, or None if unchanged.
    configured = ledger.configured_plan
    with suppress(ConfigError):
        configured = plan_file(present(agreed))
    try:
        plan = _changed_plan(ledger, changes, at_ms, follows_period=bool(configured.plan))
    except ConfigError as error:
        log.warning("config.yaml does not change the pay plan: %s: %s", error.key, error.problem)
        # Apply only the other keys. The plan's keys keep their old agreed values, so a later update retries.
        plan = None
        changes = without_plan(changes)
        agreed = without_plan(agreed) | {key: before[key] for key in PLAN_KEYS if key in before}

    if files == settings.files and agreed == settings.agreed:
        return None
    return Update(
        version=version_of(ledger),
        files=files,
        agreed=agreed,
        configured=configured,
        values=changes,
        plan=plan,
    )


def _newest_files(
    stored: Mapping[str, SettingsFile],
    received: Mapping[str, SettingsFile],
    identities: Mapping[str, str],
    agreed: Values,
) -> dict[str, SettingsFile]:
    """Return each member's newest file, unless the file is from a data directory that has been replaced."""
    files = {}
    for member, identity in identities.items():
        file = stored.get(member)
        if member in received:
            file = _with_removals(received[member], file, agreed)
        if file is not None and identity in ("", file.identity):
            files[member] = file
    return files


def _with_removals(file: SettingsFile, previous: SettingsFile | None, agreed: Values) -> SettingsFile:
    """Return the file with REMOVED for each key that only the member's previous file had.

    A key that is not in `agreed` gets no mark. No majority has set it, so there is nothing to reset."""
    if previous is None or previous.identity != file.identity:
        return file
    removed = {key: REMOVED for key in previous.values if key in agreed}
    return replace(file, values=removed | file.values)


def _agreed(before: Values, files: Mapping[str, SettingsFile], member_count: int) -> Values:
    """Return the value that a majority of the members has for each key.

    REMOVED counts as a value. If no value has a majority, the key keeps its value in `before`. If a majority
    of the files has neither a value nor REMOVED for the key, the result omits the key."""
    agreed = {}
    for key in SHARED_KEYS:
        votes = Counter(file.values.get(key) for file in files.values())
        majority = [value for value, count in votes.items() if 2 * count > member_count]
        value = majority[0] if majority else before.get(key)
        if value is not None:
            agreed[key] = value
    return agreed


def _changed_plan(ledger: Ledger, changes: Values, at_ms: int, *, follows_period: bool) -> PlanFile | None:
    """Return the pay plan with the changed keys, or None if the plan does not change.

    Raises ConfigError if the changed plan would be invalid.

    A plan has a `unit`, the length of period that its amounts are for, as in "1,000 a month". Suppose that
    the files change the period from months to weeks. If the plan is in the files too (`follows_period`), it
    becomes 1,000 a week. A plan that was only set with a command stays at 1,000 a month."""
    values = values_of(ledger)
    unit = calendar_of(ledger, changes).period
    has_new_period = follows_period and unit != calendar_of(ledger, {}).period
    if not has_new_period and changes.keys().isdisjoint(PLAN_KEYS):
        return None

    # The new plan applies from the running period on, or from the next if only that has the new length. Start
    # from the plan that would otherwise apply then.
    begins_at = first_period(ledger, at_ms, unit).begins_at if ledger.periods.running(at_ms) else at_ms
    change = ledger.plans.at(begins_at)
    before = PlanFile(change.unit, change.plan) if change else PlanFile(unit)
    file = changed_plan(PlanFile(unit, before.plan) if has_new_period else before, values, changes)
    return None if file == before else file


def _files_of_rules_10(ledger: Ledger, identities: Mapping[str, str]) -> dict[str, SettingsFile]:
    """Reconstruct the files from before the upgrade, so that a key removed during the upgrade is noticed.

    Release 0.10.0 stored each member's pay plan, but only the leader's calendar. So the calendar is added to
    a member's file only in a cluster of one node, where that member must have been the leader."""
    calendar = _planned_calendar(ledger) if len(identities) == 1 else {}
    files = {}
    for member, identity in identities.items():
        if calendar or member in ledger.plans.files:
            values = _values_of_rules_10(ledger.plans.files.get(member, PlanFile()))
            files[member] = SettingsFile(identity, values | calendar)
    return files


def _values_of_rules_10(file: PlanFile) -> Values:
    """Convert a pay plan that release 0.10.0 has stored to keys of config.yaml."""
    return plan_values(file.plan) | ({APPROVAL: "true"} if file.approval else {})
