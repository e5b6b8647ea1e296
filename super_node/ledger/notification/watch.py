"""Decides from a follower's measured turns when its owner is notified of an outage or a certificate.

Only a follower with a recent miss or an expiring certificate has a Watch. Unmeasured turns do not count.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Annotated, NamedTuple

import msgspec

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.findings import Expiry
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.runtime.rules import Rules

# The values of Watch.announced.
_DOWN = NoticeKind.DOWN.value
_FLAPPING = NoticeKind.FLAPPING.value

STILL_DOWN_DAYS = (1, 3, 7, 14)  # the first reminders of an outage
STILL_DOWN_EVERY_DAYS = 30  # the later reminders
_HOUR_MS = DAY_MS // 24
DOWN_AFTER = 2  # consecutive misses, unless notify.down_after is set
STEADY_TURNS = 15  # consecutive turns with the same result end flapping
# A follower flaps after 3 announced outages, or 5 of any length, without STEADY_TURNS in between.
FLAPPING_ANNOUNCED = 3
FLAPPING_OUTAGES = 5
# The second notice of a certificate comes when half of the time at the first notice is left, but at most this
# long before the certificate fails the check.
REMINDER_DAYS = 3
MAX_CERTIFICATES = 16  # that one Watch remembers


class SeenCertificates(NamedTuple):
    """What the nodes saw of a service's certificates in one turn."""

    expiries: list[Expiry]  # one from each node that saw a certificate expire soon
    nodes: int  # how many have a finding
    interval_ms: int  # the probes ran at most about this long ago


class AnnouncedCertificate(msgspec.Struct, array_like=True, gc=False):
    """A certificate of which the owner has been notified. It is known by its check and by when it expires."""

    position: int  # see Expiry
    fails_from: int  # the earliest time at which it may fail the check
    fails_until: int  # the latest
    reminder_hours: int  # the second notice is due once less time is left; 0 after that notice
    unseen_turns: int = 0  # consecutive passed turns

    def is_same(self, other: AnnouncedCertificate) -> bool:
        """Whether both may describe the same certificate."""
        overlaps = self.fails_from <= other.fails_until and other.fails_from <= self.fails_until
        return overlaps and self.position == other.position


class Watch(msgspec.Struct, array_like=True, gc=False):
    """A follower's recent turns, and what its owner has been notified of."""

    announced: str = ""  # DOWN or FLAPPING, until UP or STABLE is announced
    misses: int = 0  # consecutive
    renewed_turns: int = 0  # before Rules.OWN_CERTIFICATES: passed turns since an expiring certificate
    up_turns: int = 0  # consecutive
    since: int = 0  # when the latest outage began
    reason: int = 0  # of the latest miss
    outages: int = 0  # since the follower was last steady
    long_outages: int = 0  # those among them that reached `down_after`
    certificate_notices: int = 0  # before Rules.OWN_CERTIFICATES
    in_ban: bool = False  # a ban that began in an announced outage has not ended
    was_banned: Annotated[bool, Rules.REPEATED_BANS] = False  # for misses, since the last passed turn
    in_repeated_ban: Annotated[bool, Rules.REPEATED_BANS] = False  # that ban is not the outage's first
    reminders: Annotated[int, Rules.OWNER_NEWS] = 0  # of the latest outage
    certificates: Annotated[tuple[AnnouncedCertificate, ...], Rules.OWN_CERTIFICATES] = ()

    def missed(self, down_after: int) -> NoticeKind | None:
        """Count a failed turn. Return the kind of notice that is due."""
        self.misses += 1
        self.up_turns = 0
        if self.misses == 1:
            self.outages += 1
        if self.misses == down_after:
            self.long_outages += 1
        if self.misses >= max(down_after, STEADY_TURNS):
            self.outages = 0
            self.long_outages = 0

        if self.announced == _DOWN:
            return None
        is_flapping = self.outages >= FLAPPING_OUTAGES or self.long_outages >= FLAPPING_ANNOUNCED
        if is_flapping and self.announced != _FLAPPING:
            self.announced = _FLAPPING
            return NoticeKind.FLAPPING
        if not is_flapping and self.misses >= down_after:
            self.announced = _DOWN
            return NoticeKind.DOWN
        return None

    def reminder_is_due(self, at_ms: int) -> bool:
        """Count the outage's reminders. They are due on the hour, so a shared outage has one message."""
        days = max(at_ms - at_ms % _HOUR_MS - self.since, 0) // DAY_MS
        before = self.reminders
        self.reminders = bisect_right(STILL_DOWN_DAYS, days) + days // STILL_DOWN_EVERY_DAYS
        return self.reminders > before and self.announced == _DOWN

    def passed(self) -> NoticeKind | None:
        """Count a turn in which the follower was up. Return the kind of notice that is due."""
        self.misses = 0
        self.up_turns += 1
        self.was_banned = False
        if self.up_turns >= STEADY_TURNS:
            self.outages = 0
            self.long_outages = 0

        if not self.announced or (self.announced == _FLAPPING and self.outages):
            return None
        kind = NoticeKind.UP if self.announced == _DOWN else NoticeKind.STABLE
        self.announced = ""
        return kind

    def due_certificate(self, seen: SeenCertificates, at_ms: int) -> Expiry | None:
        """Count what the nodes saw in a passed turn. Return the certificate whose notice is due.

        A finding names one certificate, so the nodes report several certificates in turns. The servers behind
        one name may also have different certificates. A certificate is therefore forgotten only after
        STEADY_TURNS without it."""
        self.certificate_notices = 0
        for certificate in self.certificates:
            certificate.unseen_turns += 1
        due = self._count_certificate(seen, at_ms) if seen.expiries else None

        recent = [certificate for certificate in self.certificates if certificate.unseen_turns < STEADY_TURNS]
        self.certificates = tuple(recent[-MAX_CERTIFICATES:])
        return due

    def _count_certificate(self, seen: SeenCertificates, at_ms: int) -> Expiry | None:
        expiry = max(seen.expiries)
        most_hours = expiry.hours + expiry.precision
        current = AnnouncedCertificate(
            expiry.position,
            fails_from=at_ms + expiry.hours * _HOUR_MS - 2 * seen.interval_ms,
            fails_until=at_ms + most_hours * _HOUR_MS,
            reminder_hours=min(24 * REMINDER_DAYS, expiry.hours // 2),
        )
        announced = next(filter(current.is_same, self.certificates), None)
        if announced is not None:
            announced.unseen_turns = 0
        if 2 * len(seen.expiries) <= seen.nodes:
            return None

        if announced is None:
            self.certificates += (current,)
            return expiry
        if most_hours <= announced.reminder_hours:
            announced.reminder_hours = 0
            return expiry
        return None

    def certificate_is_due_before_rules_15(self, days: list[int], nodes: int) -> bool:
        """Like due_certificate(), with one counter for all certificates. days: from each node."""
        self.renewed_turns = 0 if days else self.renewed_turns + 1
        if self.renewed_turns >= STEADY_TURNS:  # the servers behind one name may have different certificates
            self.certificate_notices = 0
        if 2 * len(days) <= nodes:
            return False

        notices_due = 2 if max(days) < REMINDER_DAYS else 1
        if notices_due <= self.certificate_notices:
            return False
        self.certificate_notices = notices_due
        return True

    @property
    def is_over(self) -> bool:
        """Whether nothing is left to remember."""
        has_certificates = self.certificate_notices or self.certificates
        return not (self.misses or self.outages or self.announced or has_certificates or self.in_ban)
