"""Decides which message goes to which address, and when. One thread calls `step`; a thread pool sends.

Each address has its own queue, and at most one message in flight. An email also waits for its server
(notify/mail_servers.py). The queues can be rebuilt from the ledger at any time (notify/marks.py). Delivery is
at-least-once: a message is recorded only after it has been sent.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, Future, wait
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import NamedTuple

import msgspec

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification.notice_kinds import (
    OF_ENROLLMENT,
    OF_FOLLOWER,
    OF_LOGIN,
    AccountNotice,
    CorrectedNotice,
    EmailNotice,
    EnrollmentNotice,
    LoginNotice,
    NoticeKind,
    PaymentNotice,
    PayoutNotice,
    RequestNotice,
    StaffNotice,
)
from super_node.ledger.notification.notice_replies import NotifiedFollower, TurnSums
from super_node.ledger.notification.notices import DOWN_AFTER_MARK, MAX_NOTICES, MOVES_MARK, PLACE_MARK
from super_node.ledger.notification.watch import DOWN_AFTER
from super_node.notify import logins, messages, payments, shared_outages, webhook_fields
from super_node.notify.addresses import Addresses, AddressRow
from super_node.notify.alerts import MAIL_FAILING, Alert, AlertTracker
from super_node.notify.delivery import (
    AddressError,
    MailRefused,
    MailServerDown,
    Message,
    mail_account,
)
from super_node.notify.delivery_health import Health
from super_node.notify.events import DROPPED, OF_OWNER, DroppedNotices, Event, MoneyInPayout, PointsInPayout
from super_node.notify.letters import Letter
from super_node.notify.mail import Account
from super_node.notify.mail_servers import LAST_RETRY_S, MailServer, next_pause_s
from super_node.notify.marks import NO_NOTICE, LeaseLost, Marks, key_of
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.notify.outage_mail import OutageMail
from super_node.notify.pay_warnings import PayWarnings
from super_node.notify.sent_alerts import SentAlerts
from super_node.notify.work import WorkMail
from super_node.operations.sender import CANNOT_SEND, MAIL_FIX
from super_node.raft.text.formatting import counted, numbered
from super_node.runtime.asking import ClusterError, NoPermissionError
from super_node.runtime.program import PROGRAM
from super_node.settings import NotifySettings
from super_node.status.problems import Code

AT_ONCE = 16  # places for messages, apart from those to email addresses; failing addresses may use half
SLOW_S = 1.0  # a slower message frees its place
MAX_IN_FLIGHT = 256
FINISH_S = 6.0  # for the messages in flight at SIGTERM; Docker kills a container after 10 s
READ_S = 1.0
GATHER_S = 2.0  # events that follow each other within this time make one message
# A sheet causes these one by one. They wait until none has come for BULK_S, but at most LONGEST_BULK_S.
IN_BULK, BULK_S, LONGEST_BULK_S = (*OF_ENROLLMENT, NoticeKind.STILL_DOWN), 7.0, 300.0
LONGEST_RETRY_AFTER_S = 3600.0
REREAD_S = 60.0  # while an address fails: it may have been taken back
CUT_OFF_S = 10.0  # a standby sends alerts once the cluster has failed for longer than an election takes
MAX_FAILING = 20  # addresses that the operator is told of

Send = Callable[[str, str | None, Message], None]  # notify.delivery.send


class _Summary(msgspec.Struct, array_like=True):
    """The value of a mark `daily`."""

    at: int
    sums: dict[str, TurnSums]

    @classmethod
    def of(cls, at: int, followers: list[NotifiedFollower]) -> _Summary:
        return cls(at, {each.name: each.sums for each in followers[: messages.LISTED]})


@dataclass
class _Queue:
    """The pending items of one address. `whose` is for the log; `day` lists followers if a summary is due."""

    whose: str
    ready_at: float
    events: list[Event] = field(default_factory=list)
    day: list[NotifiedFollower] = field(default_factory=list)
    has_waited: bool = False  # for the other services of a shared outage, if there are any

    @property
    def has_login(self) -> bool:
        """Whether somebody is waiting at the login page for this address's mail."""
        return any(each.kind == NoticeKind.LOGIN for each in self.events)


