"""Shows and changes the shared settings, and combines them with a node's or a command's own config.yaml.

A default in a file means "no choice", because the shipped config.yaml writes every key. The exceptions are
the keys that expose the status page: other nodes' files never make a node show more than its own file does.

The operations raise ClusterError.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from super_node.ledger.money.periods import unit_of
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import PlanFile, read_plan
from super_node.ledger.settings import (
    APPROVAL,
    FROM_EXPORT,
    FROM_SET,
    PAYER_IBAN,
    PAYER_KEYS,
    PERIOD,
    PLAN_KEYS,
    TIMEZONE,
    WEB_URL,
    Setting,
    Values,
    is_hidden,
    without_secret,
)
from super_node.ledger.settings_replies import DifferingFile, SettingRow, SettingsReply
from super_node.ledger.state import Ledger
from super_node.ledger_client import LedgerClient
from super_node.operations.people import site_needs_ca
from super_node.operations.plans import find_plan
from super_node.pay import sepa
from super_node.pay.plan import in_words
from super_node.pay.plan_keys import AMOUNT_KEYS, changed_plan, plan_values
from super_node.pay.sepa import compact
from super_node.pay.transfers import PayerError
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import period_label, worded
from super_node.settings import Settings
from super_node.settings.shared import (
    DEFAULTS,
    SHARED_KEYS,
    shared_values,
    to_json,
    valid_value,
    with_values,
)
from super_node.settings.written import is_written

log = logging.getLogger(__name__)

DEFAULT = "default"  # the source of a value that was never set
CALENDAR_WAIT_S = 10.0
_POLL_S = 0.05
_CURRENCY = "payouts.currency"
_TOKEN = "payouts.token"
_NEVER_LOCAL = (TIMEZONE, "database.enabled")  # a node would contradict the ledger with its own value
_PUBLIC = "web.public"
_EMBED = "web.embed"


class Shared(SettingsReply, frozen=True):
    """The settings that have been set, and how they combine with a command's own config.yaml."""

    @property
    def values(self) -> Values:
        """The values that are not hidden."""
        return {row.key: to_json(row.value) for row in self.settings if not is_hidden(row.key, row.value)}

    @property
    def set_by_command(self) -> set[str]:
        """The keys whose values come from `settings set`."""
        return {row.key for row in self.settings if row.source == FROM_SET}

    def taken_by(self, own: Settings, keep: Collection[str] = ()) -> Values:
        """Return the values that a command takes. Its own file's values stay unless `settings set` has
        replaced them, and those of the keys in `keep` always stay."""
        own_values = shared_values(own)
        own_iban = own_values.get(PAYER_IBAN)
        by_command = self.set_by_command
        values = _usable(self.values, own)

        kept = set(own_values)
        if _CURRENCY in own_values:
            kept.update(PLAN_KEYS)
        if own_iban:
            kept.update(PAYER_KEYS)
        kept -= by_command

        # Do not mix the details of two accounts.
        if own_iban and compact(own_iban) != compact(values.get(PAYER_IBAN, own_iban)):
            if PAYER_IBAN in by_command and PAYER_IBAN not in keep:
                kept -= set(PAYER_KEYS)
            else:
                kept.update(PAYER_KEYS)

        kept.update(keep)
        return {key: value for key, value in values.items() if key not in kept}

    def inherited(self, own: Settings, keep: Collection[str] = ()) -> set[str]:
        """Return the keys whose values for a command nobody has set in order to correct a payment file."""
        by_command = self.set_by_command
        if by_command.intersection(PAYER_KEYS):
            by_command.update(PAYER_KEYS)
        return self.taken_by(own, keep).keys() - by_command

    def payer_conflicts(self, own: Settings, taken: Values) -> Iterator[str]:
        """Yield a warning for each detail of the payer that a command's own file contradicts."""
        own_values = shared_values(own)
        for row in self.settings:
            if row.key not in (*PAYER_KEYS, _TOKEN) or row.source == FROM_EXPORT or not row.value:
                continue
            shared_value = to_json(row.value)
            own_value = own_values.get(row.key, shared_value)
            if own_value != shared_value:
                yield _conflict(row.key, shared_value, own_value, uses_own=row.key not in taken)


def _conflict(key: str, shared: str, own: str, *, uses_own: bool) -> str:
    used = "its own" if uses_own else "the cluster's"
    return (
        f"{key} is {shared} in the cluster, but {own} in this command's settings; "
        f"the command uses {used} value"
    )


