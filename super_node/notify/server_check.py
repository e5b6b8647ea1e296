"""Decides whether a mail server would deliver, without sending a mail.

Postfix and Exim give their verdict on the client, the sender and relaying only at RCPT. The same reply can
also concern a single recipient, and a refused mailbox can hide a refusal to relay. So a server passes only
if it accepts one of the recipients that the test names.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from super_node.notify.delivery import (
    AddressError,
    Greylisted,
    MailRefused,
    MailServerBusy,
    MailServerDown,
    sender_address,
    try_recipient,
)
from super_node.raft.text.formatting import listed

OUTSIDER = "relay-test@example.com"  # nobody has this address (RFC 2606), so no access list names it
MOST_DOMAINS = 3  # that one test tries
_SERVER_FIX = "The server must accept the sender's address (from=), and relay for this login or machine"


class SettingCheckResult(NamedTuple):
    """The result of a check before a value is saved. Each text includes its fix.

    failure: why the value cannot work, or an empty text. is_unusable: the mail server is unreachable, or
    has rejected the login."""

    failure: str = ""
    warnings: tuple[str, ...] = ()
    is_unusable: bool = False


def try_mail_server(url: str, web_url: str | None, recipients: Sequence[str] = ()) -> None:
    """Raise MailServerDown if the server is unusable, and MailRefused if it accepts no recipient.

    recipients: addresses that get mail from the cluster, the most telling first."""
    sender = sender_address(url)
    witnesses = _witnesses(recipients, sender)
    refusals = []
    for recipient in witnesses:
        refusal = _refusal(url, web_url, recipient)
        if _is_acceptance(refusal):
            return
        refusals.append(refusal)

    stand_ins = [OUTSIDER]
    by_policy = [refusal for refusal in refusals if _may_concern_all(refusal)]
    if not by_policy and _domain(witnesses[0]) == _domain(sender):
        # Nothing needs to be relayed, and every domain must have this mailbox (RFC 5321, 4.5.1).
        stand_ins.append(f"postmaster@{_domain(sender)}")
    if not any(_accepts(url, web_url, recipient) for recipient in stand_ins):
        raise MailRefused(str((by_policy or refusals)[0]))


def check_new_server(url: str, web_url: str | None, operators: Sequence[str]) -> SettingCheckResult:
    """Check a server before it is saved. Unlike the periodic test, report every refusal of an operator."""
    try:
        failure = _failure(url, web_url, operators)
        refusals = {address: _refusal(url, web_url, address) for address in operators[:MOST_DOMAINS]}
    except MailServerDown as error:
        return SettingCheckResult(
            f"{error}. Check the server, its port, the user and the password", is_unusable=True
        )

    if failure:
        unknown = [
            address for address, refusal in refusals.items() if refusal and not _may_concern_all(refusal)
        ]
        return SettingCheckResult(f"{failure}. Check {listed(unknown)}" if unknown else failure)

    warnings = []
    for address, refusal in refusals.items():
        if isinstance(refusal, Greylisted):
            warnings.append(f"the first mail to {address} will be delayed by greylisting: {refusal}")
        elif refusal:
            warnings.append(f"no mail can be sent to {address}: {refusal}. Check that address")
    if _refuses_outsiders(url, web_url):
        warnings.append(
            f"the mail server refuses {OUTSIDER}, so it may not relay to other domains than its own. If "
            "owners have addresses there, let the server relay for this login or machine"
        )
    return SettingCheckResult(warnings=tuple(warnings))


def _failure(url: str, web_url: str | None, recipients: Sequence[str]) -> str:
    """Return why the server accepts no recipient, or an empty text. Raises MailServerDown."""
    try:
        try_mail_server(url, web_url, recipients)
    except MailRefused as error:
        return f"{error}. {_SERVER_FIX}"
    return ""


def _witnesses(recipients: Iterable[str], sender: str) -> list[str]:
    """Return the recipients to try. A server that does not relay still accepts its own domain."""
    unique = list(dict.fromkeys(recipients))
    foreign: dict[str, str] = {}
    for address in unique:
        if _domain(address) != _domain(sender):
            foreign.setdefault(_domain(address), address)
    return (list(foreign.values()) or unique or [sender])[:MOST_DOMAINS]


def _domain(address: str) -> str:
    return address.rpartition("@")[2].lower()


def _refusal(url: str, web_url: str | None, recipient: str) -> AddressError | None:
    """Return why the server does not accept this recipient. Raises MailServerDown."""
    try:
        try_recipient(url, web_url, recipient)
    except MailServerDown:
        raise
    except AddressError as error:
        return error
    return None


def _is_acceptance(refusal: AddressError | None) -> bool:
    return refusal is None or isinstance(refusal, Greylisted)


def _accepts(url: str, web_url: str | None, recipient: str) -> bool:
    try:
        return _is_acceptance(_refusal(url, web_url, recipient))
    except MailServerDown:  # some servers demand a login only for other domains
        return False


def _refuses_outsiders(url: str, web_url: str | None) -> bool:
    try:
        return _may_concern_all(_refusal(url, web_url, OUTSIDER))
    except MailServerDown:  # some servers demand a login only for other domains
        return True


def _may_concern_all(refusal: AddressError | None) -> bool:
    return isinstance(refusal, MailRefused | MailServerBusy)
