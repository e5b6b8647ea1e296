"""Followers' terms, kept a second time from the commands in the log: check, weight, maintenance, budget."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from super_node.machine.machine import Machine
from tests.proof.simulation.checker import violated

Span = tuple[int, int]  # from, until; ms since the epoch


@dataclass(frozen=True, slots=True)
class Agreed:
    """One follower's terms. url: of its check."""

    url: str | None = None
    weight: int = 1
    away: tuple[Span, ...] = ()
    group: str = ""
    owner: str = ""

    def is_in(self, name: str, group: str) -> bool:
        """Whether a window or a correction for this group, or for all (""), is for the follower."""
        return not name.startswith("node-") and group in ("", self.group)

    def touching(self, begin: int, end: int) -> Span | None:
        """The first maintenance that has a moment in this time."""
        return next((span for span in self.away if max(span[0], begin) < min(span[1], end)), None)


@dataclass(frozen=True, slots=True)
class Opened:
    """An interval, with the terms that were agreed before it opened."""

    span: Span
    terms: dict[str, Agreed]
    windows: tuple[tuple[str, Span], ...]  # the admins', each with its group

    def of(self, name: str) -> Agreed:
        return self.terms.get(name, Agreed())

    def away(self, name: str) -> Span | None:
        """The maintenance that excuses the follower's turn."""
        return Agreed(away=self.spans_of(name, self.windows)).touching(*self.span)

    def spans_of(self, name: str, windows: Iterable[tuple[str, Span]]) -> tuple[Span, ...]:
        """The follower's own maintenance, and those of these windows that are for it."""
        terms = self.of(name)
        return (*terms.away, *(span for group, span in windows if terms.is_in(name, group)))

    def tested(self, name: str) -> str | None:
        """The URL that decides the follower's turn."""
        return None if self.away(name) else self.of(name).url


