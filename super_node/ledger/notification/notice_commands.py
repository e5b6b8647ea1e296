"""FOLLOWER NOTIFY, and the NOTICE commands that `super-node notify` uses.

An address can hold a secret: all of them are for admins, and no error repeats one.
"""

from __future__ import annotations

import re
from functools import partial
from itertools import islice
from operator import attrgetter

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
    Words,
    command,
    up_to_url,
    wrong_use,
)
from super_node.ledger import arguments
from super_node.ledger.arguments import integer
from super_node.ledger.enrollment.followers import MEMBER
from super_node.ledger.enrollment.owner_commands import MAIL, abbreviated, email_of
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.money.payments import Page
from super_node.ledger.notification.notices import (
    ERASED,
    IN_OUTAGE,
    MOST_WATCHED,
    OF_FOLLOWER,
    PLACE_MARK,
    PUSHING,
    WARNING,
    Lease,
    Notice,
    Notices,
    request_lease,
)
from super_node.ledger.notification.watch import DOWN, FLAPPING, STILL_DOWN
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import key
from super_node.ledger.sites import site_of
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_URL = re.compile(r"[A-Za-z0-9]{1,32}://[!-~]*")
LONGEST_ADDRESS = 1024
MOST_ADDRESSES = 100_000
MOST_MARKS, LONGEST_MARK = 500_000, 32 << 10
NOTICES_A_PAGE, FOLLOWERS_A_PAGE, MARKS_A_PAGE = 200, 1000, 500
NAMES_AT_ONCE = 200  # of NOTICE CONTEXT

_command = partial(command, on=Ledger, group="followers", admin=True, rules=Rules.NOTICES)


@_command(
    "FOLLOWER NOTIFY name address [DAILY]",
    WRITE,
    words=(4, 5),
    reach=Reach.FOLLOWER,
    help="Sets or removes the address at which a follower's owner is notified",
)
def notify(ledger: Ledger, context: Context, words: Words) -> Reply:
    address, daily, known = words[3].decode("latin-1"), len(words) == 5, ledger.notices.addresses
    off = words[3].upper() == b"OFF"
    if daily and (off or words[4].upper() != b"DAILY"):
        raise RefusedError(wrong_use(COMMANDS[b"FOLLOWER NOTIFY"]))
    if len(address) > LONGEST_ADDRESS or not (off or MAIL.fullmatch(address) or _URL.fullmatch(address)):
        wanted = f"a mail address, a URL of at most {LONGEST_ADDRESS} ASCII characters, or OFF wanted"
        raise RefusedError(f"ERR invalid address: {wanted}")
    if b"/" in words[2] or b"@" in words[2]:
        raise RefusedError("ERR invalid follower id: the name comes first, then the address")
    name = ledger.known(arguments.follower_id(words[2])).id
    before = known.get(name)
    if off:
        known.pop(name, None)
    elif name in known or len(known) < MOST_ADDRESSES:
        known[name] = (address, daily)
    else:
        raise RefusedError(f"ERR {MOST_ADDRESSES} followers have an address: write more into notify's file")
    if before != known.get(name):
        ledger.audit(context, "notify", _audited(before), _audited(known.get(name)), follower=name)
    return OK


def remove_address(ledger: Ledger, context: Context, follower_id: str) -> None:
    """Remove the address of FOLLOWER NOTIFY, if the follower has one."""
    if before := ledger.notices.addresses.pop(follower_id, None):
        ledger.audit(context, "notify", _audited(before), None, follower=follower_id)


def _audited(setting: tuple[str, bool] | None) -> dict[str, str | bool] | None:
    """Owners can read the entry, and a URL can hold a secret after its scheme."""
    if setting is None:
        return None
    address = (
        abbreviated(setting[0]) if MAIL.fullmatch(setting[0]) else up_to_url(setting[0].encode()).decode()
    )
    return {"address": address, "daily": setting[1]}


def _address_of(ledger: Ledger, follower_id: str) -> tuple[str, bool]:
    """Return the address of FOLLOWER NOTIFY, or else the owner's, and whether it gets a daily summary."""
    return ledger.notices.addresses.get(follower_id) or (email_of(ledger, follower_id), False)


