"""A service as its page sees it, and the page's headline."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT, MEMBER
from super_node.ledger.enrollment.terms import AwayRules, Terms
from super_node.ledger.measurement.evidence_replies import NodeFinding
from super_node.ledger.measurement.interruptions import joined
from super_node.runtime.formatting import figure, short_duration
from super_node.web.charts import Day, Timing

LONG_REASON = 60  # characters; a longer reason, which names a check's URL, does not fit a headline


class Span(msgspec.Struct):
    """An outage or a maintenance. until: None while an outage lasts."""

    begins_at: int = msgspec.field(name="from")
    until: int | None
    reason: str


class Turn(msgspec.Struct):
    """A turn from the ledger or from MongoDB. seen: each node's finding."""

    interval: int
    outcome: str
    delta: int
    closed_at: int
    opened_at: int | None = None
    excuse: str | None = None
    why: str | None = None
    seen: list[NodeFinding] = []

    @property
    def at(self) -> int:
        """The one time that the page gives for the turn."""
        return self.opened_at or self.closed_at

    @property
    def result(self) -> str:
        """The outcome and its points."""
        return f"{'answered' if self.outcome == 'hit' else self.outcome}, {figure(self.delta, signed=True)}"

    @property
    def ending(self) -> object:
        """A value that is equal for turns that ended alike."""
        return self.outcome, self.excuse, [each.saw for each in self.seen if self.outcome == "missed"]


class Service(msgspec.Struct):
    """The fields of /api/v1/followers/NAME (web/openapi.json). Older rules lack those with a default."""

    id: str
    kind: str
    state: str
    policy: dict[str, Any]
    history: list[Turn]
    misses_in_row: int
    misses_to_ban: int
    banned_until: int | None
    ban_reason: str | None
    turn: int | None
    next_turn: int | None
    next_turn_at: int | None
    balance: int
    earned: int
    penalties: int
    adjusted: int
    claimed: int
    name: str = ""
    owner: str | None = None
    owner_name: str = ""
    group: str = ""
    weight: int | None = None
    paid_for_time: bool = False
    departed: bool = False
    retired: bool = False
    removed: bool = False
    health: str | None = None
    health_since: int = 0
    outages: list[Span] = []
    interruptions: list[tuple[int, int]] = []
    uptime_percent: float | None = None
    unmeasured_percent: float | None = None
    period: dict[str, Any] | None = None
    recent_uptime: list[dict[str, Any]] = []
    days: list[Day] = []
    response_times: list[Timing] = []
    check: dict[str, Any] | None = None
    last_miss: dict[str, Any] | None = None
    push: dict[str, Any] | None = None
    was_away: list[Span] = []
    away: list[Span] = []
    windows: list[Span] = []
    away_left_s: int | None = None
    away_rules: AwayRules | None = None

    @property
    def is_tested(self) -> bool:
        """Whether probes or pushes decide its turns, rather than a follower program's reports."""
        return self.kind == MEMBER or bool(self.check or self.push)

    @property
    def is_pushing(self) -> bool:
        """Whether pushes decide its turns."""
        return bool(self.push) and not self.check

    @property
    def is_retired(self) -> bool:
        """Whether an admin has retired it. A removed member has `retired` too."""
        return self.retired and self.kind != MEMBER

    @property
    def is_measured_in_ban(self) -> bool:
        """Whether it is banned, and its uptime is still measured."""
        return self.state == BANNED and bool(self.health) and self.is_tested and not self.departed

    @property
    def turn_ms(self) -> int:
        """The time between two of its turns."""
        return int(self.policy["interval_ms"] * self.policy["turn_every"])

    @property
    def limit_ms(self) -> int:
        """The response time that its only check allows; otherwise 0."""
        return (self.check["within_ms"] or 0) if self.check and "also" not in self.check else 0

    @property
    def has_all_days(self) -> bool:
        """Whether `days` is complete without MongoDB."""
        return any(each["days"] == len(self.days) for each in self.recent_uptime)

    def weighted(self, points: int) -> int:
        """Return what a reward or a penalty comes to at its weight."""
        return points if self.weight is None else Terms(self.id, weight=self.weight).points(points)

    def whole_outages(self) -> list[list[Span]]:
        """Return the parts of each outage, the newest outage first."""
        return joined(reversed(self.outages), set(self.interruptions))[::-1]


class Headline(NamedTuple):
    """level: ok, warning, critical or unknown, which gives the header's color."""

    level: str
    sentence: str
    detail: str = ""


def ban_cause(reason: str | None) -> str:
    """Return why a follower was banned."""
    return "it sent too many reports out of turn" if reason == "spam" else "it missed too many turns in a row"


