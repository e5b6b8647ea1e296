"""Makes the mails with login links. A link's secret is created here, so it never appears in the log."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import takewhile

from super_node.ledger.enrollment.logins import INVITATION_S, LINK_S, OWNER_PREFIX
from super_node.ledger.notification.notice_kinds import OF_LOGIN, LoginNotice, NoticeKind
from super_node.notify.delivery import Message
from super_node.notify.events import Event
from super_node.notify.letters import Letter
from super_node.notify.marks import Marks
from super_node.notify.network import NetworkFacts
from super_node.operations.people import link_validity, new_link
from super_node.runtime.asking import NoPermissionError

_FOR_OWNERS = " There you see your uptime and your pay, plan maintenance, and can dispute an outage."


def of_one_message(events: Sequence[Event]) -> list[Event]:
    """Return the first events that may share a message. People forward news, so it never carries a link."""
    return list(takewhile(lambda each: (each.kind in OF_LOGIN) == (events[0].kind in OF_LOGIN), events))


def _register(marks: Marks, user: str, email: str, link_hash: str, *, is_invitation: bool) -> int:
    """Return for how many seconds the link is valid; 0 if the user may not have one."""
    if is_invitation:
        with suppress(NoPermissionError):
            return INVITATION_S if marks.with_lease.invite(user, link_hash, email) else 0
    return LINK_S if marks.with_lease.link(user, link_hash, email) else 0


def with_links(
    marks: Marks, title: str, site: str, events: Sequence[Event], network: NetworkFacts
) -> Message | None:
    """Return a mail with a new link for each user; None if none of them may have one any longer.

    Raises ClusterError or LeaseLost."""
    invited = []
    latest: dict[str, tuple[LoginNotice, str]] = {}  # with the email address, by user
    for event in events:
        notice = event.content
        assert isinstance(notice, LoginNotice)  # see of_one_message
        latest[notice.user] = (notice, event.address)
        if notice.kind == NoticeKind.INVITED:
            invited.append(notice.user)

    links = []
    for user, (notice, email) in latest.items():
        url, link_hash = new_link(site, user)
        if seconds := _register(marks, user, email, link_hash, is_invitation=user in invited):
            validity = link_validity(seconds)
            links.append(f"Log in as {notice.person_name}:\n{url}\nThis link works once, for {validity}.")
    if not links:
        return None

    if invited:
        subject = "Your invitation"
        opening = f"You now have access to {title}."
        if invited[0].startswith(OWNER_PREFIX):
            opening += _FOR_OWNERS
    else:
        subject = "Your login link"
        opening = "You have asked for a login link. If that was not you, ignore this mail."
    closing = (
        "Do not forward this mail. You need no password: to get a new link at any time, enter this email "
        "address on the login page."
    )
    names = {login.person_name for login, _ in latest.values()}
    reader = names.pop() if len(names) == 1 else ""
    letter = Letter(subject, [opening, *links, closing], link=None, reader=reader)
    return letter.message(title, site, network.contact)._replace(private=True)
