"""FOLLOWER NOTIFY, and the NOTICE commands that `super-node notify` uses.

An address can hold a secret: all of them are for admins, and no error repeats one.
"""

from __future__ import annotations

import re
from functools import partial
from itertools import islice
from typing import Annotated

from msgspec.structs import replace

from super_node.commands import (
    ANY,
    COMMANDS,
    OK,
    READ,
    WRITE,
    Reach,
    RefusedError,
    Reply,
    up_to_url,
    wrong_use,
)
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor, LookupKey, PayoutName, RunId, integer
from super_node.ledger.enrollment.account_syntax import MAIL, abbreviated
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import MEMBER, Follower
from super_node.ledger.enrollment.owner_commands import email_of
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.money.payments import ResultPage
from super_node.ledger.notification.leases import LeaseLength, acquire_lease, parse_lease_length
from super_node.ledger.notification.notice_kinds import (
    OF_FOLLOWER,
    NoticeKind,
    OutageNotice,
)
from super_node.ledger.notification.notice_replies import (
    NAMES_AT_ONCE,
    FailingFollower,
    FailingPage,
    MarkPage,
    MeasuredBy,
    NoticeContext,
    NoticePage,
    NoticeRow,
    NotifiedFollower,
    NotifiedFollowerPage,
    NotifiedLine,
    NotifiedPayment,
    NotifiedPaymentPage,
)
from super_node.ledger.notification.notices import MAX_WATCHED, PLACE_MARK, Notice, Notices
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import key
from super_node.ledger.sites import site_of
from super_node.ledger.state import Context, Ledger

_URL = re.compile(r"[A-Za-z0-9]{1,32}://[!-~]*")
MAX_ADDRESS_LENGTH = 1024
MAX_ADDRESSES = 100_000
MAX_MARKS = 500_000
MAX_MARK_BYTES = 32 << 10
NOTICES_A_PAGE = 200
FOLLOWERS_A_PAGE = 1000
MARKS_A_PAGE = 500

AfterSerial = Annotated[int, arguments.integer_named("after", low=0)]
Rank = Annotated[int, arguments.integer_named("rank", low=0)]

_command = partial(handler, group="followers", admin=True)


@_command(
    "FOLLOWER NOTIFY name address [DAILY]",
    WRITE,
    reach=Reach.FOLLOWER,
    help="Sets or removes the address at which a follower's owner is notified",
)
def notify(
    ledger: Ledger, context: Context, raw_follower: bytes, raw_address: bytes, option: bytes | None = None
) -> Reply:
    """The id is checked last: its error would repeat an address that was given in its place."""
    is_off = raw_address.upper() == b"OFF"
    if option is not None and (is_off or option.upper() != b"DAILY"):
        raise RefusedError(wrong_use(COMMANDS[b"FOLLOWER NOTIFY"]))
    address = "" if is_off else _parse_address(raw_address)
    if b"/" in raw_follower or b"@" in raw_follower:
        raise RefusedError("ERR invalid follower id: the name comes first, then the address")
    follower_id = ledger.known(arguments.follower_id(raw_follower)).id

    if is_off:
        remove_address(ledger, context, follower_id)
    else:
        _set_address(ledger, context, follower_id, address, daily=option is not None)
    return OK


def _parse_address(raw: bytes) -> str:
    address = raw.decode("latin-1")
    if len(address) > MAX_ADDRESS_LENGTH or not (MAIL.fullmatch(address) or _URL.fullmatch(address)):
        wanted = f"a mail address, a URL of at most {MAX_ADDRESS_LENGTH} ASCII characters, or OFF wanted"
        raise RefusedError(f"ERR invalid address: {wanted}")
    return address


def _set_address(ledger: Ledger, context: Context, follower_id: str, address: str, *, daily: bool) -> None:
    addresses = ledger.notices.addresses
    if follower_id not in addresses and len(addresses) >= MAX_ADDRESSES:
        raise RefusedError(f"ERR {MAX_ADDRESSES} followers have an address: write more into notify's file")

    put_address(ledger, context, follower_id, (address, daily))


