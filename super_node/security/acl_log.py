"""The log of refused commands and logins, which ACL LOG returns."""

from __future__ import annotations

import threading
import time
from collections import deque
from itertools import count

from super_node.commands import (
    Reply,
)

_KEPT = 128
_SAME_S = 60.0  # the same again within this time is counted, not noted anew


class _Refusal:
    """One entry of ACL LOG."""

    __slots__ = ("client", "count", "created_ms", "number", "updated_ms", "what")

    def __init__(self, number: int, what: tuple[str, str, str, str], client: str, now_ms: int) -> None:
        self.number = number
        self.what = what
        self.client = client
        self.count = 1
        self.created_ms = self.updated_ms = now_ms


class Refusals:
    """The last refused commands and logins, as ACL LOG answers them. Any thread."""

    def __init__(self) -> None:
        self.logins = 0  # refused since the start
        self._numbers = count()
        self._entries: deque[_Refusal] = deque(maxlen=_KEPT)  # the newest first
        self._lock = threading.Lock()

    def add(self, reason: str, what: str, user: str, client: str, context: str = "toplevel") -> None:
        """reason: "auth" for a login, else that of a Denied. client: who it was, as in CLIENT LIST."""
        key, now_ms = (reason, context, what, user[:64]), time.time_ns() // 1_000_000
        with self._lock:
            self.logins += reason == "auth"
            for entry in self._entries:
                if entry.what == key and now_ms - entry.updated_ms < _SAME_S * 1000:
                    entry.count += 1
                    entry.updated_ms, entry.client = now_ms, client
                    return
            self._entries.appendleft(_Refusal(next(self._numbers), key, client, now_ms))

    def clear(self) -> None:
        """Forgets all entries."""
        with self._lock:
            self._entries.clear()

    def latest(self, most: int) -> list[Reply]:
        """At most so many, the newest first."""
        now_ms = time.time_ns() // 1_000_000
        with self._lock:
            entries = list(self._entries)[:most]
        return [
            {
                "count": each.count,
                **dict(zip(("reason", "context", "object", "username"), each.what, strict=True)),
                "age-seconds": f"{(now_ms - each.created_ms) / 1000:.3f}",
                "client-info": each.client,
                "entry-id": each.number,
                "timestamp-created": each.created_ms,
                "timestamp-last-updated": each.updated_ms,
            }
            for each in entries
        ]
