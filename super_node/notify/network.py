"""What messages need to know about the network, apart from their events."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, tzinfo

from super_node.ledger.notification.notice_replies import NAMES_AT_ONCE
from super_node.notify.marks import Marks
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.zones import zone_named


@dataclass
class NetworkFacts:
    """contact: the setting web.contact. The other fields are those of NOTICE CONTEXT."""

    contact: str = ""
    zone: tzinfo = UTC
    pays_for_time: bool = False
    operators: list[str] = field(default_factory=list)
    names: dict[str, str] = field(default_factory=dict)

    def read(self, marks: Marks, followers: Iterable[str] = ()) -> None:
        """Update the fields, and the names of these followers. Raises ClusterError or LeaseLost."""
        ids = [*dict.fromkeys(followers)]
        with suppress(NoPermissionError):  # messages then have ids and UTC
            for begin in range(0, len(ids) or 1, NAMES_AT_ONCE):
                batch = ids[begin : begin + NAMES_AT_ONCE]
                context = marks.with_lease.context(batch)
                self.operators = context.operators
                self.pays_for_time = bool(context.pays_for_time)
                self.names.update(zip(batch, context.names, strict=True))
                with suppress(ValueError):  # this machine's time zone data is older than the leader's
                    self.zone = zone_named(context.zone)

    def name(self, follower: str) -> str:
        """Return a follower's display name."""
        return self.names.get(follower) or follower

    def minute(self, at_ms: int) -> str:
        """Return a moment such as "1 November at 08:30 CET"."""
        moment = datetime.fromtimestamp(at_ms // 1000, self.zone)
        return f"{moment.day} {moment:%B at %H:%M %Z}"

    def span(self, since: int, until: int) -> str:
        """Return a time such as "from 1 November at 08:30 CET to 09:15 CET"."""
        begin = datetime.fromtimestamp(since // 1000, self.zone)
        end = datetime.fromtimestamp(until // 1000, self.zone)
        last = f"{end:%H:%M %Z}" if end.date() == begin.date() else self.minute(until)
        return f"from {self.minute(since)} to {last}"