class _Failure(NamedTuple):
    why: str
    pause_s: float
    again_at: float
    not_before: float  # as the server's Retry-After asks
    is_server_fault: bool  # the shared mail server accepted no mail at all, or refused the test too


class _Sending(NamedTuple):
    """A message in flight. `done` records its delivery."""

    whose: str
    title: str
    future: Future[None]
    done: Callable[[], None]
    server: MailServer | None
    slow_at: float


class Notifier:
    """Queues the notices for each address, and sends them together with the operator's alerts.

    `site` is the URL of the pages, for links. `problem` says why the notices cannot be read.
    `clock` returns monotonic seconds, and `wall` seconds since the epoch.
    """

    def __init__(
        self,
        cluster_name: str,
        marks: Marks,
        alerts: AlertTracker,
        pool: Executor,
        send: Send,
        say: Callable[[str], None],
        clock: Callable[[], float] = time.monotonic,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self.title, self._marks, self._pool, self._send = cluster_name, marks, pool, send
        self._say, self._clock, self._wall = say, clock, wall
        self.addresses = Addresses()
        self.health = Health(marks, alerts, say, clock)
        self._sent_alerts = SentAlerts(marks, alerts)
        self._alerts = alerts
        self._work = WorkMail(marks)
        self._pay_warnings = PayWarnings(marks)
        self._bulk_until = -float("inf")
        self.site = ""
        self.network = NetworkFacts()
        self.outages = OutageMail(marks, self.network)
        self.settings = NotifySettings()
        self.problem: str | None = None
        self._answered_at = -float("inf")  # when the cluster last granted or refused the lease
        self._state = ""  # as the log last told it
        self._queues: dict[str, _Queue] = {}  # these three by address
        self._failures: dict[str, _Failure] = {}
        self._sending: dict[str, _Sending] = {}
        self._places = 0  # in use
        self._servers: dict[Account | None, MailServer] = defaultdict(MailServer)
        self._accounts: dict[str, Account | None] = {}  # by address; "" stands for all email addresses
        self._read_at = self._reread_at = -float("inf")
        self._reread = True  # the queues are to be filled anew
        self._day_at = 0  # when the summaries in the queues were read, ms since the epoch
        self._turn_ms = 0  # the time between a follower's turns, as last seen
        self._unused: set[AddressRow] = set()  # rows that fit no follower, as the log last told them
        self._lost_at = -float("inf")  # when the cluster last dropped what waited for an owner

    @property
    def has_work(self) -> bool:
        """Whether it holds the lease, is sending, or has yet to report the end of an alert."""
        owes_ending = any(each in self._sent_alerts.unsaved for each in self.addresses.operators)
        return bool(self._marks.generation or self._sending or owes_ending)

    @property
    def is_failing(self) -> bool:
        """Whether it has a mail server, and has found that it cannot send."""
        return self._marks.rank >= CANNOT_SEND and bool(self.addresses.mail_server)

    def use(self, addresses: Addresses) -> None:
        """These count from now on. What has failed may be mended: it is tried at once."""
        self.addresses, self._reread, self._day_at = addresses, True, 0
        self._failures = {address: each._replace(again_at=0) for address, each in self._failures.items()}
        self._accounts = {}
        for server in self._servers.values():
            server.again_at, server.tried_at = 0, None

    def failing(self) -> Iterator[Alert]:
        """Yield alerts for the addresses to which delivery fails."""
        if self._clock() < self._lost_at + DAY_MS / 1000:
            why = f"{MAX_NOTICES:,} newer notices arrived while delivery was failing. The log has the details"
            yield Alert("Messages to owners were lost within the last day", why, code=Code.MESSAGES_FAILING)
        waiting = [each for each in self._failures if each in self._queues or each in self._work.due]
        server = self._shared_server()
        if server.is_down:
            why = f"{server.fault}. {MAIL_FIX}. Delivery is retried for a day"
            yield Alert(MAIL_FAILING, why, "Email cannot be delivered")
        operators = self.addresses.operators
        for number, address in enumerate(operators, 1):
            failure = self._failures.get(address)
            if failure and not failure.is_server_fault and len(operators) > 1:
                why = f"{failure.why}. `{PROGRAM} notify [FILE] --test operator` tests each address"
                yield Alert(
                    f"Address {number} of the operator gets no alerts", why, code=Code.MESSAGES_FAILING
                )
        owners = (
            each for each in waiting if each not in operators and not self._failures[each].is_server_fault
        )
        for address in islice(owners, MAX_FAILING):
            fix = f"Delivery is retried for a day. `{PROGRAM} notify [FILE] --test NAME` tests each address"
            whose = self._queues[address].whose if address in self._queues else "a staff user"
            why = f"{self._failures[address].why}. {fix}"
            yield Alert(
                f"Messages wait for {whose}",
                why,
                f"Messages to {whose} cannot be delivered",
                Code.MESSAGES_FAILING,
            )

    def step(self) -> None:
        """Note what has arrived, read what is new, and begin to send what is due."""
        self._collect()
        self.health.watch(self.addresses, self._shared_server())
        now = self._clock()
        try:
            self._read(now)
            self.problem, state = None, "this notify sends the notices"
        except LeaseLost:
            self.problem, state = None, "another notify sends the notices: this one stands by"
            operators = self.addresses.operators
            self._failures = {
                address: each for address, each in self._failures.items() if address in operators
            }
            self._queues = {}
            self._work.due = {}
            self.outages.due = {}
        except ClusterError as error:
            self.problem = str(error)
            self._reread, state = True, "no notices can be read"
        if state != self._state:
            self._say(state if self.problem is None else f"{state}: {self.problem}")
        self._state = state
        self._places = sum(self._clock() < each.slow_at for each in self._sending.values())
        if not self.problem:
            self._answered_at = now
        # Without a quorum nobody gets the lease, and its holder may be down. A duplicate beats silence.
        is_cut_off = bool(self.problem) and (
            not self._marks.stands_by or now >= self._answered_at + CUT_OFF_S
        )
        self._send_alerts(only_endings=not (self._marks.may_send or is_cut_off))
        if not self.problem:
            with suppress(ClusterError, LeaseLost):  # the next step reports it
                self._send_outages()
                self._send_notices(now)
                self._send_work(now)

    def pause(self) -> None:
        """Until a message has arrived, or it is time to read again."""
        if self._sending:
            wait([each.future for each in self._sending.values()], READ_S, FIRST_COMPLETED)
        else:
            time.sleep(READ_S)

    def finish(self) -> None:
        """Wait briefly for the messages in flight, and release the lease."""
        deadline = self._clock() + FINISH_S
        with suppress(LeaseLost, ClusterError):
            while self._sending and self._clock() < deadline:
                self.pause()
                self._collect()
                self._marks.hold()
            self._marks.release()

    # --- reading

    def _read(self, now: float) -> None:
        marks = self._marks
        if marks.hold():
            self._reread, self._day_at = True, 0
            self._shared_server().tried_at = None
        self.health.report(self.addresses, self._shared_server(), self._now_ms())
        down_after = self.settings.down_after
        marks.put(DOWN_AFTER_MARK, "" if down_after == DOWN_AFTER else str(down_after))
        marks.put(MOVES_MARK, str(marks.generation))
        marks.save()
        self.outages.read(now, self.addresses.operators or self._work.operators)
        reread = self._reread or (bool(self._failures) and now >= self._reread_at + REREAD_S)
        if self._wait_for_shared_outages(now) or reread or now >= self._read_at + READ_S:
            self._read_at = now
            self._read_notices(reread=reread)
            if reread:
                self._reread, self._reread_at = False, now
                if any(each.day for each in self._queues.values()):
                    self._day_at = 0
            if (now_ms := self._now_ms()) // DAY_MS != self._day_at // DAY_MS:
                self._read_day(now_ms)
                self._day_at = now_ms
            marks.save()
            self._pay_warnings.check(now)

    def _wait_for_shared_outages(self, now: float) -> bool:
        """Delay each message about an outage once, if other services of its address are about to follow.

        Return whether a message was due. The notices must then be read, because some may just have come."""
        due = {
            address: queue
            for address, queue in self._queues.items()
            if now >= queue.ready_at and not queue.has_waited
            if any(map(shared_outages.may_be_shared, queue.events))
        }
        if not due:
            return False
        try:
            rows = self._marks.with_lease.all_failing()
            failing = shared_outages.by_address(rows, self.addresses)
        except NoPermissionError:
            self._say("a shared outage may take two messages: add +notice|failing to this user's rules")
            failing = {}
        self._turn_ms = next((rows[0].turn_ms for rows in failing.values()), self._turn_ms)
        for address, queue in due.items():
            queue.has_waited = True
            queue.ready_at = now + shared_outages.wait_s(
                queue.events, failing.get(address, []), self._turn_ms
            )
        return True

    def _now_ms(self) -> int:
        return int(self._wall() * 1000)

    def _read_notices(self, *, reread: bool) -> None:
        marks = self._marks
        if PLACE_MARK not in marks.values:  # the first run ever; the ledger then repeats what still lasts
            marks.put(PLACE_MARK, str(marks.with_lease.list(NO_NOTICE).newest))
        place = after = int(marks.values[PLACE_MARK])
        if reread:
            after = min([place, *map(int, marks.named("waits").values())])
        found, newest = self._events_after(after, place)
        if named := [name for events in found.values() for name in messages.named_followers(events)]:
            self.network.read(marks, named)
        if reread:
            for address, queue in self._queues.items():
                queue.events = []
                found.setdefault(address, [])
            for key in marks.named("waits").keys() - map(key_of, filter(found.get, found)):
                marks.put(f"waits {key}", "")
        for address, events in found.items():
            if events:
                self._queue(address, _whose(events[0])).events += events
                if (name := f"waits {key_of(address)}") not in marks.values:
                    marks.put(name, str(place))
        marks.put(PLACE_MARK, str(newest))  # last: until then the addresses without a mark wait too
        for address in [*self._queues] if reread else ():
            self._drop_if_empty(address)

    def _events_after(self, after: int, place: int) -> tuple[dict[str, list[Event]], int]:
        """Return the events that each address has yet to get, and the serial of the newest notice."""
        unsent: dict[str, list[Event]] = {}
        while True:
            page = self._marks.with_lease.list(after)
            if not page.notices:
                return unsent, page.newest

            last_lost = page.notices[0].serial - 1
            if last_lost > after:
                for address, event in self._report_dropped(after, last_lost, place):
                    unsent.setdefault(address, []).append(event)

            self.network.read(self._marks)
            for row in page.notices:
                if row.kind in IN_BULK:
                    self._bulk_until = self._clock() + BULK_S
                for address, event in self._addressed(Event.of(row)):
                    if event.serial > self._got(address, place):
                        unsent.setdefault(address, []).append(event)

            after = page.notices[-1].serial
            if after >= page.newest:
                return unsent, page.newest

    def _report_dropped(self, after: int, last_lost: int, place: int) -> list[tuple[str, Event]]:
        """Log that the ledger dropped notices, and return an event for each affected operator."""
        if last_lost > place:
            self._say(f"missed {counted(last_lost - max(after, place), 'notice')}")
        self._give_up_waiting(min(last_lost, place))

        addressed = []
        for address in self.addresses.operators:
            lost = last_lost - max(after, self._got(address, place))
            if lost > 0:
                addressed.append((address, Event(last_lost, self._now_ms(), DROPPED, DroppedNotices(lost))))
        return addressed

    def _give_up_waiting(self, last_lost: int) -> None:
        """The cluster has dropped the notices up to this one, for which owners' addresses may still wait."""
        waiting = {key for key, got in self._marks.named("waits").items() if int(got) < last_lost}
        if owners := waiting - set(map(key_of, self.addresses.operators)):
            self._say(f"the cluster has dropped notices that waited for {counted(len(owners), 'owner')}")
            self._lost_at = self._clock()
            for key in owners:
                self._marks.put(f"waits {key}", str(last_lost))

    def _got(self, address: str, place: int) -> int:
        """The last notice that is sent there."""
        return int(self._marks.values.get(f"waits {key_of(address)}", place))

    def _addressed(self, event: Event) -> Iterator[tuple[str, Event]]:
        """Yield the address and the event of each recipient."""
        if event.kind == NoticeKind.ERASED or not event.is_wanted(self.settings.bans, self.network):
            return
        if event.kind in OF_FOLLOWER:
            for address in self.addresses.of(event.follower, event.address):
                if event.kind != NoticeKind.STILL_DOWN or _is_mail(address):  # a webhook gets a change once
                    yield address, event
        elif isinstance(event.content, PayoutNotice):
            yield from self._payees(event, event.content)
        elif event.kind == NoticeKind.REQUEST:
            yield from self._both_sides(event)
        elif event.kind in (*OF_OWNER, *OF_LOGIN, *OF_ENROLLMENT, NoticeKind.STAFF):
            yield event.address, event
        elif event.kind in (NoticeKind.EXCUSED, NoticeKind.COUNTED):
            self.outages.read_soon()
        else:
            for address in self.addresses.operators:
                yield address, event

    def _both_sides(self, notice: Event) -> Iterable[tuple[str, Event]]:
        """Return an event for the owner and for each operator. No mailbox gets two."""
        found = {notice.address.lower(): (notice.address, notice)} if notice.address else {}
        for each in (*self.addresses.operators, *self.network.operators):
            found.setdefault(each.lower() if _is_mail(each) else each, (each, notice._replace(address="")))
        return found.values()

    def _payees(self, event: Event, notice: PayoutNotice) -> Iterable[tuple[str, Event]]:
        if notice.pays_money:
            try:
                return payments.in_money(self._marks, self.addresses, event, notice)
            except NoPermissionError:
                self._say("payouts are announced without amounts: add +notice|payments to this user's rules")
        return payments.in_points(self._marks, self.addresses, event, notice)

    def _read_day(self, now_ms: int) -> None:
        """Queue a summary for each subscribed address that has not received one today.

        An address that is new at a start, or in a changed file, gets its first summary after midnight."""
        today, is_midnight = now_ms // DAY_MS, self._day_at > 0
        wanted: dict[str, list[NotifiedFollower]] = {}
        unused = set(self.addresses.rows)
        for follower in self._marks.with_lease.all_followers():
            unused.difference_update(self.addresses.rows_of(follower.name))
            addresses = self.addresses.of(follower.name, follower.address, bool(follower.daily))
            for address, daily in addresses.items():
                if daily:
                    wanted.setdefault(address, []).append(follower)
        if wanted:
            listed = (each.name for followers in wanted.values() for each in followers[: messages.LISTED])
            self.network.read(self._marks, listed)
        if unused - self._unused:
            lines = numbered("line", sorted(row.line for row in unused)[:MAX_FAILING])
            self._say(f"no follower matches {lines} of the address file")
        self._unused = unused
        for key, last in self._marks.named("daily").items():
            if _summary(last).at // DAY_MS < today - 30:  # nobody wants it any more
                self._marks.put(f"daily {key}", "")
        waiting = {address for address, queue in self._queues.items() if queue.day}
        for address, queue in [*self._queues.items()]:
            queue.day = []
            if address not in wanted:
                self._drop_if_empty(address)
        for address, followers in wanted.items():
            last_at = self._last_summary(address).at
            if not last_at and not is_midnight and address not in waiting:
                self._keep_summary(address, _Summary.of(now_ms, followers))
            elif last_at // DAY_MS < today:
                self._queue(address, f"the owner of {followers[0].name}").day = followers

    def _last_summary(self, address: str) -> _Summary:
        return _summary(self._marks.values.get(f"daily {key_of(address)}", "[0,{}]"))

    def _keep_summary(self, address: str, made: _Summary) -> None:
        self._marks.put(f"daily {key_of(address)}", msgspec.json.encode(made).decode())

    def _queue(self, address: str, whose: str) -> _Queue:
        return self._queues.setdefault(address, _Queue(whose, self._clock() + GATHER_S))

    def _drop_if_empty(self, address: str) -> None:
        queue = self._queues.get(address)
        if queue is not None and not (queue.events or queue.day):
            del self._queues[address]
            self._failures.pop(address, None)

    # --- sending

    def _shared_server(self) -> MailServer:
        if "" not in self._accounts:
            self._accounts[""] = mail_account("somebody@example.org", self.addresses.mail_server)
        return self._servers[self._accounts[""]]

    def _server_of(self, address: str) -> MailServer | None:
        """Return the mail server of an email address or a mailto:// URL."""
        if _is_mail(address):
            return self._shared_server()
        if address not in self._accounts:
            self._accounts[address] = mail_account(address, None)
        account = self._accounts[address]
        return None if account is None else self._servers[account]

    def _is_free(self, address: str) -> bool:
        """Whether a message may leave for it now."""
        failure, server, now = self._failures.get(address), self._server_of(address), self._clock()
        share = 1 if failure is None else 2
        has_place = self._places < AT_ONCE // share and len(self._sending) < MAX_IN_FLIGHT // share
        return (
            (has_place or _is_mail(address))
            and (server is None or server.is_free(now))
            and address not in self._sending
            and (failure is None or now >= max(failure.again_at, failure.not_before))
        )

    def _can_send_to(self, address: str) -> bool:
        has_route = bool(self.addresses.mail_server) or not _is_mail(address)
        return has_route and self._marks.may_send and self._is_free(address)

    def _begin(self, address: str, whose: str, message: Message, done: Callable[[], None]) -> None:
        future = self._pool.submit(self._send, address, self.addresses.mail_server, message)
        server, slow_at = self._server_of(address), self._clock() + SLOW_S * (not _is_mail(address))
        self._sending[address] = _Sending(whose, message.title, future, done, server, slow_at)
        self._places += not _is_mail(address)
        if server is not None:
            server.in_flight += 1

    def _send_alerts(self, *, only_endings: bool) -> None:
        server = self._shared_server()
        may_be_fixed = not server.is_down or server.tried_at is None
        for address in filter(self._is_free, self.addresses.operators):
            # The alert outlasts its cause for a while, but the arrival of this mail would disprove it.
            stale = MAIL_FAILING if may_be_fixed and self._server_of(address) is server else ""
            if news := self._sent_alerts.news(address, self._now_ms(), stale, only_endings=only_endings):
                done = partial(self._sent_alerts.record, address, news.after)
                letter = messages.of_alerts(news)
                message = self._message(letter, webhook_fields.of_alerts(news))
                self._begin(address, "the operator", message, done)

    def _message(self, letter: Letter, fields: webhook_fields.Fields) -> Message:
        return letter.message(self.title, self.site, self.network.contact)._replace(fields=fields)

    def _message_of_events(self, address: str, events: Sequence[Event]) -> Message:
        detailed = messages.with_details(self._marks, events, with_owners=not _is_mail(address))
        letter = messages.of_events(detailed, self.network)
        if _is_mail(address):
            return self._message(letter, {})
        return self._message(letter, webhook_fields.of_events(detailed))

    def _send_outages(self) -> None:
        for address, news in self.outages.due.items():
            if self._can_send_to(address):
                done = partial(self.outages.record, address, news.after)
                self._begin(
                    address,
                    "the operator",
                    self._message(news.letter, webhook_fields.of_kind(news.kind)),
                    done,
                )

    def _send_notices(self, now: float) -> None:
        for address, queue in sorted(self._queues.items(), key=lambda each: not each[1].has_login):
            if not self._is_free(address) or now < self._ready_at(queue):
                continue
            if not self._marks.may_send:
                break
            if events := logins.of_one_message(queue.events):
                done = partial(self._events_sent, address, events[-1].serial)
                if events[0].kind not in OF_LOGIN:
                    message = self._message_of_events(address, events)
                elif found := self._with_links(events):
                    message = found
                else:
                    done()
                    continue
            elif queue.day:
                last = self._last_summary(address)
                letter = messages.of_day(queue.day, last.sums, last.at, self.network)
                message = self._message(letter, webhook_fields.of_day(queue.day))
                done = partial(self._day_sent, address, _Summary.of(self._day_at, queue.day))
            else:
                continue
            self._begin(address, queue.whose, message, done)

    def _ready_at(self, queue: _Queue) -> float:
        if self._bulk_until > queue.ready_at and all(each.kind in IN_BULK for each in queue.events):
            return min(self._bulk_until, queue.ready_at + LONGEST_BULK_S)
        return queue.ready_at

    def _send_work(self, now: float) -> None:
        if not self.settings.pending_work:
            return
        self._work.read(now, self.addresses.operators, len(self._alerts.active.keys() - {MAIL_FAILING}))
        for address, news in self._work.due.items():
            if self._can_send_to(address):
                message = self._message(news.letter(), webhook_fields.of_work(news))
                self._begin(address, "a staff user", message, partial(self._work.record, address, news))

    def _with_links(self, events: list[Event]) -> Message | None:
        try:
            return logins.with_links(self._marks, self.title, self.site, events, self.network)
        except NoPermissionError:
            self._say("a login link was not mailed: add +notice|link to this user's rules")
            return None

    def _collect(self) -> None:
        for address, sending in [*self._sending.items()]:
            if not sending.future.done():
                continue
            del self._sending[address]
            error = sending.future.exception()
            if sending.server is not None:
                sending.server.finished(address, error, self._clock())
            if error is None:
                if address in self.addresses.operators:
                    self.health.operator_reached(address)
                self._say(f"notified {sending.whose}: {sending.title}")
                self._failures.pop(address, None)
                sending.done()
            else:
                self._failed(address, sending, error)

    def _events_sent(self, address: str, serial: int) -> None:
        queue = self._queues.get(address)
        if queue is not None:
            queue.events = [each for each in queue.events if each.serial > serial]
            queue.ready_at, queue.has_waited = self._clock() + GATHER_S, False
            self._marks.put(f"waits {key_of(address)}", str(serial) if queue.events else "")
            self._drop_if_empty(address)

    def _day_sent(self, address: str, made: _Summary) -> None:
        if not self._marks.stands_by:
            self._keep_summary(address, made)
        if address in self._queues and made.at // DAY_MS >= self._day_at // DAY_MS:
            self._queues[address].day = []
            self._drop_if_empty(address)

    def _failed(self, address: str, sending: _Sending, error: BaseException) -> None:
        if not isinstance(error, AddressError):  # its message may repeat the address
            error = AddressError(type(error).__name__)
        last, whose, now = self._failures.get(address), sending.whose, self._clock()
        pause_s = wait_s = next_pause_s(last.pause_s if last else 0)
        if sending.server is not None and sending.server.problem:
            # Another address goes first after the server's pause, in case this one is the cause.
            pause_s = max(pause_s, sending.server.pause_s)
            wait_s = pause_s + 2 * READ_S
            if address in self._queues:
                self._queues[address] = self._queues.pop(address)
        asked_s = min(error.retry_after_s, LONGEST_RETRY_AFTER_S)
        is_like_test = isinstance(error, MailRefused) and bool(self._shared_server().refusal)
        is_server_fault = _is_mail(address) and (isinstance(error, MailServerDown) or is_like_test)
        self._failures[address] = _Failure(str(error), pause_s, now + wait_s, now + asked_s, is_server_fault)
        if last and not is_server_fault and address in self.addresses.operators:
            self.health.operator_failed(address, str(error))
        self._say(f"cannot notify {whose}: {error}; retrying in {max(wait_s, asked_s):.0f} s")
        events = self._queues[address].events if address in self._queues else []
        old = [each for each in events if each.at < self._now_ms() - DAY_MS]
        if old and pause_s == LAST_RETRY_S:
            self._say(f"gave up notifying {whose} of {counted(len(old), 'event')}")
            self._events_sent(address, old[-1].serial)


def _is_mail(address: str) -> bool:
    return "@" in address and "://" not in address


def _whose(event: Event) -> str:
    """Names the recipient of an event, for the log and for alerts."""
    notice = event.content
    match notice:
        case AccountNotice() | EmailNotice() | PaymentNotice():
            return f"the owner {as_text(notice.owner_name)}"
        case RequestNotice() if event.address:
            return f"the owner {as_text(notice.owner_name)}"
        case LoginNotice():
            return f"the user {notice.user}"
        case StaffNotice():
            return "a staff user"
        case MoneyInPayout():
            return f"the owner {notice.payment.payee}"
        case PointsInPayout() | EnrollmentNotice() | CorrectedNotice():
            return f"the owner of {notice.follower}"
    if event.kind in OF_FOLLOWER:
        return f"the owner of {event.follower}"
    return "the operator"


def _summary(value: str) -> _Summary:
    return msgspec.json.decode(value, type=_Summary)