@dataclass(slots=True)
class Agreements:
    """latest: by follower. opened: by interval, for ever. open: until its last turn is judged. A schedule
    lies within one month, and names only followers that the ledger has. announced: every window that each
    follower ever had."""

    interval_ms: int
    turn_every: int
    latest: dict[str, Agreed] = field(default_factory=dict)
    opened: dict[int, Opened] = field(default_factory=dict)
    open: Opened | None = None
    announced: defaultdict[str, set[Span]] = field(default_factory=lambda: defaultdict(set))
    windows: dict[bytes, tuple[str, Span]] = field(default_factory=dict)  # the admins', by id
    announced_to_many: set[Span] = field(default_factory=set)
    rules: int = 1
    budget_ms: int = 0
    over_budget: int = 0  # announcements that were refused for it
    ended_early: int = 0
    awaited: set[str] = field(default_factory=set)  # have lost their check, and have not reported since

    @property
    def in_force(self) -> bool:
        """Whether the rules have checks, weights and maintenance."""
        return self.rules >= 8

    def is_probed(self, name: str) -> bool:
        """Whether the nodes probe or ping the follower."""
        return name.startswith("node-") or (name in self.latest and self.latest[name].url is not None)

    def spans_of(self, name: str, opened: Opened) -> tuple[Span, ...]:
        """Return the windows that count in a turn. Before version 14, a follower's own had to precede it."""
        if self.rules >= 14:
            opened = replace(opened, terms=self.latest)
        return opened.spans_of(name, self.windows.values())

    def probed_in_windows(self, number: int, delays: dict[str, list[int]]) -> set[str]:
        """Return the services whose probes ran in a window, and so cannot fail their turn."""
        opened = self.opened.get(number)
        if self.rules < 14 or opened is None:
            return set()

        names = set()
        for name, delays_ms in delays.items():
            begin = opened.span[0] + min(delays_ms)
            end = opened.span[0] + max(delays_ms) + 1
            if Agreed(away=self.spans_of(name, opened)).touching(begin, end):
                names.add(name)
        return names

    def take(self, words: list[bytes], at_ms: int) -> None:
        """A command is carried out."""
        if words[0] == b"~RULES":
            self.rules = max(self.rules, int(words[1]))
        elif words[0] == b"~BUDGET":
            self.budget_ms = json.loads(words[1])["away_budget_s"] * 1000
        elif words[0] == b"~OPEN":
            self.open = self.opened[int(words[1])] = Opened(
                (at_ms, int(words[2])), dict(self.latest), tuple(self.windows.values())
            )
        elif words[0] == b"FLEET":
            self._window(words, at_ms)
        elif words[0] == b"FOLLOWER" and self.in_force:
            name = words[2].decode()
            before = self.latest.get(name, Agreed())
            if (after := self._changed(name, before, words, at_ms)) != before:
                self.latest[name] = after
                self.announced[name].update(after.away)
                if before.url and not after.url and self.rules >= 15:
                    self.awaited.add(name)

    def has_group(self, group: str) -> bool:
        return not group or any(each.group == group for each in self.latest.values())

    @staticmethod
    def options(words: list[bytes]) -> dict[str, bytes]:
        """Return the options of a FOLLOWER SET command."""
        return {key.decode().lower(): value for key, value in zip(words[3::2], words[4::2], strict=True)}

    def _window(self, words: list[bytes], at_ms: int) -> None:
        """No schedule lasts until a weekly window is repeated, and no id is announced twice."""
        group = words[-1].decode() if words[-2] == b"GROUP" else ""
        if words[1] == b"ANNOUNCE" and self.has_group(group):
            self.windows[words[2]] = group, (at_ms, at_ms + int(words[4]) * 1000)
            self.announced_to_many.add(self.windows[words[2]][1])
        elif words[1] == b"CANCEL" and words[2] in self.windows:
            group, (begin, until) = self.windows[words[2]]
            self.windows[words[2]] = group, (begin, min(until, at_ms))

    def _changed(self, name: str, terms: Agreed, words: list[bytes], at_ms: int) -> Agreed:
        if words[1] == b"SET":
            given = {key: value.decode() for key, value in self.options(words).items()}
            url, weight = given.get("check", terms.url), int(given["weight"])
            return replace(terms, url=url, weight=weight, group=given["group"], owner=given["owner"])
        if words[1] == b"CHECK":
            return replace(terms, url=None if words[3] == b"OFF" else words[3].decode())
        if words[1] == b"WEIGHT":
            return replace(terms, weight=int(words[3]))
        if words[1] == b"AWAY":
            begin = _time(words[3], at_ms)
            return self._announce(terms, (begin, begin + int(words[4]) * 1000))
        if words[1] == b"BACK":
            return self._back(name, terms, _time(words[3], at_ms) if len(words) > 3 else at_ms, at_ms)
        return terms

    def _announce(self, terms: Agreed, span: Span) -> Agreed:
        if terms.touching(*span):
            return terms
        away = tuple(sorted((*terms.away, span)))
        least_ms = self.interval_ms * (self.turn_every if self.rules >= 9 else 1)  # of the shortest window
        if sum(max(until - begin, least_ms) for begin, until in away) > self.budget_ms:
            self.over_budget += 1
            return terms
        return replace(terms, away=away)

    def _back(self, name: str, terms: Agreed, meant_ms: int, at_ms: int) -> Agreed:
        """A turn that the maintenance has excused stays on the budget."""
        span = terms.touching(meant_ms, meant_ms + 1)
        if span is None:
            return terms
        excusing = self.open and self.open.of(name).touching(*self.open.span)
        if self.open is not None and excusing and excusing[0] == span[0]:
            at_ms = max(at_ms, self.open.span[1])
        self.ended_early += at_ms < span[1]
        away = ((span[0], min(span[1], at_ms)) if each == span else each for each in terms.away)
        return replace(terms, away=tuple(each for each in away if each[0] < each[1]))

    def compare(self, machine: Machine) -> None:
        """The ledger has the same terms."""
        theirs = machine.ledger.terms.latest
        for name in theirs.keys() | self.latest.keys():
            its, kept = theirs.get(name), Agreed()
            if its is not None:
                away = tuple((each.begins_at, each.until) for each in its.away)
                kept = Agreed(its.check and its.check.url, its.weight, away, its.group, its.owner)
            if kept != (agreed := self.latest.get(name, Agreed())):
                violated(f"after {machine.applied_index} the terms of {name} are {kept}, not {agreed}")


def _time(word: bytes, now_ms: int) -> int:
    """now, +seconds or ms since the epoch."""
    return now_ms if word == b"now" else now_ms + int(word) * 1000 if word[:1] == b"+" else int(word)
