"""What the ledger keeps of claims, adjustments and payouts."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, MutableMapping
from typing import Annotated, Any

import msgspec

from super_node.commands import Error, Reply
from super_node.ledger.field_types import Long, OpenEnum, Time
from super_node.ledger.large_dict import LargeDict
from super_node.ledger.money.payments import Sums
from super_node.ledger.paged_list import PagedList
from super_node.runtime.rules import Rules


class ClaimState(OpenEnum):
    """What has become of an accepted claim, as the HTTP API and the audit trail name it."""

    WAITING = "waiting"
    PAID = "paid"
    UNDONE = "undone"


class AuditedPayoutState(OpenEnum):
    """A payout's state in the audit trail. The values are stored, so they never change."""

    BEGUN = "begun"
    COMPLETE = "complete"
    PAID = "paid"
    BEING_UNDONE = "being undone"
    UNDONE = "undone"


class ClaimRow(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True):
    """What people see of a claim: its document in `claims`."""

    node: str
    amount: Long
    at: Time
    accepted: bool
    balance: Long  # after it
    applied_index: Long


class Claim(ClaimRow, frozen=True, array_like=True, gc=False, kw_only=True, tag="claim"):
    """One claim, as the ledger keeps it: for ever if it was accepted, else until the follower's next."""

    id: str
    penalty: int  # what claiming too much has cost before Rules.FREE_OVERCLAIMS

    def answer(self, rules: int) -> Reply:
        """The reply, the same each time it is asked for: the new balance, or OVERCLAIM."""
        if self.accepted:
            return self.balance
        if rules >= Rules.FREE_OVERCLAIMS and not self.penalty:
            return Error(f"OVERCLAIM {self.node} claimed {self.amount} with a balance of {self.balance}")
        return Error(
            f"OVERCLAIM {self.node} claimed {self.amount} with a balance of {self.balance + self.penalty}; "
            f"penalty {self.penalty}, balance now {self.balance}"
        )


class PayoutClaim(Claim, frozen=True, array_like=True, gc=False, kw_only=True, tag="payout claim"):
    """What a payout has claimed for a follower, or, less than 0, has given back to it."""

    payout: str


class OwnClaim(Claim, frozen=True, array_like=True, gc=False, kw_only=True, tag="own claim"):
    """An accepted REWARD CLAIM, since Rules.PERIODS. It waits for payment until it has a PaidClaim."""

    owner: str  # whose points it has taken; "": none


class PaidClaim(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True, tag="paid claim"):
    """The mark that an own claim is paid: a document of `paid_claims`. It is a row of its own, because a
    restore reads a claim's applied_index as the entry that changed the balance."""

    node: str
    id: str
    at: Time
    applied_index: Long


class OwnClaims:
    """Which own claims are paid, and which are waiting. Only `paid` is stored."""

    def __init__(self) -> None:
        self.paid: dict[str, PaidClaim] = {}  # by key(); never removed
        self._waiting: list[OwnClaim] = []  # sorted by _age

    def add(self, claim: OwnClaim) -> None:
        """List a new claim as waiting."""
        insort(self._waiting, claim, key=_age)

    def mark_paid(self, claim: OwnClaim, mark: PaidClaim) -> None:
        """Mark a waiting claim as paid."""
        self.paid[key(claim.node, claim.id)] = mark
        del self._waiting[bisect_left(self._waiting, _age(claim), key=_age)]

    def mark_of(self, claim: Claim) -> PaidClaim | None:
        """Return the mark of a claim, if it is an own claim that is paid."""
        return self.paid.get(key(claim.node, claim.id)) if isinstance(claim, OwnClaim) else None

    def with_marks(self, claims: list[Claim]) -> list[Claim | PaidClaim]:
        """Return the claims, followed by their marks."""
        return [*claims, *filter(None, map(self.mark_of, claims))]

    def waiting_after(self, claim: OwnClaim | None, count: int) -> list[OwnClaim]:
        """Return the oldest waiting claims, or those that follow a claim."""
        begin = 0 if claim is None else bisect_right(self._waiting, _age(claim), key=_age)
        return self._waiting[begin : begin + count]

    def rebuild_derived(self, claims: Iterable[Claim]) -> None:
        """Derive the waiting claims from all accepted claims."""
        own = (claim for claim in claims if isinstance(claim, OwnClaim))
        self._waiting = sorted((claim for claim in own if self.mark_of(claim) is None), key=_age)


def _age(claim: OwnClaim) -> tuple[int, str, str]:
    return claim.applied_index, claim.node, claim.id


def claim_state(amount: int, paid_at: int | None, undone_at: int | None) -> ClaimState:
    """Return the state of an OwnClaim or a PayoutClaim."""
    if amount < 0 or undone_at is not None:
        return ClaimState.UNDONE
    return ClaimState.WAITING if paid_at is None else ClaimState.PAID


_BLOCK = 128  # columns that are allocated together, so a payout to few followers takes little memory


