"""The settings of a node: config.yaml and SUPER_NODE_ environment variables, checked and frozen.

They extend the Raft's settings (raft/settings/), which have the code that reads files, variables and values.
load_settings returns a complete, immutable Settings or raises ConfigError. It has a line for each mistake,
which names the file or the variable, the key, what it wants and what it got. No value that may hold a
password is ever shown.

A key's type decides what its value means, and not YAML: 07101 is the port 7101, 1.10 the version "1.10".
"""

from importlib import import_module
from typing import TYPE_CHECKING

from super_node.settings.keys import (
    DEMO_CLUSTER,
    PUBLIC,
    BackupSettings,
    CheckSettings,
    ClusterSettings,
    DatabaseSettings,
    LimitSettings,
    LoggingSettings,
    LoginSettings,
    NotifySettings,
    PayoutSettings,
    RewardSettings,
    SecuritySettings,
    Settings,
    Version,
    WebSettings,
    redact_uri,
)

if TYPE_CHECKING:
    from super_node.settings.amounts import ambiguities, budgets_of, exact_amount, iso_currency, steps_of
    from super_node.settings.conflicts import is_loopback_uri
    from super_node.settings.files import (
        SERVICE_CONFIG,
        read_config,
        shipped_file,
    )
    from super_node.settings.loading import load_settings, settings_from

__all__ = [
    "DEMO_CLUSTER",
    "PUBLIC",
    "SERVICE_CONFIG",
    "BackupSettings",
    "CheckSettings",
    "ClusterSettings",
    "DatabaseSettings",
    "LimitSettings",
    "LoggingSettings",
    "LoginSettings",
    "NotifySettings",
    "PayoutSettings",
    "RewardSettings",
    "SecuritySettings",
    "Settings",
    "Version",
    "WebSettings",
    "ambiguities",
    "budgets_of",
    "exact_amount",
    "is_loopback_uri",
    "iso_currency",
    "load_settings",
    "read_config",
    "redact_uri",
    "settings_from",
    "shipped_file",
    "steps_of",
]

_MODULES = {
    "SERVICE_CONFIG": "files",
    "ambiguities": "amounts",
    "budgets_of": "amounts",
    "exact_amount": "amounts",
    "is_loopback_uri": "conflicts",
    "iso_currency": "amounts",
    "load_settings": "loading",
    "read_config": "files",
    "settings_from": "loading",
    "shipped_file": "files",
    "steps_of": "amounts",
}


def __getattr__(name: str) -> object:
    """Import a name on its first use, because the probing process needs only the types, and no YAML."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"super_node.settings.{_MODULES[name]}"), name)
