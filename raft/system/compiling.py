"""mypyc's class decorator, which only the compiler reads. This stand-in spares users its package."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from mypy_extensions import mypyc_attr as mypyc_attr
else:

    def mypyc_attr(**_options):
        """Return a decorator that changes nothing."""
        return lambda decorated: decorated
