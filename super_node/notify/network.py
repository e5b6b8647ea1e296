"""What messages need to know about the network, apart from their events."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, tzinfo

from super_node.ledger.notification.notice_replies import NAMES_AT_ONCE
from super_node.ledger_client.overview import OverviewCommands
from super_node.notify.marks import Marks
from super_node.runtime.asking import NoPermissionError, OldRulesError
from super_node.runtime.zones import zone_named

_NO_SERVICES = 2**31  # the cursor of an empty page of NOTICE HEALTH


@dataclass
class NetworkFacts:
    """contact: the setting web.contact. keeps_titles_of_0_11: see titles_of_0_11.py. The other public fields
    are those of NOTICE CONTEXT."""

    contact: str = ""
    zone: tzinfo = UTC
    pays_for_time: bool = False
    operators: list[str] = field(default_factory=list)
    names: dict[str, str] = field(default_factory=dict)
    keeps_titles_of_0_11: bool = False
    _are_titles_final: bool = False

    def read_titles(self, notice: OverviewCommands, *, again: bool = False) -> None:
        """Find out which titles webhooks get, unless that is settled. Raises ClusterError or LeaseLost."""
        if self._are_titles_final and not again:
            return
        health = None
        with suppress(OldRulesError, NoPermissionError):
            health = notice.health(_NO_SERVICES)

        # Rules before version 12 have no reply. Their upgrade may still lead to 0.12.0.
        self._are_titles_final = health is not None
        self.keeps_titles_of_0_11 = health is None or health.keeps_titles_of_0_11 is True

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
        """Return a moment such as "1 November at 08:30 CET"."""
        moment = datetime.fromtimestamp(at_ms // 1000, self.zone)
        return f"{moment.day} {moment:%B at %H:%M %Z}"

    def span(self, since: int, until: int) -> str:
        """Return a time such as "from 1 November at 08:30 CET to 09:15 CET"."""
        begin = datetime.fromtimestamp(since // 1000, self.zone)
        end = datetime.fromtimestamp(until // 1000, self.zone)
        last = f"{end:%H:%M %Z}" if end.date() == begin.date() else self.minute(until)
        return f"from {self.minute(since)} to {last}"
