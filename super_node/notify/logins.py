"""Makes the mails with login links. A link's secret is created here, so it never appears in the log."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import takewhile

from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.notification.notice_kinds import OF_LOGIN, NoticeKind
from super_node.machine.logins import INVITATION_S, LINK_S
from super_node.notify.delivery import Message
from super_node.notify.marks import Marks
from super_node.notify.messages import Event
from super_node.notify.network import Network
from super_node.operations.people import link_validity, new_link
from super_node.runtime.asking import NoPermissionError, OldRulesError

_FOR_OWNERS = " There you see your uptime and your pay, announce maintenance, and can dispute an outage."


def of_one_message(events: Sequence[Event]) -> list[Event]:
    """Return the first events that may share a message. People forward news, so it never carries a link."""
    return list(takewhile(lambda each: (each.kind in OF_LOGIN) == (events[0].kind in OF_LOGIN), events))


def _register(marks: Marks, event: Event, hashed: str, *, is_invitation: bool) -> int:
    """Return for how many seconds the link is valid; 0 if the user may not have one."""
    link = event.about, hashed, event.address
    if is_invitation:
        with suppress(OldRulesError, NoPermissionError):
            return INVITATION_S if marks.read(int, "INVITE", *link) else 0
    return LINK_S if marks.read(int, "LINK", *link) else 0


def with_links(
    marks: Marks, title: str, site: str, events: Sequence[Event], network: Network
) -> Message | None:
    """Return a mail with a new link for each user; None if none of them may have one any longer.

    Raises ClusterError or LeaseLost."""
    links = []
    invited = [each.about for each in events if each.kind == NoticeKind.INVITED]
    for user, event in {each.about: each for each in events}.items():
        url, hashed = new_link(site, user)
        if seconds := _register(marks, event, hashed, is_invitation=user in invited):
            links.append(
                f"Log in as {event.text}:\n{url}\nThis link works once, for {link_validity(seconds)}."
            )
    if not links:
        return None
    subject, opening = (
        "your login link",
        "You have asked for a login link. If that was not you, ignore this mail.",
    )
    if invited:
        is_owner = invited[0].startswith(OWNER_PREFIX)
        subject, opening = "your invitation", f"You now have access to {title}.{_FOR_OWNERS * is_owner}"
    closing = (
        "Do not forward this mail. You need no password: to get a "
        f"new link at any time, enter this email address at {site}/login"
    )
    return Message(
        f"{title}: {subject}", network.signed("\n\n".join([opening, *links, closing])), private=True
    )
