"""Puts the file and the environment together."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import msgspec
import yaml
from msgspec import Meta, inspect

from super_node.runtime.program import PROGRAM
from super_node.settings.amounts import with_exact_amounts
from super_node.settings.conflicts import conflicts
from super_node.settings.files import parse_yaml, read_yaml
from super_node.settings.keys import ConfigError, Member, RaftMember, Settings
from super_node.settings.managed import completed
from super_node.settings.paths import record_origin
from super_node.settings.values import WRONG, Reading, all_keys, bare, choices, meant_key, scalar, shown
from super_node.settings.written import record_omitted

logger = logging.getLogger(__name__)

PREFIX = "SUPER_NODE_"  # SUPER_NODE_RAFT__PING_INTERVAL_MS=500 sets raft.ping_interval_ms
# Keys of older files: the values that change nothing, what has taken the key's place, and what to do about
# any other value.
_OLD_KEYS: dict[str, tuple[Any, str, str]] = {
    "rewards.followers_per_interval": (
        Annotated[int, Meta(ge=0, le=0)],
        "rewards.turn_every has replaced it",
        "set that key to the number of followers, divided by {} and rounded up",
    ),
    "payouts.own_ids": (bool, "every new payout has ids of the cluster's own", "remove the key"),
    "storage.repair": (
        bool,
        f"a node with damaged files does not start, and `{PROGRAM} replace` rebuilds it",
        "remove the key",
    ),
}


def load_settings(
    path: str | Path,
    environ: Mapping[str, str] | None = None,
    *,
    check_security: bool = True,
    find_files: bool = False,
) -> Settings:
    """Read and validate a configuration file, and return its immutable settings.

    The `SUPER_NODE_SECTION__KEY` variables in `environ` (default: os.environ) override the file.
    `check_security=False` accepts an incomplete `security` section, for commands that complete it.
    `find_files=True` looks beside `path` for a file that is not in the working directory, as the commands do.

    Raises ConfigError if the file is missing, unreadable or not valid YAML, or has an unknown key or an
    invalid value.
    """
    tree = read_yaml(Path(path))
    reading = Reading(str(path), Path(path).parent, find_files=find_files)
    _add_environment(tree, os.environ if environ is None else environ, reading)
    _take_out_old_keys(tree, reading)
    settings = _checked(tree, reading, check_security)
    if settings.cluster.managed:
        settings = completed(settings, Path(path).absolute().parent)
    return record_origin(record_omitted(settings, tree), Path(path))


def settings_from(
    tree: Mapping[str, Any], *, check_security: bool = True, source: str = "settings"
) -> Settings:
    """Checks a mapping shaped as config.yaml; what it leaves out has its default. Raises ConfigError, which
    names `source`."""
    return record_omitted(_checked(tree, Reading(source, Path()), check_security), tree)


def _checked(tree: Mapping[str, Any], reading: Reading, check_security: bool) -> Settings:
    tree = _with_raft_members(tree, reading)
    settings = msgspec.convert(reading.value(tree, all_keys()[""], "") or {}, Settings)
    wrong = [error.key for error in reading.errors]
    for error in conflicts(settings, wrong, check_security):
        reading.refuse(error.key, error.problem)
    if reading.errors:
        raise ConfigError.of_all(reading.errors)
    return msgspec.structs.replace(settings, payouts=with_exact_amounts(settings.payouts))


def _with_raft_members(tree: Mapping[str, Any], reading: Reading) -> Mapping[str, Any]:
    """Return the tree with its nodes already read, if none of them has a client_port or an http_port."""
    cluster = tree.get("cluster")
    if not isinstance(cluster, Mapping) or not isinstance(cluster.get("nodes"), list):
        return tree
    for node in cluster["nodes"]:
        if not isinstance(node, Mapping) or "client_port" in node or "http_port" in node:
            return tree

    nodes = reading.value(cluster["nodes"], inspect.type_info(tuple[RaftMember, ...]), "cluster.nodes")
    others = {key: value for key, value in cluster.items() if key != "nodes"}
    if nodes is WRONG:
        return {**tree, "cluster": others}
    members = [Member(**node, client_port=0, http_port=0) for node in nodes]
    return {**tree, "cluster": {**others, "nodes": members}}


def _take_out_old_keys(tree: dict[str, Any], reading: Reading) -> None:
    """Takes the keys of older files out of `tree`; refuses a value that would change something."""
    for key, (harmless, instead, otherwise) in _OLD_KEYS.items():
        section, name = key.split(".")
        if isinstance(tree.get(section), dict) and name in tree[section]:
            value = tree[section].pop(name)
            if value is None:
                continue
            if scalar(value, inspect.type_info(harmless), key) is WRONG:
                fix = otherwise.format(shown(value, key))
                reading.refuse(key, f"this key no longer exists: {instead}; {fix}")
            else:
                reading.warn(key, f"no longer has any effect, so remove it: {instead}")


def _add_environment(tree: dict[str, Any], environ: Mapping[str, str], reading: Reading) -> None:
    """Puts every SUPER_NODE_A__B=value of `environ` into `tree` as a: {b: value}."""
    for variable in sorted(name for name in environ if name.upper().startswith(PREFIX)):
        keys = variable.removeprefix(PREFIX).lower().split("__")
        key, meant = ".".join(keys), _meant_variable(variable)
        if "__" not in variable or not variable.startswith(PREFIX):
            # Only a near miss is ours. Taking it could lead a node away from its data.
            if meant and meant not in environ:
                reading.variables[key] = variable
                reading.refuse(key, f"there is no such variable; did you mean {meant}?")
            continue
        reading.variables[key] = variable
        if key not in all_keys() and key not in _OLD_KEYS:
            reading.refuse(key, "there is no such key" + (f"; did you mean {meant}?" if meant else ""))
            continue
        try:
            value = parse_value(environ[variable], key)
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


def parse_value(text: str, key: str) -> Any:
    """Values are YAML. Where a key wants text, the text counts as it is, unless it is quoted, or is null or a
    list and the key takes that too. Raises UnicodeEncodeError, yaml.YAMLError."""
    text.encode()
    takes = {type(bare(each)) for each in choices(all_keys()[key])} if key in all_keys() else set()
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


def _meant_variable(variable: str) -> str | None:
    """Ours with nearly this name. Kubernetes' own, such as SUPER_NODE_RAFT_PORT, are not near any."""
    key = meant_key(re.sub("_+", "_", variable[len(PREFIX) :]), "", cutoff=0.87)
    return variable_of(key) if key and "." in key else None
