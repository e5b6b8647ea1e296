"""Stores delivery progress in the ledger as marks, under a lease that lets only one daemon send at a time.

    mark           value
    place          every notice up to this serial is delivered, except to addresses with a `waits` mark
    waits KEY      the notices after this serial are not yet delivered to that address
    troubles KEY   JSON: the names of the alerts sent to that operator and not yet reported as resolved
    reminded KEY   when that operator was last sent all open alerts, in epoch milliseconds
    daily KEY      JSON: the time of the last summary, and the totals of the followers in it
    work KEY       JSON: when that address was last sent its pending work, and hashes of those tasks
    outages KEY    JSON: the wide outages that this operator knows of, by group
    down after     the setting notify.down_after, which the ledger applies; absent for the default
    mails links    the lease's generation if its holder can send email; only then do the pages mail links
    sends moves    the lease's generation if its holder knows the notice `moved`; else the ledger adds none
    sender         JSON: whether delivery works (operations/sender.py)

KEY is a hash of the address.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from super_node.ledger_client import LedgerClient
from super_node.operations.sender import SENDER_MARK
from super_node.runtime.asking import Asker, ClusterError, NoPermissionError

LEASE_S = 15
NO_NOTICE = 2**62  # NOTICE LIST has none after it
_RENEWED_S = 3
_BYTES_AT_ONCE = 32 << 10


class LeaseLost(Exception):
    """Another daemon holds the lease."""


def key_of(address: str) -> str:
    """An address in the name of a mark."""
    return hashlib.sha256(address.encode()).hexdigest()[:24]


class Marks:
    """A local copy of the marks, and the lease. `stands_by` is true while another daemon holds the lease.

    `clock` returns monotonic seconds. Every method that contacts the cluster renews the lease first, and
    raises ClusterError or LeaseLost. So do the NOTICE commands of `with_lease`. A standby may use those of
    `without_lease`.
    """

    def __init__(self, cluster: Asker, clock: Callable[[], float], run: str = "") -> None:
        self._cluster = cluster
        self._clock = clock
        self.with_lease = LedgerClient(self).notice
        self.without_lease = LedgerClient(cluster).notice
        self._run = run or secrets.token_hex(8)
        self.rank = self._sent_rank = 0  # see NOTICE OFFER
        self.generation = 0  # of the lease under which the values were read
        self._renewed_at = -float("inf")
        self.stands_by = False
        self.values: dict[str, str] = {}
        self._unsaved: dict[str, str] = {}  # in the order in which they must reach the cluster

    @property
    def may_send(self) -> bool:
        """Whether no other run can take over for some seconds."""
        return bool(self.generation) and self._clock() - self._renewed_at < LEASE_S / 2

    def hold(self) -> bool:
        """Take or renew the lease. True: the values were read anew."""
        now = self._clock()
        if now - self._renewed_at < _RENEWED_S and self.rank == self._sent_rank:
            if self.stands_by:
                raise LeaseLost
            if self.generation:
                return False

        generation = self._request_lease()
        self._renewed_at = now
        self.stands_by = False
        self._sent_rank = self.rank
        if not generation or self.generation not in (0, generation):
            self._lose()
        if self.generation:
            return False

        self.generation = generation
        try:
            self.values = self.with_lease.all_marks() | self._unsaved
        except ClusterError:
            self.generation = 0
            raise
        return True

    def _request_lease(self) -> int:
        length_ms = LEASE_S * 1000
        with suppress(NoPermissionError):
            return self.without_lease.offer(self._run, length_ms, self.rank)
        return self.without_lease.lease(self._run, length_ms)

    def _lose(self) -> None:
        self.generation = 0
        self.stands_by = True
        self.values = {}
        self._unsaved = {}
        raise LeaseLost

    def ask(self, *command: str) -> Any:
        """Renew the lease, and then send a command. This is the Asker of `with_lease`."""
        self.hold()
        return self._cluster.ask(*command)

    def put(self, name: str, value: str) -> None:
        """The cluster gets it with the next save. "": delete it."""
        if self.values.get(name, "") != value:
            self._unsaved.pop(name, None)
            self.values[name] = self._unsaved[name] = value
            if not value:
                del self.values[name]

    def is_saved(self, name: str) -> bool:
        """Whether the next holder of the lease will find the mark as it is here."""
        return bool(self.generation) and name not in self._unsaved

    def named(self, kind: str) -> dict[str, str]:
        """The values of one kind, by KEY."""
        names = (name.partition(" ") for name in self.values)
        return {key: self.values[f"{kind} {key}"] for its, _, key in names if its == kind}

    def save(self) -> None:
        """Have the cluster keep what was put."""
        while self._unsaved:
            batch = []
            size = 0
            for name, value in self._unsaved.items():
                batch.append((name, value))
                size += len(name) + len(value)
                if size > _BYTES_AT_ONCE:
                    break

            if not self.with_lease.mark(self.generation, batch):
                self._lose()
            for name, _ in batch:
                del self._unsaved[name]

    def release(self) -> None:
        """Save, and let another run take over at once."""
        if self.generation:
            self.save()
            self.without_lease.lease(self._run, 0)

    def retire(self, *, keep_progress: bool) -> None:
        """Make the cluster stop expecting a separate notifier. Without the progress, it expects none at all,
        and the next start is a first start."""
        self.hold()
        for name in [SENDER_MARK] if keep_progress else [*self.values]:
            self.put(name, "")
        self.release()
