"""A problem of the cluster, as `status`, the dashboard, the metrics and the alerts show it."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum, auto

import msgspec

FOREIGN_FIX = (
    "Keep that database, which may have the only record of a payout. If this cluster has lost data, restore "
    "it with that database, as docs/operating/restore.md describes. Only if this is a new cluster, set "
    "database.name to a new name on every node"
)


class Code(StrEnum):
    """The kinds of problems, in the order in which they are shown. The values are public."""

    SUPERSEDED = auto()
    NO_LEADER = auto()
    NODE_UNREACHABLE = auto()
    NODE_REJECTED = auto()
    NODE_REMOVED = auto()
    LINK_DOWN = auto()
    DISK_FULL = auto()
    DISK_LOW = auto()
    RENEWAL_FAILED = auto()
    NODE_CERTIFICATE = auto()
    CERTIFICATE_FILE = auto()
    USERS_DIFFER = auto()
    CONFIG_DIFFERS = auto()
    UPGRADE_PENDING = auto()
    CLOCKS_DIFFER = auto()
    UNMEASURED = auto()
    INTERVALS_EXCUSED = auto()
    DATABASE_UNREACHABLE = auto()
    DATABASE_BLOCKED = auto()
    DATABASE_BEHIND = auto()
    SITE_DOWN = auto()
    SITE_CERTIFICATE = auto()
    CADDY_FAILED = auto()
    BACKUP_FAILED = auto()
    BACKUP_OLD = auto()
    BACKUP_FOREIGN = auto()
    NO_SENDER = auto()
    MAIL_FAILING = auto()
    ALERTS_FAILING = auto()
    MESSAGES_FAILING = auto()
    HEARTBEAT_FAILING = auto()
    NO_MAIL_SERVER = auto()
    NO_ALERT_ADDRESS = auto()
    ADDRESS_FILE_UNUSED = auto()
    SENDER_IGNORES_SETTINGS = auto()


_ORDER: dict[str, int] = {code: place for place, code in enumerate(Code)}


class Problem(msgspec.Struct, frozen=True, kw_only=True):
    """Something that a person must fix.

    code: its kind, for programs; a newer node may report an unknown one. subject: what it is about, such as a
    node's id. since: when it began, in epoch milliseconds; 0 if that is not known. text: a short headline.
    detail: the cause or the current figures. No text ends with a period."""

    code: str
    subject: str = ""
    since: int = 0
    text: str
    detail: str = ""
    fix: str

    @property
    def key(self) -> tuple[str, str]:
        """What identifies the problem while its detail changes."""
        return self.code, self.subject

    @property
    def description(self) -> str:
        """The headline with its detail."""
        return f"{self.text}: {self.detail}" if self.detail else self.text

    def sentence(self) -> str:
        """Return the problem and its fix."""
        return f"{self.description}. {self.fix}"

    def to_json(self) -> dict[str, str | int | None]:
        """Return the problem as `status --json` and the HTTP API show it."""
        return {
            "code": str(self.code),
            "subject": self.subject,
            "since": self.since or None,
            "text": self.description,
            "fix": self.fix,
        }


def distinct(problems: Iterable[Problem]) -> list[Problem]:
    """Return the first report of each problem, in the order of the codes."""
    found: dict[tuple[str, str], Problem] = {}
    for problem in problems:
        found.setdefault(problem.key, problem)
    for code, subject in list(found):
        if code == Code.SUPERSEDED:  # the fix of any other problem would put the old books back in use
            return [found[code, subject]]
        if code == Code.RENEWAL_FAILED:  # the cause of the expiry, with the right fix
            found.pop((Code.NODE_CERTIFICATE, subject), None)
    return sorted(found.values(), key=lambda each: _ORDER.get(each.code, len(_ORDER)))
