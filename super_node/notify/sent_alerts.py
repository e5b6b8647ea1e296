"""Remembers which alerts each operator has received, and decides what is sent next.

The lease's holder keeps this in marks. A notifier that cannot save the mark keeps it in memory, and
reports the end of those alerts itself, because the next holder does not know of them.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from super_node.ledger.field_types import DAY_MS
from super_node.notify.alerts import SUPERSEDED, Alert, AlertTracker, is_announced
from super_node.notify.marks import Marks, key_of


class Received(NamedTuple):
    """The names of an operator's open alerts, and when a message last contained all of them."""

    names: list[str]
    reminded_at: int


class AlertNews(NamedTuple):
    """The content of one message. `others` has the titles of the alerts that are still active."""

    begun: list[Alert]
    over: list[Alert]
    repeated: list[Alert]
    others: list[str]
    after: Received


class SentAlerts:
    """Compares the tracker's alerts with what each address has received."""

    def __init__(self, marks: Marks, alerts: AlertTracker) -> None:
        self._marks, self._alerts = marks, alerts
        self.unsaved: dict[str, Received] = {}  # by address

    def news(self, address: str, now_ms: int, stale: str, *, only_endings: bool) -> AlertNews | None:
        """Return the message that is due for an address, if any. stale: the name of an alert to leave out."""
        alerts, received = self._alerts, self._received(address, now_ms)
        if self._marks.may_send:
            received = self._with_announced(received)
            self.record(address, received)
        if SUPERSEDED in alerts.active:
            return None if only_endings else _last_news(alerts.active[SUPERSEDED], received)
        over = [name for name in received.names if alerts.is_resolved(name) and not is_announced(name)]
        left = [name for name in received.names if name not in over]
        active = {name: alert for name, alert in alerts.active.items() if name != stale}
        begun, repeated = [], []
        if not only_endings:
            begun = [alert for name, alert in active.items() if not (name in left or is_announced(name))]
            if now_ms >= received.reminded_at + DAY_MS:
                repeated = [alert for name, alert in active.items() if name in left]
        if not (begun or over or repeated):
            return None
        shown = {each.name for each in (*begun, *repeated)}
        others = [alerts.title(name) for name in dict.fromkeys([*left, *active]) if name not in shown]
        reminded_at = received.reminded_at if left and not repeated else now_ms
        after = Received([*left, *(each.name for each in begun)], reminded_at)
        resolved = [Alert(name, "", alerts.title(name)) for name in over]
        return AlertNews(begun, resolved, repeated, others, after)

    def record(self, address: str, received: Received) -> None:
        """Note what an address has received."""
        marks, key, names = self._marks, key_of(address), received.names
        if marks.generation:
            marks.put(f"troubles {key}", msgspec.json.encode(names).decode() if names else "")
            marks.put(f"reminded {key}", str(received.reminded_at) if names else "")
        owed = [name for name in names if not is_announced(name)]
        if owed and not marks.is_saved(f"troubles {key}"):
            self.unsaved[address] = received._replace(names=owed)
        else:
            self.unsaved.pop(address, None)

    def _with_announced(self, received: Received) -> Received:
        """Count the beginnings and ends that the ledger's notices report as received."""
        kept = [
            name for name in received.names if not (is_announced(name) and self._alerts.is_resolved(name))
        ]
        return received._replace(names=[*dict.fromkeys([*kept, *filter(is_announced, self._alerts.active)])])

    def _received(self, address: str, now_ms: int) -> Received:
        values, key = self._marks.values, key_of(address)
        own = self.unsaved.get(address, Received([], now_ms))
        names = msgspec.json.decode(values.get(f"troubles {key}", "[]"), type=list[str])
        reminded_at = int(values.get(f"reminded {key}", own.reminded_at))
        return Received([*dict.fromkeys([*names, *own.names])], reminded_at)


def _last_news(alert: Alert, received: Received) -> AlertNews | None:
    """A superseded cluster says so once, and nothing else: its mails look like those of its successor."""
    if alert.name in received.names:
        return None
    return AlertNews([alert], [], [], [], received._replace(names=[*received.names, alert.name]))
