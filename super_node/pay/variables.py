"""Applies the environment variables of a command, such as SUPER_NODE_PAYOUTS__POOL, to a stored pay plan."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.plans import Plan, PlanFile
from super_node.pay.plan import as_settings, file_of, plan_of, with_pool
from super_node.settings import PREFIX, ConfigError, PayoutSettings, load_settings
from super_node.settings.amounts import amount_keys

_SECTION = f"{PREFIX}PAYOUTS__"
_AMOUNTS = frozenset((*amount_keys(), "budgets"))
_UNITS = frozenset(("currency", "decimals", "period"))
_PLAN_KEYS = frozenset(Plan.__struct_fields__)


class PlanVariables(NamedTuple):
    """The keys of the plan that variables set. change_file: config.yaml alone gives other settings.

    repeated: the keys that only repeat config.yaml. is_upgraded: the cluster began before 0.11.0."""

    keys: frozenset[str] = frozenset()
    change_file: bool = False
    repeated: frozenset[str] = frozenset()
    is_upgraded: bool = False

    @property
    def names(self) -> str:
        """The variables' names, for messages."""
        return ", ".join(_SECTION + key.upper() for key in sorted(self.keys))

    def without_repeated(self) -> PlanVariables:
        """Return the variables that say more than config.yaml, with the units of their amounts."""
        keys = self.keys - self.repeated
        if keys & _AMOUNTS:
            keys |= self.keys & _UNITS
        return self._replace(keys=keys, repeated=frozenset())

    def configure_nodes(self, settings: PayoutSettings, configured: PlanFile) -> bool:
        """Whether they only complete the nodes' own configuration, as in a shell in a node's container."""
        try:
            return self.change_file and file_of(settings) == configured
        except ConfigError:
            return False

    def apply(self, plan: Plan, settings: PayoutSettings, pool: str | None) -> Plan:
        """Return the plan with the settings' values for these keys, and with --pool. Raises ConfigError."""
        values = {key: getattr(settings, key) for key in self.keys & _PLAN_KEYS}
        if not values:
            return with_pool(plan, pool)
        if (settings.currency or plan.currency).upper() != plan.currency.upper():
            if "currency" in values:
                values["decimals"] = settings.decimals
            elif self.keys & _AMOUNTS:
                problem = (
                    f"is {settings.currency} in config.yaml, but the period's plan is in {plan.currency}: "
                    f"set {_SECTION}CURRENCY to the currency that you mean"
                )
                raise ConfigError("payouts.currency", problem, self.names)
        return plan_of(replace(as_settings(plan), **values), pool)


NO_VARIABLES = PlanVariables()


def read_variables(config: Path, settings: PayoutSettings, *, is_upgraded: bool) -> PlanVariables:
    """Return what this process's environment has contributed to the plan in the settings."""
    given = {name: name.removeprefix(_SECTION).lower() for name in os.environ if name.startswith(_SECTION)}
    keys = {name: key for name, key in given.items() if key in (*_PLAN_KEYS, "period", "approval")}
    if not keys:
        return NO_VARIABLES
    others = {name: value for name, value in os.environ.items() if name not in keys}
    variables = PlanVariables(frozenset(keys.values()), change_file=True, is_upgraded=is_upgraded)
    try:
        in_file = load_settings(config, others, check_security=False).payouts
    except ConfigError:
        return variables

    repeated = _repeated(variables.keys - {"approval"}, settings, in_file)
    return variables._replace(change_file=in_file != settings, repeated=repeated)


def _repeated(keys: frozenset[str], settings: PayoutSettings, in_file: PayoutSettings) -> frozenset[str]:
    """The shipped file writes every default, so a variable such as CAP=null may well be meant to lift the
    plan's cap. It counts as a repetition only in an environment that is altogether a copy of the file."""
    defaults = PayoutSettings()
    same = frozenset(key for key in keys if getattr(settings, key) == getattr(in_file, key))
    not_defaults = frozenset(key for key in same if getattr(settings, key) != getattr(defaults, key))
    is_copy = same == keys and bool(not_defaults - _UNITS)
    return same if is_copy else not_defaults