def put_address(ledger: Ledger, context: Context, follower_id: str, after: tuple[str, bool]) -> None:
    """Set the address of FOLLOWER NOTIFY, and whether it gets a daily summary."""
    before = ledger.notices.addresses.get(follower_id)
    if after != before:
        ledger.notices.addresses[follower_id] = after
        ledger.audit(context, AuditAction.NOTIFY, _audited(before), _audited(after), follower=follower_id)


def remove_address(ledger: Ledger, context: Context, follower_id: str) -> None:
    """Remove the address of FOLLOWER NOTIFY, if the follower has one."""
    if before := ledger.notices.addresses.pop(follower_id, None):
        ledger.audit(context, AuditAction.NOTIFY, _audited(before), None, follower=follower_id)


def _audited(setting: tuple[str, bool] | None) -> dict[str, str | bool] | None:
    """Owners can read the entry, and a URL can hold a secret after its scheme."""
    if setting is None:
        return None
    address, daily = setting
    shown = abbreviated(address) if MAIL.fullmatch(address) else up_to_url(address.encode()).decode()
    return {"address": shown, "daily": daily}


def _address_of(ledger: Ledger, follower_id: str) -> tuple[str, bool]:
    """Return the address of FOLLOWER NOTIFY, or else the owner's, and whether it gets a daily summary."""
    return ledger.notices.addresses.get(follower_id) or (email_of(ledger, follower_id), False)


@_command(
    "NOTICE LIST after",
    READ,
    slow=True,
    help="Returns up to 200 notices after the given serial number",
)
def list_notices(ledger: Ledger, context: Context, after: AfterSerial) -> NoticePage:
    notices = ledger.notices
    unread = max(0, notices.newest - after)
    skipped = max(0, len(notices.kept) - unread)
    page = list(islice(notices.kept, skipped, skipped + NOTICES_A_PAGE))
    return NoticePage(newest=notices.newest, notices=[_row(ledger, context, notice) for notice in page])


def _row(ledger: Ledger, context: Context, notice: Notice) -> NoticeRow:
    row = NoticeRow(
        serial=notice.serial,
        at=notice.at,
        kind=NoticeKind(notice.kind),
        about=notice.about,
        number=notice.number,
        of=notice.of,
        text=notice.text,
        address=notice.to,
    )
    follower = ledger.followers.by_id.get(notice.about)
    if follower is None or notice.kind not in OF_FOLLOWER:
        return row

    address, _ = _address_of(ledger, follower.id)
    return replace(
        row,
        address=address,
        state=follower.state,
        measured_by=int(_measured_by(ledger, follower)),
        why=_explanation(ledger, context, follower, notice),
    )


def _measured_by(ledger: Ledger, follower: Follower) -> MeasuredBy:
    if follower.id in ledger.terms.checked:
        return MeasuredBy.CHECK
    if follower.id in ledger.pushes.jobs:
        return MeasuredBy.PUSHES
    return MeasuredBy.REPORTS


def _explanation(ledger: Ledger, context: Context, follower: Follower, notice: Notice) -> str:
    """Return the reason of an outage, or else what the nodes saw at the follower's last miss."""
    trail = ledger.trails.get(follower.id)
    content = notice.content
    if isinstance(content, OutageNotice):
        since = 0 if content.kind == NoticeKind.FLAPPING else content.since
        return Outage(since, notice.at, content.reason).as_reply(trail).reason

    is_probed = follower.id in ledger.terms.checked or follower.kind == MEMBER
    if trail is None or not is_probed:
        return ""
    miss = trail.miss()
    return miss.sentence(rules=context.rules, sites=ledger.sites) if miss else ""


def _next_cursor(end: int, total: int) -> int:
    return end if end < total else 0


