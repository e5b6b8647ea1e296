"""A ledger with copies of a few followers, on which a preview runs the real commands.

The sandbox copies what the commands of `ALLOWED` change, and shares what they only read. It keeps no audit
trail and no daily totals, and its notices and outbox are thrown away. A read creates it, so it must never
change what it shares.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Sequence
from copy import copy
from typing import cast

from msgspec.structs import replace

from super_node.commands import Arguments, Error, RefusedError, lookup
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.state import Context, Ledger

_WITH_ID = (b"FLEET CORRECT", b"FLEET EXCUSE", b"FLEET WITHDRAW", b"FLEET REVERT")
ALLOWED = (b"FOLLOWER SET", b"FOLLOWER RETIRE", b"OWNER SET", *_WITH_ID)


def is_undo(command: Arguments) -> bool:
    """Whether a command is FLEET CORRECT with UNDO, as the client sends it."""
    return command[1].upper() == b"CORRECT" and command[6:7] == [b"UNDO"]


def _payees(ledger: Ledger, names: Sequence[str]) -> set[str]:
    """Return the balances that a command about these followers can take from."""
    payees = {UNOWNED + name for name in names}
    for name in names:
        payees.update(record.heir for record in ledger.corrections.of(name))
    return payees


class _UnrecordedLedger(Ledger):
    """Skips the history, on which no amount depends."""

    def __init__(self, real: Ledger) -> None:
        super().__init__()
        self._real = real

    @property
    def real(self) -> Ledger:
        """The ledger of which this is a copy, only for reading."""
        return self._real

    def audit(self, *_change: object, **_subject: object) -> None:
        """Record nothing."""

    def for_mongodb(self, row: object) -> None:
        """Queue nothing."""


class Sandbox:
    """`ledger` has those of the named followers that exist in the real ledger."""

    def __init__(self, real: Ledger, names: Sequence[str]) -> None:
        self._real = real
        ledger = _UnrecordedLedger(real)
        self.ledger: Ledger = ledger

        # Shared
        ledger.policy = real.policy
        ledger.claims = real.claims
        ledger.adjustments = real.adjustments
        ledger.adjustments_by_follower = real.adjustments_by_follower
        ledger.payouts = real.payouts
        ledger.payout_records = real.payout_records
        ledger.pay_pages = real.pay_pages
        ledger.corrections.back_paid = real.corrections.back_paid
        ledger.intervals.closed = real.intervals.closed
        ledger.intervals.verdict = real.intervals.verdict

        # Copied
        ledger.owners = cast("dict[str, Owner]", ChainMap({}, real.owners))  # writes go to the first dict
        ledger.account_uses = cast("dict[str, int]", ChainMap({}, real.account_uses))
        ledger.terms = real.terms.copy_for(names)
        ledger.books = real.books.copy_for(_payees(real, names))
        ledger.periods = real.periods.copy()
        ledger.timeline = replace(real.timeline, gaps=real.timeline.gaps.copy())
        for name in names:
            if follower := real.followers.by_id.get(name):
                self._copy_follower(follower)
        ledger.followers.rebuild_derived()
        ledger.outbox.rebuild_derived(ledger.followers.in_order)

        ledger.intervals.last = real.intervals.last
        if real.intervals.open:
            ledger.intervals.open = replace(real.intervals.open, turns={})
        ledger.intervals.coming, _ = ledger.intervals.derived(ledger.followers)

    def _copy_follower(self, follower: Follower) -> None:
        name = follower.id
        followers = self.ledger.followers
        followers.in_order.append(replace(follower, ordinal=len(followers.in_order), daily=b""))
        followers.counts[follower.state] += 1

        corrections = self._real.corrections
        self.ledger.corrections.by_follower[name] = corrections.of(name)
        if name in corrections.first_enrolled:
            self.ledger.corrections.first_enrolled[name] = corrections.first_enrolled[name]
        self.ledger.pushes.put(name, copy(self._real.pushes.jobs.get(name)))

    def run(self, context: Context, command: Arguments) -> None:
        """Apply a command to the sandbox. Raises RefusedError as the real ledger would."""
        description = lookup(command)
        if isinstance(description, Error) or description.name not in ALLOWED:
            raise RefusedError(f"ERR a preview takes {', '.join(name.decode() for name in ALLOWED)}")
        if description.rules > context.rules:
            raise RefusedError("ERR the cluster does not know a command yet: upgrade all nodes")

        record_id = arguments.lookup_key(command[2])
        if description.name in _WITH_ID:
            self._copy_excuse(record_id)
        description.function(self.ledger, context, command)

        if description.name == b"FLEET EXCUSE":  # it works in pieces
            excuse = self.ledger.excuses[record_id]
            while excuse.done < excuse.total:
                description.function(self.ledger, context, command)

    def _copy_excuse(self, excuse_id: str) -> None:
        """An excuse's progress counts the real ordinals, so an unfinished excuse begins again."""
        excuse = self._real.excuses.get(excuse_id)
        if excuse is not None:
            total = len(self.ledger.followers.in_order)
            done = total if excuse.done == excuse.total else 0
            self.ledger.excuses.setdefault(excuse_id, replace(excuse, done=done, total=total))

    def follower(self, name: str) -> Follower | None:
        """Return a follower to read its shares. It has its real ordinal, which a payout's progress counts."""
        follower = self.ledger.followers.by_id.get(name)
        real = self._real.followers.by_id.get(name)
        return replace(follower, ordinal=real.ordinal) if follower and real else follower
