"""The log of rejected commands and failed logins, which ACL LOG returns. Each node has its own, in memory."""

from __future__ import annotations

import threading
import time
from collections import deque
from itertools import count

from super_node.commands import Reply

_MAX_ENTRIES = 128
_GROUPING_S = 60.0  # a refusal that repeats within this time increments its entry's count


class _Refusal:
    """One entry of ACL LOG."""

    __slots__ = ("client", "count", "created_ms", "key", "number", "updated_ms")

    def __init__(self, number: int, key: tuple[str, str, str, str], client: str, now_ms: int) -> None:
        self.number = number
        self.key = key  # the reason, the context, the object's name and the user's name
        self.client = client  # the client that was refused last
        self.count = 1
        self.created_ms = now_ms
        self.updated_ms = now_ms


class Refusals:
    """The latest rejected commands and failed logins. Any thread may use this class."""

    def __init__(self) -> None:
        self.logins = 0  # the number of failed logins since the node started
        self._numbers = count()
        self._entries: deque[_Refusal] = deque(maxlen=_MAX_ENTRIES)  # newest first
        self._lock = threading.Lock()

    def add(self, reason: str, object_name: str, user: str, client: str, context: str = "toplevel") -> None:
        """Record a refusal.

        For a command, `reason` and `object_name` come from Denied (security/permissions.py). For a login,
        both are "auth". `client` describes the client as CLIENT LIST does."""
        key = (reason, context, object_name, user[:64])
        now_ms = time.time_ns() // 1_000_000

        with self._lock:
            if reason == "auth":
                self.logins += 1

            for entry in self._entries:
                if entry.key == key and now_ms - entry.updated_ms < _GROUPING_S * 1000:
                    entry.count += 1
                    entry.updated_ms = now_ms
                    entry.client = client
                    return
            self._entries.appendleft(_Refusal(next(self._numbers), key, client, now_ms))

    def clear(self) -> None:
        """Delete all entries."""
        with self._lock:
            self._entries.clear()

    def latest(self, limit: int) -> list[Reply]:
        """Return up to `limit` entries in the format of ACL LOG, newest first."""
        now_ms = time.time_ns() // 1_000_000
        with self._lock:
            entries = list(self._entries)[:limit]

        return [
            {
                "count": entry.count,
                **dict(zip(("reason", "context", "object", "username"), entry.key, strict=True)),
                "age-seconds": f"{(now_ms - entry.created_ms) / 1000:.3f}",
                "client-info": entry.client,
                "entry-id": entry.number,
                "timestamp-created": entry.created_ms,
                "timestamp-last-updated": entry.updated_ms,
            }
            for entry in entries
        ]