@_command(
    "NOTICE FOLLOWERS cursor [payout]",
    READ,
    slow=True,
    help="Returns up to 1000 followers with their notification addresses and totals",
)
def list_followers(
    ledger: Ledger, _context: Context, cursor: Cursor, payout: PayoutName = ""
) -> NotifiedFollowerPage:
    followers = ledger.followers.in_order
    end = cursor + FOLLOWERS_A_PAGE
    rows = []
    for follower in followers[cursor:end]:
        address, daily = _address_of(ledger, follower.id)
        claim = claim_of(ledger, follower, payout)
        row = NotifiedFollower(
            name=follower.id,
            address=address,
            daily=int(daily),
            state=follower.state,
            balance=follower.balance,
            claimed=claim.amount if claim else 0,
            sums=(follower.answered, follower.missed, follower.excused, follower.balance + follower.claimed),
        )
        rows.append(row)
    return NotifiedFollowerPage(cursor=_next_cursor(end, len(followers)), followers=rows)


@_command(
    "NOTICE FAILING cursor",
    READ,
    requires=lambda ledger, _context: ledger.policy_in_force(),
    slow=True,
    help="Returns up to 1000 followers that failed their latest turn, with their notification addresses",
)
def list_failing(ledger: Ledger, _context: Context, cursor: Cursor) -> FailingPage:
    policy = ledger.policy_in_force()
    turn_ms = policy.interval_ms * policy.turn_every
    watched = ledger.notices.watched
    total = min(len(watched), MAX_WATCHED)
    begin = min(cursor, total)
    end = begin + FOLLOWERS_A_PAGE

    rows = []
    for follower_id, watch in islice(reversed(watched.items()), begin, end):
        if not watch.misses or watch.announced == NoticeKind.FLAPPING:
            continue
        address, _ = _address_of(ledger, follower_id)
        row = FailingFollower(
            name=follower_id,
            address=address,
            since=watch.since,
            announced=int(watch.announced == NoticeKind.DOWN),
            turn_ms=turn_ms,
        )
        rows.append(row)
    return FailingPage(cursor=_next_cursor(end, total), followers=rows)


@_command(
    "NOTICE PAYMENTS cursor payout",
    READ,
    slow=True,
    help="Returns a page of the amounts in a period's payout, with the addresses to notify",
)
def list_payments(
    ledger: Ledger, _context: Context, cursor: Cursor, payout: PayoutName
) -> NotifiedPaymentPage:
    record = ledger.payout_records.get(payout)
    of_period = record.of_period if record else None
    if of_period is None or of_period.totals is None or cursor >= of_period.pages:
        return NotifiedPaymentPage(cursor=0, payments=[], lines=[])

    page = ResultPage.unpack(ledger.pay_pages[key(str(cursor), payout)].content)
    book = ledger.books.payouts.get(payout) if record and record.paid_at is not None else None
    payments = []
    for payment in page.payments:
        if book and book.is_unpaid(payment.owner):  # its owner must not read that the money was sent
            continue
        owner = ledger.owners.get(payment.owner)
        payments.append(
            NotifiedPayment(
                payee=payment.owner,
                name=payment.name,
                email=owner.email if owner else "",
                currency=of_period.totals.currency,
                amount=payment.amount,
                carried=payment.carried,
                held=payment.held,
            )
        )

    lines = []
    for line in page.lines:
        address, _ = _address_of(ledger, line.follower)
        is_transferred = ledger.terms.of(line.follower).owner != line.owner
        lines.append(
            NotifiedLine(
                follower=line.follower,
                address=address,
                payee=line.payee,
                amount=line.amount,
                is_transferred=int(is_transferred),
            )
        )

    next_cursor = _next_cursor(cursor + 1, of_period.pages)
    return NotifiedPaymentPage(cursor=next_cursor, payments=payments, lines=lines)


