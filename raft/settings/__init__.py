"""The settings of a Raft node: a YAML file or a mapping, and environment variables, checked and frozen.

keys.py lists the keys, and loading.py has load_settings. It returns a complete, immutable Settings or raises
ConfigError, with a line for each mistake. The line names the file or the variable, the key, what the key
requires and what it got.

A key's type decides what its value means, and not YAML: 07101 is the port 7101, and 2s is 2000 milliseconds.
"""

from typing import TYPE_CHECKING

from .keys import (
    ClusterSettings,
    ConfigError,
    LimitSettings,
    Member,
    RaftSettings,
    SecuritySettings,
    Settings,
    StorageSettings,
    TlsSettings,
)

__all__ = [
    "ClusterSettings",
    "ConfigError",
    "LimitSettings",
    "Member",
    "RaftSettings",
    "SecuritySettings",
    "Settings",
    "StorageSettings",
    "TlsSettings",
    "load_settings",
]

if TYPE_CHECKING:
    from .loading import load_settings
else:

    def __getattr__(name: str) -> object:
        """Import load_settings on its first use, so that the types can be imported without YAML."""
        if name != "load_settings":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from .loading import load_settings

        return load_settings
