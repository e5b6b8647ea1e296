"""Which troubles the cluster has, for its operator: those that have lasted, until they are over for as long.

A trouble's text is "what: why, and what to do". The part before the colon tells it from the others.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator

from remote.reports import ClusterReport
from runtime.program import PROGRAM
from status import ENDS_SOON_DAYS

LITTLE_SPACE = 10**9  # bytes
MANY_ROWS = 50_000  # more than an interval leaves for MongoDB
_MONGODB = "MongoDB "


def name_of(trouble: str) -> str:
    """The same as long as it is the same trouble."""
    return trouble.partition(": ")[0]


def troubles_of(cluster: ClusterReport, known: Iterable[str], now_s: float) -> list[str]:
    """What is wrong now. known: troubles from before; they go on while nobody can tell."""
    found, unknown = [], []
    leader = next((each for each in cluster.nodes if each.member.id == cluster.leader), None)
    if leader is None:
        cure = f"Nothing is written, and nobody earns. `{PROGRAM} status` says what to do"
        found.append(f"No leader with a quorum: {cluster.problem}. {cure}")
        unknown.append(_MONGODB)
    away = {each.member.id: each.problem for each in cluster.nodes if each.problem}
    if leader is not None:
        # What counts is whether the leader hears a member: config.yaml may lack some, and list former ones.
        silent = [int(each) for each in leader.info.get("silent", "").split(",") if each.isdecimal()]
        away = {number: away.get(number) or "the leader does not hear it" for number in silent}
        found += _of_database(cluster, leader.number("database_lag") or 0)
    found += [f"Node {n} is away: {why}. Start it, or read its log" for n, why in away.items()]
    found += [each.replace(": ", " is refused: ", 1).replace("node", "Node", 1) for each in cluster.refusals]
    for report in cluster.nodes:
        number, free = report.member.id, report.number("disk_free_bytes")
        disk, certificate = f"The disk of node {number} ", f"The certificate of node {number} "
        if report.problem and (leader is None or cluster.lists(report)):
            unknown += [disk, certificate]
        if free is not None and free < LITTLE_SPACE:
            found.append(f"{disk}is nearly full: {free // 10**6} MB are left. Make room")
        if 0 < (ends := report.number("certificate_expires") or 0) < now_s + ENDS_SOON_DAYS * 86400:
            day, cure = time.strftime("%Y-%m-%d", time.gmtime(ends)), f"{PROGRAM} certs node {number}"
            found.append(f"{certificate}ends soon: on {day}. `{cure}` makes a new one")
    return found + [each for each in known if each.startswith(tuple(unknown))]


def _of_database(cluster: ClusterReport, lag: int) -> Iterator[str]:
    if cluster.database_state == "away":
        yield f"{_MONGODB}is away: start it, or correct database.uri. Followers are paid without it"
    elif cluster.database_problem:
        yield f"{_MONGODB}gets nothing: {cluster.database_problem}"
    elif lag > MANY_ROWS:
        yield f"{_MONGODB}is behind: {lag:,} rows wait for it. See whether it is overloaded"


class Lasting:
    """troubles: by name, those that were seen for lasts_s, and have not been gone for as long."""

    def __init__(self, lasts_s: float) -> None:
        self.troubles: dict[str, str] = {}
        self._lasts_s = lasts_s
        self._changed_at: dict[str, float] = {}
        self._first_s: float | None = None
        self._watched_s = 0.0

    def is_over(self, name: str) -> bool:
        """Also of a trouble that an earlier run of notify has told of."""
        return self._watched_s >= self._lasts_s and name not in self.troubles and name not in self._changed_at

    def see(self, found: Iterable[str], now_s: float) -> None:
        """These are there now."""
        if self._first_s is None:
            self._first_s = now_s
        self._watched_s = now_s - self._first_s
        seen = {name_of(each): each for each in found}
        changed = [name for name in seen | self.troubles if (name in seen) != (name in self.troubles)]
        self._changed_at = {name: self._changed_at.get(name, now_s) for name in changed}
        for name in changed:
            if now_s - self._changed_at[name] >= self._lasts_s:
                del self._changed_at[name]
                if self.troubles.pop(name, None) is None:
                    self.troubles[name] = seen[name]
