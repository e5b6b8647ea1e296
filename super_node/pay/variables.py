"""Applies the environment variables of a command, such as SUPER_NODE_PAYOUTS__POOL, to a stored pay plan."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.plans import Plan, PlanFile
from super_node.pay.plan import as_settings, file_of, plan_of, with_pool
from super_node.raft.settings import ConfigError
from super_node.raft.settings.environment import PREFIX
from super_node.settings import PayoutSettings
from super_node.settings.amounts import amount_keys

VARIABLE_PREFIX = f"{PREFIX}PAYOUTS__"
_AMOUNTS = frozenset((*amount_keys(), "budgets"))
UNIT_KEYS = frozenset(("currency", "decimals", "period"))
_PLAN_KEYS = frozenset(Plan.__struct_fields__)


class PlanVariables(NamedTuple):
    """The keys of the plan that variables set. change_file: config.yaml alone gives other settings.

    repeated: the keys that only repeat config.yaml."""

    keys: frozenset[str] = frozenset()
    change_file: bool = False
    repeated: frozenset[str] = frozenset()

    @property
    def names(self) -> str:
        """The variables' names, for messages."""
        return ", ".join(VARIABLE_PREFIX + key.upper() for key in sorted(self.keys))

    def without_repeated(self) -> PlanVariables:
        """Return the variables that say more than config.yaml, with the units of their amounts."""
        keys = self.keys - self.repeated
        if keys & _AMOUNTS:
            keys |= self.keys & UNIT_KEYS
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
                    f"set {VARIABLE_PREFIX}CURRENCY to the currency that you mean"
                )
                raise ConfigError("payouts.currency", problem, self.names)
        return plan_of(replace(as_settings(plan), **values), pool)


NO_VARIABLES = PlanVariables()
