"""Transfers the leadership on request (thesis 3.10), and replies once the outcome is known."""

from __future__ import annotations

from ..application.replies import OK, Error
from ..application.request import Request
from ..core.core import RaftCore
from ..core.state import Role

_NOT_TAKEN_OVER = Error("ERR the other node did not take over in time; the leader has not changed")


class Transfers:
    """The leadership transfer that a client has requested, if any. Owned by the Raft loop's thread."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self._request: Request | None = None  # the request for the running transfer

    @property
    def requested(self) -> bool:
        """Whether a client has requested the running transfer."""
        return self._request is not None

    def begin(self, target: int | None, request: Request, now: float) -> None:
        """Transfer this node's leadership to `target`, or by default to the most up-to-date voter."""
        refusal = self._core.transfer(target, now)
        if refusal is not None:
            request.fail(Error(f"ERR {refusal}"))
            return
        request.may_have_run = True
        self._request = request

    def advance(self) -> None:
        """Reply to the request if another node leads, or if the transfer has timed out."""
        state = self._core.state
        request = self._request
        if request is None or state.leader_id is None or state.transfer_target is not None:
            return

        self._request = None
        # If this node still leads, the transfer has timed out. Any other leader counts as a success, even if
        # it is not the target.
        request.reply([_NOT_TAKEN_OVER if state.role is Role.LEADER else OK])
