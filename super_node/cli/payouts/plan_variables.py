"""Finds the environment variables, such as SUPER_NODE_PAYOUTS__POOL, that change a payout's plan."""

from __future__ import annotations

import os
from pathlib import Path

from super_node.ledger.money.plans import PlanKey
from super_node.pay.variables import NO_VARIABLES, UNIT_KEYS, VARIABLE_PREFIX, PlanVariables
from super_node.raft.settings import ConfigError
from super_node.settings import PayoutSettings, load_settings


def read_variables(config: Path, settings: PayoutSettings) -> PlanVariables:
    """Return what this process's environment has contributed to the plan in the settings."""
    keys = {}  # by variable
    for name in os.environ:
        key = name.removeprefix(VARIABLE_PREFIX).lower()
        if name.startswith(VARIABLE_PREFIX) and key in (*PlanKey, "period", "approval"):
            keys[name] = key
    if not keys:
        return NO_VARIABLES

    others = {name: value for name, value in os.environ.items() if name not in keys}
    variables = PlanVariables(frozenset(keys.values()), change_file=True)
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
    is_copy = same == keys and bool(not_defaults - UNIT_KEYS)
    return same if is_copy else not_defaults
