"""Decides how the members' config.yaml files change the shared settings, which the whole cluster uses.

For each key, a member's file is in one of three states: it has a value, it had a value that was REMOVED, or
it never had the key. A setting changes when a majority of the files changes to the same value, or removes the
key. Only a change to the files counts, not their contents. So neither a restart nor a new leader undoes a
value that an operator has set with a command.

A node with a new data directory has no earlier file to compare with. A key that its file lacks counts as
never set, not as removed. So a new, replaced or restored node does not reset any setting to its default.

Two groups of settings need extra care. The *pay plan* says how much the services earn, and the *calendar* is
the length of a pay period and its time zone. The ledger (the replicated state) has had shared settings since
release 0.11.0. Release 0.10.0, which has version 10 of the rules (runtime/rules.py), stored only each file's
pay plan.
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
from super_node.runtime.rules import Rules
from super_node.settings import ConfigError, PayoutSettings, Settings
from super_node.settings.shared import DEFAULTS, SHARED_KEYS, shared_values, with_values

log = logging.getLogger(__name__)


def settings_file(settings: Settings, identity: str) -> SettingsFile:
    """Return the shared settings in a member's config.yaml, in the form that it sends to the leader."""
    values = shared_values(settings)
    # The file's keys may not make a valid pay plan on their own, and yet be valid once merged into the
    # current plan. They are then sent as they are.
    with suppress(ConfigError):
        values = with_plan(values, file_of(settings.payouts).plan)
    return SettingsFile(identity, values)


def present(values: Values) -> Values:
    """Return the values without the removed keys."""
    return {key: value for key, value in values.items() if value != REMOVED}


def confirmed_differences(ledger: Ledger, rules: int) -> dict[str, list[str]]:
    """Return, by member, the keys in which its file differs. Return nothing until most files have arrived.

    After an upgrade from 0.10.0, the ledger has only each member's pay plan until that member sends its whole
    file. Until then, the member's other keys would seem to differ. `rules` is the rules version in force."""
    members = ledger.followers.members
    if rules < Rules.CLUSTER_KEYS:
        return ledger.settings.differing(members)

    arrived = [member for member, file in ledger.settings.files.items() if file.cluster_values]
    if 2 * len(arrived) <= len(members):
        return {}
    return ledger.settings.differing(set(arrived).intersection(members))


def calendar_of(ledger: Ledger, changes: Values) -> PayoutSettings:
    """Return the settings for the period and the time zone as they are after these changes."""
    values = values_of(ledger) | changes
    return with_values(Settings(), {key: values[key] for key in (PERIOD, TIMEZONE) if key in values}).payouts


def values_of(ledger: Ledger) -> Values:
    """Return the shared settings that have a value, including the calendar."""
    return _planned_calendar(ledger) | {key: setting.value for key, setting in ledger.settings.values.items()}


def _planned_calendar(ledger: Ledger) -> Values:
    """Derive the calendar from the last planned period, because release 0.10.0 did not store the settings."""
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
    directory, or "" if it is not known yet."""
    settings = ledger.settings
    stored_files = settings.files
    before = settings.agreed
    changes = {}

    # The first update takes over what release 0.10.0 has stored. Applying it sets `by_name_since`.
    is_first_update = not ledger.plans.by_name_since
    if is_first_update:
        calendar = _planned_calendar(ledger)
        stored_files = {} if is_restored else _files_of_rules_10(ledger, identities)
        before = _values_of_rules_10(ledger.plans.configured) | before
        changes = {key: value for key, value in calendar.items() if key not in settings.values}
        before |= changes

    # Take each member's newest file, unless the file is from a data directory that has been replaced.
    files = {}
    for member, identity in identities.items():
        file = stored_files.get(member)
        if member in received:
            file = _with_removals(received[member], file, before)
        if file is not None and identity in ("", file.identity):
            files[member] = file

    # Find the keys whose agreed value has changed.
    agreed = _agreed(before, files, len(identities))
    for key, value in agreed.items():
        if value != before.get(key):
            changes[key] = DEFAULTS[key] if value == REMOVED else value

    configured = ledger.configured_plan
    with suppress(ConfigError):
        configured = plan_file(present(agreed))
    try:
        plan = _changed_plan(ledger, changes, at_ms, follows_period=bool(configured.plan))
    except ConfigError as error:
        log.warning("config.yaml does not change the pay plan: %s: %s", error.key, error.problem)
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


def _with_removals(file: SettingsFile, previous: SettingsFile | None, agreed: Values) -> SettingsFile:
    """Return the file with REMOVED for each key that only the member's previous file had.

    A key that a majority never agreed on is left out, because removing it changes nothing."""
    if previous is None or previous.identity != file.identity:
        return file
    removed = {key: REMOVED for key in previous.values if key in agreed}
    return replace(file, values=removed | file.values)


def _agreed(before: Values, files: Mapping[str, SettingsFile], member_count: int) -> Values:
    """Return the value that a majority of the members has for each key.

    Without a majority, the key keeps its value in `before`. If a majority lacks the key, it is left out."""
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

    A plan's amounts are per period. `follows_period` is true if the files contain a plan. Changing the period
    in the files, for example from months to weeks, then also makes those amounts weekly."""
    values = values_of(ledger)
    unit = calendar_of(ledger, changes).period
    has_new_period = follows_period and unit != calendar_of(ledger, {}).period
    if not has_new_period and changes.keys().isdisjoint(PLAN_KEYS):
        return None

    begins_at = first_period(ledger, at_ms, unit).begins_at if ledger.periods.running(at_ms) else at_ms
    change = ledger.plans.at(begins_at)
    before = PlanFile(change.unit, change.plan) if change else PlanFile(unit)
    file = changed_plan(PlanFile(unit, before.plan) if has_new_period else before, values, changes)
    return None if file == before else file


def _files_of_rules_10(ledger: Ledger, identities: Mapping[str, str]) -> dict[str, SettingsFile]:
    """Reconstruct the files from before the upgrade, so that a key removed during the upgrade is noticed.

    Before the upgrade, the leader's file decided the calendar. So a member's own calendar is known only if it
    is the only member."""
    calendar = _planned_calendar(ledger) if len(identities) == 1 else {}
    files = {}
    for member, identity in identities.items():
        if calendar or member in ledger.plans.files:
            values = _values_of_rules_10(ledger.plans.files.get(member, PlanFile()))
            files[member] = SettingsFile(identity, values | calendar)
    return files


def _values_of_rules_10(file: PlanFile) -> Values:
    return plan_values(file.plan) | ({APPROVAL: "true"} if file.approval else {})
