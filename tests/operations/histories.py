"""Random histories of a small fleet on the real ledger, for the properties of previews, reviews and undoing.

acts.py has the steps. Everything goes through commands and the command line. A step that the cluster refuses
is skipped.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from copy import copy
from decimal import Decimal
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

from super_node.commands import Command, Error, Reply, lookup, unwrapped
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.machine.machine import Machine
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.plans import find_plan
from super_node.runtime.asking import ClusterError
from tests.machine.machine_support import as_bytes
from tests.support.examples import all_in_ci, examples
from tests.support.local_cluster import DAILY, SLOW_POLICY, TURNS, LocalCluster

SEEDS = range(int(os.environ.get("SUPER_NODE_HISTORIES", all_in_ci(examples(96)))))
TURN_MS = DAY_MS // TURNS
OWNERS = ("ann", "bob", "cy")
SERVICES = {"a": "ann", "a2": "ann", "b": "bob", "c": "cy", "spare": "", "old": "bob"}
PROBED = ("a", "b")
ALWAYS_UP = "https://up.example/"
ALWAYS_DOWN = "https://down.example/"
PLANS = (
    {"pool": "900"},
    {"pool": "900", "cap": "350", "minimum": "100"},
    {"pool": "700", "budgets": {"hill": {"pool": "600"}}},
    {"pool": None, "rate": "30", "steps": {"60%": "0.5", "90%": "1"}},
    {"pool": "900", "basis": "points", "budgets": {"hill": {"rate": "2"}}},
    {"pool": None, "rate": "1", "basis": "points", "cap": "150"},
)

Amounts = dict[str, Decimal]


def nonzero(amounts: dict[str, Any]) -> Amounts:
    return {owner: Decimal(amount) for owner, amount in amounts.items() if Decimal(amount)}


def earned(payout: PeriodPayout) -> Amounts:
    return nonzero({payment.owner: payment.earned for payment in payout.result.payments})


class History(LocalCluster):
    """`spare` has no owner, and `old` is retired. The seed chooses the plan and all steps.

    changed: the commands that the cluster has accepted, and the settings that have changed."""

    def __init__(self, seed: int, directory: Path) -> None:
        self.changed: set[str] = set()
        super().__init__(**SLOW_POLICY, excuse_above_percent=100, turn_every=1)
        self.random = Random(seed)
        self.directory = directory
        self.plan = PLANS[seed % len(PLANS)]
        self.favorite = self.random.choice(list(SERVICES))
        self._ids = count()

        self.ok("~BUDGET", '{"away_budget_s": 999999, "away_budget_per": "month", "away_notice_s": 0}')
        self.begin_periods()
        self.ok("SETTINGS", "SET", "payouts.period", '"day"')
        self.set_plan(period=None, **self.plan)
        self.now_ms += TURN_MS // 2  # so that turns straddle the ends of periods, as they do in practice
        for owner in (*OWNERS, "dan"):
            self.ok("OWNER", "SET", owner, "ACCOUNT", f"{owner}@example.org")
        for service, owner in SERVICES.items():
            group = "hill" if service in ("a", "b") else ""
            check = ("CHECK", f"https://{service}.example/") if service in PROBED else ()
            self.ok("FOLLOWER", "SET", service, "ENROLL", "OWNER", owner, "GROUP", group, *check)
        self.run_interval()
        self.ok("FOLLOWER", "RETIRE", "old")
        self.user = "olaf"
        self.changed.clear()

    def do(self, *words: str | bytes | int) -> Reply:
        reply = super().do(*words)
        command = lookup(unwrapped([as_bytes(word) for word in words]))
        if isinstance(command, Command) and not isinstance(reply, Error):
            self.changed.add(command.name.decode())
        return reply

    def ask(self, *words: str) -> Any:
        """A preview must change neither the replicated state nor the derived balances."""
        if words[1] != "PREVIEW":
            return super().ask(*words)
        state = self.machine.digest(), repr(self.machine.ledger.books.balances)
        try:
            return super().ask(*words)
        finally:
            assert state == (self.machine.digest(), repr(self.machine.ledger.books.balances))

    def fork(self) -> History:
        """Return a cluster that continues from a snapshot of this one."""
        other = copy(self)
        other.machine = Machine.load("test", self.machine.dump())
        other.on_new_time = lambda: None
        return other

    def new_id(self) -> str:
        return f"id-{next(self._ids)}"

    def any_service(self) -> str:
        """Half of all steps are about one service, so that they meet."""
        return self.random.choice([self.favorite, self.random.choice(list(SERVICES))])

    def attempt(self, *words: object) -> bool:
        """Send a command, and return whether it was accepted."""
        print(*words)
        with suppress(ClusterError):
            self.ask(*map(str, words))
            return True
        return False

    def cli(self, *words: str) -> Any:
        """Return the JSON that a command prints; None if it is refused."""
        result = self.command(*words, "--json")
        print(*words, "→", result.code, result.err if result.code else "")
        return None if result.code else result.json

    # --- Reading

    def periods(self) -> list[ListedPeriod]:
        return LedgerClient(self).period.all_periods()[::-1]

    def unpaid(self) -> list[ListedPeriod]:
        return [period for period in self.periods() if not period.payout]

    def payable(self) -> list[str]:
        return [period.name for period in self.unpaid() if period.state == PeriodState.CLOSED]

    def last_serial(self) -> int:
        return LedgerClient(self).fleet.audit().entries[0].serial

    def audited_since(self, serial: int) -> list[ListedAuditEntry]:
        return [entry for entry in LedgerClient(self).fleet.audit().entries if entry.serial > serial]

    def has_always_had_an_owner(self, service: str) -> bool:
        terms = self.machine.ledger.terms.of(service)
        return all([SERVICES.get(service), terms.owner, *(former.owner for former in terms.former_owners)])

    def pays_points(self) -> bool:
        return find_plan(self, None).plan.basis == "points"

    def balances(self) -> Amounts:
        return self._sums("owed")

    def credited(self) -> Amounts:
        return self._sums("credited")

    def _sums(self, field: str) -> Amounts:
        """Return a figure of the books by owner, over all currencies."""
        sums = Counter[str]()
        for balance in LedgerClient(self).money.all_balances():
            sums[balance.owner] += Decimal(getattr(balance, field))
        return nonzero(sums)

    def standing(self) -> list[str]:
        """Return the payouts that are not undone, newest first."""
        return [payout.name for payout in LedgerClient(self).reward.all_payouts() if payout.undone is None]

    # --- Time and payouts

    def outage(self) -> list[str]:
        """Return the services that fail in one turn."""
        return [service for service in SERVICES if self.random.random() < 0.15]

    def pass_turn(self, failing: Collection[str]) -> None:
        """Let the time of one usual turn pass. A check of another URL does not see what the service does."""
        print("turn, failing:", *failing)
        urls = {service.id: service.url for service in LedgerClient(self).fleet.list_all()}
        down = {service for service in failing if urls[service] != ALWAYS_UP}
        down |= {service for service, url in urls.items() if url == ALWAYS_DOWN}

        until = self.now_ms + TURN_MS
        while self.now_ms < until or self._is_closing():
            self.run_interval(down)

    def close_period(self, misses: Mapping[str, int] | None = None) -> str:
        period = super().close_period(misses)
        while self._is_closing():
            self.run_interval()
        return period

    def _is_closing(self) -> bool:
        """An ended period waits for the next turn of every service."""
        return self.machine.ledger.periods.closing(self.now_ms) is not None

    def payout(self, period: str, *, dry_run: bool = False) -> PeriodPayout:
        """A partial period gets the pro-rata pool, as in the previews."""
        unnamed = pay_period(self, DAILY, "preview", period, dry_run=True).unnamed_pool
        pool = unnamed.pro_rata if unnamed else None
        return pay_period(self, DAILY, self.new_id(), period, pool=pool, dry_run=dry_run)

    def pay_all(self) -> list[PeriodPayout]:
        return [self.payout(period) for period in self.payable()]

    def begin_afresh(self) -> None:
        """Let two periods pass under the first plan and calendar, and pay all, so that no change is new."""
        self.set_plan(period=self.unpaid()[0].name, **self.plan)
        for _ in range(2 * TURNS):
            self.pass_turn([])
        self.close_period()
        for payout in self.pay_all():
            self.ok("REWARD", "PAID", payout.name)
