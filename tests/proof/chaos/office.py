"""The fleet's part of a run: probed services, fleet changes and pay periods, and the questions about them."""

from __future__ import annotations

import contextlib
import json
import threading
from collections import Counter
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path
from typing import Any

import yaml

from super_node.remote.link import fields
from tests.proof.chaos import payroll
from tests.proof.chaos.audit import ms_of
from tests.proof.chaos.clerks import Admin, Cashier
from tests.proof.chaos.nodes import ChaosCluster
from tests.proof.chaos.payroll import Figures, Json, check_copies, figures_of
from tests.proof.chaos.services import Services, check_services, unmeasured
from tests.proof.chaos.work import Work
from tests.support.waiting import eventually

_AMOUNTS = itemgetter("owner", "earned", "amount", "carried")


class Office:
    """Adds the admin and the cashier to the threads of `work`, so that they rest with the clients.

    periods: as last listed, oldest first. figures: of each closed period, as first read."""

    def __init__(self, cluster: ChaosCluster, work: Work) -> None:
        self._cluster, self._work = cluster, work
        self.services = Services(cluster.network.gateway, work.stopped)
        self.admin = Admin(work.client("admin"), self._config, work.stopped)
        self.cashier = Cashier(work.client("cashier"), self._config, work.stopped)
        self.periods: list[Json] = []
        self.figures: dict[str, Figures] = {}
        self._trail: list[Json] = []
        self.services.start()
        self.admin.enroll(self.services.urls, cluster.directory / "fleet.csv")
        for clerk in (self.admin, self.cashier):
            work.threads.append(clerk)
            clerk.start()

    def _config(self) -> Path:
        """Write a config.yaml with the current members, for the calling thread."""
        settings = yaml.safe_load(self._cluster.config.read_text())
        settings["cluster"]["nodes"] = [self._cluster.addresses[n] for n in self._work.targets.addresses]
        file = self._cluster.directory / f"config-{threading.current_thread().name}.yaml"
        file.write_text(yaml.safe_dump(settings))
        return file

    def _ask(self, node: int, *words: str | int) -> Any:
        return json.loads(self._cluster.execute(node, *words, idempotent=True))

    def _everywhere(self, *words: str | int) -> dict[str, Any]:
        return {f"node {n}": self._ask(n, *words) for n in self._cluster.ids}

    def _infos(self) -> dict[str, Json]:
        ask, node = self._cluster.execute, self._cluster.ids[0]
        return {name: fields(ask(node, "FOLLOWER", "INFO", name)) for name in self.services.urls}

    def _listed(self, node: int) -> list[Json]:
        return list(reversed(self._ask(node, "PERIOD", "LIST")["periods"]))

    # --- after each round, while the clerks rest ------------------------------------------------------------

    def question(self) -> list[str]:
        """Return what is wrong with the services, the fleet, the periods and the payouts."""
        wrong = [f"{it.name}: {it.failure}" for it in (self.admin, self.cashier) if not it.resting.is_set()]
        claimed: Counter[str] = Counter()
        for paid in self.cashier.paid.values():
            claimed.update({each["follower"]: each["points"] for each in paid["claims"]})
        for follower in self._work.followers:
            follower.book.paid_out = claimed[follower.name]
        wrong += check_services(self._infos(), self.services.stalls)
        for page in self._everywhere("FLEET", "LIST").values():
            wrong += payroll.check_fleet(self.admin.terms, page["followers"])
        self._trail = sorted(self._read_trail(), key=itemgetter("serial"))
        wrong += payroll.check_trail(self.admin.changes, self._trail)
        return [*wrong, *self._check_periods(), *self._check_payouts()]

    def _read_trail(self) -> Iterator[Json]:
        before = 0
        while before is not None:
            page = self._ask(self._cluster.ids[0], "FLEET", "AUDIT", before)
            yield from page["entries"]
            before = page["before"]

    def _check_periods(self) -> Iterator[str]:
        first = self._cluster.ids[0]
        ended = sum(each["state"] != "running" for each in self._listed(first))
        eventually(
            lambda: all(each["state"] != "closing" for each in self._listed(first)[:ended]),
            "the periods that have ended closing",
        )
        for node in self._cluster.ids:
            before, self.periods = self.periods, self._listed(node)
            yield from payroll.check_periods(before, self.periods)
        # The oldest period may expire at any moment, once the ledger keeps as many as it can.
        for period in [each for each in self.periods if each["state"] == "closed"][-50:]:
            name = period["period"]
            pages = self._everywhere("PERIOD", "SHARES", name, 0)
            copies = {where: figures_of(page["shares"]) for where, page in pages.items()}
            if name not in self.figures:
                self.figures[name] = copies[f"node {first}"]
                yield from payroll.check_figures(period, self.figures[name], self._trail)
            yield from check_copies(f"the closed period {name}", self.figures[name], copies)

    def _check_payouts(self) -> Iterator[str]:
        previous, payouts = None, {each["period"]: each["payout"] for each in self.periods if each["payout"]}
        yield from check_copies(
            "the payouts", {name: name for name in self.cashier.paid}, {"the log": payouts}
        )
        for name, paid in self.cashier.paid.items():
            added = self.cashier.added[previous["payout"]] if previous else {}
            yield from payroll.check_payout(paid, self.figures[name], previous, added)
            pages = self._everywhere("MONEY", "PAGE", name, 1)  # page 0 has the lines
            copies = {where: [*map(_AMOUNTS, page["payments"])] for where, page in pages.items()}
            yield from check_copies(f"payout {name}", [*map(_AMOUNTS, paid["owners"])], copies)
            previous = paid
        balances = {
            where: page["balances"] for where, page in self._everywhere("MONEY", "BALANCES", 0).items()
        }
        yield from self.cashier.accounts.check_balances(balances)

    # --- at the end -----------------------------------------------------------------------------------------

    def conclude(self) -> list[str]:
        """Return what the run has failed to show. The clerks must rest. A short run waits for a payout."""
        for name, terms in self.admin.terms.items():
            if terms.retired:  # perhaps before its first probe
                self.admin.enroll_again(name)
        with contextlib.suppress(AssertionError):
            eventually(lambda: not unmeasured(self._infos()), "every service being measured")
        wrong = unmeasured(self._infos())
        self.cashier.rest.clear()
        eventually(lambda: self.cashier.paid, "a period being closed and paid", 60)
        self._work.rest()
        name, paid = next(iter(self.cashier.paid.items()))
        again, same = self.cashier.pay(name), itemgetter("sha256", "owners", "claims")
        wrong += check_copies(f"payout {name}", same(paid), {"its repetition": same(again)})
        return wrong + self.question()

    def check_documents(self, database: Any) -> list[str]:
        """Return how MongoDB, which has caught up, differs from what the nodes have returned."""
        stored = {each["period"]: each for each in database["periods"].find()}
        wrong = []
        for period in (each for each in self.periods if each["period"] in self.figures):
            name, document = period["period"], stored[period["period"]]
            span = ms_of(document["from"]), ms_of(document["until"]), document["closed_at"] is not None
            wrong += check_copies(
                f"period {name}", (period["from"], period["until"], True), {"MongoDB": span}
            )
            shares = database["shares"].find({"period": name})
            parts = [{"follower": each["node"], **part} for each in shares for part in each["parts"]]
            wrong += check_copies(f"period {name}", self.figures[name], {"MongoDB": figures_of(parts)})
        for name, paid in self.cashier.paid.items():
            pages = list(database["payments"].find({"payout": name}))
            found = {it["sha256"] for it in pages}, [_AMOUNTS(row) for it in pages for row in it["payments"]]
            wanted = {paid["sha256"]}, [*map(_AMOUNTS, paid["owners"])]
            wrong += check_copies(f"payout {name}", wanted, {"MongoDB": found})
        wrong += self.cashier.accounts.check_journal(database["journal"].find())
        trail = list(database["audit"].find().sort("serial"))
        return wrong + [f"MongoDB: {text}" for text in payroll.check_trail(self.admin.changes, trail)]

    def figures_of_the_run(self) -> dict[str, int]:
        """Return how much has happened."""
        return {
            "periods closed": len(self.figures),
            "payouts": len(self.cashier.paid),
            "returned payments": sum("bob" in each for each in self.cashier.added.values()),
            "fleet changes": sum(map(len, self.admin.changes.values())),
            "fleet files applied": self.admin.applied,
            "commands run again": self.admin.reruns + self.cashier.reruns,
            "stalls of the services": len(self.services.stalls),
        }
