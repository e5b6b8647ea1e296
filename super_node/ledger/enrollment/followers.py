"""Every follower ever admitted, in join order: its state, its sums and its latest outcomes."""

from __future__ import annotations

from array import array
from collections import OrderedDict
from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated, Final, NamedTuple

import msgspec

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.field_types import Long, OpenEnum, Time
from super_node.ledger.large_dict import LargeDict
from super_node.runtime.rules import Rules


class _DocumentEnum(OpenEnum):
    """An enum whose members go into documents unconverted, and so must print like their values."""

    def __repr__(self) -> str:
        return repr(self.value)


class FollowerKind(_DocumentEnum):
    """Whether a follower is a node of the cluster. The values are stored."""

    MEMBER = "member"
    OUTSIDE = "outside"


class FollowerState(_DocumentEnum):
    """Whether a follower has turns. The values are stored."""

    ACTIVE = "active"
    BANNED = "banned"
    LEFT = "left"


class BanReason(OpenEnum):
    """Why a follower is banned. The values are stored."""

    MISSES = "misses"
    SPAM = "spam"  # too many reports out of turn


class TurnOutcome(OpenEnum):
    """How a turn has ended, as replies and documents name it. The order is that of the numbers below."""

    MISSED = "missed"
    HIT = "hit"
    EXCUSED = "excused"


# Scoring reads these for every turn, and a global is faster than an enum's attribute.
MEMBER = FollowerKind.MEMBER
OUTSIDE = FollowerKind.OUTSIDE
ACTIVE = FollowerState.ACTIVE
BANNED = FollowerState.BANNED
LEFT = FollowerState.LEFT

MISSED: Final = 0
HIT: Final = 1
EXCUSED: Final = 2
OUTCOME_NAMES = tuple(outcome.value for outcome in TurnOutcome)
_FORGOTTEN = 3  # stands for an outcome that recall() was not told
MAX_FOLLOWERS = 1 << 20  # a million, and the members
KEPT_OUTCOMES = 32  # of each follower, for REWARD HISTORY
_NUMBERS = 6  # of an outcome in Follower.history
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[int]).decode


class FollowerRow(msgspec.Struct, array_like=True, gc=False, kw_only=True):
    """What people see of a follower: its document in `rewards`, with these names, and FOLLOWER INFO."""

    id: str = msgspec.field(name="node")
    kind: FollowerKind
    address: str
    state: FollowerState
    balance: Long = msgspec.field(name="amount", default=0)
    earned: Long = 0
    penalties: Long = 0
    claimed: Long = 0
    adjusted: Long = 0
    misses_in_row: int = 0
    spam: int = 0  # answers out of turn since the last one in turn
    banned_until: Time | None = None
    ban_reason: str | None = None  # the BanReason of its current ban
    pardon_reason: str | None = None
    joined_at: Time  # its latest admission
    updated_at: Time
    applied_index: Long  # the last entry that changed it


