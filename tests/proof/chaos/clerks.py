"""An admin who changes the fleet and a cashier who pays each closed period, both while the faults strike."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.proof.chaos.accounts import Accounts, transfers_in
from tests.proof.chaos.clients import Client, LostError, NotSentError, code_of
from tests.proof.chaos.payroll import ACCOUNTS, POOL, Change, Terms, cents
from tests.proof.chaos.services import FLAPPING
from tests.support.cluster import PROGRAM, ROOT

IN_THE_FILE = ("web", "closed", FLAPPING)  # `fleet apply` changes these services, and commands the others
APPLY_EVERY = 8  # changes


class NobodyToPayError(Exception):
    """A payout was refused because its file would be empty, as after a period without any uptime."""


class Clerk(threading.Thread):
    """Does one task after another. It rests only when a task is acknowledged.

    config: returns a config.yaml with the current members. failure: why the program failed last."""

    pause_s = 1.0

    def __init__(self, client: Client, config: Callable[[], Path], stopped: threading.Event) -> None:
        super().__init__(name=client.name, daemon=True)
        self.client, self._config, self._stopped = client, config, stopped
        self.rest, self.resting = threading.Event(), threading.Event()
        self.failure, self.reruns = "", 0

    def run(self) -> None:
        """Work until stopped."""
        try:
            while not self._stopped.wait(0.05 if self.rest.is_set() else self.pause_s):
                if self.rest.is_set():
                    self.resting.set()
                else:
                    self.resting.clear()
                    self.task()
        except InterruptedError:
            pass
        except Exception as error:  # noqa: BLE001 - a dead clerk must not pass for a quiet one
            self.client.findings.wrong.append(f"{self.name} failed: {error!r}")
        finally:
            self.resting.set()
            self.client.hang_up()

    def task(self) -> None:
        """Do the next thing."""
        raise NotImplementedError

    def send(self, *words: str | int) -> None:
        """Have a command executed exactly once."""
        reply, answered = self.client.until_answered(words, self._stopped.is_set)
        if not answered:
            raise InterruptedError
        assert not code_of(reply), f"{words} answered {reply}"

    def program(self, *words: str) -> Any:
        """Run a command of super_node.py until it succeeds, as its documentation says. Return its JSON."""
        while not self._stopped.is_set():
            command = [*PROGRAM, *words, "--json", "--config", str(self._config())]
            done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=300)
            if done.returncode == 0:
                return json.loads(done.stdout)
            if "To make the payout without a file, omit" in done.stderr:
                raise NobodyToPayError
            self.failure, self.reruns = f"{words}: {done.stderr}", self.reruns + 1
            assert done.returncode == 1 and "Traceback" not in done.stderr, f"{self.failure} {done.stdout}"
            self._stopped.wait(1.0)
        raise InterruptedError


class Admin(Clerk):
    """terms: of each service, as acknowledged. changes: each service's acknowledged changes, in order."""

    pause_s = 0.7

    def enroll(self, urls: dict[str, str], file: Path) -> None:
        """Add the owners and the services. file: where to keep the fleet file."""
        self._urls, self._file, self._tasks = urls, file, 0
        self.terms = dict.fromkeys(urls, Terms("ann"))
        self.changes: dict[str, list[Change]] = {name: [] for name in urls}
        self.applied = 0
        for owner, account in ACCOUNTS.items():
            self.send("OWNER", "SET", owner, "NAME", owner, "ACCOUNT", account)
        for name, url in urls.items():
            self.send("FOLLOWER", "SET", name, "ENROLL", "NAME", name, "OWNER", "ann", "CHECK", url)

    def task(self) -> None:
        """Apply a changed fleet file, or change one service by a command."""
        rng, self._tasks = self.client.rng, self._tasks + 1
        if self._tasks % APPLY_EVERY == 2:
            self._apply({name: Terms(rng.choice([*ACCOUNTS]), rng.randint(1, 3)) for name in IN_THE_FILE})
            return
        name = rng.choice(sorted(self.terms.keys() - IN_THE_FILE))
        terms, drawn = self.terms[name], rng.random()
        if terms.retired:
            self.enroll_again(name)
            return
        if drawn < 0.2:
            self.send("FOLLOWER", "RETIRE", name)
            terms = terms._replace(retired=True)
        elif drawn < 0.6:
            terms = terms._replace(weight=rng.randint(1, 3))
            self.send("FOLLOWER", "WEIGHT", name, terms.weight)
        else:
            terms = terms._replace(owner=rng.choice([*ACCOUNTS]))
            self.send("FOLLOWER", "SET", name, "OWNER", terms.owner)
        self._acknowledged(name, terms)

    def enroll_again(self, name: str) -> None:
        """End a service's retirement."""
        self.send("FOLLOWER", "SET", name, "ENROLL")
        self._acknowledged(name, self.terms[name]._replace(retired=False))

    def _apply(self, wanted: dict[str, Terms]) -> None:
        rows = [f"{name},{self._urls[name]},{each.owner},{each.weight}\n" for name, each in wanted.items()]
        self._file.write_text("".join(["name,url,owner,weight\n", *rows]))
        self.program("fleet", "apply", str(self._file))
        self.applied += 1
        for name, terms in wanted.items():
            self._acknowledged(name, terms)

    def _acknowledged(self, name: str, terms: Terms) -> None:
        before, self.terms[name] = self.terms[name], terms
        self.changes[name] += [
            each for each in terms._asdict().items() if each not in before._asdict().items()
        ]


