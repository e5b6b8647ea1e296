"""Passes push reports to the log. Unknown tokens and extra pushes cost only a read."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from super_node.commands import RefusedError
from super_node.ledger.measurement.pushes import MAX_TOKENS
from super_node.web.lanes import aside
from super_node.web.reader import LATE, PATIENCE_S, client_for


@dataclass(slots=True)
class _Token:
    logged_s: float = -math.inf  # when this node sent the latest push that was committed
    lock: threading.Lock = field(default_factory=threading.Lock)


class PushReceiver:
    """One node's receiver. Use it in the shared lane (web/lanes.py).

    It spaces the pushes by the monotonic clock, so a node with a wrong date drops no push that is needed."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._tokens: dict[str, _Token] = {}

    def receive(self, key: str, ask: Callable[..., Any], host: str | None = None) -> None:
        """Return once a committed entry stands for this push. Raises RefusedError.

        key: the token's hash. host: the request's Host header."""
        arrived_s = self._clock()
        commands = client_for(ask).pages
        spacing_s = commands.spacing(key) / 1000

        if len(self._tokens) > 2 * MAX_TOKENS:  # most of them are revoked
            self._tokens.clear()
        token = self._tokens.setdefault(key, _Token())
        with aside():
            if not token.lock.acquire(timeout=PATIENCE_S):
                raise RefusedError(LATE)
            try:
                if arrived_s - token.logged_s >= spacing_s:
                    sent_s = self._clock()
                    commands.push(key, host)
                    token.logged_s = sent_s
            finally:
                token.lock.release()