def _usable(values: Values, own: Settings) -> Values:
    """Each period has its own plan. A plan in a file is for periods without one, so it stays complete."""
    own_values = shared_values(own)
    unusable = set(AMOUNT_KEYS)
    if not own_values.keys().isdisjoint(AMOUNT_KEYS):
        unusable.update((*PLAN_KEYS, PERIOD, APPROVAL))

    own_currency = own_values.get(_CURRENCY)
    if own_currency is not None and own_currency.upper() != values.get(_CURRENCY, own_currency).upper():
        unusable.add(_TOKEN)  # it is worth one unit of another currency
    return {key: value for key, value in values.items() if key not in unusable}


def read_shared(cluster: Asker, *, secrets: bool = False) -> Shared:
    """Return what has been set. Raises NoPermissionError, among others."""
    commands = LedgerClient(cluster).settings
    reply = commands.secrets() if secrets else commands.show()
    return Shared(*msgspec.structs.astuple(reply))


def read_if_possible(cluster: Asker) -> Shared:
    """Return what has been set; nothing if the user may not read it."""
    try:
        return read_shared(cluster)
    except NoPermissionError:
        return Shared()


def in_force(cluster: Asker, own: Settings, keep: Collection[str] = ()) -> Settings:
    """Return a command's settings with the shared ones, except for secrets. See Shared.taken_by."""
    return with_values(own, read_if_possible(cluster).taken_by(own, keep))


class NodeSettings:
    """A node's settings with the shared ones. For a key that was never set, its own file applies.

    restored_at: when a restore wrote the node's data, or 0. Such a node has the backup's status page, unless
    its file has a value for that page."""

    def __init__(self, own: Settings, restored_at: int = 0) -> None:
        self._own = own
        self._restored_at = restored_at
        self._latest: tuple[dict[str, Setting], bool, Settings] = {}, False, own
        self._warned: set[str] = set()

    def current(self, ledger: Ledger) -> Settings:
        """Any thread may call it. The result is the same object until a setting changes."""
        shared = ledger.settings.values.copy()
        has_majority = 2 * len(ledger.settings.files) > len(ledger.followers.members)
        latest = self._latest
        if latest[:2] != (shared, has_majority):
            values = {key: DEFAULTS[key] for key in _NEVER_LOCAL if has_majority}
            for key, setting in shared.items():
                if setting.source == FROM_EXPORT and self._own.payouts.payer_iban:
                    continue
                values[key] = setting.value
                if key in (_PUBLIC, _EMBED) and not self._opens_page(key, setting):
                    values[key] = self._within_own_file(key, setting.value)
            latest = self._latest = shared, has_majority, with_values(self._own, _usable(values, self._own))
        return latest[2]

    def _opens_page(self, key: str, setting: Setting) -> bool:
        """Return whether a value for the status page applies although this node's file allows less."""
        is_of_backup = setting.at < self._restored_at
        return setting.source == FROM_SET or (is_of_backup and not is_written(self._own, key))

    def _within_own_file(self, key: str, of_majority: str) -> str:
        """Return the value that shows only what both the majority's files and this node's file allow."""
        own = self._own.web
        wanted = msgspec.json.decode(of_majority)
        allowed = (wanted and own.public) if key == _PUBLIC else _common_sites(wanted, own.embed)

        if allowed != wanted and key not in self._warned:
            self._warned.add(key)
            log.warning(
                "%s is %s in the nodes' files, but this node shows no more than its own config.yaml allows. "
                "To set the value for all nodes, use `settings set %s`",
                key,
                of_majority,
                key,
            )
        return to_json(allowed)


def _common_sites(first: list[str], second: Sequence[str]) -> list[str]:
    """Return the sites that two values of web.embed both allow."""
    if "*" in second:
        return first
    if "*" in first:
        return list(second)
    allowed = {site.rstrip("/") for site in second}
    return [site for site in first if site.rstrip("/") in allowed]


def differing_file(member: str, keys: Sequence[str]) -> str:
    """Return the warning about a file that differs from the majority's."""
    return (
        f"config.yaml of {member} does not count for {', '.join(keys)}: a majority of the nodes must have "
        "the same valid value. `settings show` has the values in force"
    )


