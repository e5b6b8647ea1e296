"""What messages need to know about the network, apart from their events."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, tzinfo

from super_node.ledger.notification.notice_replies import NAMES_AT_ONCE
from super_node.notify.marks import Marks
from super_node.runtime.asking import NoPermissionError, OldRulesError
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
        with suppress(OldRulesError, NoPermissionError):  # messages then have ids and UTC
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
        """Return a moment such as "2026-11-01 08:30 CET"."""
        return f"{datetime.fromtimestamp(at_ms // 1000, self.zone):%Y-%m-%d %H:%M %Z}"

    def signed(self, body: str) -> str:
        """Return a message's body with the operator's contact."""
        return f"{body}\n\nContact: {self.contact}" if self.contact else body