class Follower(FollowerRow, array_like=True, gc=False, kw_only=True):
    """One follower. Changed only by the rules in this package."""

    ordinal: int  # its place in join order, for ever
    departed: bool = False  # it said LEAVE while banned: the end of the ban leaves it left
    banned_at: int = 0  # when its latest ban began
    next_turn: int = 0  # the next interval in which it has a turn, once that is not open yet
    excused_in_row: int = 0  # turns missed while too many others missed theirs, since it last answered
    answered: int = 0  # turns, ever; likewise missed and excused
    missed: int = 0
    excused: int = 0
    judged_interval: int = 0  # of its latest outcome; likewise when that was and the balance after it
    judged_at: int = 0
    judged_balance: int = 0
    history: bytes = b""  # the latest outcomes, newest first: see _step()
    # A packed uptime.Timesheet; see Ledger.timesheet_of().
    timesheet: Annotated[bytes, Rules.UPTIME] = msgspec.field(name="account", default=b"")
    tally: Annotated[bytes, Rules.PERIODS] = b""  # a packed tally.Tally
    daily: Annotated[bytes, Rules.DAILY_TOTALS] = b""  # a packed daily.DailyTotals
    interruptions: Annotated[bytes, Rules.WHOLE_OUTAGES] = b""  # see measurement/interruptions.py
    pay_warning: Annotated[int, Rules.PAY_WARNINGS] = 0  # see notification/pay_warning_commands.py

    @property
    def never_earned(self) -> bool:
        """Whether it may be forgotten once it has gone."""
        return self.kind == OUTSIDE and not (self.answered or self.claimed or self.adjusted)

    def remember(self, interval: int, at_ms: int, outcome: int, delta: int) -> None:
        """Note an outcome that is in the balance already, but not yet in the number of turns."""
        kept, balance = self.history, self.balance
        if self.answered + self.missed + self.excused >= KEPT_OUTCOMES:
            kept = kept[: -kept[-1]]  # without the oldest
        change = balance - delta - self.judged_balance  # by claims and adjustments since
        step = _step(interval - self.judged_interval, at_ms - self.judged_at, outcome, delta, change)
        self.history = step + kept
        self.judged_interval, self.judged_at, self.judged_balance = interval, at_ms, balance

    def recall(self, past: Sequence[PastOutcome]) -> None:
        """Make these, in their order, the latest outcomes, whatever was kept. The number of turns is right
        already; of the turns before these nothing is known any more."""
        turns = min(self.answered + self.missed + self.excused, KEPT_OUTCOMES)
        past = past[max(0, len(past) - turns) :]
        self.history = _step(0, 0, _FORGOTTEN, 0, 0) * (turns - len(past))
        interval = at_ms = balance = 0
        for each in past:
            change = each.balance - each.delta - balance
            outcome = OUTCOME_NAMES.index(each.outcome)
            step = _step(each.interval - interval, each.closed_at - at_ms, outcome, each.delta, change)
            self.history = step + self.history
            interval, at_ms, balance = each.interval, each.closed_at, each.balance
        self.judged_interval, self.judged_at, self.judged_balance = interval, at_ms, balance

    def outcome_of(self, interval: int) -> str | None:
        """What became of its turn in that interval; None: it had none, or so long ago that it is not kept."""
        if interval > self.judged_interval:  # an early report need not unpack the history
            return None
        return next((each.outcome for each in self.latest_outcomes() if each.interval == interval), None)

    def latest_outcomes(self, count: int = KEPT_OUTCOMES) -> list[PastOutcome]:
        """Up to count of the outcomes that are kept, newest first."""
        kept = min(self.answered + self.missed + self.excused, KEPT_OUTCOMES)
        numbers = _decode(b"\xdc%b%b" % ((kept * _NUMBERS).to_bytes(2, "big"), self.history))
        interval, at_ms, balance = self.judged_interval, self.judged_at, self.judged_balance
        found = []
        for at in range(0, min(count, kept) * _NUMBERS, _NUMBERS):
            intervals, milliseconds, outcome, delta, change = numbers[at : at + _NUMBERS - 1]
            if outcome == _FORGOTTEN:
                break
            found.append(PastOutcome(interval, OUTCOME_NAMES[outcome], delta, balance, at_ms))
            interval, at_ms, balance = interval - intervals, at_ms - milliseconds, balance - delta - change
        return found

    def seconds_left(self, at_ms: int) -> int:
        """What is left of the ban at at_ms, in seconds rounded up; 0: over."""
        if self.banned_until is None:
            return 0
        return max(0, -((at_ms - self.banned_until) // 1000))


@lru_cache(maxsize=1000)  # most followers of an interval have the same
def _step(*numbers: int) -> bytes:
    """An outcome in Follower.history: its differences to the one before are small numbers, of which msgpack
    makes few bytes. Behind them stands how many bytes it is in all, so that the oldest outcome can go."""
    packed = _encode(numbers)
    return packed[1:] + bytes([len(packed)])  # without the array's head


class PastOutcome(NamedTuple):
    """One outcome as REWARD HISTORY shows it. balance: after it."""

    interval: int
    outcome: str
    delta: int
    balance: int
    closed_at: int


class Followers:
    """The register. Who has earned anything stays for ever: balances outlive a LEAVE, and no claim-id may pay
    again. Where it is full, a new follower gets the place of one that never earned anything and has gone."""

    def __init__(self) -> None:
        self.in_order: list[Follower] = []  # by ordinal
        self.by_id: LargeDict[Follower] = LargeDict()  # the same
        self.counts: dict[str, int] = {state.value: 0 for state in FollowerState}
        self.members: list[str] = []  # the cluster's members now
        # Ordinals of those that may be forgotten, in the order in which they went: free_place(). A
        # plain dict that has lost many keys is slow to find its first one, at each JOIN.
        self.idle: OrderedDict[int, None] = OrderedDict()
        self.balances = array("q")  # by ordinal, to find the highest quickly; made anew after a snapshot

    def add(self, ordinal: int, follower_id: str, kind: FollowerKind, address: str, at_ms: int) -> Follower:
        """Add a follower that is not active yet. The caller has checked that its id and ordinal are free."""
        follower = Follower(
            id=follower_id,
            kind=kind,
            address=address,
            state=LEFT,
            joined_at=at_ms,
            updated_at=at_ms,
            applied_index=0,
            ordinal=ordinal,
        )

        self.by_id[follower_id] = follower
        if ordinal == len(self.in_order):
            self.in_order.append(follower)
            self.balances.append(0)
        else:
            self.in_order[ordinal] = follower
            self.balances[ordinal] = 0
        self.counts[LEFT] += 1
        return follower

    def add_later(self, follower_id: str, at_ms: int) -> Follower:
        """Enter one that joined after the backup, behind all others."""
        kind = MEMBER if follower_id.startswith(MEMBER_PREFIX) else OUTSIDE
        return self.add(len(self.in_order), follower_id, kind, "", at_ms)

    def forget(self, follower: Follower) -> None:
        """Somebody else takes its place at once."""
        del self.idle[follower.ordinal], self.by_id[follower.id]
        self.counts[follower.state] -= 1

    def rebuild_derived(self) -> None:
        """Make what a snapshot leaves out."""
        for follower in self.in_order:
            self.by_id[follower.id] = follower
        self.balances = array("q", [follower.balance for follower in self.in_order])

    def richest(self, count: int) -> list[Follower]:
        """The followers with the highest balances; of equal ones those that joined first.

        They all stand in the `count` blocks with the highest balances: whoever stands elsewhere has one in
        each of these above it. So nobody else is sorted. Large blocks are quick to look through, small ones
        leave few to sort: the size is a compromise.
        """
        balances = self.balances
        size = 1 << (len(balances) // count).bit_length() // 2  # of a block
        highest = [max(balances[at : at + size]) for at in range(0, len(balances), size)]
        blocks = sorted(range(len(highest)), key=highest.__getitem__, reverse=True)[:count]
        ordinals = [n for block in sorted(blocks) for n in range(block * size, (block + 1) * size)]
        found = [ordinal for ordinal in ordinals if ordinal < len(balances)]
        found.sort(key=balances.__getitem__, reverse=True)  # which leaves equal ones in order
        return [self.in_order[ordinal] for ordinal in found[:count]]
