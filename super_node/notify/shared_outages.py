"""Decides whether a message waits for the other services of the same outage.

The nodes probe services at different moments, so the services of one outage go down, are banned and come
back up to one turn apart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from super_node.ledger.notification.notice_kinds import (
    BanNotice,
    BanOverNotice,
    NoticeKind,
    OutageNotice,
    UpNotice,
)
from super_node.ledger.notification.notice_replies import FailingFollower
from super_node.notify.addresses import Addresses
from super_node.notify.events import Event

LONGEST_WAIT_MS = 300_000  # with longer turns, no message waits


def by_address(failing: Iterable[FailingFollower], addresses: Addresses) -> dict[str, list[FailingFollower]]:
    """Return the failing followers of each address."""
    found = defaultdict(list)
    for each in failing:
        for address in addresses.of(each.name, each.address):
            found[address].append(each)
    return found


def may_be_shared(event: Event) -> bool:
    """Whether other services of the same outage may cause the same event within a turn."""
    return event.kind in (NoticeKind.DOWN, NoticeKind.UP) or (
        event.kind in (NoticeKind.BAN, NoticeKind.BAN_OVER) and event.is_part_of_outage
    )


def wait_s(events: Sequence[Event], failing: Sequence[FailingFollower], turn_ms: int) -> float:
    """Return one turn if another service of an event's outage may soon follow, or else 0."""
    if turn_ms > LONGEST_WAIT_MS or not _may_another_follow(events, failing, turn_ms):
        return 0
    return turn_ms / 1000


def _may_another_follow(events: Sequence[Event], failing: Sequence[FailingFollower], turn_ms: int) -> bool:
    # When the events' outages began, by whether the services that may follow are announced as down already.
    starts_if_announced = set()
    starts_if_unannounced = set()
    banned = set()
    ended_bans = 0
    for event in events:
        notice = event.content
        match notice:
            case OutageNotice(kind=NoticeKind.DOWN):
                starts_if_unannounced.add(notice.since)
            case UpNotice():
                starts_if_announced.add(notice.down_since)
            case BanNotice() if event.is_part_of_outage:
                banned.add(notice.follower)
            case BanOverNotice() if event.is_part_of_outage:
                banned.add(notice.follower)
                ended_bans += 1
    starts_if_announced.update(follower.since for follower in failing if follower.name in banned)

    others = {(follower.announced, follower.since) for follower in failing if follower.name not in banned}
    for is_announced, since in others:
        starts = starts_if_announced if is_announced else starts_if_unannounced
        if any(abs(start - since) < 1.5 * turn_ms for start in starts):
            return True

    # Services that have recovered are not listed as failing, so only their number shows a shared outage.
    return ended_bans > 1
