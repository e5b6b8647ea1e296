"""Intervals: the open one with its turns and answers, and a short memory of the closed ones.

~OPEN deals the turns out and ~CLOSE judges them, but each only a piece of them: ~PIECE goes on with the rest.
So a large interval holds nothing up, for other entries come between its pieces.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Sequence
from typing import Annotated

import msgspec

from super_node.ledger.enrollment.followers import ACTIVE, Follower, Followers
from super_node.ledger.field_types import Long, Time
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.points.policy import Policy
from super_node.runtime.rules import Rules

KEPT_CLOSED = 1000
MAX_TURNS = 10_000  # in an interval, unless turn_every is too low for that
PIECE = 500  # turns that one entry deals or judges; part of the rules
PIECE_MS = 10  # from one piece to the next, as followers are told


class OpenInterval(msgspec.Struct, array_like=True):
    """The interval from its ~OPEN until its last turn is judged. turns: those that are dealt and not judged;
    follower id -> its answer, None before it."""

    number: int
    opened_at: int
    due_at: int
    leader: int
    term: int
    policy: Policy  # in force for these turns, whatever is set later
    turns: dict[str, bytes | None]
    answered: int = 0
    excuse: str | None = None  # why nobody is to blame for silence in it
    seed: Annotated[bytes, Rules.CURL_PROBES] = b""  # a secret from which the nodes derive when to probe
    banned: Annotated[tuple[str, ...], Rules.UPTIME] = ()  # their turns are measured, but bring no points
    windows: Annotated[dict[str, str], Rules.OWNERS] = {}  # the excuses of groups in maintenance; "": of all

    def is_gone(self, follower: Follower) -> bool:
        """Whether the follower was excused `ban_threshold` times in a row because others were silent too.
        Its misses then cost points, and excuse nobody else."""
        return follower.excused_in_row >= self.policy.ban_threshold

    def ends_at(self, interval_ms: int) -> int:
        """When it is to be closed. interval_ms: how long intervals are now; a shorter one counts at once."""
        return min(self.due_at, self.opened_at + interval_ms)


class ClosedInterval(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True):
    """What is known of a closed interval as a whole: its document in `summary`."""

    number: int = msgspec.field(name="interval")
    opened_at: Time
    due_at: Time
    closed_at: Time
    leader: int  # the node that closed it
    term: Long
    expected: int  # turns: hit + missed + excused
    answered: int = msgspec.field(name="hit")
    missed: int
    excused: int
    earned: Long
    penalties: Long
    excuse: str | None  # why the unanswered turns are excused


class Verdict(msgspec.Struct, frozen=True, array_like=True):
    """What ~CLOSE has decided of the open interval. Each turn's outcome follows from it, whatever comes."""

    closed: ClosedInterval
    mass: bool  # too many were silent at once: that excuses all but those that are gone
    pinged: list[str]  # members that have answered their turns


class Decided(msgspec.Struct, frozen=True, array_like=True):
    """What ~CLOSE has decided of the turns that the nodes have tested, or whose followers have terms.

    outcomes: a miss may yet be excused by the Verdict, like any other. banned: what the nodes found in the
    turns of OpenInterval.banned, whose outcome is always EXCUSED. excuses: why a turn is excused in spite of
    its findings or its push."""

    outcomes: dict[str, int]
    findings: Findings
    cut_off: list[int]
    banned: Annotated[dict[str, int], Rules.UPTIME] = {}
    excuses: Annotated[dict[str, str], Rules.LATE_WINDOWS] = {}


