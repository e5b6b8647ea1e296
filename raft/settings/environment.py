"""The environment variables that override the settings."""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from typing import Any

import yaml
from msgspec import inspect

from .files import parse_yaml
from .keys import Settings
from .values import Reading, all_keys, bare, choices, meant_key

PREFIX = "SUPER_NODE_"  # SUPER_NODE_RAFT__PING_INTERVAL_MS=500 sets raft.ping_interval_ms


def add_environment(
    tree: dict[str, Any], environ: Mapping[str, str], reading: Reading[Any], old_keys: Container[str] = ()
) -> None:
    """Puts every SUPER_NODE_A__B=value of `environ` into `tree` as a: {b: value}.

    old_keys: keys that the settings no longer have, and that the caller takes out of `tree` again."""
    settings_type: type[Settings] = reading.settings_type
    for variable in sorted(name for name in environ if name.upper().startswith(PREFIX)):
        keys = variable.removeprefix(PREFIX).lower().split("__")
        key, meant = ".".join(keys), _meant_variable(settings_type, variable)
        if "__" not in variable or not variable.startswith(PREFIX):
            # Only a near miss is ours. Taking it could lead a node away from its data.
            if meant and meant not in environ:
                reading.variables[key] = variable
                reading.refuse(key, f"there is no such variable; did you mean {meant}?")
            continue
        reading.variables[key] = variable
        if key not in all_keys(settings_type) and key not in old_keys:
            reading.refuse(key, "there is no such key" + (f"; did you mean {meant}?" if meant else ""))
            continue
        try:
            value = parse_value(settings_type, environ[variable], key)
        except UnicodeEncodeError, yaml.YAMLError:
            reading.refuse(key, "must be valid YAML in UTF-8: close every quote and bracket")
            continue
        section: Any = tree
        for name in keys[:-1]:
            if isinstance(section, dict):
                if section.get(name) is None:
                    section[name] = {}
                section = section[name]
        if isinstance(section, dict):  # else the file is wrong, which is told later
            section[keys[-1]] = value


def parse_value(settings_type: type[Settings], text: str, key: str) -> Any:
    """Parse a variable's value as YAML, unless the key requires a string.

    A string is used literally. It is parsed only if it is quoted, or if it is null or a list and the key
    accepts that type too. Raises UnicodeEncodeError, yaml.YAMLError."""
    text.encode()
    kind = all_keys(settings_type).get(key)
    takes = set() if kind is None else {type(bare(each)) for each in choices(kind)}
    is_yaml = (
        inspect.StrType not in takes
        or text.lstrip().startswith(("'", '"'))
        or (inspect.NoneType in takes and text.rstrip("\r") in ("", "null"))
        or (inspect.VarTupleType in takes and text.lstrip().startswith("["))
    )
    return parse_yaml(text) if is_yaml else text


def variable_of(key: str) -> str:
    """Return the environment variable that sets a key."""
    return PREFIX + key.upper().replace(".", "__")


def _meant_variable(settings_type: type[Settings], variable: str) -> str | None:
    """Ours with nearly this name. Kubernetes' own, such as SUPER_NODE_RAFT_PORT, are not near any."""
    key = meant_key(settings_type, re.sub("_+", "_", variable[len(PREFIX) :]), "", cutoff=0.87)
    return variable_of(key) if key and "." in key else None
