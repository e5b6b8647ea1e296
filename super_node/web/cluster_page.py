"""What /cluster shows: the data of /api/v1/overview, in words and as the geometry of its charts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from super_node.raft.text.formatting import counted, short_duration
from super_node.status import History

_FAR_BEHIND = 1000  # log entries
_EVENTS = 8
_COLUMNS = 60  # the overview has at most so many intervals
_SPANS = (60, 180, History.KEPT)  # samples; a node that has just started shows 5 or 15 minutes
_TONES = {"ok": "good", "warning": "warning", "critical": "bad"}
_ROLES = {"leader": ("Leader", "good"), "follower": ("Raft follower", "good"), "learner": ("Learner", "info")}


def _measure(value: float | None, unit: str = "") -> str:
    """Format a measurement as in "12,345 /s" and "0.42 ms"."""
    if value is None:
        return "–"
    return (f"{value:,.0f}" if value >= 10 else f"{value:.2g}") + unit


def _size(count: int | None) -> str:
    if count is None:
        return "–"
    power = min((len(str(count)) - 1) // 3, 4)
    return _measure(count / 1000**power, (" B", " kB", " MB", " GB", " TB")[power])


class _Node(msgspec.Struct):
    id: int
    role: str
    url: str
    heard_s: float | None
    behind: int | None
    round_trip_ms: float | None
    fsync_p99_ms: float | None
    commands_s: float | None
    disk_free_bytes: int | None
    version: str | None
    certificate_days: int | None
    site: str | None = None
    waiting: bool = False

    @property
    def name(self) -> str:
        return f"{self.site} (node {self.id})" if self.site else f"Node {self.id}"

    @property
    def badge(self) -> tuple[str, str]:
        return _ROLES.get("learner" if self.waiting else self.role, ("Unreachable", "bad"))

    @property
    def note(self) -> str:
        if self.waiting:
            return "waits for the next machine"
        if self.role == "silent" and self.heard_s is not None:
            return f"for {short_duration(round(self.heard_s))}"
        return "far behind" if (self.behind or 0) > _FAR_BEHIND else ""

    def figures(self) -> dict[str, str]:
        certificate = "none" if self.version else "–"
        if self.certificate_days is not None:
            certificate = counted(self.certificate_days, "day")
        return {
            "Log lag": _measure(None if self.role == "leader" else self.behind),
            "Round trip": _measure(self.round_trip_ms, " ms"),
            "Fsync, p99": _measure(self.fsync_p99_ms, " ms"),
            "Commands": _measure(self.commands_s, " /s"),
            "Disk free": _size(self.disk_free_bytes),
            "Version": self.version or "–",
            "Certificate": certificate,
        }


class _OpenInterval(msgspec.Struct):
    interval: int
    due_at: int
    expected: int
    answered: int
    tested: int = 0
    away: int = 0

    def progress(self) -> str:
        """Turns that need no report are decided when the interval closes."""
        reporting = max(self.answered, self.expected - self.tested - self.away)
        parts = []
        if reporting or not self.expected:
            parts.append(f"{self.answered:,} of {reporting:,} have reported")
        if self.tested:
            parts.append(f"{self.tested:,} being checked")
        if self.away:
            parts.append(f"{self.away:,} in maintenance")
        return ", ".join(parts)


class _ClosedInterval(msgspec.Struct):
    interval: int
    closed_at: int
    leader: int
    hit: int
    excused: int
    missed: int
    excuse: str | None = None


class _Score(msgspec.Struct):
    id: str
    balance: int = 0
    misses_in_row: int = 0
    ban_threshold: int = 0


class _Scores(msgspec.Struct):
    active: int
    banned: int
    left: int
    close_to_ban: list[_Score]
    top: list[_Score]


class _Health(msgspec.Struct):
    level: str
    text: str


class _Database(msgspec.Struct):
    waiting_rows: int
    enabled: bool = True

    def in_words(self) -> str:
        if self.waiting_rows:
            return f"{counted(self.waiting_rows, 'row')} queued for MongoDB"
        return "MongoDB is up to date" if self.enabled else "MongoDB is disabled"


class _Event(msgspec.Struct):
    at: int
    text: str = msgspec.field(name="what")


class _Samples(msgspec.Struct):
    commands_s: list[float | None]
    latency_p99_ms: list[float | None]
    fsync_p99_ms: list[float | None]


class _Column(NamedTuple):
    """parts: the class, the y and the height of each outcome."""

    interval: _ClosedInterval
    x: int
    parts: list[tuple[str, float, float]]


class _Line(NamedTuple):
    title: str
    now: str
    peak: str
    span: str
    width: int
    path: str


def _line(title: str, unit: str, samples: Sequence[float | None]) -> _Line:
    """Return a line with the newest sample at the right. A missing sample leaves a gap."""
    width = next(span for span in _SPANS if len(samples) <= span)
    peak = max(filter(None, samples), default=0)
    scale = 94 / (peak or 1)

    steps = []
    is_joined = False
    for x, sample in enumerate(samples, width - len(samples)):
        if sample is not None:
            y = 98 - round(sample * scale)
            steps.append(f"L{x} {y}" if is_joined else f"M{x} {y}h0")  # h0: a dot, if no line follows
        is_joined = sample is not None

    now = _measure(samples[-1] if samples else None, unit)
    return _Line(
        title, now, _measure(peak, unit), short_duration(width * History.STEP_S), width, "".join(steps)
    )


class ClusterView(msgspec.Struct):
    """The body of /api/v1/overview, with what the page derives from it."""

    node: int
    at: int
    term: int
    health: _Health
    cluster_health: str
    problems: list[msgspec.Raw]
    members: list[_Node]
    interval: _OpenInterval | None
    intervals: list[_ClosedInterval]
    fleet: _Scores | None
    database: _Database
    ledger_age_s: float | None
    troubles: list[_Event]
    history: _Samples
    member_events: list[_Event] = msgspec.field(name="events", default_factory=list)

    @property
    def tone(self) -> str:
        """The tone of the headline."""
        return _TONES[self.cluster_health]

    @property
    def headline(self) -> str:
        """The cluster's health. The cluster is not called healthy above a problem."""
        if self.cluster_health == self.health.level:
            return self.health.text
        return f"The cluster has {counted(len(self.problems), 'problem')}"

    def node_name(self, node: int) -> str:
        """Return a node's name for a sentence."""
        return next((member.site for member in self.members if member.id == node), None) or f"node {node}"

    def scored_name(self, follower: str) -> str:
        """Return a follower's id, or the site if the follower is a node."""
        sites = {f"node-{member.id}": member.site for member in self.members}
        return sites.get(follower) or follower

    def events(self) -> list[_Event]:
        """Return the latest events, newest first."""
        return sorted(self.troubles + self.member_events, key=lambda event: event.at)[::-1][:_EVENTS]

    def columns(self) -> list[_Column]:
        """Return a column for each interval, in a picture of 600 by 100 with the newest at the right."""
        most = max((closed.hit + closed.excused + closed.missed for closed in self.intervals), default=0)
        columns = []
        for position, closed in enumerate(self.intervals, _COLUMNS - len(self.intervals)):
            y = 100.0
            parts = []
            for outcome, turns in (
                ("hit", closed.hit),
                ("excused", closed.excused),
                ("missed", closed.missed),
            ):
                if turns:
                    height = 100 * turns / most
                    y -= height
                    parts.append((outcome, round(y, 2), round(height, 2)))
            columns.append(_Column(closed, 10 * position + 1, parts))
        return columns

    def lines(self) -> list[_Line]:
        """Return the charts of this node's last hour."""
        return [
            _line("Commands", " /s", self.history.commands_s),
            _line("Latency, p99", " ms", self.history.latency_p99_ms),
            _line("Fsync, p99", " ms", self.history.fsync_p99_ms),
        ]