class Cashier(Clerk):
    """paid: the JSON of each payout, by period, oldest first. A payout has its period's name.
    added: the cents of the return or bonus that has followed each payout, by owner."""

    def __init__(self, client: Client, config: Callable[[], Path], stopped: threading.Event) -> None:
        super().__init__(client, config, stopped)
        self.paid: dict[str, Any] = {}
        self.added: dict[str, dict[str, int]] = {}
        self.accounts = Accounts()

    def task(self) -> None:
        """Pay the oldest closed period that is not paid yet."""
        try:
            (reply,) = self.client.ask(["PERIOD", "LIST"])
        except NotSentError, LostError:
            return
        if code_of(reply):
            self.client.hang_up()
            return
        for period in reversed(json.loads(reply)["periods"]):
            if period["state"] == "closed" and period["period"] not in self.paid:
                self.paid[period["period"]] = self._settle(period["period"])
                return

    def _settle(self, name: str) -> Any:
        """Pay a period by SEPA. Then Bob's transfer comes back, or Ann gets a bonus."""
        file, accounts = self._config().with_name(f"{name}.xml"), self.accounts
        try:
            paid = self.program("payout", name, "--period", name, "--pool", str(POOL), "--sepa", str(file))
        except NobodyToPayError:
            paid = self.pay(name)
            assert not cents(paid["total"]), f"payout {name} was refused a file, but pays {paid['total']}"
        transfers = transfers_in(file)
        accounts.credited.update({each["owner"]: cents(each["earned"]) for each in paid["owners"]})
        accounts.received.update({owner: amount for owner, (_, amount) in transfers.items()})
        self.send("REWARD", "PAID", name)
        if "bob" in transfers and len(self.paid) % 3 != 2:
            self.send("MONEY", "RETURN", transfers["bob"][0], "account closed")
            self.added[name] = {"bob": transfers["bob"][1]}
            accounts.received.subtract(self.added[name])
        else:
            self.send("MONEY", "ADJUST", "ann", "1.25", "EUR", "a bonus", name)
            self.added[name] = {"ann": 125}
            accounts.credited.update(self.added[name])
        return paid

    def pay(self, period: str) -> Any:
        """Return the JSON of a period's payout, which is made unless it is complete."""
        return self.program("payout", period, "--period", period, "--pool", str(POOL))
