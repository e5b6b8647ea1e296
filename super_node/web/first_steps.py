"""Which steps of setting up a new cluster are done. The first page leads through the others."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.views.board import Board
from super_node.web.site import Site

NEW_MS = 7 * DAY_MS  # after the first service; a network may do without a plan or without invitations
_PATIENCE_S = 0.5  # the dashboard must also open without a leader


class FirstSteps(NamedTuple):
    """Whether each step is done."""

    sheet: bool
    plan: bool
    invitations: bool


def first_steps(site: Site, *, is_operator: bool) -> FirstSteps | None:
    """Return None unless a step is open. Once the fleet has a service, only operators see the steps."""

    def is_new(board: Board | None) -> bool:
        if board is None or not board.rows:
            return True
        return is_operator and board.at < board.rows[0].follower.joined_at + NEW_MS

    try:
        if not is_new(site.board()):
            return None
        # This read also proves that an empty ledger is not merely one whose log is still being applied.
        reply = site.reader.ask("LOGIN", "LIST", "0", "OWNERS", patience_s=_PATIENCE_S)
        if (owners := msgspec.json.decode(reply)["logins"]) and not is_operator:
            return None
        board = site.boards.recent(_PATIENCE_S)
    except RefusedError:
        return None
    invited = any(each["state"] != "none" for each in owners)
    steps = FirstSteps(bool(board.rows), board.plan is not None, invited)
    return steps if is_new(board) and not all(steps) else None
