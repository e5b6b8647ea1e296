"""Lets the same code run compiled and as Python: mypyc's class decorator, and the functions written in C."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr as mypyc_attr
else:

    def mypyc_attr(**_options):
        """Return a decorator that changes nothing. Only the compiler needs the real one, and its package."""
        return lambda decorated: decorated


def in_c[Function](module: str, name: str, twin: Function) -> Function:
    """Return this function of a C module if the module was compiled, and otherwise its twin in Python."""
    try:
        function: Function = getattr(import_module(module), name)
    except ImportError:
        return twin
    return function