class Claims(MutableMapping[str, Claim]):
    """Accepted claims by key(), in the order in which they came. None is ever removed.

    own: those that no payout with a record has made. Of a payout's claim, only its number stays in memory."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Begin without claims."""
        self.in_order = PagedList[Claim](Claim | PayoutClaim | OwnClaim)
        self.own = LargeDict[Claim]()
        self._has_own = False  # most fleets have none, which spares each payout its lookups
        self._columns = LargeDict[int]()  # by follower
        self._width = 0
        self._numbers: dict[str, dict[int, array[int]]] = {}  # by claim id and column, from 1; 0: no claim

    def get(self, claim_key: str) -> Claim | None:  # type: ignore[override]
        """As Mapping.get, without the cost of an exception."""
        node, _, claim_id = claim_key.partition(" ")
        return self.find(node, claim_id)

    def find(self, node: str, claim_id: str) -> Claim | None:
        """Return a follower's claim with this id."""
        blocks = self._numbers.get(claim_id)
        column = self._columns.get(node)
        if blocks and column is not None:
            block = blocks.get(column // _BLOCK)
            number = block[column % _BLOCK] if block else 0
            if number:
                return self.in_order[number - 1]
        return self.own.get(key(node, claim_id)) if self._has_own else None

    def is_own(self, node: str, claim_id: str) -> bool:
        """Whether `own` has a follower's claim with this id."""
        return self._has_own and self.own.get(key(node, claim_id)) is not None

    def __getitem__(self, claim_key: str) -> Claim:
        if (claim := self.get(claim_key)) is None:
            raise KeyError(claim_key)
        return claim

    def __setitem__(self, claim_key: str, claim: Claim) -> None:
        existing = self.get(claim_key)
        if existing is None:
            self.add(claim)
        elif existing != claim:  # only a restore can replace a claim
            old_claims = self.in_order
            self.clear()
            for old_claim in old_claims:
                self.add(claim if old_claim == existing else old_claim)

    def add(self, claim: Claim) -> None:
        """Append a claim whose key is new."""
        self.in_order.append(claim)
        if not isinstance(claim, PayoutClaim):
            self.own[key(claim.node, claim.id)] = claim
            self._has_own = True
            return

        column = self._columns.get(claim.node)
        if column is None:
            column = self._width
            self._columns[claim.node] = column
            self._width += 1

        blocks = self._numbers.setdefault(claim.id, {})
        if column // _BLOCK not in blocks:
            blocks[column // _BLOCK] = array("I", [0]) * _BLOCK
        blocks[column // _BLOCK][column % _BLOCK] = len(self.in_order)

    def __delitem__(self, claim_key: str) -> None:
        raise TypeError("a claim is never removed")

    def items(self) -> Iterator[tuple[str, Claim]]:  # type: ignore[override]
        """As Mapping.items, without a lookup for each claim."""
        return ((key(claim.node, claim.id), claim) for claim in self.in_order)

    def __iter__(self) -> Iterator[str]:
        return (claim_key for claim_key, _ in self.items())

    def __len__(self) -> int:
        return len(self.in_order)


class AdjustmentRow(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True):
    """What people see of an adjustment: its document in `adjustments`."""

    node: str
    amount: Long
    at: Time
    reason: str
    balance: Long  # after it
    applied_index: Long


class Adjustment(AdjustmentRow, frozen=True, array_like=True, gc=False, kw_only=True, tag="adjustment"):
    """One adjustment, kept for ever."""

    id: str


class PayoutProgress(msgspec.Struct, array_like=True):
    """A payout's progress through the followers that existed when it began."""

    total: int
    least: int  # a follower with fewer points keeps them
    done: int = 0


class PayoutRow(msgspec.Struct, frozen=True, array_like=True, gc=False, kw_only=True):
    """What people see of a payout: its document in `payouts`."""

    begun_at: Time
    complete_at: Time | None = None
    paid_at: Time | None = None  # since when it counts as paid
    undone_at: Time | None = None
    members: bool  # whether the cluster's own nodes take part
    least: Long = msgspec.field(name="min")
    followers: Long = 0  # that it has claimed for; likewise their points
    points: Long = 0
    applied_index: Long


class OfPeriod(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What a payout of money has besides its claims. period: "" if it only pays what is owed. plan: JSON.

    sha256, pages, totals: of its result, once the payout is complete.
    rules: the version under which the payout began; 0 before Rules.PAYOUT_RULES."""

    period: str
    plan: str
    sha256: str = ""
    pages: int = 0
    totals: Sums | None = None
    rules: Annotated[int, Rules.PAYOUT_RULES] = 0

    @property
    def is_from_list(self) -> bool:
        """Whether this complete payout was restored from its list, and so has no hash, lines or full plan."""
        return not self.sha256

    def fields(self) -> dict[str, Any]:
        """Return the fields for a reply or a document. An older payout has no `rules`."""
        fields = msgspec.structs.asdict(self)
        if not self.rules:
            del fields["rules"]
        return fields


class PayoutRecord(PayoutRow, frozen=True, array_like=True, gc=False, kw_only=True, tag="payout"):
    """A payout as the ledger keeps it, for ever. Those begun under older rules have none."""

    name: str
    run: str  # who began it
    undone: int | None = None  # how many followers an undo has processed; None: no undo has begun
    of_period: Annotated[OfPeriod | None, Rules.PERIODS] = None

    @property
    def audited_state(self) -> AuditedPayoutState:
        """The state that the audit trail records."""
        if self.undone is not None:
            return AuditedPayoutState.UNDONE if self.undone_at else AuditedPayoutState.BEING_UNDONE
        if self.paid_at:
            return AuditedPayoutState.PAID
        return AuditedPayoutState.COMPLETE if self.complete_at else AuditedPayoutState.BEGUN


def key(node: str, client_id: str) -> str:
    """Return the key of a follower's claim or adjustment. A follower's id has no space."""
    return f"{node} {client_id}"