def show(cluster: Asker, keys: Sequence[str] = SHARED_KEYS) -> tuple[list[SettingRow], list[str]]:
    """Return these shared settings, and warnings."""
    shared = read_shared(cluster)
    planned = _edited_plan(cluster, shared) if {*PLAN_KEYS, APPROVAL}.intersection(keys) else None
    rows = {key: SettingRow(key, msgspec.json.decode(value), DEFAULT) for key, value in DEFAULTS.items()}
    rows |= {row.key: row for row in shared.settings}
    if planned and (change := planned.change) and change.plan:
        values = DEFAULTS | plan_values(change.plan) | {APPROVAL: to_json(planned.approval)}
        for key in (*PLAN_KEYS, APPROVAL):
            if values[key] != to_json(rows[key].value):
                rows[key] = SettingRow(
                    key, msgspec.json.decode(values[key]), change.source, change.user, change.at
                )
    warnings = [_differing_warning(shared, differing) for differing in shared.differing]
    if WEB_URL in keys:
        warnings += _former_urls(shared)
    return [rows[key] for key in keys], warnings


def _differing_warning(shared: Shared, differing: DifferingFile) -> str:
    warning = differing_file(differing.member, differing.keys)
    for key in (_PUBLIC, _EMBED):
        if key in differing.keys and key not in shared.set_by_command:
            warning += f". Until `settings set {key}`, {differing.member} shows no more than its file allows"
    return warning


def _former_urls(shared: Shared) -> list[str]:
    return [
        f"pushes of {counted(former.jobs, 'service')} still use {former.url}: keep its DNS record"
        for former in shared.former_urls or ()
    ]


def _effect_on_pushes(before: Shared, after: Shared, own: Settings | None) -> list[str]:
    """Return the warnings after a change of web.url."""
    if before.values.get(WEB_URL, "null") in ("null", after.values.get(WEB_URL)):
        return []
    if not after.former_urls:
        return []
    effect = (
        "the generated Caddy site keeps serving /push/ there; with your own proxy, keep that route. If it "
        "stops working, those services are unmeasured"
    )
    if (url := after.values.get(WEB_URL, "null")) != "null":
        effect += ". Their owners are notified of the new URL once it works"
        if own and site_needs_ca(own, msgspec.json.decode(url)):
            effect += f". It is a node's own port, so send them the cluster's CA file, {own.security.tls.ca}"
    return [*_former_urls(after), f"{effect}. `settings show web.url` shows how many are left"]


def _edited_plan(cluster: Asker, shared: Shared) -> PeriodPlan:
    """Return the plan of the running period, or of the next period if payouts.period has just changed."""
    planned = find_plan(cluster, None)
    running_unit = to_json(unit_of(planned.period))
    is_ending = shared.values.get(PERIOD, running_unit) != running_unit
    if is_ending and planned.coming:
        return find_plan(cluster, planned.coming[0])
    return planned


class Changed(NamedTuple):
    """The outcome of `change`. value: without secrets. plan: the changed plan in words, or empty."""

    value: Any
    plan: str
    warnings: list[str]


def change(cluster: Asker, key: str, value: Any, own: Settings | None = None) -> Changed:
    """Set a key to a valid value. Also raises ConfigError.

    own: the caller's settings, which tell whether a new web.url needs the cluster's CA file."""
    shared = read_shared(cluster)
    text = to_json(value)
    warnings = []
    if key.startswith("payouts."):
        planned = _edited_plan(cluster, shared)
        warnings = _payout_warnings(key, value, shared, planned)
        if key == PERIOD:
            warnings = _early_end(find_plan(cluster, None), value) + warnings
        if key in PLAN_KEYS:
            return _change_plan_key(cluster, key, text, shared, planned)._replace(warnings=warnings)
        if key == _TOKEN and planned.plan and value:
            _set_currency_of_plan(cluster, shared, planned)
    elif key == "database.enabled" and not value:
        warnings.append(
            "turns that were still queued for MongoDB are discarded, and a restore now recovers only what "
            "the backup has"
        )

    LedgerClient(cluster).settings.set(key, text)

    if key == WEB_URL:
        warnings += _effect_on_pushes(shared, read_shared(cluster), own)
    if key in (PERIOD, TIMEZONE) and not _wait_for_calendar(cluster):
        warnings.append(
            f"{key} is saved, but the periods do not follow it yet: check them before you set a plan"
        )
    return Changed(without_secret(key, msgspec.json.decode(text)), "", warnings)


