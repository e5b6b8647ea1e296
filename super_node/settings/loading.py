"""Loads the product's settings with the steps of raft/settings/loading.py, and accepts older files' keys."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import msgspec
from msgspec import Meta, inspect

from super_node.raft.settings.environment import add_environment
from super_node.raft.settings.loading import begin_reading, read_tree
from super_node.raft.settings.paths import record_origin
from super_node.raft.settings.values import WRONG
from super_node.runtime.program import PROGRAM
from super_node.settings.amounts import with_exact_amounts
from super_node.settings.conflicts import conflicts
from super_node.settings.files import read_config
from super_node.settings.keys import Settings
from super_node.settings.managed import completed
from super_node.settings.values import ProductReading
from super_node.settings.written import record_omitted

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
    path: str | Path | Mapping[str, Any],
    environ: Mapping[str, str] | None = None,
    *,
    check_security: bool = True,
    find_files: bool = False,
) -> Settings:
    """Read and validate a YAML file, or a mapping of the same shape, and return its immutable settings.

    The `SUPER_NODE_SECTION__KEY` variables in `environ` (default: os.environ) override the file or mapping.
    `check_security=False` accepts an incomplete `security` section, for commands that complete it.
    `find_files=True` looks beside `path` for a file that is not in the working directory, as the commands do.

    Raises ConfigError if the file is missing, unreadable or not valid YAML, or has an unknown key or an
    invalid value.
    """
    file, tree, reading = begin_reading(path, read_config, ProductReading, Settings, find_files=find_files)
    add_environment(tree, os.environ if environ is None else environ, reading, _OLD_KEYS)
    _take_out_old_keys(tree, reading)
    settings = _checked(tree, reading, check_security)
    if settings.cluster.managed:
        settings = completed(settings, Path.cwd() if file is None else file.absolute().parent)
    return record_origin(record_omitted(settings, tree), file)


def settings_from(
    tree: Mapping[str, Any], *, check_security: bool = True, source: str = "settings"
) -> Settings:
    """Check values that are shaped as config.yaml but come from elsewhere, such as a form or the log.

    Unlike load_settings, this reads no environment variable, old key or file of a managed machine. Raises
    ConfigError, which names `source`."""
    return record_omitted(_checked(tree, ProductReading(Settings, source, Path()), check_security), tree)


def _checked(tree: Mapping[str, Any], reading: ProductReading, check_security: bool) -> Settings:
    settings = read_tree(tree, reading)
    reading.finish(conflicts(settings, reading.wrong_keys(), check_security))
    return msgspec.structs.replace(settings, payouts=with_exact_amounts(settings.payouts))


def _take_out_old_keys(tree: dict[str, Any], reading: ProductReading) -> None:
    """Takes the keys of older files out of `tree`; refuses a value that would change something."""
    for key, (harmless, instead, otherwise) in _OLD_KEYS.items():
        section, name = key.split(".")
        if isinstance(tree.get(section), dict) and name in tree[section]:
            value = tree[section].pop(name)
            if value is None:
                continue
            if reading.scalar(value, inspect.type_info(harmless), key) is WRONG:
                fix = otherwise.format(reading.shown(value, key))
                reading.refuse(key, f"this key no longer exists: {instead}; {fix}")
            else:
                reading.warn(key, f"no longer has any effect, so remove it: {instead}")
