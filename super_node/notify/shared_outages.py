"""Decides whether a message waits for the other services of the same outage.

The nodes probe services at different moments, so the services of one outage go down, are banned and come
back up to one turn apart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import FailingFollower
from super_node.notify.addresses import Addresses
from super_node.notify.messages import Event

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
    bans = [
        each
        for each in events
        if each.kind in (NoticeKind.BAN, NoticeKind.BAN_OVER) and each.is_part_of_outage
    ]
    banned = {each.about for each in bans}
    # When these outages began, and whether the services that may follow are announced as down already.
    began = {
        (each.kind == NoticeKind.UP, each.number)
        for each in events
        if each.kind in (NoticeKind.DOWN, NoticeKind.UP)
    }
    began |= {(True, each.since) for each in failing if each.name in banned}
    others = {(bool(each.announced), each.since) for each in failing if each.name not in banned}
    follows = any(
        was == is_announced and abs(at - since) < 1.5 * turn_ms
        for is_announced, since in others
        for was, at in began
    )
    # Services that have recovered are not listed as failing, so only their number shows a shared outage.
    follows |= sum(each.kind == NoticeKind.BAN_OVER for each in bans) > 1
    return turn_ms / 1000 if follows and turn_ms <= LONGEST_WAIT_MS else 0
