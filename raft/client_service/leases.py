"""A node lends sessions to its clients, so that short-lived clients do not fill the replicated table.

A session makes a resent write run only once (raft/application/sessions.py). Each connection borrows one, and
the node lends it again once its client cannot need it any more. The table therefore grows with the number of
clients that write at the same time, and not with the number of all clients that have ever connected.

Each borrower gets a higher range of sequence numbers. The table refuses a number below the latest, so a late
copy from an earlier borrower never runs twice, and is never mistaken for a write of the current borrower.
Safety therefore does not depend on when a session is lent again.
"""

from __future__ import annotations

import heapq

from ..calls.client_messages import SESSION_PREFIX, Lease

NUMBERS_PER_LEASE = 1 << 40
_LAST_START = (1 << 63) - 2 * NUMBERS_PER_LEASE
MAX_RETURNED = 20_000  # further sessions are not lent again, and expire in the table
# A client that has not said goodbye may still resend a write to another node. Its session is kept for the
# timeout of the last write that this node has seen, and at least this long.
QUARANTINE_MS = 60_000.0


class Leases:
    """The sessions that this node lends. `origin` must differ from that of every other process."""

    def __init__(self, origin: str) -> None:
        self._prefix = SESSION_PREFIX + origin.encode()
        self._created = 0
        self._returned: list[tuple[float, bytes, int]] = []  # a heap: when it is free, its name, its start

    def lend(self, now: float) -> Lease:
        """Return a session that is free, or else a new one."""
        if not self._returned or self._returned[0][0] > now:
            return self.create()
        _, session, number = heapq.heappop(self._returned)
        return Lease(session, number + NUMBERS_PER_LEASE)

    def create(self) -> Lease:
        """Return a session that nobody has used."""
        self._created += 1
        return Lease(b"%b.%d" % (self._prefix, self._created), 0)

    def take_back(self, lease: Lease, free_ms: float) -> None:
        """Lend the session again from the time `free_ms` on."""
        if len(self._returned) < MAX_RETURNED and lease.number < _LAST_START:
            heapq.heappush(self._returned, (free_ms, lease.session, lease.number))