class Intervals:
    """last: number of the newest interval ever opened. verdict, decided: of the open one, from its ~CLOSE on.

    Made anew after a snapshot: coming, interval -> ordinals of the followers that have their next turn in it,
    in order (of the open interval: those not dealt yet); silent_and_gone, how many of the open interval's
    turns wait for followers that are gone, so that ~CLOSE need not look at them all."""

    def __init__(self) -> None:
        self.open: OpenInterval | None = None
        self.verdict: Verdict | None = None
        self.decided: Decided | None = None
        self.closed: dict[int, ClosedInterval] = {}  # the last KEPT_CLOSED, in order
        self.last = 0
        self.coming: dict[int, array[int]] = {}
        self.silent_and_gone = 0
        self._emptiest_ones: list[int] = []  # of the next _looked_at intervals, the last one first
        self._looked_at = 0

    @property
    def unfinished(self) -> bool:
        """Whether ~OPEN or ~CLOSE has left something for ~PIECE."""
        return self.verdict is not None or self.last in self.coming

    @property
    def undealt(self) -> int:
        """How many turns of the open interval are still to be dealt."""
        return len(self.coming.get(self.last, ()))

    @property
    def expected(self) -> int:
        """How many turns the open interval has in all."""
        if self.verdict is not None:
            return self.verdict.closed.expected
        return 0 if self.open is None else len(self.open.turns) + self.undealt

    def waits_for(self, follower: Follower) -> bool:
        """Whether an active follower has a turn that it may answer now, and did not answer yet."""
        if self.open is None or self.verdict is not None:
            return False
        return follower.next_turn == self.last or self.open.turns.get(follower.id, b"") is None

    def end_open(self) -> None:
        """Forget the open interval, and what was decided about it."""
        self.open = None
        self.verdict = None
        self.decided = None

    def keep_closed(self, interval: ClosedInterval) -> None:
        """Remember a closed interval and forget what is too old."""
        self.closed[interval.number] = interval
        self.closed.pop(interval.number - KEPT_CLOSED, None)

    def give_turns(self, follower: Follower, turn_every: int) -> None:
        """A follower became active: its next turn is the one it was told of, if that is still to come, else
        in the emptiest of the next turn_every intervals."""
        if follower.next_turn <= self.last and turn_every > 1:
            follower.next_turn = self._emptiest(turn_every)
        else:
            follower.next_turn = max(follower.next_turn, self.last + 1)
            self._emptiest_ones.clear()
        insort(self.coming.setdefault(follower.next_turn, array("q")), follower.ordinal)

    def _emptiest(self, turn_every: int) -> int:
        """The first of the next turn_every intervals with the fewest turns. All of these are noted at once:
        a crowd of newcomers takes one after the other."""
        if not self._emptiest_ones or self._looked_at != turn_every:
            self._looked_at = turn_every
            soon = range(self.last + turn_every, self.last, -1)
            turns = {number: len(self.coming.get(number, ())) for number in soon}
            turns[soon[0]] += self.undealt
            fewest = min(turns.values())
            self._emptiest_ones = [number for number, count in turns.items() if count == fewest]
        return self._emptiest_ones.pop()

    def take_turns(self, follower: Follower) -> None:
        """A follower's next turn does not come, or not any more."""
        self._emptiest_ones.clear()
        others = self.coming[follower.next_turn]
        del others[bisect_left(others, follower.ordinal)]
        if not others:
            del self.coming[follower.next_turn]

    def deal(self, followers: Followers, most: int) -> int:
        """Deal the open interval's next turns, in join order. Returns how many."""
        waiting = self.coming.pop(self.last, array("q"))
        if len(waiting) > most:
            self.coming[self.last] = waiting[most:]
        self._deal(followers, waiting[:most])
        return min(len(waiting), most)

    def deal_to_banned(self, banned: Sequence[Follower]) -> None:
        """Give banned followers a turn in the interval that has just opened, so that the nodes probe them."""
        interval = self.open
        assert interval is not None
        interval.banned = tuple(each.id for each in banned)
        interval.turns.update(dict.fromkeys(interval.banned))
        self.silent_and_gone += sum(map(interval.is_gone, banned))

    def deal_to(self, followers: Followers, follower: Follower) -> None:
        """Deal an active follower's turn in the open interval now, if it has one that is not dealt."""
        if follower.next_turn == self.last:
            self.take_turns(follower)
            self._deal(followers, [follower.ordinal])

    def _deal(self, followers: Followers, ordinals: Sequence[int]) -> None:
        """Give these followers a turn in the open interval, and their next turn turn_every intervals later.

        If too many followers have their turn at once, as after turn_every was raised, their next turns are
        spread over several intervals. Otherwise they would share one interval forever.
        """
        interval = self.open
        assert interval is not None
        self._emptiest_ones.clear()
        turn_every = interval.policy.turn_every
        even_share = -(-followers.counts[ACTIVE] // turn_every)  # rounded up
        share = max(MAX_TURNS, even_share)

        while ordinals:
            full_shares, turns_in_share = divmod(len(interval.turns), share)
            room = share - turns_in_share
            batch = ordinals[:room]
            ordinals = ordinals[room:]

            next_turn = self.last + max(1, turn_every - full_shares)
            scheduled = self.coming.setdefault(next_turn, array("q"))
            overlap = slice(bisect_left(scheduled, batch[0]), bisect_left(scheduled, batch[-1]))
            scheduled[overlap] = array("q", sorted([*scheduled[overlap], *batch]))

            for ordinal in batch:
                follower = followers.in_order[ordinal]
                follower.next_turn = next_turn
                interval.turns[follower.id] = None
                if follower.excused_in_row and interval.is_gone(follower):
                    self.silent_and_gone += 1

    def derived(self, followers: Followers) -> tuple[dict[int, array[int]], int]:
        """coming and silent_and_gone, as they follow from what a snapshot has."""
        coming: defaultdict[int, array[int]] = defaultdict(lambda: array("q"))
        for follower in followers.in_order:
            if follower.state == ACTIVE:
                coming[follower.next_turn].append(follower.ordinal)
        interval = self.open
        if interval is None or self.verdict is not None:
            return dict(coming), 0
        silent = (followers.by_id[name] for name, data in interval.turns.items() if data is None)
        return dict(coming), sum(map(interval.is_gone, silent))
