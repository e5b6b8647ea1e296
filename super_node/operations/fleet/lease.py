"""The lease that keeps two runs of `fleet apply` apart, and the sending of a plan's commands under it."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Sequence

from super_node.ledger.enrollment.acts import RENEWED_MS
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import apply_command, lease_command
from super_node.runtime.asking import BatchAsker, ClusterError

LEASE_MS = RENEWED_MS  # how long a run waits for a run that was killed
_POLL_S = 0.2
_BATCH = 500
_ATTEMPTS = 5


class RejectedError(ClusterError):
    """The cluster rejected a command of the plan. `position` is the command's index."""

    def __init__(self, position: int, error: str) -> None:
        super().__init__(error)
        self.position = position


class FleetLease:
    """One run's lease. Leaving the `with` block releases it. All methods raise ClusterError."""

    def __init__(
        self,
        cluster: BatchAsker,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._cluster = cluster
        self._clock = clock
        self._sleep = sleep
        self._run = secrets.token_hex(8)
        self._asked_at: float | None = None  # when the last successful request for the lease was sent
        self._lapsed = False

    def __enter__(self) -> FleetLease:
        return self

    def __exit__(self, *_: object) -> None:
        if self._asked_at is not None:  # the lease expires sooner than retries would end
            self._cluster.try_once(*lease_command(self._run, 0))

    def hold[Result](self, work: Callable[[], Result], waiting: Callable[[], None]) -> Result:
        """Take the lease, and return the result of `work`, during which no other run has changed the fleet.

        `work` must call `renew` often, and is repeated if the lease may have lapsed. `waiting` is called when
        another run has the lease."""
        for _ in range(_ATTEMPTS):
            if not self._ask():
                waiting()
                while not self._ask():
                    self._sleep(_POLL_S)
            self._lapsed = False
            result = work()
            if not self._lapsed:
                return result
        raise ClusterError(
            f"the cluster responds too slowly to hold a lease of {LEASE_MS} ms: try again later"
        )

    def renew(self) -> None:
        """Renew the lease, if this run has taken it and a quarter of it has passed."""
        before = self._asked_at
        if before is not None and not self._lapsed and self._clock() - before > LEASE_MS / 4000:
            # FLEET LEASE also succeeds if another run came and went, so only the clock rules that out.
            self._lapsed = not self._ask() or self._clock() - before > LEASE_MS / 1000

    def _ask(self) -> bool:
        now = self._clock()
        is_ours = LedgerClient(self._cluster).fleet.lease(self._run, LEASE_MS) == 0
        if is_ours:
            self._asked_at = now
        return is_ours

    def apply(
        self, commands: Sequence[Sequence[str]], advance: Callable[[int], None], kind: ActKind = ActKind.SHEET
    ) -> None:
        """Run the commands as one act. They are idempotent, so a batch is sent again after a failover."""
        for start in range(0, len(commands), _BATCH):
            batch = [apply_command(self._run, command, kind) for command in commands[start : start + _BATCH]]
            for position, reply in enumerate(self._cluster.ask_all(batch), start):
                if not isinstance(reply, ClusterError):
                    continue
                if str(reply).startswith("LEASE"):
                    self._asked_at = None
                    raise ClusterError("this run stalled, and another change of the fleet took over")
                raise RejectedError(position, str(reply))
            advance(len(batch))
