"""The real state machine in the test's process, with an injected clock and scripted probe results.

LocalCluster is a BatchAsker, so every operation runs against it. It has no thread, socket or file.
tests/support/local_network.py adds the pages, the command line and the mails.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import sys
import threading
from argparse import ArgumentParser
from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy, deepcopy
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest import mock

import hiredis
import msgspec

import super_node
from super_node.cli.main import build_parser
from super_node.commands import READ, Arguments, Command, Error, Reply, lookup
from super_node.fleet.calendar import due_plan
from super_node.fleet.shared_settings import calendar_of
from super_node.ledger.enrollment.followers import BANNED
from super_node.ledger.enrollment.services import to_test
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.findings import FindingCode, Findings, pack
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.period_commands import due_closing
from super_node.ledger.turns.interval_commands import FOUND
from super_node.machine.machine import Machine
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.plans import find_plan, set_plan
from super_node.pay.calendar import period_at
from super_node.raft.settings.files import parse_yaml
from super_node.remote.cluster import ClusterClient, try_nodes
from super_node.remote.link import OPEN
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING, Rules
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings
from tests.machine.machine_support import as_bytes
from tests.support.clock import START_MS
from tests.support.policy import POLICY, members_json

IBAN, OTHER_IBAN = "DE89370400440532013000", "GB82WEST12345698765432"
MEMBER = "node-1"
TURNS = 3  # of a day, under SLOW_POLICY
SLOW_POLICY = {"interval_ms": DAY_MS // TURNS, "ban_threshold": 1000}
DAILY = PayoutSettings(period="day")

_PASSED = pack(FindingCode.STATUS, 200, 0, 20)
_FAILED = pack(FindingCode.REFUSED, 0, 0, 5)


NETWORKS = "public 127.0.0.0/8 ::1"  # checks.networks


class Result(NamedTuple):
    """The exit code and the output of a command line."""

    code: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        return json.loads(self.out)


def run_program(*words: str | Path) -> Result:
    """Run the command line in this process."""
    out, err = io.TextIOWrapper(io.BytesIO(), "utf-8"), io.StringIO()
    err.isatty = sys.stderr.isatty  # a test of a prompt patches this
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        try:
            code = super_node.main([str(word) for word in words])
        except SystemExit as stop:  # argparse has refused the arguments, or printed its help
            code = stop.code
    out.seek(0)
    return Result(code, out.read(), err.getvalue())


@cache
def _parser(command: str) -> ArgumentParser:
    """Return a shared parser, because building one takes a third of a command's time."""
    return build_parser([command])


_parsed_yaml = cache(parse_yaml)  # the commands of a test read the same config.yaml


def is_read(words: Sequence[str]) -> bool:
    """Return whether this is a read that cannot be in the log."""
    command = lookup([str(word).encode() for word in words])
    if not isinstance(command, Command) or command.kind is not READ:
        return False
    return not command.nested or words[1] in ("LIST", "UNPAID")


# The writes that an earlier release did without, and their replies.
_LEFT_OUT: dict[tuple[str, ...], Reply] = {("MONEY", "BOOK"): 0, ("MONEY", "REPEAT"): "OK"}


def _is_newer(words: Sequence[str], rules: int) -> bool:
    """Return whether these rules lack a command that a payout sends, and that adds nothing to its data."""
    command = lookup([str(word).encode() for word in words])
    if not isinstance(command, Command):
        return False
    if command.name == b"PERIOD SHARES":
        return rules < Rules.BOOKS and "FULL" in words
    is_dispensable = command.kind is READ or tuple(words[:2]) in _LEFT_OUT
    return is_dispensable and command.rules > rules


class ClientKilledError(Exception):
    """The client exits before it sends its next command."""


