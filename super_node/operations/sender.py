"""What the cluster knows about the notifier that holds the lease, and the problems that follow from it.

The lease shows whether a sender runs. The sender describes itself in a mark (notify/marks.py). Any thread may
call these functions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

import msgspec

from super_node.ledger.notification.notices import PLACE_MARK
from super_node.ledger.settings import FROM_SET
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings
from super_node.status.problems import Code, Problem

if TYPE_CHECKING:  # the notifier imports this module, and has no ledger
    from super_node.ledger.state import Ledger

SENDER_MARK = "sender"
MISSING_AFTER_MS = 20_000  # after the end of the lease: enough for a restart, or for a standby to take over
# A notifier's rank is the sum of those that apply, and the lowest rank gets the lease. A separate notifier
# precedes an embedded notifier, which does not know the recipients in the address file.
EMBEDDED, CANNOT_SEND = 1, 2
MAIL_FIX = (
    "Check the mail server, and the login and the sender (from=) in notify.mail_server or the address file. "
    "The server must accept that sender, and relay for the notifier's machine"
)


class DeliveryFailure(msgspec.Struct, frozen=True):
    """Since when delivery has failed, in epoch milliseconds, and the latest cause."""

    since: int
    why: str


class Sender(msgspec.Struct, frozen=True, omit_defaults=True):
    """The value of the mark `sender`."""

    turn: int = 0  # of the lease under which it was written
    mail_works: bool = False  # this sender has verified it
    mail_failure: DeliveryFailure | None = None  # the mail server is unusable, or its policy refuses our mail
    alert_failure: DeliveryFailure | None = None  # none of the operator's addresses accepts an alert
    follows_settings: bool = False  # it can read the shared settings
    file_turn: int = 0  # the latest turn of a separate `notify` whose address file has recipients
    failing_since: int = 0  # some recipients do not get their messages

    @classmethod
    def of(cls, marks: Mapping[str, str]) -> Sender:
        """Decode the mark. NOTICE MARK accepts any text, so an invalid value counts as none."""
        try:
            return msgspec.json.decode(marks.get(SENDER_MARK, "{}"), type=cls)
        except msgspec.DecodeError, RecursionError:
            return cls()


def current_sender(ledger: Ledger) -> Sender:
    """Return what the lease's latest holder has reported."""
    lease, sender = ledger.notices.lease, Sender.of(ledger.notices.marks)
    return sender if lease is not None and lease.turn == sender.turn else Sender()


def can_send_mail(ledger: Ledger, now_ms: int) -> bool:
    """Return whether a sender runs, and is known to reach its mail server."""
    lease, sender = ledger.notices.lease, current_sender(ledger)
    return lease is not None and now_ms < lease.until and sender.mail_works and not sender.alert_failure


def mail_problems(ledger: Ledger, settings: Settings, now_ms: int) -> list[Problem]:
    """Return the problems with notifications; none if they were never set up.

    The ledger must be up to date: on a node that is behind, the lease appears to have ended."""
    is_embedded, lease = settings.notify.embedded, ledger.notices.lease
    has_recipients = bool(settings.notify.alerts or settings.notify.heartbeat_url)
    is_expected = PLACE_MARK in ledger.notices.marks
    if not (is_embedded or has_recipients or is_expected):
        return []
    if lease is None or now_ms >= lease.until + MISSING_AFTER_MS:
        fix = f"Start `{PROGRAM} notify`, or set notify.embedded. To do without: `{PROGRAM} notify --retire`"
        if has_recipients:
            fix += ", and remove notify.alerts and notify.heartbeat_url"
        if is_embedded:
            fix = "The nodes' logs show why their notifiers do not run"
        text = "No notifier is running, so no mail or alert is sent"
        return [Problem(code=Code.NO_SENDER, since=lease.until if lease else 0, text=text, fix=fix)]
    sender = current_sender(ledger)
    found = list(_delivery_problems(sender))
    server = ledger.settings.values.get("notify.mail_server")
    must_follow = is_embedded or settings.notify.alerts or (server is not None and server.source == FROM_SET)
    if sender.follows_settings:
        if is_embedded:
            found += _setup_problems(ledger, settings, sender)
    elif must_follow and now_ms < lease.until and not ledger.notices.rank & EMBEDDED:
        text = "A separate notifier sends the messages, and cannot read the shared settings"
        fix = f"Upgrade `{PROGRAM} notify` and add +settings|secrets to its user, or let the nodes send"
        found.append(Problem(code=Code.SENDER_IGNORES_SETTINGS, text=text, fix=fix))
    return found


def _delivery_problems(sender: Sender) -> Iterator[Problem]:
    """Yield the problems of a sender whose messages do not arrive."""
    test = f"`{PROGRAM} notify --test operator` sends a test message"
    if failure := sender.mail_failure:
        text = "Email cannot be delivered"
        fix = f"{MAIL_FIX}. {test}; to test relaying to an owner, give a service's id instead of `operator`"
        yield Problem(code=Code.MAIL_FAILING, since=failure.since, text=text, detail=failure.why, fix=fix)
    elif failure := sender.alert_failure:
        text = "Alerts cannot be delivered to any address"
        fix = (
            "Correct the operator's addresses, or add one to notify.alerts. If a mail server objects to the "
            f"sender or the content, check that server and notify.mail_server instead. {test}"
        )
        yield Problem(code=Code.ALERTS_FAILING, since=failure.since, text=text, detail=failure.why, fix=fix)
    if sender.failing_since:
        text = "Messages to some recipients are not delivered"
        fix = "Correct the addresses, which the alerts and the notifier's log name"
        yield Problem(code=Code.MESSAGES_FAILING, since=sender.failing_since, text=text, fix=fix)


def _setup_problems(ledger: Ledger, settings: Settings, sender: Sender) -> Iterator[Problem]:
    """Yield what is missing for notify.embedded."""
    if sender.file_turn not in (0, sender.turn):
        yield Problem(
            code=Code.ADDRESS_FILE_UNUSED,
            text="The recipients in the address file are not notified, because a node has taken over",
            fix=f"Start `{PROGRAM} notify`, or check its log. To do without: `{PROGRAM} notify --retire`",
        )
    if not (settings.notify.mail_server or sender.mail_works or sender.mail_failure):
        yield Problem(
            code=Code.NO_MAIL_SERVER,
            text="No email is sent, because there is no mail server",
            fix=f"Run `{PROGRAM} settings set notify.mail_server URL`",
        )
    if not (settings.notify.alerts or sender.file_turn or ledger.logins.operator_emails()):
        yield Problem(
            code=Code.NO_ALERT_ADDRESS,
            text="Nobody receives alerts",
            fix=f"Invite an operator by email, or run `{PROGRAM} settings set notify.alerts ADDRESS`",
        )
