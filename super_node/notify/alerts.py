"""Derives the operator's alerts from the nodes' reports, and debounces them."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from super_node.remote.reports import ClusterReport
from super_node.runtime.program import PROGRAM
from super_node.security.expiry import expiring_files
from super_node.settings import SecuritySettings
from super_node.status import ENDS_SOON_DAYS, LOW_DISK_BYTES

MAX_DATABASE_LAG = 50_000  # rows: more than one interval queues for MongoDB
_DATABASE_DOWN, _DATABASE_BLOCKED, _DATABASE_BEHIND = _DATABASE_ALERTS = (
    "MongoDB is away",
    "MongoDB gets nothing",
    "MongoDB is behind",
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


def cluster_alerts(cluster: ClusterReport, active: Iterable[Alert], now_s: float) -> list[Alert]:
    """Return the cluster's current problems. An `active` alert is kept while no node can report on it."""
    found: list[Alert] = []
    unknown: set[str] = set()
    unreachable = {each.member.id: each.problem for each in cluster.nodes if each.problem}
    leader = next((each for each in cluster.nodes if each.member.id == cluster.leader), None)
    if leader is None:
        advice = f"Writes fail, and no follower earns points. `{PROGRAM} status` shows the fix"
        found.append(Alert("No leader with a quorum", f"{cluster.problem}. {advice}"))
        unknown.update(_DATABASE_ALERTS)
    else:
        # The leader's view counts: config.yaml may lack some members, and list former ones.
        silent = [int(each) for each in leader.info.get("silent", "").split(",") if each.isdecimal()]
        unreachable = {number: unreachable.get(number) or "the leader cannot reach it" for number in silent}
        found += _database_alerts(cluster, leader.number("database_lag") or 0)
    found += [
        Alert(f"Node {n} is away", f"{why}. Start the node, or check its log", f"Node {n} is unreachable")
        for n, why in unreachable.items()
    ]
    found += [
        Alert(f"Node {n} is refused", why, f"The cluster rejects node {n}")
        for n, why in cluster.refusals.items()
    ]
    for report in cluster.nodes:
        number, free = report.member.id, report.number("disk_free_bytes")
        disk = f"The disk of node {number} is nearly full"
        certificate = f"The certificate of node {number} ends soon"
        if report.problem and (leader is None or cluster.lists(report)):
            unknown.update((disk, certificate))
        if free is not None and free < LOW_DISK_BYTES:
            found.append(Alert(disk, f"{free // 10**6} MB are left. Free some space"))
        if 0 < (expires := report.number("certificate_expires") or 0) < now_s + ENDS_SOON_DAYS * 86400:
            day = time.strftime("%Y-%m-%d", time.gmtime(expires))
            detail = f"it is valid until {day}. `{PROGRAM} certs node {number}` issues a new one"
            found.append(Alert(certificate, detail, f"The certificate of node {number} expires soon"))
    return found + [each for each in active if each.name in unknown]


def certificate_alerts(security: SecuritySettings, now_s: float) -> list[Alert]:
    """Return alerts for the CA and the client certificates on this machine, such as the daemon's own."""
    found = expiring_files(Path(security.tls.ca), now_s, ENDS_SOON_DAYS) if security.tls.ca else ()
    return [Alert(f"The certificate {file.name} expires soon", detail) for file, detail in found]


def _database_alerts(cluster: ClusterReport, lag: int) -> Iterator[Alert]:
    if cluster.database_state == "away":
        fix = "start it, or correct database.uri. Scoring and payouts work without it"
        yield Alert(_DATABASE_DOWN, fix, "MongoDB is unreachable")
    elif cluster.database_problem:
        yield Alert(_DATABASE_BLOCKED, cluster.database_problem, "Writes to MongoDB are blocked")
    elif lag > MAX_DATABASE_LAG:
        yield Alert(_DATABASE_BEHIND, f"{lag:,} rows are queued. Check whether MongoDB is overloaded")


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
        changed = [name for name in seen | self.active if (name in seen) != (name in self.active)]
        self._changed_at = {name: self._changed_at.get(name, now_s) for name in changed}
        for name in changed:
            if now_s - self._changed_at[name] >= self._delay_s:
                del self._changed_at[name]
                if self.active.pop(name, None) is None:
                    self.active[name] = seen[name]
