"""Turns problems into the operator's alerts, and debounces them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from super_node.status.problems import Code, Problem

_UNMEASURED = "Services cannot be measured"
MANY_FAIL = "Too many followers miss their turns"  # only in the stored marks of earlier releases
MAIL_FAILING = "Messages wait for the mail server"
SUPERSEDED = "This cluster is superseded"
# Alert.name for each code, with {} for the subject. Any other problem is named by its headline.
_NAMES: dict[str, str] = {
    Code.SUPERSEDED: SUPERSEDED,
    Code.NO_LEADER: "No leader with a quorum",
    Code.NODE_UNREACHABLE: "Node {} is away",
    Code.NODE_REJECTED: "Node {} is refused",
    Code.LINK_DOWN: "Some nodes cannot reach node {}",
    Code.DISK_LOW: "The disk of node {} is nearly full",
    Code.DISK_FULL: "The disk of node {} is full",
    Code.RENEWAL_FAILED: "Node {} cannot renew its certificates",
    Code.NODE_CERTIFICATE: "The certificate of node {} ends soon",
    Code.CERTIFICATE_FILE: "The certificate {} expires soon",
    Code.USERS_DIFFER: "security.users_file differs between nodes",
    Code.CLOCKS_DIFFER: "The clocks differ from log time",
    Code.DATABASE_UNREACHABLE: "MongoDB is away",
    Code.DATABASE_BLOCKED: "MongoDB gets nothing",
    Code.DATABASE_BEHIND: "MongoDB is behind",
    Code.UNMEASURED: _UNMEASURED + " ({})",
    Code.MAIL_FAILING: MAIL_FAILING,
    Code.SITE_DOWN: "web.url does not answer",
    Code.SITE_CERTIFICATE: "The certificate of web.url expires soon",
    Code.CADDY_FAILED: "Node {} cannot update Caddy",
    Code.BACKUP_FAILED: "The backup of node {} failed",
    Code.BACKUP_OLD: "Node {} has no recent backup",
    Code.BACKUP_FOREIGN: "Node {} has the backups of another cluster",
}
# While the key lasts, nobody knows whether the problems with these codes and the same subject are over.
_HIDES: dict[str, tuple[Code, ...]] = {
    Code.NO_LEADER: (
        Code.SUPERSEDED,  # so a separate notifier stays silent once the nodes have been stopped
        *(Code.DATABASE_UNREACHABLE, Code.DATABASE_BLOCKED, Code.DATABASE_BEHIND),
        *(Code.SITE_DOWN, Code.SITE_CERTIFICATE, Code.CLOCKS_DIFFER, Code.USERS_DIFFER),
        *(Code.UNMEASURED, Code.HEARTBEAT_FAILING),
    ),
    Code.NODE_UNREACHABLE: (
        Code.DISK_LOW,
        Code.DISK_FULL,
        Code.RENEWAL_FAILED,
        Code.NODE_CERTIFICATE,
        Code.CADDY_FAILED,
        Code.BACKUP_FAILED,
        Code.BACKUP_OLD,
        Code.BACKUP_FOREIGN,
    ),
    Code.SITE_DOWN: (Code.SITE_CERTIFICATE,),
}
_NOT_ALERTED = (
    *(Code.UPGRADE_PENDING, Code.NODE_REMOVED),  # steps of the operator's own work
    Code.MESSAGES_FAILING,  # the notifier's own alerts name the recipients
    Code.INTERVALS_EXCUSED,  # outage_mail.py names the services, and has reminders of its own
)


class Alert(NamedTuple):
    """A problem that the operator should know of. `detail` gives the cause and the fix.

    `name` identifies the alert, and is stored in the ledger (notify/marks.py). Do not reword a name: after an
    upgrade, the operator would be told that the old alert is over and that a new one has begun. Give it a
    `title`, which messages show instead.
    """

    name: str
    detail: str
    title: str = ""
    code: str = ""  # of its Problem
    subject: str = ""


def alerts_of(problems: Sequence[Problem], active: Iterable[Alert] = ()) -> list[Alert]:
    """Return the alerts for the problems. An `active` alert is kept while no node can report on it."""
    found = [_alert(each) for each in problems if each.code not in _NOT_ALERTED]
    names = {each.name for each in found}
    return found + [each for each in active if each.name not in names and _is_hidden(each, problems)]


def is_announced(name: str) -> bool:
    """Return whether notices report the alert's beginning and end, so it needs only reminders."""
    return name.startswith((_UNMEASURED, MANY_FAIL))


def _is_hidden(alert: Alert, problems: Sequence[Problem]) -> bool:
    return any(
        alert.code in _HIDES.get(each.code, ()) and each.subject in ("", alert.subject) for each in problems
    )


def _alert(problem: Problem) -> Alert:
    name = _NAMES[problem.code].format(problem.subject) if problem.code in _NAMES else problem.text
    detail = f"{problem.detail}. {problem.fix}" if problem.detail else problem.fix
    return Alert(name, detail, problem.text, problem.code, problem.subject)


class AlertTracker:
    """Activates an alert that has persisted for `delay_s`, and resolves one that has been gone as long."""

    def __init__(self, delay_s: float) -> None:
        self.active: dict[str, Alert] = {}  # by name
        self._titles: dict[str, str] = {}  # by name, also of resolved alerts
        self._delay_s = delay_s
        self._changed_at: dict[str, float] = {}
        self._first_s: float | None = None
        self._watched_s = 0.0

    def title(self, name: str) -> str:
        """Return an alert's title, or its name if this run of the daemon has not seen it."""
        return self._titles.get(name) or name

    def is_resolved(self, name: str) -> bool:
        """Return whether the alert is over. It may have been sent by an earlier run of the daemon."""
        return self._watched_s >= self._delay_s and name not in self.active and name not in self._changed_at

    def observe(self, found: Iterable[Alert], now_s: float) -> None:
        """Record the problems that exist now."""
        if self._first_s is None:
            self._first_s = now_s
        self._watched_s = now_s - self._first_s
        seen = {each.name: each for each in found}
        self._titles |= {each.name: each.title for each in seen.values() if each.title}
        self.active = {name: seen.get(name, last) for name, last in self.active.items()}
        changed = [name for name in seen | self.active if (name in seen) != (name in self.active)]
        self._changed_at = {name: self._changed_at.get(name, now_s) for name in changed}
        for name in changed:
            is_certain = name == SUPERSEDED and name in seen
            if is_certain or now_s - self._changed_at[name] >= self._delay_s:
                del self._changed_at[name]
                if self.active.pop(name, None) is None:
                    self.active[name] = seen[name]
