"""The keys that the whole cluster shares, and their values as the JSON that the log holds."""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping
from contextlib import suppress
from operator import attrgetter
from typing import Any

import msgspec
import yaml
from msgspec import inspect

from super_node.raft.settings import ConfigError
from super_node.raft.settings.environment import PREFIX, parse_value, variable_of
from super_node.raft.settings.values import all_keys, bare, meant_key
from super_node.settings.amounts import iso_currency
from super_node.settings.keys import Settings
from super_node.settings.scopes import checked_value, with_keys

SHARED_KEYS = (
    *(
        key
        for key in all_keys(Settings)
        if key.startswith(("payouts.", "web.", "notify.")) and key != "web.logo"
    ),
    "backup.keep",
    "database.enabled",
)
# An item of a list. A comma or semicolon belongs to a URL, unless a space or another URL follows.
_ITEM = re.compile(r"\w+://(?:[^\s,;]|[,;](?=\S)(?!\w+://))*|[^\s,;]+")


def to_json(value: Any) -> str:
    """Return a value as JSON. Equal values give equal texts."""
    return msgspec.json.encode(value, order="deterministic").decode()


DEFAULTS = {key: to_json(attrgetter(key)(Settings())) for key in SHARED_KEYS}


def keys_in(environ: Mapping[str, str]) -> list[str]:
    """Return the shared keys that environment variables set."""
    names = {name.upper() for name in environ if name.startswith(PREFIX)}
    return [key for key in SHARED_KEYS if variable_of(key) in names]


def shared_values(settings: Settings) -> dict[str, str]:
    """Return the shared values that are not defaults."""
    values = {key: to_json(attrgetter(key)(settings)) for key in SHARED_KEYS}
    return {key: value for key, value in values.items() if value != DEFAULTS[key]}


def with_values(settings: Settings, values: Mapping[str, str]) -> Settings:
    """Return the settings with these values. A key or a value that this release cannot use is skipped."""
    for key, value in values.items():
        with suppress(ConfigError):
            settings = with_keys(settings, {key: valid_value(key, msgspec.json.decode(value))})
    return settings


def valid_value(key: str, given: Any) -> Any:
    """Return what a value would mean in config.yaml. Raises ConfigError."""
    require_shared(key)
    return checked_value(key, given)


def typed_value(key: str, text: str) -> Any:
    """Return what a value on the command line means. A list may omit its brackets. Raises ConfigError."""
    require_shared(key)
    try:
        given = parse_value(Settings, text, key)
    except UnicodeEncodeError, yaml.YAMLError:
        given = text  # the error below then says what the key takes
    if isinstance(bare(all_keys(Settings)[key]), inspect.VarTupleType) and not isinstance(given, list):
        # Unlike YAML, this accepts a ? in a URL without quotes.
        given = [] if given is None else _ITEM.findall(text.strip("[] "))
    value = valid_value(key, given)
    known = iso_currency(value) if key == "payouts.currency" and value else None
    return known[0] if known else value


def require_shared(key: str) -> None:
    """Raise ConfigError unless the cluster shares this key."""
    if key in SHARED_KEYS:
        return
    if "." in key and key in all_keys(Settings):
        raise ConfigError(
            key, "is not shared: change it in each node's config.yaml, and restart the node", ""
        )
    near = meant_key(Settings, key, "", cutoff=1) or next(
        iter(difflib.get_close_matches(key.lower(), SHARED_KEYS)), None
    )
    advice = f"did you mean {near}?" if near else "`settings show` lists the keys"
    raise ConfigError(key, f"there is no such key; {advice}", "")
