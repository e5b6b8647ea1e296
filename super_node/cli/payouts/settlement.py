"""Records in the ledger the payout of a period that pay/settlement.py has computed.

ledger/money/period_payouts.py describes the commands. All of them are idempotent, so any run can finish a
payout.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from super_node.cli.output import Advance, DoneSoFar, Stage
from super_node.ledger.money.payments import ROWS_A_PAGE, Page
from super_node.operations.payouts.runs import all_claims
from super_node.pay import record
from super_node.pay.compute import Result
from super_node.pay.plan import Plan
from super_node.pay.reading import (
    Payout,
    Period,
    Progress,
    as_payout,
    frozen_plan,
)
from super_node.pay.settlement import Settlement
from super_node.remote.cluster import ClusterClient, ClusterError


class Bar(NamedTuple):
    """A progress bar, as progress_bar() yields it."""

    stage: Stage
    advance: Advance

    def of(self, what: str) -> Progress:
        """Return a function that shows the progress of this step."""
        so_far = DoneSoFar(self.advance)

        def progress(done: int, total: int) -> None:
            if not so_far.done:
                self.stage(what, total)
            so_far(done, total)

        return progress


class Recorder(Settlement):
    """A settlement that can also make the payout."""

    def __init__(self, cluster: ClusterClient, bar: Bar, period: Period) -> None:
        super().__init__(cluster, period, bar.of)
        self._client = cluster

    def start(self, name: str, plan: Plan) -> tuple[Payout, bool]:
        """Begin the payout unless its name exists. Return it, and whether this run has begun it."""
        run, encoded = secrets.token_hex(8), msgspec.json.encode(plan).decode()
        payout = as_payout(self._cluster.ask("PERIOD", "START", name, self.period.name, encoded, run))
        if payout.period != self.period.name:
            raise ClusterError(f"another run has just taken the name {name}: see `payouts`")
        return payout, payout.run == run

    def finish(self, payout: Payout) -> Payout:
        """Claim the period's points, then compute and record the amounts. Return the complete payout."""
        name, plan = payout.name, frozen_plan(payout)
        all_claims(self._client, "PAYOUT", name, progress=self._progress_of("claiming points"))
        result = self.compute(plan)
        sha256 = record.sha256_of(record.encode(name, self.period.info, plan, result))
        pages, progress = list(_pages(result)), self._progress_of("recording the amounts")
        for number, page in enumerate(pages):
            self._cluster.ask("PERIOD", "RECORD", name, sha256, str(number), _json(page))
            progress(number + 1, len(pages))
        return as_payout(
            self._cluster.ask("PERIOD", "COMMIT", name, sha256, str(len(pages)), _json(result.totals))
        )


def _pages(result: Result) -> Iterator[Page]:
    for table in Page.__struct_fields__:
        rows = getattr(result, table)
        for begin in range(0, len(rows), ROWS_A_PAGE):
            yield Page(**{table: tuple(rows[begin : begin + ROWS_A_PAGE])})


def _json(value: msgspec.Struct) -> str:
    return msgspec.json.encode(value).decode()
