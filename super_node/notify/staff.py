"""The letters to the staff about what affects the approval of payouts."""

from __future__ import annotations

from super_node.ledger.notification.notice_kinds import StaffNews, StaffNotice
from super_node.notify.letters import Letter, PageLink, paragraph
from super_node.notify.markup import as_text
from super_node.runtime.titles import payout_title

_CHECK = "If you did not expect this, ask the other staff before you approve a payout or sign at the bank."

# What a user has done, and what follows from it. {0}, {1} and {2} are the words of the notice's subject.
_TEXTS: dict[StaffNews, tuple[str, str]] = {
    StaffNews.APPROVAL_OFF: ("turned off the approval of payouts", "One user can now pay alone."),
    StaffNews.SETTING: ("changed the setting {0}", "It affects login links or payment files."),
    StaffNews.LINK: ("created a login link for {0}", "Whoever has that link can log in as {0}."),
    StaffNews.ADDED: ("added {0} to the staff as {1}", "Login links for {0} go to {2}."),
    StaffNews.EMAIL: ("set the email address of {0}", "Login links for {0} now go to {1}."),
    StaffNews.USER: ("set the permissions or a password of {0}", "This can change who may act as {0}."),
    StaffNews.REVOKED: ("revoked the access of {0}", "{0} gets no further mails like this one."),
    StaffNews.PROPOSED: (
        "proposed a staff login for {0}",
        "Its links would go to {1}. Another user must confirm or reject it.",
    ),
    StaffNews.JOINED: ("is joining the cluster as node {0}", "That machine gets a copy of all data."),
    StaffNews.REISSUED: ("wrote a second file for payout {all}", "Only one of the files may be executed."),
    StaffNews.OWN_TOKEN: (
        "used a token that no other user has approved, in payout {all}",
        "Check the token in Safe. With `settings set payouts.token`, every approval includes it.",
    ),
}


def describe(notice: StaffNotice, moment: str) -> Letter:
    """Return the letter about what a user did at this moment."""
    action, effect = _TEXTS.get(notice.news, ("changed {all}", ""))
    words = [as_text(word) for word in notice.subject.split()]
    words += ["no address"] * 3
    action = action.format(*words, all=as_text(payout_title(notice.subject)))
    subject = f"{as_text(notice.acting_user)} {action}"

    link = PageLink("See who changed what", "/audit")
    if notice.news == StaffNews.PROPOSED:
        link = PageLink("Confirm or reject it", "/people/proposals")
    return Letter(subject, [paragraph(f"{subject} ({moment}).", effect.format(*words)), _CHECK], link)
