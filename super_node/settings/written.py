"""Distinguishes a key that is written with its default value from a key that is omitted.

The omitted keys are not a field of Settings, so they affect neither equality, hash, repr nor encoding.
Settings that a program has constructed, or derived with `replace`, count as having written every key.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from super_node.raft.settings.keys import Section
from super_node.raft.settings.values import all_keys
from super_node.settings.keys import Settings

_ATTRIBUTE = "_omitted_keys"


def record_omitted(settings: Settings, tree: Mapping[str, Any]) -> Settings:
    """Record in newly loaded settings which keys the file and the environment lack, and return them."""
    vars(settings)[_ATTRIBUTE] = frozenset(all_keys(Settings)).difference(_keys_of(tree))
    return settings


def is_written(settings: Settings, key: str) -> bool:
    """Whether the file or an environment variable has given this key a value, which may be the default."""
    return key not in vars(settings).get(_ATTRIBUTE, ())


def _keys_of(tree: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    for name, value in tree.items():
        key = f"{prefix}{name}"
        yield key
        if isinstance(value, Mapping):
            yield from _keys_of(value, f"{key}.")
        elif isinstance(value, Section):
            yield from _keys_of(msgspec.structs.asdict(value), f"{key}.")
