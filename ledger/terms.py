"""The terms on which a follower is judged: its check, its weight, its announced maintenance.

A change counts from the next interval on, so all nodes test and judge a turn by the same terms.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from ledger.check_types import Check
from ledger.intervals import OpenInterval
from ledger.policy import Amount, Long, Time

MAX_CHECKS = 20_000  # what all nodes find in one interval has to fit into one log entry
MOST_POINTS = 10**9  # of one turn, as without a weight: with it no sum outgrows 64 bits


class Away(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One announced maintenance."""

    begins_at: Time = msgspec.field(name="from")
    until: Time
    reason: str

    @property
    def excuse(self) -> str:
        """Of the turns that it touches."""
        return f"maintenance: {self.reason}"

    def shown(self) -> dict[str, int | str]:
        """As FOLLOWER INFO has it."""
        return {"from": self.begins_at, "until": self.until, "reason": self.reason}


class AwayRules(msgspec.Struct, frozen=True, gc=False):
    """The `rewards.away_…` keys of config.yaml, as the leader has put them into the log."""

    away_budget_s: Amount
    away_budget_per: Literal["month", "year"]
    away_notice_s: Annotated[int, Meta(ge=0, le=86_400 * 30)]


class Terms(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="terms"):
    """One follower's: a document of `terms`. away: in order; what is over stays while it counts for a
    budget."""

    node: str
    check: Check | None = None
    weight: int = 1
    away: tuple[Away, ...] = ()
    applied_index: Long = 0

    def away_between(self, begin_ms: int, end_ms: int) -> Away | None:
        """The maintenance that touches this time."""
        return next((each for each in self.away if each.begins_at < end_ms and begin_ms < each.until), None)

    def away_in(self, interval: OpenInterval) -> Away | None:
        """The maintenance that excuses a turn in this interval."""
        return self.away_between(interval.opened_at, interval.due_at) if self.away else None

    def points(self, amount: int) -> int:
        """What a turn brings or costs this follower, where it is amount for others."""
        return max(-MOST_POINTS, min(amount * self.weight, MOST_POINTS))


USUAL = Terms("")


class AllTerms:
    """latest: by follower, of those for which any were ever set. at_open: of those that have changed since
    the newest interval opened, what they were then.

    Made anew after a snapshot: checked, the followers whose latest terms have a check."""

    def __init__(self) -> None:
        self.latest: dict[str, Terms] = {}
        self.at_open: dict[str, Terms] = {}
        self.away_rules: AwayRules | None = None
        self.checked: set[str] = set()

    def of(self, name: str) -> Terms:
        """A follower's latest."""
        return self.latest.get(name, USUAL)

    def in_force(self, name: str) -> Terms:
        """Those by which its turn in the open interval is judged."""
        return self.at_open.get(name) or self.latest.get(name, USUAL)

    def in_force_for(self, names: Iterable[str]) -> list[Terms]:
        """The same of those among these followers that have any."""
        at_open, latest = self.at_open, self.latest
        found = [at_open.get(name) or latest[name] for name in names if name in latest] if latest else []
        return [each for each in found if each.node]

    def put(self, terms: Terms) -> None:
        """These count from the next interval on."""
        self.at_open.setdefault(terms.node, self.of(terms.node))
        self.latest[terms.node] = terms
        if terms.check is None:
            self.checked.discard(terms.node)
        else:
            self.checked.add(terms.node)

    def forget(self, name: str) -> None:
        """The ledger forgets a follower that has no open turn."""
        self.latest.pop(name, None)
        self.at_open.pop(name, None)
        self.checked.discard(name)

    def restored(self) -> None:
        """Make what a snapshot leaves out."""
        self.checked = {name for name, terms in self.latest.items() if terms.check is not None}
