"""The texts for the staff about what affects the approval of payouts."""

from __future__ import annotations

from super_node.ledger.notification.notice_kinds import StaffNews

_CHECK = "If you did not expect this, ask the other staff before you approve a payout or sign at the bank."
_AS_THEM = "Whoever has that access can act as this user."

# What a user has done, and what follows from it.
_TEXTS: dict[StaffNews, tuple[str, str]] = {
    StaffNews.APPROVAL_OFF: ("turned off the approval of payouts", "One user can now pay alone."),
    StaffNews.SETTING: ("changed the setting {subject}", "It affects login links or payment files."),
    StaffNews.LINK: ("created a login link for {subject}", _AS_THEM),
    StaffNews.EMAIL: ("set the email address of {subject}", "Login links now go to that address."),
    StaffNews.USER: ("set the permissions or a password of {subject}", _AS_THEM),
    StaffNews.REVOKED: ("revoked the access of {subject}", "That user gets no further mails like this one."),
    StaffNews.PROPOSED: ("proposed a staff login for {subject}", "Another user must confirm or reject it."),
    StaffNews.JOINED: ("is joining the cluster as node {subject}", "That machine gets a copy of all data."),
    StaffNews.REISSUED: (
        "wrote a second file for payout {subject}",
        "Only one of the files may be executed.",
    ),
    StaffNews.OWN_TOKEN: (
        "exported a token that no other user has approved, in payout {subject}",
        "Check the token in Safe. With `settings set payouts.token`, every approval includes it.",
    ),
}


def describe(news: StaffNews, user: str, subject: str) -> tuple[str, list[str]]:
    """Return what has happened, and further lines. `user` and `subject` are escaped already."""
    what, effect = _TEXTS.get(news, ("changed {subject}", ""))
    return f"{user} {what.format(subject=subject)}", [effect, _CHECK]
