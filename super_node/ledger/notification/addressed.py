"""Adds the notices that go to the email address of a staff member or of a service's owner."""

from __future__ import annotations

from super_node.ledger.notification.notice_kinds import EnrollmentNotice, NoticeKind, StaffNews, StaffNotice
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def notify_staff(ledger: Ledger, context: Context, news: StaffNews, subject: str = "") -> None:
    """Add a notice for each address of the staff. Most news matter only if payouts require approval."""
    if context.rules < Rules.TWO_PEOPLE:
        return
    is_always_sent = news in (StaffNews.APPROVAL_OFF, StaffNews.JOINED)
    if not is_always_sent and not ledger.requires_approval(context.at_ms):
        return

    emails = {login.email for login in ledger.logins.staff().values() if login.email}
    for email in sorted(emails):
        ledger.notices.announce(context, StaffNotice(context.actor.user, news, subject), to=email)


def notify_owner(ledger: Ledger, context: Context, kind: NoticeKind, follower_id: str) -> None:
    """Notify the follower's current owner of a retirement or a transfer."""
    terms = ledger.terms.of(follower_id)
    owner = ledger.owners.get(terms.owner)
    if owner and owner.email and context.rules >= Rules.OWNER_NEWS:
        name = "" if kind == NoticeKind.RECEIVED and context.precedes_name else terms.name
        notice = EnrollmentNotice(kind, follower_id, name, owner_name=owner.name or owner.id)
        ledger.notices.announce(context, notice, to=owner.email)
