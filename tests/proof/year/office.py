"""What the operator, the owners and the bank do. Each step goes to the product and to the model."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from datetime import date, timedelta
from decimal import Decimal
from itertools import count, takewhile
from pathlib import Path
from typing import Any, NamedTuple
from xml.etree import ElementTree

import yaml

from tests.operations.test_books_model import bank_reply
from tests.proof.year.model import DOWN, STATES, Model, Plan
from tests.proof.year.node import Node
from tests.proof.year.world import PATCHED, STORMY, ZONE, World, hour_of, local, typed

Payments = dict[str, tuple[str, Decimal]]  # each owner's payment id and amount

_TWO_PARTS = (
    r"(?P<beginning><li><div>(?P<service>[^<:]+): [^<]+<small>[^<]+ to )"
    r'{ended}</small></div><span class="amount">(?P<hours>\d+) h</span></li>\n'
    r"<li><div>(?P=service): [^<]+<small>{resumed} to "
    r'(?P<end>[^<]+</small></div><span class="amount">)(?P<more_hours>\d+)'
)
_RETURN_NOTE = rb'<p class="note[^>]*>(This payment was returned on \d+ \w+ \d+)[^<]*'
_OWED_NOTE = rb"This payment was returned on [^<]*[Oo]wed again"
_HELD_NOTE = rb"(This payout holds back .*\n.*\n)[^<]*"
_DAYS = rb'(?<=<span class="amount">)(?P<days>\d+) days?(?: (?P<hours>\d+) h)?'


class Dispute(NamedTuple):
    id: str
    service: str
    hours: list[int]


class Office:
    """differences: where the product and the model disagree. done: how often each thing has happened.
    stops: the hours in which the node did not run."""

    def __init__(self, node: Node, world: World, model: Model, directory: Path) -> None:
        self._node, self._world, self._model, self._directory = node, world, model, directory
        self.differences: list[str] = []
        self.done: Counter[str] = Counter()
        self.paid_months: dict[str, range] = {}
        self._open_returns: set[tuple[str, str]] = set()  # month and owner, until the owner is paid again
        self.stops: list[range] = []
        self._plans: dict[str, Plan] = {}  # by their first month
        self._ids = (f"ticket-{n}" for n in count(1))
        self._began = node.hour

    @property
    def _today(self) -> date:
        return local(self._node.hour).date()

    @property
    def previous_month(self) -> str:
        return f"{self._today.replace(day=1) - timedelta(days=1):%Y-%m}"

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

    def dispute_outages(self) -> None:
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
            self._receive(Dispute(request, name, hours))

    def _receive(self, dispute: Dispute) -> None:
        self._decide(dispute)

    def _decide(self, dispute: Dispute) -> None:
        self.done["disputes"] += 1
        accepts = self.done["disputes"] % 4 > 0
        self._answer(dispute, "Accept" if accepts else "Reject")
        if accepts:
            self._model.excuse(dispute.service, dispute.hours)

    def _answer(self, dispute: Dispute, decision: str) -> None:
        self._node.run("cli", "REQUEST", decision.upper(), dispute.id, "see our logs")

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
        month = self.previous_month
        transfers = self._close_month(month)
        named = ("--pool", pool) if (pool := self._pool_to_name(month)) else ()
        payments = self._pay(month, transfers, "--period", month, *named)
        owner = self._come_back(transfers)
        self._reconcile("returned", dict([payments[owner]]))
        self.open_account(owner)
        if self.done["returns"] % 2:
            again = self._model.transfer(self._today.year, [owner], 0)
            self._pay(f"{month}-again", again, "--owed", "--owner", owner)
        self._keep_statements(month)

    def _pool_to_name(self, month: str) -> str:
        """Return the whole pool for the first month, which may be partial; "" for the other months."""
        pool = self._plans[month].pool if month == min(self._plans) else None
        return _euros(pool) if pool else ""

    def _close_month(self, month: str) -> dict[str, int]:
        """Pay a month in the model, and return the transfers."""
        begin = date.fromisoformat(f"{month}-01")
        hours = range(hour_of(begin), hour_of((begin + timedelta(days=31)).replace(day=1)))
        plan = self._plans[max(first for first in self._plans if first <= month)]
        self.paid_months[month] = hours
        self._compare_uptime(f"uptime of {month}", hours, "--period", month)
        self._model.credit_month(begin.year, hours, plan)
        return self._model.transfer(self._today.year, self._world.accounts, plan.minimum)

    def _come_back(self, transfers: Mapping[str, int]) -> str:
        """Choose an owner whose bank returns the transfer."""
        owner = self._world.random.choice(sorted(transfers))
        self._model.come_back(self._today.year, owner, transfers[owner])
        self._open_returns.add((self.previous_month, owner))
        self.done["returns"] += 1
        return owner

    def _keep_statements(self, month: str) -> None:
        self._node.run("payout", month, "--statements", self._directory / month)

    def _pay(self, name: str, expected: Mapping[str, int], *options: str) -> Payments:
        file = self._directory / f"{name}.xml"
        self._node.run("payout", name, *options, "--sepa", file)
        payments = self._execute(name, file.read_bytes(), expected)
        self._reconcile("debited", dict(payments.values()))
        return payments

    def _execute(self, name: str, file: bytes, expected: Mapping[str, int]) -> Payments:
        """Have the bank execute a payout's file."""
        holders = {it: of for of, it in self._world.accounts.items()}
        payments = {}
        for each in ElementTree.fromstring(file).iterfind(".//{*}CdtTrfTxInf"):
            to, its_id, amount = (
                each.findtext(f".//{{*}}{it}", "") for it in ("IBAN", "EndToEndId", "InstdAmt")
            )
            payments[holders.get(to, to)] = its_id, Decimal(amount)
        self._compare(
            f"bank file {name}", {it: 100 * amount for it, (_, amount) in payments.items()}, expected
        )
        self._open_returns = {(month, owner) for month, owner in self._open_returns if owner not in payments}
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
        if self._node.uses_mongodb:
            self._compare_uptime("uptime in MongoDB", range(self._began, self._node.hour), "--since", since)
        for month, hours in self.paid_months.items():
            self._compare_uptime(f"corrected uptime of {month}", hours, "--period", month)
            then, now = self._directory / month, self._directory / f"{month}-audit"
            self._node.run("payout", month, "--statements", now)
            self._compare(f"statements of {month}", self._statements(now), self._statements(then))

            owed = {file.stem: True for file in now.iterdir() if re.search(_OWED_NOTE, file.read_bytes())}
            expected = {owner: True for returned_in, owner in self._open_returns if returned_in == month}
            self._compare(f"returns of {month} that are still owed", owed, expected)

    def _statements(self, directory: Path) -> dict[str, bytes]:
        """Return what may not change. A returned or held amount may have been paid since. Without MongoDB, a
        statement no longer itemizes the outages that were dropped since."""
        files = {file.name: re.sub(_RETURN_NOTE, rb"\1", file.read_bytes()) for file in directory.iterdir()}
        files = {name: re.sub(_HELD_NOTE, rb"\1", text) for name, text in files.items()}
        if self._node.uses_mongodb:
            return {name: self._join_outages(text) for name, text in files.items()}
        return {
            name: re.sub(rb"(?s)<summary>Outages .*?</details>", b"", text) for name, text in files.items()
        }

    def _join_outages(self, statement: bytes) -> bytes:
        """Join the two rows of an outage that a stop has interrupted. Only the ledger can do that itself, so
        a statement lists the parts once it reads the outage from MongoDB."""
        statement = statement.replace("\N{NO-BREAK SPACE}".encode(), b" ")
        statement = re.sub(rb"Outages \(\d+\)", b"Outages", re.sub(_DAYS, _in_hours, statement))
        for stop in self.stops:
            ended, resumed = (f"{local(hour):%-d %b %Y, %H:%M:%S %Z}" for hour in (stop.start, stop.stop))
            pattern = _TWO_PARTS.format(ended=ended, resumed=resumed).encode()
            statement = re.sub(pattern, _as_one_row, statement)
        return statement

    def _compare_uptime(self, what: str, hours: range, *options: str) -> None:
        rows = self._node.run("rewards", *options, "--no-members", "--json")["followers"]
        times = {row["follower"]: tuple(row[f"{state}_s"] for state in STATES) for row in rows}
        self._compare(what, times, self._model.seconds(hours))


def _in_hours(length: re.Match[bytes]) -> bytes:
    return b"%d h" % (24 * int(length["days"]) + int(length["hours"] or 0))


def _as_one_row(parts: re.Match[bytes]) -> bytes:
    hours = int(parts["hours"]) + int(parts["more_hours"])
    return b"%s%s%d" % (parts["beginning"], parts["end"], hours)


def _euros(cents: int) -> str:
    return str(Decimal(cents).scaleb(-2))