def _change_plan_key(cluster: Asker, key: str, text: str, shared: Shared, planned: PeriodPlan) -> Changed:
    """Set a key of the pay plan, together with the plan that results from it."""
    file = _plan_with(key, text, shared, planned)
    description = ""
    if plan := read_plan(file.plan):
        text = plan_values(file.plan).get(key, DEFAULTS[key])
        description = in_words(plan, file.unit)

    LedgerClient(cluster).settings.set_plan_key(key, text, file_json=to_json(file), changes=planned.changes)
    return Changed(without_secret(key, msgspec.json.decode(text)), description, [])


def _wait_for_calendar(cluster: Asker) -> bool:
    """Return whether the leader has planned the periods in time.

    It does so in a later entry, which renames periods. The caller's next step must not read an old name."""
    deadline = time.monotonic() + CALENDAR_WAIT_S
    while read_shared(cluster).calendar_pending:
        if time.monotonic() >= deadline:
            return False
        time.sleep(_POLL_S)
    return True


def change_all(cluster: Asker, settings: Settings, given: Mapping[str, Any]) -> list[str]:
    """Set several keys, and return warnings. An invalid value changes nothing. Also raises ConfigError."""
    values = {key: valid_value(key, value) for key, value in given.items()}
    payouts = with_values(settings, {key: to_json(value) for key, value in values.items()}).payouts
    if payouts.payer_iban and not values.keys().isdisjoint(PAYER_KEYS):
        try:
            sepa.check(payouts, "EUR")
        except PayerError as error:
            raise ConfigError(f"payouts.{error.key}", error.problem) from error
    # The IBAN goes first, because the node may reject its checksum.
    keys = sorted(values, key=lambda key: key != PAYER_IBAN)
    return [warning for key in keys for warning in change(cluster, key, values[key], settings).warnings]


def _plan_with(key: str, text: str, shared: Shared, planned: PeriodPlan) -> PlanFile:
    before = PlanFile(planned.change.unit, planned.change.plan) if planned.change else PlanFile()
    if key in AMOUNT_KEYS and not before.plan and shared.values.get(_CURRENCY, "null") == "null":
        raise ConfigError(key, f"requires a currency: set {_CURRENCY} first", "")
    file = changed_plan(before, shared.values, {key: text})
    if before.plan and not file.plan:
        raise ConfigError(
            key, "is the plan's only amount: set a pool, a rate or budgets first, or set it to 0", ""
        )
    return file


def _set_currency_of_plan(cluster: Asker, shared: Shared, planned: PeriodPlan) -> None:
    """A token is worth one unit of payouts.currency, which `plan set` leaves as it is."""
    assert planned.change is not None
    wanted = DEFAULTS | plan_values(planned.change.plan)
    values = DEFAULTS | shared.values
    for key in (_CURRENCY, "payouts.decimals"):
        if values[key] != wanted[key]:
            LedgerClient(cluster).settings.set_plan_key(
                key, wanted[key], file_json=to_json(PlanFile()), changes=planned.changes
            )


def _early_end(running: PeriodPlan, unit: str) -> list[str]:
    """Return a warning if periods of this unit can end the running period early."""
    if unit_of(running.period) == unit or running.is_unused:
        return []
    return [
        f"period {period_label(running.period)} now ends when the next {unit} begins, if that is earlier. "
        "Its payout then asks for its pool"
    ]


def _payout_warnings(key: str, value: Any, shared: Shared, planned: PeriodPlan) -> list[str]:
    warnings = []
    if key in (*PLAN_KEYS, PERIOD) and planned.next_period:
        warnings.append(
            f"another plan begins with {period_label(planned.next_period)}, and keeps its value"
            + worded(": `plan set FILE --from PERIOD` changes it", page="")
        )
    if key == PERIOD and planned.change and planned.plan and planned.change.unit != value:
        warnings.append(
            f"the plan's amounts are for a {planned.change.unit}, so a {value} cannot be paid until you set "
            + worded("payouts.pool or payouts.rate again", page=f"a plan that begins with a {value}")
        )
    if key == _CURRENCY and shared.values.get(_TOKEN, "null") != "null":
        warnings.append(f"{_TOKEN} must be worth one {value}: check it before the next Safe file")
    return warnings
