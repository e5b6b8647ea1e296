"""A problem of the cluster, as `status`, the dashboard, the metrics and the alerts show it."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum, auto

from super_node.runtime.figures import Problem as Problem

FOREIGN_FIX = (
    "Keep that database, which may have the only record of a payout. If this cluster has lost data, restore "
    "it with that database, as docs/operating/restore.md describes. Only if this is a new cluster, set "
    "database.name to a new name on every node"
)


class Code(StrEnum):
    """The kinds of problems, in the order in which they are shown. The values are public."""

    SUPERSEDED = auto()
    NO_LEADER = auto()
    STATES_DIFFER = auto()
    NODE_UNREACHABLE = auto()
    NODE_REJECTED = auto()
    NODE_REMOVED = auto()
    LINK_DOWN = auto()
    DISK_FULL = auto()
    DISK_STALLED = auto()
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
