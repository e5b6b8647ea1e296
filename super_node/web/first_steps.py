"""Which steps of setting up a new cluster are done. The first page leads through the others."""

from __future__ import annotations

from typing import NamedTuple

from super_node.commands import RefusedError
from super_node.ledger.enrollment.login_replies import LoginState
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.settings import PERIOD, TIMEZONE
from super_node.ledger.views.board import RETIRED, Board
from super_node.web.site import Site

NEW_MS = 7 * DAY_MS  # after the first service; a network may do without a plan or without invitations
_PATIENCE_S = 0.5  # the dashboard must also open without a leader


class FirstSteps(NamedTuple):
    """Whether each step is done. backups: None with several machines, each of which has its own backups."""

    settings: bool
    sheet: bool
    staff: bool
    plan: bool
    payer: bool
    invitations: bool
    heartbeat: bool
    backups: bool | None

    @property
    def are_complete(self) -> bool:
        """Whether no required step is open. A second person, the heartbeat and backups are optional."""
        return self.settings and self.sheet and self.plan and self.payer and self.invitations


def first_steps(site: Site, *, is_operator: bool) -> FirstSteps | None:
    """Return None unless a step is open. Once the fleet has a service, only operators see the steps."""

    def is_new(board: Board | None) -> bool:
        if board is None or not board.rows:
            return True
        return is_operator and board.at < board.rows[0].follower.joined_at + NEW_MS

    logins = site.reader.client(_PATIENCE_S).login
    try:
        if not is_new(site.board()):
            return None
        # This read also proves that an empty ledger is not merely one whose log is still being applied.
        owners = logins.list(owners=True).logins
        if owners and not is_operator:
            return None
        board = site.boards.recent(_PATIENCE_S)
        staff = logins.list().logins
        has_calendar = _has_calendar(site)
    except RefusedError:
        return None

    active_staff = [person for person in staff if person.state == LoginState.ACTIVE]
    steps = FirstSteps(
        settings=has_calendar,
        sheet=any(row.health != RETIRED for row in board.rows),
        staff=len(active_staff) > 1,
        plan=board.plan is not None,
        payer=bool(site.settings.payouts.payer_name),
        invitations=any(owner.state != LoginState.NO_USER for owner in owners),
        heartbeat=bool(site.settings.notify.heartbeat_url),
        backups=_has_backups_elsewhere(site),
    )
    return steps if is_new(board) and not steps.are_complete else None


def _has_backups_elsewhere(site: Site) -> bool | None:
    """Whether a single node has a backup in backup.dir. Looking at that directory could block the page."""
    status = site.status()
    if len(status.members) > 1:
        return None
    return bool(site.settings.backup.dir and status.figures.backup_at)


def _has_calendar(site: Site) -> bool:
    """Whether somebody has chosen the time zone or the period."""
    shared = site.reader.client(_PATIENCE_S).settings.show()
    return any(row.key in (TIMEZONE, PERIOD) for row in shared.settings)
