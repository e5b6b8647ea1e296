"""The REWARD commands."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import msgspec

from super_node.ledger.money.periods import MAX_LISTED
from super_node.ledger.points.payout_replies import ClaimBatch, PayoutDescription, WaitingClaim
from super_node.ledger_client.section import ClientSection, CommandWords
from super_node.runtime.asking import ClusterError, fields

if TYPE_CHECKING:
    from super_node.ledger.enrollment.followers import PastOutcome


class RewardCommands(ClientSection):
    """The commands about points and their payouts."""

    def balance(self, follower: str) -> int:
        """Return a follower's balance."""
        return self._ask(int, "REWARD", "BALANCE", follower)

    def top(self, count: int | None = None) -> dict[str, int]:
        """Return the highest balances by follower, highest first."""
        options = [] if count is None else [count]
        return self._ask(dict[str, int], "REWARD", "TOP", *options)

    def history(self, follower: str, *, count: int | None = None) -> list[PastOutcome]:
        """Return a follower's most recent turns, newest first."""
        from super_node.ledger.enrollment.followers import PastOutcome

        options = () if count is None else ("COUNT", count)
        return self._ask(list[PastOutcome], "REWARD", "HISTORY", follower, *options)

    def adjust(self, follower: str, points: int, reason: str, adjust_id: str) -> int:
        """Correct a balance once for each id, and return the new balance."""
        return self._ask(int, "REWARD", "ADJUST", follower, points, reason, adjust_id)

    # --- Own claims

    def claim(self, follower: str, points: int, claim_id: str) -> int:
        """Deduct points once for each id, and return the new balance."""
        return self._ask(int, "REWARD", "CLAIM", follower, points, claim_id)

    def unpaid(self, after: WaitingClaim | None = None) -> list[WaitingClaim]:
        """Return a page of the own claims that are not marked as paid, oldest first."""
        position = () if after is None else (after.follower, after.id)
        return self._ask_strictly(list[WaitingClaim], "UNPAID", *position)

    def unpaid_pages(self) -> Iterator[list[WaitingClaim]]:
        """Yield all pages of `unpaid`."""
        page = self.unpaid()
        while page:
            yield page
            page = self.unpaid(after=page[-1])

    def settle(self, follower: str, claim_id: str) -> int:
        """Mark an own claim as paid. Return when it was first marked, in ms."""
        return self._ask_strictly(int, "SETTLE", follower, claim_id)

    # --- Payouts

    def start(self, name: str, minimum: int, *, members: bool, run: str) -> PayoutDescription:
        """Begin a payout of points unless it exists. members: include the cluster's own nodes."""
        return decode_payout(self._cluster.ask("REWARD", "START", name, *_selection(minimum, members), run))

    def payout(self, name: str, begin: int) -> ClaimBatch:
        """Claim a batch of a payout, or return its claims again."""
        return self._ask_strictly(ClaimBatch, "PAYOUT", name, begin)

    def due(self, name: str, begin: int, *, minimum: int | None = None, members: bool = True) -> ClaimBatch:
        """Return what `payout` would return. The options apply only to a payout that has not begun."""
        if minimum is None and members:
            return self._ask_strictly(ClaimBatch, "DUE", name, begin)
        selection = _selection(1 if minimum is None else minimum, members)
        return self._ask_strictly(ClaimBatch, "DUE", name, begin, *selection)

    def undo(self, name: str, begin: int) -> ClaimBatch:
        """Refund a batch of an unpaid payout."""
        return self._ask_strictly(ClaimBatch, "UNDO", name, begin)

    def paid(self, name: str) -> None:
        """Mark a payout as paid."""
        self._send("REWARD", "PAID", name)

    def sent(self, name: str, noon: int) -> None:
        """Mark a payout of money as paid on the day that has this noon, in ms."""
        self._send("REWARD", "SENT", name, noon)

    def payouts(self, name: str | None = None) -> list[PayoutDescription]:
        """Return the first page of the payouts, newest first, or only the payout with this name."""
        options = [] if name is None else [name]
        return [decode_payout(reply) for reply in self._cluster.ask("REWARD", "PAYOUTS", *options)]

    def before(self, name: str) -> list[PayoutDescription]:
        """Return the page of payouts that began before this payout, newest first."""
        return [decode_payout(reply) for reply in self._cluster.ask("REWARD", "BEFORE", name)]

    def all_payouts(self) -> list[PayoutDescription]:
        """Return all payouts, newest first."""
        page = self.payouts()
        payouts = list(page)
        while len(page) == MAX_LISTED:
            page = self.before(page[-1].name)
            payouts += page
        return payouts

    def find_payout(self, name: str) -> PayoutDescription | None:
        """Return the payout with this name, if it exists."""
        payouts = self.payouts(name)
        return payouts[0] if payouts else None

    def _ask_strictly[Reply](self, kind: type[Reply], subcommand: str, *arguments: str | int) -> Reply:
        """Send a command whose reply has no maps. Unlike _ask, this does no work in Python for each row."""
        reply = self._cluster.ask("REWARD", subcommand, *map(str, arguments))
        try:
            return msgspec.convert(reply, kind)
        except msgspec.ValidationError as error:
            raise ClusterError(f"unexpected reply to REWARD {subcommand}: {str(reply)[:100]!r}") from error


def all_batches(send: Callable[[str, int], ClaimBatch], name: str) -> Iterator[tuple[int, ClaimBatch]]:
    """Yield each batch of a payout with its first position. send: the method `payout`, `due` or `undo`."""
    begin = 0
    while True:
        batch = send(name, begin)
        yield begin, batch
        if batch.done >= batch.total:
            return
        begin = batch.done


def decode_payout(reply: object) -> PayoutDescription:
    """Decode a node's description of a payout. Raises ClusterError."""
    try:
        return msgspec.convert(fields(reply), PayoutDescription, strict=False)
    except msgspec.ValidationError as error:
        raise ClusterError(
            f"invalid description of a payout in a node's reply: {str(reply)[:100]!r}"
        ) from error


def _selection(minimum: int, members: bool) -> CommandWords:
    return str(minimum), "all" if members else "outside"
