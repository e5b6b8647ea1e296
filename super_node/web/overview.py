"""/api/v1/overview: the cluster as this node sees it, with or without a leader.

What this node and its peers measure stands in the published status; what the ledger says comes from this
node's own worker (~LEDGER) and is kept for a second, so that many dashboards cost what one does.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import msgspec

from super_node.commands import RefusedError
from super_node.raft.settings import Member
from super_node.raft.text.formatting import counted
from super_node.status import Figures, History, NodeStatus, why_no_quorum, why_not_ready
from super_node.status.ledger_overview import LedgerOverview
from super_node.status.meter import Meter
from super_node.status.problems import Code, Problem
from super_node.web.pages import Page, json_page
from super_node.web.reader import WorkerAsker

FRESH_S = 1.0
PATIENCE_S = 0.5  # a worker that hangs: show what it said before
_OF_RUNNING_NODE = ("fsync_p99_ms", "latency_p99_ms", "commands_s", "clients")  # an unreachable node has none


class ClusterOverview:
    """Use it in the shared lane (web/lanes.py). secure: whether the HTTP ports speak TLS."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        meter: Meter,
        reader: WorkerAsker,
        *,
        problems: Callable[[], Sequence[Problem]],
        secure: bool = False,
    ) -> None:
        self._status = status
        self._meter = meter
        self._problems = problems
        self._reader = reader
        self._scheme = "https" if secure else "http"
        self._ledger = LedgerOverview()
        self._read_at_s = 0.0  # when the worker last replied, monotonic; 0: never

    def answer(self, since: int) -> Page:
        """The whole overview, with the history from sample `since` on. What the ledger says is no older than
        FRESH_S unless the worker hangs."""
        if not self._read_at_s or time.monotonic() - self._read_at_s >= FRESH_S:
            with suppress(RefusedError):  # the node is stopping, or has too much to do
                reply = self._reader.ask("~LEDGER", patience_s=PATIENCE_S)
                self._ledger = msgspec.json.decode(reply, type=LedgerOverview)
                self._read_at_s = time.monotonic()
        return self._page(since)

    def _page(self, since: int) -> Page:
        status, now_s, ledger, history = self._status(), time.monotonic(), self._ledger, self._meter.history
        level, text = health(status)
        problems = self._problems()
        shown = {
            "cluster": status.cluster_name,
            "node": status.node_id,
            "at": time.time_ns() // 1_000_000,
            "leader": status.leader_id,
            "term": status.term,
            "health": {"level": level, "text": text},
            "cluster_health": headline_level(status, problems),
            "problems": [each.to_json() for each in problems],
            "members": self.members(),
            "interval": ledger.interval,
            "intervals": ledger.intervals,
            "fleet": ledger.fleet,
            "database": {"waiting_rows": status.database_lag, "enabled": status.database_state != "disabled"},
            "ledger_age_s": round(now_s - self._read_at_s, 3) if self._read_at_s else None,
            "troubles": [{"at": alert.at_ms, "what": alert.text} for alert in tuple(self._meter.alerts)],
            "events": [{"at": event.at_ms, "what": event.text} for event in tuple(self._meter.events)],
            "history": {"step_s": History.STEP_S, "next": history.next, **history.since(since)},
        }
        return json_page(shown)

    def members(self) -> list[dict[str, Any]]:
        """Each member as this node last heard of it."""
        status, now_s = self._status(), time.monotonic()
        return [self._member(status, member, now_s) for member in status.members]

    def _member(self, status: NodeStatus, member: Member, now_s: float) -> dict[str, Any]:
        heard = next((each for each in status.heard if each.peer == member.id), None)
        figures, answers = heard.figures if heard is not None else None, member.id not in status.silent
        heard_s = round(now_s - heard.heard_monotonic_s, 3) if heard is not None else None
        if member.id == status.node_id:
            figures, heard_s = status.figures, 0.0
        round_trip_ms = round(heard.round_trip_ms, 3) if heard is not None and answers else None
        host = f"[{member.host}]" if ":" in member.host else member.host
        return {
            "id": member.id,
            "site": status.sites.get(member.id),
            "role": _role(status, member.id) if answers else "silent",
            "voter": member.id in status.voters,
            "waiting": member.id in status.waiting,
            "answers": answers,
            "heard_s": heard_s,
            "behind": _behind(status, member.id, figures) if answers else None,
            "round_trip_ms": round_trip_ms,
            **_measured(figures),
            **({} if answers else dict.fromkeys(_OF_RUNNING_NODE)),
            "url": f"{self._scheme}://{host}:{member.http_port}/",
        }


def _role(status: NodeStatus, member: int) -> str:
    if member == status.leader_id:
        return "leader"
    return "learner" if member in status.learners else "follower"


def _behind(status: NodeStatus, member: int, figures: Figures | None) -> int | None:
    """How many entries the member has to catch up with. The leader knows; the others compare what each said
    last, which is a second old."""
    match = dict(status.match)
    if member == status.node_id:
        return status.commit_index - status.applied_index
    if status.role == "leader" and member in match:
        return status.last_log_index - match[member]
    if figures is None:
        return None
    newest = max(status.figures.applied_index, *(each.figures.applied_index for each in status.heard))
    return newest - figures.applied_index


def _measured(figures: Figures | None) -> dict[str, Any]:
    names = (
        "fsync_p99_ms",
        "latency_p99_ms",
        "commands_s",
        "clients",
        "disk_free_bytes",
        "version",
        "compiled",
    )
    if figures is None or not figures.version:  # not measured yet
        return {**dict.fromkeys(names), "certificate_days": None}
    days = int(figures.certificate_expires - time.time()) // 86400 if figures.certificate_expires else None
    return {**{name: getattr(figures, name) for name in names}, "certificate_days": days}


def health(status: NodeStatus) -> tuple[str, str]:
    """How the cluster is, as far as this node can tell: "ok", "warning" or "critical", and one sentence.

    It is never "ok" while /health/ready answers 503, and critical without a leader that a quorum answers.
    """
    silent = [member.id for member in status.members if member.id in status.silent]
    spare = len(status.voters) - len(status.voters) // 2 - 1 - sum(each in status.voters for each in silent)
    count = len(status.members) - len(silent)
    reachable = f"{count} of {len(status.members)} members reachable"
    reason = status.refusal or why_not_ready(status)
    leads = why_no_quorum(status) is None and status.leader_id not in silent
    if reason is None and not leads:
        reason = f"{status.label(status.leader_id)} leads term {status.term}, but is unreachable"
    if reason is not None:
        return "warning" if leads else "critical", f"Not ready: {reason}, {reachable}"
    tolerance = f"tolerates {counted(spare, 'failure')}" if spare > 0 else "cannot tolerate a failure"
    state = f"{status.label(status.leader_id)} is the leader, {reachable}, {tolerance}"
    if silent:
        return "warning", f"No response from {', '.join(map(status.label, silent))}: {state}"
    return "ok", f"Healthy: {state}"


def is_measuring(status: NodeStatus) -> bool:
    """Return whether this node's ledger is current: the node has a leader, and has applied its log."""
    return health(status)[0] != "critical" and why_not_ready(status) is None


def headline_level(status: NodeStatus, problems: Sequence[Problem]) -> str:
    """Return the cluster's level for the dashboard's headline."""
    level, _ = health(status)
    # An unreachable MongoDB does not change the level, because the cluster may never have had one.
    if level == "ok" and any(each.code != Code.DATABASE_UNREACHABLE for each in problems):
        return "warning"
    return level