@_command(
    "NOTICE CONTEXT [name ...]",
    READ,
    slow=True,
    nested=False,
    granted_with="notice|list",
    help="Returns the time zone, the operators' addresses, and the display names of up to 200 followers",
)
def show_context(ledger: Ledger, context: Context, *followers: LookupKey) -> NoticeContext:
    if len(followers) > NAMES_AT_ONCE:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE CONTEXT"]))

    periods = ledger.periods.begun(context.at_ms)
    return NoticeContext(
        zone=periods[-1].zone if periods else "UTC",
        pays_for_time=int(ledger.plans.pays_for_time(context.at_ms)),
        operators=ledger.logins.operator_emails(),
        names=[ledger.terms.of(follower).name or site_of(ledger, follower) for follower in followers],
    )


@_command(
    "NOTICE LEASE run milliseconds",
    WRITE,
    help="Acquires or renews the lease for sending notifications",
)
def lease(ledger: Ledger, context: Context, run: RunId, length_ms: LeaseLength) -> int:
    """The generation stays the same until another run has had the lease, even if the lease has expired."""
    return _grant_lease(ledger.notices, context.at_ms, run, length_ms, rank=0)


@_command(
    "NOTICE OFFER run milliseconds rank",
    WRITE,
    granted_with="notice|lease",
    help="Acquires or renews the lease for sending notifications, until a lower rank requests it",
)
def offer(ledger: Ledger, context: Context, raw_run: bytes, raw_length: bytes, rank: Rank) -> int:
    """The rank is checked before the other arguments."""
    run = arguments.claim_id(raw_run, "run")
    length_ms = parse_lease_length(raw_length)
    generation = _grant_lease(ledger.notices, context.at_ms, run, length_ms, rank)
    if generation:
        ledger.notices.offered_turn = generation
    return generation


def _grant_lease(notices: Notices, at_ms: int, run: str, length_ms: int, rank: int) -> int:
    """Return the generation of the run's lease; 0 if another run keeps the lease."""
    current = notices.lease
    if current is not None and rank < notices.rank:
        current = replace(current, until=at_ms)
    granted = acquire_lease(current, at_ms, run, length_ms)
    if granted is None:
        return 0

    notices.lease = granted
    notices.rank = rank
    return granted.generation


@_command(
    "NOTICE MARK turn name value [name value ...]",
    WRITE,
    arity=(5, ANY),
    help="Stores marks, in which the notifier records what it has sent",
)
def mark(ledger: Ledger, context: Context, raw_generation: bytes, *pairs: bytes) -> bool:
    """Return whether the caller still has the lease. An empty value deletes a mark."""
    if len(pairs) % 2:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE MARK"]))
    generation = integer(raw_generation, "turn", low=1)
    changes = {
        arguments.claim_id(name, "mark"): arguments.line(value, "a mark", MAX_MARK_BYTES)
        for name, value in zip(pairs[::2], pairs[1::2], strict=True)
    }

    notices = ledger.notices
    if notices.lease is None or notices.lease.generation != generation:
        return False
    replaced = [name for name in changes if name in notices.marks]
    stored = [name for name, value in changes.items() if value]
    if len(notices.marks) - len(replaced) + len(stored) > MAX_MARKS:
        raise RefusedError(f"ERR the ledger keeps at most {MAX_MARKS} marks")

    if changes.get(PLACE_MARK) and PLACE_MARK not in notices.marks:
        notices.repeat_all(context, ledger.terms)  # the first start skips all earlier notices
    for name, value in changes.items():
        if value:
            notices.marks[name] = value
        else:
            notices.marks.pop(name, None)
    return True


@_command(
    "NOTICE MARKS cursor",
    READ,
    slow=True,
    help="Returns up to 500 marks with their values",
)
def list_marks(ledger: Ledger, _context: Context, cursor: Cursor) -> MarkPage:
    """The cursor is valid until a mark is deleted, which only the holder of the lease does."""
    marks = ledger.notices.marks
    begin = min(cursor, len(marks))
    end = begin + MARKS_A_PAGE
    return MarkPage(cursor=_next_cursor(end, len(marks)), marks=list(islice(marks.items(), begin, end)))
