"""What the operator, the owners and the bank do. Each step goes to the product and to the model."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from datetime import date, timedelta
from decimal import Decimal
from itertools import count, takewhile
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import yaml

from tests.operations.test_books_model import bank_reply
from tests.proof.year.model import DOWN, STATES, Model, Plan
from tests.proof.year.node import Node
from tests.proof.year.world import PATCHED, STORMY, ZONE, World, hour_of, local, typed


class Office:
    """differences: where the product and the model disagree. done: how often each thing has happened."""

    def __init__(self, node: Node, world: World, model: Model, directory: Path) -> None:
        self._node, self._world, self._model, self._directory = node, world, model, directory
        self.differences: list[str] = []
        self.done: Counter[str] = Counter()
        self.paid_months: dict[str, range] = {}
        self._plans: dict[str, Plan] = {}  # by their first month
        self._ids = (f"ticket-{n}" for n in count(1))
        self._began = node.hour

    @property
    def _today(self) -> date:
        return local(self._node.hour).date()

    def _file(self, name: str, content: bytes) -> Path:
        (self._directory / name).write_bytes(content)
        return self._directory / name

    def _compare(self, what: str, found: Mapping[str, Any], expected: Mapping[str, Any]) -> None:
        names = sorted({*found, *expected})
        self.done["comparisons"] += len(names)
        if wrong := [name for name in names if found.get(name) != expected.get(name)]:
            first = f"{wrong[0]} has {found.get(wrong[0])!r:.200}, not {expected.get(wrong[0])!r:.200}"
            self.differences.append(f"{what}: {len(wrong)} of {len(names)} differ; {first}")

    # --- the fleet

    def apply_sheet(self) -> None:
        self._node.run("fleet", "apply", self._file("fleet.csv", self._world.sheet().encode()), "--prune")

    def change_fleet(self) -> None:
        self._world.change(self._node.hour)
        self.apply_sheet()
        self.done["changes of the fleet"] += 1

    def open_account(self, owner: str) -> None:
        self._world.open_account(owner)
        self.apply_sheet()

    def announce_weekly_window(self) -> None:
        when = "--from", "sunday 04:00", "--for", "2h", "--weekly", "--timezone", ZONE.key
        self._node.run("fleet", "window", "patches", "--group", PATCHED, *when, "--reason", "patches")

    def announce_maintenance(self) -> None:
        for name in self._world.some(5):
            begin = self._node.hour + self._world.random.randint(2, 48)
            self._world.services[name].window = range(begin, begin + 3)
            self._node.run("cli", "FOLLOWER", "AWAY", name, typed(begin), "3h", "new disks")

    def excuse_storm(self) -> None:
        storm = self._world.storm
        when = "--from", typed(storm.start), "--until", typed(storm.stop)
        self._node.run("fleet", "excuse", next(self._ids), "--group", STORMY, *when, "--reason", "storm")
        for name, service in (self._world.services | self._world.retired).items():
            if service.group == STORMY:
                self._model.excuse(name, storm)

    def settle_disputes(self) -> None:
        """Owners dispute their first outage of the last 40 days, which is often in a month that is paid."""
        for name in self._world.some(3):
            diary, owner = self._model.diary[name], self._world.services[name].owner
            recent = range(self._node.hour - 40 * 24, self._node.hour)
            down = [
                it for it in recent if it in diary and (diary[it].owner, diary[it].state) == (owner, DOWN)
            ]
            if not down:
                continue
            hours, request = [*takewhile(down.__contains__, count(down[0]))], next(self._ids)
            span = typed(hours[0]), typed(hours[-1] + 1)
            self._node.run("cli", "REQUEST", "DISPUTE", request, name, *span, "Your uplink failed.")
            self.done["disputes"] += 1
            accepts = self.done["disputes"] % 4 > 0
            self._node.run("cli", "REQUEST", "ACCEPT" if accepts else "REJECT", request, "see our logs")
            if accepts:
                self._model.excuse(name, hours)

    # --- money

    def set_plan(self, plan: Plan) -> None:
        amounts = {
            key: _euros(it) for key in ("pool", "rate", "cap", "minimum") if (it := getattr(plan, key))
        }
        steps = {f"{uptime}%": f"{pay}%" for uptime, pay in plan.steps.items()} or None
        text = yaml.safe_dump({"payouts": {"currency": "EUR", "steps": steps, **amounts}})
        self._node.run("plan", "set", self._file("plan.yaml", text.encode()))
        self._plans[f"{self._today:%Y-%m}"] = plan
        self.done["plans"] += 1

    def adjust(self) -> None:
        owner, cents = self._world.random.choice(self._world.owners), self._world.random.choice((2500, -4000))
        self._node.run("money", "adjust", owner, _euros(cents), "--reason", "parts", "--id", next(self._ids))
        self._model.credit(self._today.year, owner, cents)

    def pay_month(self) -> None:
        """Pay the previous month. One transfer comes back, and every second time it is repeated at once."""
        model, year, end = self._model, self._today.year, self._today.replace(day=1)
        begin = (end - timedelta(days=1)).replace(day=1)
        month, hours = f"{begin:%Y-%m}", range(hour_of(begin), hour_of(end))
        plan = self._plans[max(first for first in self._plans if first <= month)]
        self.paid_months[month] = hours
        self._compare_uptime(f"uptime of {month}", hours, "--period", month)
        model.credit_month(begin.year, hours, plan)
        transfers = model.transfer(year, self._world.accounts, plan.minimum)
        payments = self._pay(month, transfers, "--period", month)
        owner = self._world.random.choice(sorted(payments))
        self._reconcile("returned", dict([payments[owner]]))
        model.come_back(year, owner, transfers.get(owner, 0))
        self.open_account(owner)
        self.done["returns"] += 1
        if self.done["returns"] % 2:
            self._pay(f"{month}-again", model.transfer(year, [owner], 0), "--owed", "--owner", owner)
        self._node.run("payout", month, "--statements", self._directory / month)

    def _pay(self, name: str, expected: Mapping[str, int], *options: str) -> dict[str, tuple[str, Decimal]]:
        """Have the bank execute a payout's file. Return each owner's payment id and amount."""
        file, holders = self._directory / f"{name}.xml", {it: of for of, it in self._world.accounts.items()}
        self._node.run("payout", name, *options, "--sepa", file)
        payments = {}
        for each in ElementTree.parse(file).iterfind(".//{*}CdtTrfTxInf"):
            to, its_id, amount = (
                each.findtext(f".//{{*}}{it}", "") for it in ("IBAN", "EndToEndId", "InstdAmt")
            )
            payments[holders.get(to, to)] = its_id, Decimal(amount)
        self._compare(
            f"bank file {name}", {it: 100 * amount for it, (_, amount) in payments.items()}, expected
        )
        self._reconcile("debited", dict(payments.values()))
        self.done["transfers"] += len(payments)
        return payments

    def _reconcile(self, outcome: str, amounts: Mapping[str, Decimal]) -> None:
        self._node.run("money", "reconcile", self._file("reply.xml", bank_reply(outcome, amounts)))

    # --- the audit

    def audit(self) -> None:
        """Compare each year's totals, MongoDB's uptime, and every month's statements with what they were."""
        model = self._model
        for year in range(local(self._began).year, self._today.year + 1):
            owners = self._node.run("money", "balances", "--year", year, "--json")["owners"]
            for column, sums in (("credited", model.credited[year]), ("paid", model.paid[year])):
                found = {it["owner"]: cents for it in owners if (cents := 100 * Decimal(it[column]))}
                self._compare(
                    f"{column} in {year}", found, {it: cents for it, cents in sums.items() if cents}
                )
        since = f"{local(self._began - 24):%Y-%m-%d}"
        self._compare_uptime("uptime in MongoDB", range(self._began, self._node.hour), "--since", since)
        for month, hours in self.paid_months.items():
            self._compare_uptime(f"corrected uptime of {month}", hours, "--period", month)
            then, now = self._directory / month, self._directory / f"{month}-audit"
            self._node.run("payout", month, "--statements", now)
            found, expected = ({it.name: it.read_bytes() for it in each.iterdir()} for each in (now, then))
            self._compare(f"statements of {month}", found, expected)

    def _compare_uptime(self, what: str, hours: range, *options: str) -> None:
        rows = self._node.run("rewards", *options, "--no-members", "--json")["followers"]
        times = {row["follower"]: tuple(row[f"{state}_s"] for state in STATES) for row in rows}
        self._compare(what, times, self._model.seconds(hours))


def _euros(cents: int) -> str:
    return str(Decimal(cents).scaleb(-2))
