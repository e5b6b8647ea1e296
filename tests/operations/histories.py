"""Random histories of a small fleet on the real ledger, for the properties of previews, reviews and undoing.

Everything goes through commands and the command line. A step that the cluster refuses is skipped.
"""

from __future__ import annotations

import os
from contextlib import suppress
from copy import copy
from decimal import Decimal
from itertools import count
from random import Random
from typing import Any

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.machine.machine import Machine
from super_node.operations.payouts import runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.runtime.asking import ClusterError
from tests.support.examples import examples
from tests.support.local_cluster import DAILY, SLOW_POLICY, TURNS, LocalCluster

SEEDS = range(int(os.environ.get("SUPER_NODE_HISTORIES", examples(96))))
TURN_MS = DAY_MS // TURNS
OWNERS = ("ann", "bob", "cy")
SERVICES = {"a": "ann", "a2": "ann", "b": "bob", "c": "cy", "spare": "", "old": "bob"}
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


class History(LocalCluster):
    """`spare` has no owner, and `old` is retired. The seed chooses the plan and all steps."""

    def __init__(self, seed: int) -> None:
        super().__init__(**SLOW_POLICY, excuse_above_percent=100)
        self.random = Random(seed)
        self.plan = PLANS[seed % len(PLANS)]
        self._ids = count()
        self.begin_periods()
        self.set_plan(period=None, **self.plan)
        self.now_ms += TURN_MS // 2  # so that turns straddle the ends of periods, as they do in practice
        for owner in (*OWNERS, "dan"):
            self.ok("OWNER", "SET", owner, "ACCOUNT", f"{owner}@example.org")
        for service, owner in SERVICES.items():
            group = "hill" if service in ("a", "b") else ""
            self.ok("FOLLOWER", "SET", service, "ENROLL", "OWNER", owner, "GROUP", group)
        self.run_interval()
        self.ok("FOLLOWER", "RETIRE", "old")
        self.user = "olaf"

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
        return other

    def new_id(self) -> str:
        return f"id-{next(self._ids)}"

    def attempt(self, *words: object) -> bool:
        """Send a command, and return whether it was accepted."""
        print(*words)
        with suppress(ClusterError):
            self.ask(*map(str, words))
            return True
        return False

    # --- Reading

    def periods(self) -> list[ListedPeriod]:
        return LedgerClient(self).period.all_periods()[::-1]

    def payable(self) -> list[str]:
        return [period.name for period in self.periods()[:-1] if not period.payout]

    def balances(self) -> Amounts:
        return nonzero({balance.owner: balance.owed for balance in LedgerClient(self).money.all_balances()})

    def credited(self) -> Amounts:
        return nonzero(
            {balance.owner: balance.credited for balance in LedgerClient(self).money.all_balances()}
        )

    def standing(self) -> list[str]:
        """Return the payouts that are not undone, newest first."""
        return [payout.name for payout in LedgerClient(self).reward.all_payouts() if payout.undone is None]

    # --- Steps

    def payout(self, period: str, *, dry_run: bool = False) -> PeriodPayout:
        return pay_period(self, DAILY, self.new_id(), period, dry_run=dry_run)

    def pay_all(self) -> list[PeriodPayout]:
        return [self.payout(period) for period in self.payable()]

    def pay_something(self) -> None:
        """Pay the oldest period, or else one owner's balance and back pay."""
        with suppress(ClusterError):
            if self.payable() and self.random.random() < 0.7:
                print("pay", self.payout(self.payable()[0]).period.name)
            else:
                owner = self.random.choice(OWNERS)
                print("pay", owner, pay_owed(self, DAILY, self.new_id(), owners=[owner], back_pay=True).name)

    def undo_payout(self, name: str) -> None:
        with suppress(ClusterError):
            runs.undo(self, name)
            print("undo", name)

    def outage(self) -> list[str]:
        """Return the services that are down in one turn."""
        down = [service for service in SERVICES if self.random.random() < 0.15]
        print("turn, down:", *down)
        return down

    def any_service(self) -> str:
        return self.random.choice(list(SERVICES))

    def any_setting(self) -> tuple[object, ...]:
        choice = self.random.choice
        service = self.any_service()
        options = [
            ("WEIGHT", choice([1, 2, 5])),
            ("GROUP", choice(["hill", ""])),
            ("OWNER", choice([*OWNERS, ""])),
            ("ENROLL",),
        ]
        return choice(
            [("FOLLOWER", "RETIRE", service), *(("FOLLOWER", "SET", service, *option) for option in options)]
        )

    def any_correction(self, record_id: str) -> list[str]:
        """Return a `fleet correct`. Its weights, group and owner are never those of `any_setting`."""
        choice = self.random.choice
        period = choice([period for period in self.periods() if not period.payout])
        words = [
            "fleet",
            "correct",
            record_id,
            "--follower",
            self.any_service(),
            "--period",
            period.name,
            "--reason",
            "typo",
        ]
        values = [
            ["--weight", choice(["0", "7", "11"])],
            ["--group", "dale"],
            ["--owner", "dan"],
            ["--enrolled"],
        ]
        for value in self.random.sample(values, choice([1, 1, 2])):
            words += value
        start = self.random.randrange(period.begins_at, min(period.until, self.now_ms), 1000)
        return [*words, *choice([[], ["--from", str(start)]]), *choice([[], ["--onward"]])]

    def any_excuse(self, record_id: str) -> list[str]:
        begin = self.now_ms - self.random.randrange(1000, 3 * DAY_MS, 1000)
        until = min(self.now_ms, begin + self.random.choice([TURN_MS, 2 * DAY_MS]))
        scope = self.random.choice([["--all"], ["--group", "hill"], ["--follower", self.any_service()]])
        return [
            "fleet",
            "excuse",
            record_id,
            "--from",
            str(begin),
            "--until",
            str(until),
            "--reason",
            "storm",
            *scope,
        ]

    def any_withdrawal(self) -> list[str]:
        ids = [row.record.id for row in LedgerClient(self).fleet.all_corrections()]
        onward = self.random.choice([[], ["--onward"]])
        return ["fleet", "withdraw", self.random.choice(ids or ["none"]), "--reason", "wrong", *onward]

    def cli(self, *words: str) -> Any:
        """Return the JSON that a command prints; None if it is refused."""
        result = self.command(*words, "--json")
        print(*words, "→", result.code, result.err if result.code else "")
        return None if result.code else result.json

    def wander(self, turns: int) -> None:
        """Let turns pass, each after a random step."""
        for _ in range(turns):
            match self.random.randrange(10):
                case 0 | 1:
                    self.attempt(*self.any_setting())
                case 2:
                    self.cli(*self.any_correction(self.new_id()))
                case 3:
                    self.cli(*self.any_excuse(self.new_id()))
                case 4:
                    self.attempt("REWARD", "ADJUST", self.any_service(), 50, "help", self.new_id())
                case 5 | 6 | 7:
                    self.pay_something()
                case 8 if self.standing():
                    self.undo_payout(self.standing()[0])
            self.run_interval(self.outage())