@_command(
    "NOTICE LIST after",
    READ,
    words=3,
    slow=True,
    help="Returns up to 200 notices after the given serial number",
)
def list_notices(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Of each: the fields of a Notice; then, as they are now, its follower's address, state, whether it has a
    check, and what the nodes saw at its last miss. For an outage, the last is the notice's reason."""
    after, notices = integer(words[2], "after", low=0), ledger.notices
    skipped = max(0, len(notices.kept) - max(0, notices.newest - after))
    page = list(islice(notices.kept, skipped, skipped + NOTICES_A_PAGE))
    if notices.has_old_sender:  # it would report a gap or an unknown kind, but skips a warning about nobody
        page = [replace(it, kind=WARNING, text=IN_OUTAGE) if it.kind == ERASED else it for it in page]
    return [notices.newest, [[*_listed(each), *_as_now(ledger, each, context.rules)] for each in page]]


_listed = attrgetter("serial", "at", "kind", "about", "number", "of", "text")


def _as_now(ledger: Ledger, notice: Notice, rules: int) -> list[Reply]:
    follower = ledger.followers.by_id.get(notice.about) if notice.kind in OF_FOLLOWER else None
    if follower is None:
        return [notice.to, "", 0, ""]
    address, _ = _address_of(ledger, follower.id)
    checked, trail = follower.id in ledger.terms.checked, ledger.trails.get(follower.id)
    source = PUSHING if follower.id in ledger.pushes.jobs and not checked else int(checked)
    if notice.kind in (DOWN, STILL_DOWN, FLAPPING):
        since = 0 if notice.kind == FLAPPING else notice.number
        return [
            address,
            follower.state,
            source,
            Outage(since, notice.at, notice.of).shown(trail)["reason"],
        ]
    miss = trail.miss() if trail is not None and (checked or follower.kind == MEMBER) else None
    return [address, follower.state, source, miss.sentence(rules=rules, sites=ledger.sites) if miss else ""]


@_command(
    "NOTICE FOLLOWERS cursor [payout]",
    READ,
    words=(3, 4),
    slow=True,
    help="Returns up to 1000 followers with their notification addresses and totals",
)
def list_followers(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """Of each: name, address, daily, state, balance, what the payout has claimed; and its sums: turns
    answered, missed and excused, points."""
    begin, in_order = integer(words[2], "cursor", low=0), ledger.followers.in_order
    payout = arguments.claim_id(words[3], "payout") if len(words) > 3 else ""
    end = begin + FOLLOWERS_A_PAGE
    found: list[Reply] = []
    for each in in_order[begin:end]:
        address, daily = _address_of(ledger, each.id)
        claim = claim_of(ledger, each, payout)
        sums: Reply = [each.answered, each.missed, each.excused, each.balance + each.claimed]
        found.append(
            [each.id, address, int(daily), each.state, each.balance, claim.amount if claim else 0, sums]
        )
    return [end if end < len(in_order) else 0, found]


@_command(
    "NOTICE FAILING cursor",
    READ,
    words=3,
    slow=True,
    rules=Rules.OUTAGE_NOTICES,
    help="Returns up to 1000 followers that failed their latest turn, with their notification addresses",
)
def list_failing(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """The latest outages come first. A row has the follower's id, its address, when its outage began,
    whether that is announced, and the time between its turns."""
    watched, policy = ledger.notices.watched, ledger.policy_in_force()
    most = min(len(watched), MOST_WATCHED)
    begin = min(integer(words[2], "cursor", low=0), most)
    end, turn_ms = begin + FOLLOWERS_A_PAGE, policy.interval_ms * policy.turn_every
    found: list[Reply] = [
        [name, _address_of(ledger, name)[0], watch.since, int(watch.announced == DOWN), turn_ms]
        for name, watch in islice(reversed(watched.items()), begin, end)
        if watch.misses and watch.announced != FLAPPING
    ]
    return [end if end < most else 0, found]


@_command(
    "NOTICE PAYMENTS cursor payout",
    READ,
    words=4,
    slow=True,
    rules=Rules.OUTAGE_NOTICES,
    help="Returns a page of the amounts in a period's payout, with the addresses to notify",
)
def list_payments(ledger: Ledger, _context: Context, words: Words) -> Reply:
    number, payout = integer(words[2], "cursor", low=0), arguments.claim_id(words[3], "payout")
    record = ledger.payout_records.get(payout)
    of_period = record.of_period if record else None
    if of_period is None or of_period.totals is None or number >= of_period.pages:
        return [0, [], []]
    page = Page.unpack(ledger.pay_pages[key(str(number), payout)].content)
    payments: list[Reply] = []
    book = ledger.books.payouts.get(payout) if record and record.paid_at is not None else None
    for each in page.payments:
        if book and book.is_unpaid(each.owner):  # its owner must not read that the money was sent
            continue
        email = ledger.owners[each.owner].email if each.owner in ledger.owners else ""
        money = [of_period.totals.currency, each.amount, each.carried, each.held]
        payments.append([each.owner, each.name, email, *money])
    followers: list[Reply] = []
    for line in page.lines:
        address, _ = _address_of(ledger, line.follower)
        is_transferred = ledger.terms.of(line.follower).owner != line.owner
        followers.append([line.follower, address, line.payee, line.amount, int(is_transferred)])
    return [number + 1 if number + 1 < of_period.pages else 0, payments, followers]


@_command(
    "NOTICE CONTEXT [name ...]",
    READ,
    words=(2, ANY),
    slow=True,
    nested=False,
    rules=Rules.REQUESTS,
    granted_with="notice|list",
    help="Returns the time zone, the operators' addresses, and the display names of up to 200 followers",
)
def show_context(ledger: Ledger, context: Context, words: Words) -> Reply:
    if len(words) > 2 + NAMES_AT_ONCE:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE CONTEXT"]))
    periods = ledger.periods.begun(context.at_ms)
    followers = [each.decode("latin-1") for each in words[2:]]
    return [
        periods[-1].zone if periods else "UTC",
        int(ledger.plans.pays_for_time(context.at_ms)),
        [*ledger.logins.operator_emails()],
        [ledger.terms.of(each).name or site_of(ledger, each) for each in followers],
    ]


@_command(
    "NOTICE LEASE run milliseconds",
    WRITE,
    words=4,
    help="Acquires or renews the lease for sending notifications",
)
def lease(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The turn stays the same as long as no other run has had the lease, also if it ran out meanwhile."""
    return _lease_for(0, ledger.notices, context.at_ms, words)


@_command(
    "NOTICE OFFER run milliseconds rank",
    WRITE,
    words=5,
    rules=Rules.SENDER_RANKS,
    granted_with="notice|lease",
    help="Acquires or renews the lease for sending notifications, until a lower rank requests it",
)
def offer(ledger: Ledger, context: Context, words: Words) -> Reply:
    turn = _lease_for(integer(words[4], "rank", low=0), ledger.notices, context.at_ms, words)
    if turn:
        ledger.notices.offered_turn = turn
    return turn


def _lease_for(rank: int, notices: Notices, at_ms: int, words: Words) -> int:
    last = notices.lease
    if last is not None and rank < notices.rank:
        last = Lease(last.run, last.turn, at_ms)
    new, granted = request_lease(last, at_ms, words)
    if not granted:
        return 0
    notices.lease, notices.rank = new, rank
    return new.turn


@_command(
    "NOTICE MARK turn name value [name value ...]",
    WRITE,
    words=(5, ANY),
    help="Stores marks, in which the notifier records what it has sent",
)
def mark(ledger: Ledger, context: Context, words: Words) -> Reply:
    if len(words) % 2 == 0:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE MARK"]))
    turn, notices = integer(words[2], "turn", low=1), ledger.notices
    new = {
        arguments.claim_id(name, "mark"): arguments.line(value, "a mark", LONGEST_MARK)
        for name, value in zip(words[3::2], words[4::2], strict=True)
    }
    if notices.lease is None or notices.lease.turn != turn:
        return 0
    more = sum(bool(value) - (name in notices.marks) for name, value in new.items())
    if len(notices.marks) + more > MOST_MARKS:
        raise RefusedError(f"ERR the ledger keeps at most {MOST_MARKS} marks")
    if new.get(PLACE_MARK) and PLACE_MARK not in notices.marks:  # the first start skips all earlier notices
        notices.repeat_all(context, ledger.terms)
    for name, value in new.items():
        if value:
            notices.marks[name] = value
        else:
            notices.marks.pop(name, None)
    return 1


@_command(
    "NOTICE MARKS cursor",
    READ,
    words=3,
    slow=True,
    help="Returns up to 500 marks with their values",
)
def marks(ledger: Ledger, _context: Context, words: Words) -> Reply:
    """The cursor holds as long as no mark is deleted: only the run that has the lease does that."""
    known = ledger.notices.marks
    begin = min(integer(words[2], "cursor", low=0), len(known))
    end = begin + MARKS_A_PAGE
    return [end if end < len(known) else 0, [list(each) for each in islice(known.items(), begin, end)]]
