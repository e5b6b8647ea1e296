"""The settings of a node: config.yaml and SUPER_NODE_ environment variables, checked and frozen.

load_settings(path) reads them; settings_from(mapping) does the same for a plain dict (tests, demo). Either
gives a complete, immutable Settings or raises ConfigError. It has a line for each mistake, which names the
file or the variable, the key, what it wants and what it got. No value that may hold a password is ever shown.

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
    ConfigError,
    DatabaseSettings,
    LimitSettings,
    LoggingSettings,
    LoginSettings,
    Member,
    Milliseconds,
    NotifySettings,
    NotNegative,
    PayoutSettings,
    Port,
    Positive,
    RaftSettings,
    RewardSettings,
    Section,
    SecuritySettings,
    Settings,
    StorageSettings,
    TlsSettings,
    Version,
    WebSettings,
    redact_uri,
)

if TYPE_CHECKING:
    from super_node.settings.amounts import ambiguities, budgets_of, exact_amount, iso_currency, steps_of
    from super_node.settings.conflicts import is_loopback, is_loopback_uri
    from super_node.settings.files import (
        NOT_UTF_8,
        SERVICE_CONFIG,
        decode_text,
        is_misread,
        parse_yaml,
        read_limited,
        read_yaml,
        shipped_file,
        yaml_problem,
    )
    from super_node.settings.loading import PREFIX, load_settings, settings_from
    from super_node.settings.values import meant_path

__all__ = [
    "DEMO_CLUSTER",
    "NOT_UTF_8",
    "PREFIX",
    "PUBLIC",
    "SERVICE_CONFIG",
    "BackupSettings",
    "CheckSettings",
    "ClusterSettings",
    "ConfigError",
    "DatabaseSettings",
    "LimitSettings",
    "LoggingSettings",
    "LoginSettings",
    "Member",
    "Milliseconds",
    "NotNegative",
    "NotifySettings",
    "PayoutSettings",
    "Port",
    "Positive",
    "RaftSettings",
    "RewardSettings",
    "Section",
    "SecuritySettings",
    "Settings",
    "StorageSettings",
    "TlsSettings",
    "Version",
    "WebSettings",
    "ambiguities",
    "budgets_of",
    "decode_text",
    "exact_amount",
    "is_loopback",
    "is_loopback_uri",
    "is_misread",
    "iso_currency",
    "load_settings",
    "meant_path",
    "parse_yaml",
    "read_limited",
    "read_yaml",
    "redact_uri",
    "settings_from",
    "shipped_file",
    "steps_of",
    "yaml_problem",
]

_MODULES = {
    "NOT_UTF_8": "files",
    "PREFIX": "loading",
    "SERVICE_CONFIG": "files",
    "ambiguities": "amounts",
    "budgets_of": "amounts",
    "decode_text": "files",
    "exact_amount": "amounts",
    "is_loopback": "conflicts",
    "is_loopback_uri": "conflicts",
    "is_misread": "files",
    "iso_currency": "amounts",
    "load_settings": "loading",
    "meant_path": "values",
    "parse_yaml": "files",
    "read_limited": "files",
    "read_yaml": "files",
    "settings_from": "loading",
    "shipped_file": "files",
    "steps_of": "amounts",
    "yaml_problem": "files",
}


def __getattr__(name: str) -> object:
    """Import a name on its first use, because the probing process needs only the types, and no YAML."""
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"super_node.settings.{_MODULES[name]}"), name)
