"""Applies the environment variables of a command, such as SUPER_NODE_PAYOUTS__POOL, to a stored pay plan."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.plans import Plan, PlanFile
from super_node.pay.plan import file_of, plan_of, with_pool
from super_node.pay.plan_keys import as_settings
from super_node.settings import PREFIX, ConfigError, PayoutSettings, load_settings

_SECTION = f"{PREFIX}PAYOUTS__"
_AMOUNTS = frozenset(("pool", "rate", "minimum", "cap", "budgets"))
_PLAN_KEYS = frozenset(Plan.__struct_fields__)


class PlanVariables(NamedTuple):
    """The keys of the plan that variables set. change_file: config.yaml alone gives other settings."""

    keys: frozenset[str] = frozenset()
    change_file: bool = False

    @property
    def names(self) -> str:
        """The variables' names, for messages."""
        return ", ".join(_SECTION + each.upper() for each in sorted(self.keys))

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


def read_variables(config: Path, settings: PayoutSettings) -> PlanVariables:
    """Return what this process's environment has contributed to the plan in the settings."""
    given = {name: name.removeprefix(_SECTION).lower() for name in os.environ if name.startswith(_SECTION)}
    keys = {name: key for name, key in given.items() if key in (*_PLAN_KEYS, "period", "approval")}
    if not keys:
        return NO_VARIABLES
    others = {name: value for name, value in os.environ.items() if name not in keys}
    try:
        change_file = load_settings(config, others, check_security=False).payouts != settings
    except ConfigError:
        change_file = True
    return PlanVariables(frozenset(keys.values()), change_file)