class Standing:
    """Describes a service's state at a moment. moment(ms): formats a time."""

    def __init__(self, service: Service, now_ms: int, moment: Callable[[int], str]) -> None:
        self._service, self._now_ms, self._moment = service, now_ms, moment
        announced = *service.away, *service.windows
        self._away = next((each for each in announced if each.begins_at <= now_ms < (each.until or 0)), None)

    def headline(self) -> Headline:
        """Return its health. The detail is about points, unless these do not affect its pay."""
        service = self._service
        ignores_points = service.paid_for_time and (
            service.is_measured_in_ban or (service.state == ACTIVE and service.is_tested)
        )
        if self._away and (service.state == ACTIVE or ignores_points):
            until = self._moment(self._away.until or 0)
            return Headline("ok", f"In maintenance until {until}", f"Reason: “{self._away.reason}”.")
        state = {str(ACTIVE): self._active, BANNED: self._banned, LEFT: self._left}[service.state]()
        if not service.health or service.retired:
            return state
        if ignores_points:
            return self._health("ok", "")
        if service.state != ACTIVE:
            return self._health("warning", f"{state.sentence}. {state.detail}")
        return self._health("ok", state.detail if service.misses_in_row else "")

    def _health(self, level_if_up: str, detail: str) -> Headline:
        service = self._service
        since = self._moment(service.health_since)
        if service.health == "down":
            parts = service.whole_outages()[0]
            down, reason = f"Down since {self._moment(parts[0].begins_at)}", parts[-1].reason
            if len(reason) > LONG_REASON:
                return Headline("critical", down, f"Reason: {reason}. {detail}")
            return Headline("critical", f"{down}: {reason}", detail)
        if service.health == "up":
            return Headline(level_if_up, f"Up since {since}", detail)
        if service.health == "maintenance":
            return Headline("warning", "Maintenance has ended. Waiting for its next turn", detail)
        if not service.history:
            return Headline("warning", "Waiting for its first turn", detail)
        if why := service.history[0].why or service.history[0].excuse:
            detail = f"Last turn: {why}. {detail}"
        return Headline("warning", f"Unmeasured since {since}", detail)

    def _active(self) -> Headline:
        misses, left = self._service.misses_in_row, self._service.misses_to_ban
        ban = f"{'miss' if left == 1 else 'misses'} in a row would result in a ban."
        if not misses:
            return Headline("ok", "Active", f"{left:,} {ban}")
        turns = "turn" if misses == 1 else f"{misses:,} turns"
        level = "warning" if misses >= left else "ok"
        return Headline(level, f"Active, but missed its last {turns}", f"{left:,} more {ban}")

    def _banned(self) -> Headline:
        service = self._service
        cause, until = ban_cause(service.ban_reason), service.banned_until or 0
        if service.is_measured_in_ban:
            still = (
                "Its pushes still count for its uptime" if service.is_pushing else "The nodes still probe it"
            )
            detail = f"{still}. It neither earns nor loses points until {self._comeback()}."
            return Headline("critical", f"Banned, because {cause}", detail)
        when = f"in {short_duration((until - self._now_ms + 999) // 1000)}" if until > self._now_ms else ""
        if not service.is_tested:
            detail = f"The follower may join again {when or 'now'}."
        elif service.departed:
            detail = f"The follower has left, and gets no turns until {self._comeback()}."
        else:
            detail = f"The ban expires {when or 'with the next interval'}."
        return Headline("critical", f"Banned until {self._moment(until)}, because {cause}", detail)

    def _left(self) -> Headline:
        service = self._service
        detail = f"This follower gets no turns until {self._comeback()}."
        if service.health:
            detail += " This time is not counted." if service.retired else " This time counts as downtime."
        if service.is_retired:
            return Headline("unknown", "Retired", detail)
        return Headline("unknown", "Removed by an admin" if service.removed else "Left the cluster", detail)

    def _comeback(self) -> str:
        """Return what makes the follower active again."""
        service = self._service
        if service.is_retired or service.removed:
            return "an admin enrolls it again"
        if service.is_measured_in_ban:
            event = "its pushes arrive" if service.is_pushing else "a probe passes"
            until = service.banned_until or 0
            return f"{event} after {self._moment(until)}" if until > self._now_ms else event
        if not service.is_tested or service.is_pushing:
            return "it joins again"
        if service.state == BANNED and not service.departed:
            return "its ban expires"
        if service.check:
            return "it joins again, or an admin sets its health check again"
        return "it is a member of the cluster again"

    def next_turn(self) -> str:
        """Return when it is scored next."""
        service = self._service
        if service.state != ACTIVE:
            return f"No {'points' if service.is_measured_in_ban else 'turns'} until {self._comeback()}"
        if service.turn is None:
            return f"Next turn: interval {service.next_turn}, at {self._moment(service.next_turn_at or 0)}"
        if service.is_tested or self._away:
            return f"Current turn: interval {service.turn}"
        return f"Current turn: interval {service.turn}, waiting for a report"
