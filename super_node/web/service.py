"""A service as its page sees it, and the page's headline."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, assert_never

from msgspec.structs import replace

from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    MEMBER,
    BanReason,
    FollowerState,
    TurnOutcome,
)
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.measurement.interruptions import joined
from super_node.ledger.measurement.uptime_replies import OutageSpan, ServiceHealth
from super_node.ledger.views.board import RETIRED
from super_node.ledger.views.follower_replies import ExplainedTurn, FollowerDetails, ResponseTiming
from super_node.raft.text.formatting import short_duration
from super_node.runtime.formatting import figure

LONG_REASON = 60  # characters; a longer reason, which names a check's URL, does not fit a headline


def turn_result(turn: ExplainedTurn) -> str:
    """Return a turn's outcome and its points."""
    outcome = "answered" if turn.outcome == TurnOutcome.HIT else turn.outcome
    return f"{outcome}, {figure(turn.delta, signed=True)}"


def ended_alike(turn: ExplainedTurn, other: ExplainedTurn) -> bool:
    """Whether two turns have the same outcome for the same reason."""
    if turn.outcome != other.outcome or turn.excuse != other.excuse:
        return False
    if turn.outcome != TurnOutcome.MISSED:
        return True
    return [finding.saw for finding in turn.seen] == [finding.saw for finding in other.seen]


class ServiceView(FollowerDetails):
    """The reply to ~FOLLOWER, with what the page derives from it."""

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
        return self.policy.interval_ms * self.policy.turn_every

    @property
    def limit_ms(self) -> int:
        """The response time that its only check allows; otherwise 0."""
        if self.check is None or self.check.also:
            return 0
        return self.check.within_ms or 0

    @property
    def has_all_days(self) -> bool:
        """Whether `days` is complete without MongoDB."""
        day_count = len(self.days or ())
        return any(uptime.days == day_count for uptime in self.recent_uptime or ())

    def weighted(self, points: int) -> int:
        """Return what a reward or a penalty comes to at its weight."""
        return points if self.weight is None else Terms(self.id, weight=self.weight).points(points)

    def timings_with_failures(self) -> list[ResponseTiming]:
        """Return the response times, with every check during an outage counted as missed.

        The ledger counts only the misses that cost points, and so none during a ban or a mass outage."""
        turn_ms = self.turn_ms
        outages = [(outage.begins_at, outage.until or self.counted_until) for outage in self.outages]

        timings = []
        for timing in self.response_times:
            begin = timing.at + self.policy.interval_ms - turn_ms  # the end of the turn before
            end = begin + timing.turns * turn_ms
            down_ms = sum(
                min(end, last) - max(begin, first) for first, last in outages if begin < last and first < end
            )
            timings.append(replace(timing, missed=max(timing.missed, round(down_ms / turn_ms))))
        return timings

    def whole_outages(self) -> list[list[OutageSpan]]:
        """Return the parts of each outage, the newest outage first."""
        return joined(reversed(self.outages), set(self.interruptions or ()))[::-1]


class Headline(NamedTuple):
    """What the page says below the service's name."""

    sentence: str
    detail: str = ""


def ban_cause(reason: str | None) -> str:
    """Return why a follower was banned."""
    if reason == BanReason.SPAM:
        return "it sent too many reports out of turn"
    return "it missed too many turns in a row"


class ServiceStanding:
    """Describes a service's state at a moment. moment(ms): formats a time."""

    def __init__(self, service: ServiceView, now_ms: int, moment: Callable[[int], str]) -> None:
        self._service, self._now_ms, self._moment = service, now_ms, moment
        announced = *service.away, *service.windows
        self._away = next((each for each in announced if each.begins_at <= now_ms < (each.until or 0)), None)

    def health(self) -> str | None:
        """Return the health for its badge. Maintenance shows as soon as it begins, before the next check."""
        if self._service.retired:
            return RETIRED
        return ServiceHealth.MAINTENANCE if self._away else self._service.health

    def headline(self) -> Headline:
        """Return its health. The detail is about points, unless these do not affect its pay."""
        service = self._service
        ignores_points = service.paid_for_time and (service.is_measured_in_ban or service.state == ACTIVE)
        if self._away and (service.state == ACTIVE or ignores_points):
            until = self._moment(self._away.until or 0)
            return Headline(f"In maintenance until {until}", f"Reason: “{self._away.reason}”.")

        state = self._state()
        if not service.health or service.retired:
            return state
        if ignores_points:
            return self._health("")
        if service.state != ACTIVE:
            return self._health(f"{state.sentence}. {state.detail}")
        return self._health(state.detail if service.misses_in_row else "")

    def _state(self) -> Headline:
        state = self._service.state
        match state:
            case FollowerState.ACTIVE:
                return self._active()
            case FollowerState.BANNED:
                return self._banned()
            case FollowerState.LEFT:
                return self._left()
        assert_never(state)

    def _health(self, detail: str) -> Headline:
        service = self._service
        since = self._moment(service.health_since)
        if service.health == ServiceHealth.DOWN:
            parts = service.whole_outages()[0]
            down = f"Down since {self._moment(parts[0].begins_at)}"
            reason = parts[-1].reason
            if len(reason) > LONG_REASON:
                return Headline(down, f"Reason: {reason}. {detail}")
            return Headline(f"{down}: {reason}", detail)
        if service.health == ServiceHealth.UP:
            return Headline(f"Up since {since}", detail)
        if service.health == ServiceHealth.MAINTENANCE:
            return Headline("Maintenance has ended. Waiting for its next check", detail)
        if not service.history:
            return Headline("Waiting for its first check", detail)
        if why := service.history[0].why or service.history[0].excuse:
            detail = f"Last check: {why}. {detail}"
        return Headline(f"Not checked since {since}", detail)

    def _active(self) -> Headline:
        misses, left = self._service.misses_in_row, self._service.misses_to_ban
        ban = f"{'miss' if left == 1 else 'misses'} in a row would result in a ban."
        if not misses:
            return Headline("Active", f"{left:,} {ban}")
        turns = "turn" if misses == 1 else f"{misses:,} turns"
        return Headline(f"Active, but missed its last {turns}", f"{left:,} more {ban}")

    def _banned(self) -> Headline:
        service = self._service
        cause, until = ban_cause(service.ban_reason), service.banned_until or 0
        if service.is_measured_in_ban:
            still = (
                "Its pushes still count for its uptime" if service.is_pushing else "The nodes still probe it"
            )
            detail = f"{still}. It neither earns nor loses points until {self._comeback()}."
            return Headline(f"Banned, because {cause}", detail)
        when = f"in {short_duration((until - self._now_ms + 999) // 1000)}" if until > self._now_ms else ""
        if not service.is_tested:
            detail = f"The follower may join again {when or 'now'}."
        elif service.departed:
            detail = f"The follower has left, and gets no turns until {self._comeback()}."
        else:
            detail = f"The ban expires {when or 'with the next interval'}."
        return Headline(f"Banned until {self._moment(until)}, because {cause}", detail)

    def _left(self) -> Headline:
        service = self._service
        detail = f"This service is not checked until {self._comeback()}."
        if service.health:
            detail += " This time is not counted." if service.retired else " This time counts as downtime."
        if service.is_retired:
            return Headline("Retired", detail)
        return Headline("Removed by an admin" if service.removed else "Left the cluster", detail)

    def _comeback(self) -> str:
        """Return what makes the follower active again."""
        service = self._service
        if service.is_retired or service.removed:
            return "the operator adds it again"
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
