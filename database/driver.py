"""Imports pymongo on its first use, because it is large and a cluster without MongoDB never needs it.

Write `driver.MongoClient`, and only inside functions. `from driver import MongoClient` at the top of a module
would import pymongo at once.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pymongo import (
        MongoClient,
        ReadPreference,
        UpdateMany,
        UpdateOne,
        WriteConcern,
        errors,
        read_concern,
        uri_parser,
    )

__all__ = [
    "MongoClient",
    "ReadPreference",
    "UpdateMany",
    "UpdateOne",
    "WriteConcern",
    "errors",
    "read_concern",
    "uri_parser",
]

ASCENDING = 1
DESCENDING = -1
_SUBMODULES = ("errors", "read_concern", "uri_parser")


@cache
def load() -> ModuleType:
    """Import pymongo. Thread-safe. Raises ImportError or OSError, after which the call can be retried."""
    pymongo = import_module("pymongo")
    # If an earlier import of pymongo failed halfway, its submodules are still in sys.modules. Python then
    # does not make them attributes of the new package object, so do that here.
    for name in _SUBMODULES:
        setattr(pymongo, name, import_module(f"pymongo.{name}"))
    return pymongo


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(load(), name)
