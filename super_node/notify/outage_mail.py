"""Mails the operators when a wide outage (operations/wide_outages.py) begins, lasts and ends."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification.overview_replies import FleetHealth
from super_node.ledger.notification.watch import STEADY_TURNS, STILL_DOWN_DAYS
from super_node.notify.alerts import MANY_FAIL
from super_node.notify.letters import Letter, PageLink, paragraph
from super_node.notify.marks import Marks, key_of
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.notify.shared_outages import LONGEST_WAIT_MS
from super_node.operations.wide_outages import EXCUSE_LINK, WideOutage, excuse_path, priced, wide_outages
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import ClusterError, NoPermissionError
from super_node.runtime.wording import PageWords, on_page

READ_S = 10.0
SERVICES_A_SECOND = 400  # a large fleet is read less often
_HOUR_MS = 3_600_000
_FLEET = ""  # the group of an outage that spans groups
_IF_NOT_THEIR_FAULT = (
    "If the owners are not at fault, as in a power cut, you can excuse the outage. It then no longer counts "
    "as downtime. The form shows who gains and who loses before you save."
)


class _Announced(NamedTuple):
    """An outage that an address knows of. at: the log time of the last mail about it."""

    since: int
    at: int
    subject: str


class OutageNews(NamedTuple):
    """A mail that is due. after: what its address then knows, by group."""

    letter: Letter
    after: dict[str, _Announced]
    kind: str = "wide outage"  # for webhooks


class OutageMail:
    """Compares the wide outages with what each operator has received. `due` has the result, by address."""

    def __init__(self, marks: Marks, network: NetworkFacts) -> None:
        self._marks = marks
        self._network = network
        self._read_at = -float("inf")
        self._health = FleetHealth()
        self._current: dict[str, WideOutage] = {}  # these four by group
        self._last_seen: dict[str, WideOutage] = {}
        self._changed_at: dict[str, int] = {}
        self._cleared_at: dict[str, int] = {}
        self._flapping: set[str] = set()  # the groups that went down again soon after an all-clear
        self._priced: dict[str, WideOutage] = {}  # by path
        self.due: dict[str, OutageNews] = {}

    def read_soon(self) -> None:
        """Make the next `read` ask the cluster."""
        self._read_at = -float("inf")

    def read(self, now: float, operators: Sequence[str]) -> None:
        """Update `due` if it is time. Raises ClusterError or LeaseLost."""
        if now < self._read_at or not operators:
            return
        self.due = {}
        health = None
        with suppress(NoPermissionError):
            health = self._marks.with_lease.fleet_health()
        self._read_at = now + READ_S
        if health is None:
            return

        self._read_at += health.services / SERVICES_A_SECOND
        self._observe(health)
        for key in self._marks.named("outages").keys() - map(key_of, operators):
            self._marks.put(f"outages {key}", "")
        for address in operators:
            if news := self._news(self._known_to(address)):
                self.due[address] = news

    def record(self, address: str, received: dict[str, _Announced]) -> None:
        """Note what an address has received."""
        self.due.pop(address, None)
        if not self._marks.stands_by:
            self._marks.put(f"outages {key_of(address)}", msgspec.json.encode(received).decode())

    def _observe(self, health: FleetHealth) -> None:
        current = {outage.group: outage for outage in wide_outages(health)}
        for group in current.keys() ^ self._current.keys():
            self._changed_at[group] = health.at
        self._health = health
        for group in current.keys() & self._cleared_at.keys():
            if health.at - self._cleared_at.pop(group) < self._steady_ms:
                self._flapping.add(group)

        self._current = current
        self._last_seen |= current
        self._priced = {}

    @property
    def _steady_ms(self) -> int:
        return max(STEADY_TURNS * self._health.turn_ms, _HOUR_MS)

    def _is_over(self, group: str) -> bool:
        if self._current.keys() & {group, _FLEET} or not self._is_settled(group):
            return False
        return group not in self._flapping or self._health.at - self._changed_at[group] >= self._steady_ms

    def _is_settled(self, group: str) -> bool:
        """The services of one outage go down and come back up to a turn apart."""
        changed_at = self._changed_at.setdefault(group, self._health.at)
        return self._health.at - changed_at >= min(self._health.turn_ms, LONGEST_WAIT_MS)

    def _known_to(self, address: str) -> dict[str, _Announced]:
        key = key_of(address)
        if stored := self._marks.values.get(f"outages {key}"):
            return msgspec.json.decode(stored, type=dict[str, _Announced])
        if MANY_FAIL not in self._marks.values.get(f"troubles {key}", ""):
            return {}

        # A mark that 0.11.0 or earlier has stored: it announced the outage as an alert.
        received = {group: self._announced(outage) for group, outage in self._current.items()}
        if received:
            self.record(address, received)
        return received

    def _announced(self, outage: WideOutage) -> _Announced:
        """It has no names of services, because OWNER ERASE does not search the marks."""
        return _Announced(outage.since, self._health.at, _escaped(outage).subject)

    def _news(self, received: dict[str, _Announced]) -> OutageNews | None:
        """An outage of the fleet includes those of its groups."""
        for group, announced in received.items():
            if self._is_over(group):
                self._flapping.discard(group)
                self._cleared_at[group] = self._health.at
                others = {other: received[other] for other in received if other != group}
                return OutageNews(self._all_clear(group, announced), others, "wide outage over")

        if _FLEET in received and (later := self._later_outage(received[_FLEET])):
            updated = received[_FLEET]._replace(at=self._health.at)
            return OutageNews(self._alert(later, is_reminder=False), {_FLEET: updated})

        for group, outage in self._current.items():
            if group in received:
                reminders = (received[group].since + days * DAY_MS for days in STILL_DOWN_DAYS)
                is_due = any(received[group].at < at_ms <= self._health.at for at_ms in reminders)
            else:
                is_due = _FLEET not in received and (self._health.many_fail or self._is_settled(group))
            if is_due:
                others = {} if group == _FLEET else received
                letter = self._alert(outage, is_reminder=group in received)
                kind = "wide outage reminder" if group in received else "wide outage"
                return OutageNews(letter, others | {group: self._announced(outage)}, kind)
        return None

    def _later_outage(self, announced: _Announced) -> WideOutage | None:
        """Return a wide outage that has begun well after the last mail about a lasting one."""
        if _FLEET in self._flapping:
            return None
        health = self._health
        down = [service for service in health.down if service.since > announced.at + _HOUR_MS]
        outages = wide_outages(replace(health, down=down, many_fail=False))
        return next((outage for outage in outages if health.at - outage.since >= LONGEST_WAIT_MS), None)

    def _with_cost(self, outage: WideOutage) -> WideOutage:
        if outage.path not in self._priced:
            with suppress(ClusterError):  # an alert without an amount beats silence
                (outage,) = priced(self._marks, [outage])
            self._priced[outage.path] = _escaped(outage)
        return self._priced[outage.path]

    def _alert(self, outage: WideOutage, *, is_reminder: bool) -> Letter:
        self._network.read(self._marks)
        shown = self._with_cost(outage)
        subject = f"{shown.subject} are still down" if is_reminder else shown.headline
        if shown.cost and shown.cost.money:
            subject += f", with {shown.cost.money} of pay at stake"

        with on_page(PageWords(self._network.minute, str, str)):
            opening = shown.sentence
        advice = "Check their power and their network. We will write again when the outage is over."
        link = PageLink(EXCUSE_LINK, outage.path)
        return Letter(subject, [opening, advice, _IF_NOT_THEIR_FAULT], link, alarming=True)

    def _all_clear(self, group: str, announced: _Announced) -> Letter:
        self._network.read(self._marks)
        outage = self._last_seen.get(group)  # None after a restart
        shown = self._with_cost(outage) if outage else None
        remaining = sum(
            group in (_FLEET, service.group) and announced.since <= service.since <= announced.at
            for service in self._health.down
        )

        state = "partly up again" if remaining else "no longer down"
        subject = f"{announced.subject} are {state}"
        effect = "Without an excuse, the outage counts as downtime, which can reduce their pay."
        if shown and shown.cost and shown.cost.money and not shown.cost.if_it_lasts:
            subject += f", with {shown.cost.money} of pay at stake"
            effect = shown.effect

        names = shown.names if shown else announced.subject
        opening = paragraph(
            f"{names} went down on {self._network.minute(announced.since)}, and are {state}.",
            f"Still down: {counted(remaining, 'service')}." if remaining else "",
            effect,
        )
        path = excuse_path(group, announced.since, 0 if remaining else self._health.at)
        return Letter(subject, [opening, _IF_NOT_THEIR_FAULT], PageLink(EXCUSE_LINK, path))


def _escaped(outage: WideOutage) -> WideOutage:
    services = [replace(service, name=as_text(service.name)) for service in outage.services]
    return replace(outage, group=as_text(outage.group), services=services)