class LocalCluster(ClusterClient):
    """A client, its link and a cluster of one member. `policy` changes the keys of tests/support/policy.py.

    now_ms: log time, which only the test moves. user: who sends the commands; "" names nobody. before: is
    called ahead of each command of the client, and may raise."""

    def __init__(self, rules: int = NEWEST, **policy: Any) -> None:
        super().__init__([("local", 1)], OPEN)
        self.machine = Machine("test")
        self.policy = POLICY | policy
        self.user = ""
        self.before: Callable[[Sequence[str]], None] = lambda _words: None
        self.on_new_time: Callable[[], None] = lambda: None
        self.lock = threading.RLock()  # for the machine, because the ports of a network have threads
        self._now_ms = START_MS
        self._copied: tuple[tuple[Machine, int], Machine] | None = None
        for version in range(2, rules + 1):
            self.ok("~RULES", version)
        self.ok("~TERM", 1, json.dumps(self.policy), members_json(MEMBER))

    @property
    def now_ms(self) -> int:
        return self._now_ms

    @now_ms.setter
    def now_ms(self, at_ms: int) -> None:
        self._now_ms = at_ms
        self.on_new_time()

    # --- the log

    def apply(self, commands: list[Arguments]) -> list[Reply]:
        """Apply the commands as one log entry."""
        with self.lock:
            return self.machine.apply_commands(self.machine.applied_index + 1, 1, self.now_ms, commands)

    def do(self, *words: str | bytes | int) -> Reply:
        """Apply one command, which may be an internal one, and return the machine's reply."""
        (reply,) = self.apply([[as_bytes(word) for word in words]])
        return reply

    def ok(self, *words: str | bytes | int) -> None:
        """Apply one command that must succeed."""
        reply = self.do(*words)
        assert not isinstance(reply, Error), reply

    # --- the client

    def run(self, request: Callable[[Any], Any]) -> Any:
        link = SimpleNamespace(
            ask=self._answer, ask_all=lambda batch: [self._answer(*words) for words in batch]
        )
        return try_nodes([("local", 1), ("local", 2)], lambda _node: request(link))

    def _answer(self, *words: str) -> Any:
        if words == ("RAFT", "INFO"):  # a node answers this, and not its machine
            ledger = self.machine.ledger
            info = {
                "unmeasured": ledger.notices.lasting_unmeasured(),
                "rules": int(self.machine.rules),
                "checks_networks": NETWORKS,
                "restored_at_ms": ledger.lineage.restored_at,
            }
            return "\r\n".join(f"{key}:{value}" for key, value in info.items())
        if words[:2] == ("MONEY", "BANK") and self.machine.rules < Rules.BANK_BOOKINGS:
            return self._record_as_0_10(msgspec.json.decode(words[2], type=list[BankLine]))
        self.before(words)

        if self.machine.rules < OLDEST_RUNNING and _is_newer(words, self.machine.rules):
            reply = self._answer_as_upgraded(words)
        elif is_read(words):
            with self.lock:
                reply = self.machine.read([word.encode() for word in words], self.now_ms)
        elif self.user:
            reply = self.do("~BY", self.user, "admin", *words)
        else:
            reply = self.do(*words)

        if not isinstance(reply, Error):
            return reply.decode() if isinstance(reply, bytes) else reply
        if reply.startswith("BUSY"):  # the client retries, and the leader books meanwhile
            self.finish_booking()
        return hiredis.ReplyError(reply)

    def _record_as_0_10(self, lines: list[BankLine]) -> int:
        """Log a bank's reports without their bookings."""
        matched = [line for line in lines if line.action != BankAction.UNMATCHED]
        for line in matched:
            self.ask("MONEY", "RECONCILE", line.action, line.reason, *line.payments)
        return len(matched)

    def _answer_as_upgraded(self, words: Sequence[str]) -> Reply:
        """Let today's client write the data of an earlier release, whose rules no client meets any more."""
        if tuple(words[:2]) in _LEFT_OUT:
            return _LEFT_OUT[words[0], words[1]]
        with self.lock:
            machine = self.machine if self.machine.rules >= Rules.BOOKS else self._copy_with_books()
            with mock.patch.object(machine, "rules", OLDEST_RUNNING):
                return machine.read([word.encode() for word in words], self.now_ms)

    def _copy_with_books(self) -> Machine:
        state = self.machine, self.machine.applied_index
        if self._copied is None or self._copied[0] != state:
            upgraded = copy(self)
            upgraded.machine = Machine.load("test", self.machine.dump())
            upgraded.ok("~RULES", OLDEST_RUNNING)
            upgraded.finish_booking()
            self._copied = state, upgraded.machine
        return self._copied[1]

    def command(self, *words: str | Path, config: str | Path = os.devnull) -> Result:
        """Run a command line whose connection to the cluster is this client."""
        with (
            self.connected(),
            mock.patch("super_node.cli.main.build_parser", lambda _: _parser(words[0])),
            mock.patch(
                "super_node.raft.settings.files.parse_yaml", lambda text: deepcopy(_parsed_yaml(text))
            ),
        ):
            return run_program(*words, "--config", config)

    def connected(self) -> contextlib.AbstractContextManager[object]:
        """Make the command line connect to this cluster, whatever its config.yaml says."""
        return mock.patch.multiple(
            "super_node.remote.cluster",
            nearest=lambda *_: (None, {}),
            ClusterClient=lambda *_, **__: self,
        )

    def interrupt(self, operation: Callable[[], object], when: Callable[[Sequence[str]], bool]) -> bool:
        """Run an operation until `when` is true of its next write. Return whether that has happened."""

        def before(words: Sequence[str]) -> None:
            if not is_read(words) and when(words):
                raise ClientKilledError

        with mock.patch.object(self, "before", before), contextlib.suppress(ClientKilledError):
            operation()
            return False
        return True

    # --- what a leader does

    def begin_periods(self, calendar: PayoutSettings = DAILY) -> None:
        """Move the clock to the beginning of the calendar's next period, and plan the periods from there."""
        self.now_ms = period_at(self.now_ms, calendar.period, zone_named(calendar.timezone)).until
        ledger = self.machine.ledger
        if ledger.timeline.began and not ledger.intervals.last:  # the cluster starts now, without a gap
            ledger.timeline.began = self.now_ms
        self.ok(*due_plan(self.machine.ledger.periods, calendar, self.now_ms))

    def finish_booking(self) -> None:
        """Enter the payouts that wait for the books."""
        while self.machine.ledger.books.queue:
            self.ok("MONEY", "BOOK")

    def open_interval(self) -> None:
        """Give each service its turn, without moving the clock."""
        number = self.machine.ledger.intervals.last + 1
        self.ok("~OPEN", number, self.now_ms + self.policy["interval_ms"], 1, json.dumps(self.policy))

    def run_interval(self, down: Collection[str] = ()) -> None:
        """Let one interval pass. The services in `down` fail their probes or send no report."""
        ledger = self.machine.ledger
        for service in down:
            ledger.known(service)  # raises for a mistyped id
        self.open_interval()
        number = ledger.intervals.last

        probed = to_test(ledger, ledger.intervals.open)
        for service in list(ledger.intervals.open.turns):
            if service not in (MEMBER, *probed, *down) and ledger.known(service).state != BANNED:
                self.ok("FOLLOWER", "REPORT", service, number, "")
        results = {service: _FAILED if service in down else _PASSED for service in probed}
        findings = Findings.of([MEMBER, *probed], {1: results})

        self.now_ms += self.policy["interval_ms"]
        self.ok(
            "~CLOSE", number, 1, 0, MEMBER, *((FOUND, msgspec.msgpack.encode(findings)) if probed else ())
        )
        self._close_ended_periods()

    def _close_ended_periods(self) -> None:
        ledger = self.machine.ledger
        while closing := due_closing(ledger, self.now_ms):
            self.ok("~FINISH", closing.number)
            if planned := due_plan(ledger.periods, calendar_of(ledger, {}), self.now_ms):
                self.ok(*planned)

    # --- builders

    def add_fleet(self) -> None:
        """Enroll Ann's `roof` and Bob's `mill`, which are probed. They have the weights 1 and 2.

        Unless there is a plan already, they share 300 EUR a period."""
        for owner, account, service, weight in (("ann", IBAN, "roof", 1), ("bob", OTHER_IBAN, "mill", 2)):
            email, url = f"{owner}@example.org", f"https://{service}.example/"
            self.ok("OWNER", "SET", owner, "NAME", owner.title(), "EMAIL", email, "ACCOUNT", account)
            self.ok("FOLLOWER", "SET", service, "ENROLL", "OWNER", owner, "WEIGHT", weight, "CHECK", url)
        if find_plan(self, None).plan is None:
            self.set_plan()

    def set_plan(self, period: str | None = None, **keys: Any) -> None:
        """Set a pool of 300 EUR from this period on. `keys` are those of `payouts` in config.yaml."""
        set_plan(self, {"payouts": {"currency": "EUR", "pool": "300"} | keys}, "test", period)

    def close_period(self, misses: Mapping[str, int] | None = None) -> str:
        """Let the running period end, and return its name. misses: each service is down for so many turns."""
        period = self.machine.ledger.periods.running(self.now_ms)
        turn = 0
        while self.now_ms < period.until:
            self.run_interval([service for service, count in (misses or {}).items() if turn < count])
            turn += 1
        return period.name

    def pay(self, period: str) -> None:
        """Make the payout of a closed period, under the period's name."""
        pay_period(self, PayoutSettings(), period, period)
