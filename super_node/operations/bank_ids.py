"""Decides whose an id in a bank's reply is: of the books, of a payout that they lack, or of another cluster.

The bank can have other ids for a payout than the books: see ledger/money/own_ids.py for the two kinds. A
restore from before the switch books a payout with plain ids, although its file had own ids. A file that a
command line before 0.12.0 has written has plain ids in any case.
"""

from __future__ import annotations

from datetime import UTC, datetime
from functools import cached_property

from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import BookedPayout, IdScheme
from super_node.ledger.money.journal import HASH_DIGITS, ID_LENGTH, MAX_EXPORTS, hash_in
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.pay import sepa
from super_node.runtime.asking import Asker, NoPermissionError

_LONGEST_WHOLE_NAME = ID_LENGTH - HASH_DIGITS - 3  # a longer start of an id may have been cut


class BankIds:
    """Reads the cluster only when an id requires it. The methods raise ClusterError."""

    def __init__(self, cluster: Asker) -> None:
        self._client = LedgerClient(cluster)
        self._books: dict[str, BookedPayout | None] = {}
        self._aliases: dict[str, dict[str, str]] = {}  # by payout and hash

    @cached_property
    def scheme(self) -> IdScheme:
        """The cluster's scheme; plain ids if the user may not read it."""
        try:
            return self._client.money.ids()
        except NoPermissionError:
            return IdScheme(seed="", is_own=False, set_at=0)

    def books_of(self, payout: str) -> BookedPayout | None:
        """Return what the books have of a payout."""
        if payout not in self._books:
            self._books[payout] = self._client.money.payout(payout)
        return self._books[payout]

    def file(self, file_id: str) -> tuple[str, int, str] | None:
        """Return the payout, the issue and the seed of a SEPA file; None if the books lack its payout."""
        if not file_id or hash_in(file_id) not in self._files:
            return None
        payout, issue, seed = self._files[hash_in(file_id)]
        books = self.books_of(payout)
        if books and not books.has_plain_ids and not seed:  # another cluster has a payout of that name
            return None
        return payout, issue, seed

    def in_books(self, payment_id: str) -> str:
        """Return the id that the books have for a payment whose file had the other kind of id, or else ""."""
        for payout in self._named_by(payment_id):
            if payout.name not in self._aliases:
                self._aliases[payout.name] = self._read_aliases(payout.name)
            if booked_id := self._aliases[payout.name].get(hash_in(payment_id)):
                return booked_id
        return ""

    def may_be_lost(self, unknown_id: str, day: str) -> bool:
        """Whether this cluster may have used an id that the books lack, for a booking of this day."""
        if journal.is_own(unknown_id, self.scheme.seed):
            return True
        if self.scheme.is_own and day > _day_of(self.scheme.set_at):
            return False
        if len(journal.start_of(unknown_id)) > _LONGEST_WHOLE_NAME:
            return True

        return not any(self._has_taken_name(payout, day) for payout in self._named_by(unknown_id))

    def _has_taken_name(self, payout: PayoutDescription, day: str) -> bool:
        """Whether a payout shows that another id with its name is another cluster's.

        A name is used only once, unless a lost payout is made again after its bookings."""
        if payout.is_from_list:
            return False
        begun_at = payout.begun_at or 0
        precedes_switch = self.scheme.is_own and begun_at <= self.scheme.set_at
        return precedes_switch or day > _day_of(begun_at)

    def _read_aliases(self, payout: str) -> dict[str, str]:
        books = self.books_of(payout)
        if books is None or not books.has_plain_ids:
            return {}
        other_seed = "" if books.opened.key else self.scheme.seed
        return {
            hash_in(journal.identifier(ID_LENGTH, payout, payment.owner, other_seed)): payment.id
            for payment in self._client.money.all_payments(payout=payout)
        }

    def _named_by(self, reported_id: str) -> list[PayoutDescription]:
        return self._by_start.get(journal.start_of(reported_id).upper(), [])

    @cached_property
    def _payouts(self) -> list[PayoutDescription]:
        return [payout for payout in self._client.reward.all_payouts() if payout.totals]

    @cached_property
    def _by_start(self) -> dict[str, list[PayoutDescription]]:
        by_start: dict[str, list[PayoutDescription]] = {}
        for payout in self._payouts:
            start = journal.start_of(sepa.file_id(payout.name, 1)).upper()
            by_start.setdefault(start, []).append(payout)
        return by_start

    @cached_property
    def _files(self) -> dict[str, tuple[str, int, str]]:
        """The payout, the issue and the seed of each id that a SEPA file can have, by its hash."""
        files = {}
        for payout in self._payouts:
            for seed in {"", self.scheme.seed}:
                for issue in range(1, MAX_EXPORTS + 2):
                    files[hash_in(sepa.file_id(payout.name, issue, seed))] = (payout.name, issue, seed)
        return files


def _day_of(at_ms: int) -> str:
    return datetime.fromtimestamp(at_ms // 1000, UTC).date().isoformat()
