"""Cashiers who pay periods and correct the books. money.py checks the results.

They know the books as the newest entry has left them, so their commands may be stale when they arrive. Runs
compete with other names and results, break off, and send amounts that the ledger must refuse.
"""

from __future__ import annotations

import hashlib
import json
import random
from decimal import Decimal
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any

from super_node.commands import Arguments
from tests.proof.simulation.money import CURRENCY, OPEN, Payout, Row
from tests.proof.simulation.office import OWNERS

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

POOLS = ("80.00", "150.00")  # two owners may earn more than the smaller one
CENT, ZERO = Decimal("0.01"), Decimal("0.00")
FILE = {"format": "paypal", "name": "file", "execute_on": "2000-01-01", "settings": "{}"}


def _json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"), default=str)


def _plan(**amounts: str) -> str:
    return _json({"currency": CURRENCY, "decimals": 2, **amounts})


class Cashier:
    """Each method but `act` returns command lines."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation, books = simulation, simulation.machines.books
        self._money, self._periods, self._accounts = books.money, books.periods, books.office.accounts
        self._numbers, self.is_closed = count(), False

    def act(self, rng: random.Random) -> None:
        """Send the next commands to any node, until `is_closed`."""
        simulation = self._simulation
        if self.is_closed:
            return
        pause_ms = rng.uniform(0.1, 0.4) * simulation.scenario.service.policy.interval_ms
        simulation.at(simulation.now + pause_ms, partial(self.act, rng))
        lines = [
            f"OWNER SET {each} ACCOUNT {each}@example.org" for each in OWNERS if each not in self._accounts
        ]
        lines += self._pay(rng) if rng.random() < 0.6 else []
        if self._accounts:
            choices = self._adjust, self._move, self._set_plan, *[self._follow_up, self._settle] * 2
            lines += [line for each in rng.choices(choices, k=2) for line in each(rng)]
        if lines and (node := simulation.any_node(rng)) is not None:
            commands = [line.encode().split() for line in lines]
            simulation.workload.ask(node, commands, True, partial(self._answered, commands), lambda: None)

    def _answered(self, commands: list[Arguments], replies: list[Any]) -> None:
        for words, reply in zip(commands, replies, strict=True):
            self._money.acknowledge(words, reply)

    def _pay(self, rng: random.Random) -> list[str]:
        periods = self._periods
        name = periods.unfinished if rng.random() < 0.8 else ""
        if not name and periods.closed and rng.random() < 0.7:
            period = rng.choice([*periods.ends][max(0, len(periods.closed) - 2) : len(periods.closed) + 1])
            name = f"{period}.{len(periods.undone)}{rng.choice('ab')}"
        elif not name and any(self._money.owed(each) > 0 for each in self._accounts):
            name = f"owed.{next(self._numbers)}"
        elif not name:
            return []
        period = name.partition(".")[0]
        if period == "owed":
            lines = [f"MONEY OWED {name} {_plan(pool='0.00')} run"]
        else:
            lines = [f"PERIOD START {name} {period} {_plan(rate='1')} run"]
            if name == periods.unfinished or name in periods.results:  # else it may claim all balances
                lines.append(f"REWARD PAYOUT {name} 0")
        lines += self._record(rng, name, is_owed=period == "owed")
        return lines[: rng.choice((-2, -1, None, None, None, None))]

    def _record(self, rng: random.Random, name: str, *, is_owed: bool) -> list[str]:
        """Record a page for each of two owners, and commit them."""
        rows = [self._row(rng, each, is_owed=is_owed) for each in sorted(self._accounts)]
        pages = [_json({"payments": rows[at : at + 1]}) for at in range(2)]
        earned, total = (sum(row[key] for row in rows) + ZERO for key in ("earned", "amount"))
        totals = dict.fromkeys(("carried_in", "back_pay", "carried", "remainder"), ZERO)
        totals |= {"currency": CURRENCY, "budget": earned, "total": total}
        sha256 = hashlib.sha256("".join(pages).encode()).hexdigest()
        lines = [f"PERIOD RECORD {name} {sha256} {number} {page}" for number, page in enumerate(pages)]
        if rng.random() < 0.1:  # another run replaces a page
            lines.append(f"PERIOD RECORD {name} {'2' * 64} 1 {{}}")
        return [*lines, f"PERIOD COMMIT {name} {sha256} 2 {_json(totals)}"]

    def _row(self, rng: random.Random, owner: str, *, is_owed: bool) -> Row:
        earned = ZERO if is_owed else rng.randrange(6500) * CENT
        due = max(ZERO, self._money.owed(owner) + earned)
        amount = rng.choices((due, ZERO, due + CENT), (16, 3, 1))[0]
        payee = {"owner": owner, "name": owner, "account": self._accounts[owner], "account_changed_at": None}
        unused = dict.fromkeys(("back_pay", "carried_in", "carried"), ZERO)
        return payee | unused | {"earned": earned, "amount": amount, "held": ""}

    def _adjust(self, rng: random.Random) -> list[str]:
        owner, amount = rng.choice([*self._accounts]), rng.randrange(-1000, 5000) * CENT
        return [f"MONEY ADJUST {owner} {amount} {CURRENCY} agreed k{next(self._numbers)}"] * rng.randint(1, 2)

    def _move(self, rng: random.Random) -> list[str]:
        owners, amount = " ".join(rng.sample(OWNERS, 2)), rng.choice(("ALL", "7.01"))
        return [f"MONEY MOVE {owners} {amount} {CURRENCY} sold k{next(self._numbers)}"] * rng.randint(1, 2)

    def _set_plan(self, rng: random.Random) -> list[str]:
        names = [*self._periods.ends][: len(self._periods.closed) + 1][-3:]
        file = {"unit": "day", "plan": _plan(pool=rng.choice(POOLS)), "approval": rng.random() < 0.3}
        return [f"PLAN SET {rng.choice(names)} {_json(file)}"] if names else []

    def _follow_up(self, rng: random.Random) -> list[str]:
        """Approve, export, mark or undo one of the latest payouts."""
        live = [(name, each) for name, each in self._money.payouts.items() if not each.is_undone]
        if not live:
            return []
        (name, payout), kind = rng.choice(live[-2:]), rng.random()
        if kind < 0.55:
            return self._approve(rng, name, payout) * (rng.random() < 0.5) + self._export(rng, name, payout)
        if kind < 0.75:
            return [f"REWARD PAID {name}"]
        return [f"REWARD UNDO {self._periods.unfinished or name} 0"]

    def _approve(self, rng: random.Random, name: str, payout: Payout) -> list[str]:
        rows = (
            f"{it.owner} {it.amount} {it.account or self._accounts[it.owner]}\n"
            for it in payout.payments.values()
        )
        user = rng.choice(("~BY ops admin", "~BY ops admin", ""))
        return [f"{user} MONEY APPROVE {name} {hashlib.sha256(''.join(rows).encode()).hexdigest()}"]

    def _export(self, rng: random.Random, name: str, payout: Payout) -> list[str]:
        """A file may leave a payment out, and an account may be replaced before the export is complete."""
        owners = [it.owner for it in payout.payments.values() if it.state in OPEN and rng.random() < 0.85]
        run, lines = f"r{next(self._numbers)}", []
        for page, owner in enumerate(owners):
            lines.append(
                f"MONEY PREPARE {name} {run} {page} {_json([[owner, self._accounts[owner], owner, None]])}"
            )
        if owners and rng.random() < 0.15:
            lines.append(f"OWNER SET {owners[0]} ACCOUNT {run}@example.org")
        return [*lines, f"MONEY EXPORT {name} {run} {len(owners)} {payout.exports} {_json(FILE)}"] * bool(
            owners
        )

    def _booking(self, rng: random.Random, payment: str) -> str:
        day = rng.randint(1, 3)
        line = {
            "action": rng.choice(("debit", "debit", "return")),
            "payout": self._money.payments[payment].payout,
            "payments": [payment],
            "booking": {
                "subject": payment,
                "message": f"camt.05{rng.randint(2, 3)}",
                "day": f"1970-01-0{day}",
            },
            "reason": "bank",
            "date": day * 86_400_000 - 43_200_000,
        }
        return f"MONEY BANK {_json([line])}"

    def _settle(self, rng: random.Random) -> list[str]:
        ids = [*self._money.payments][-3:]
        if not ids:
            return []
        lines = self._change_state(rng, ids)
        if rng.random() < 0.5:
            lines += [self._booking(rng, rng.choice(ids)) for _ in range(3)]
        if rng.random() < 0.4:
            lines += [f"MONEY REOPEN {each} mistake" for each in ids]
        return lines

    def _change_state(self, rng: random.Random, ids: list[str]) -> list[str]:
        return [
            f"MONEY {rng.choice(('CONFIRM {}', 'CONFIRM {} late', 'RETURN {} closed'))}".format(
                rng.choice(ids)
            )
        ]
