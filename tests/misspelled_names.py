"""`make check` fails on an unused `type: ignore` here if mypy accepts a name that the package lacks."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from super_node import RaftNod  # type: ignore[attr-defined]  # noqa: F401
    from super_node.raft import StateMachin  # type: ignore[attr-defined]  # noqa: F401
