"""The statements of one payout as pages: what `payout --statements` writes, with a link to the owner."""

from __future__ import annotations

import hashlib
from base64 import b64encode
from contextlib import suppress
from urllib.parse import quote, urlsplit

from super_node.database.report import Records, ReportError
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.payouts.statement_facts import Facts, as_booked
from super_node.pay import record
from super_node.pay.history_texts import told
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import Statement
from super_node.pay.statement_style import statement_style
from super_node.runtime.asking import Asker
from super_node.settings import WebSettings
from super_node.web.pages import HTML, Page, refusal

NO_STATEMENT = refusal("ERR this owner has no statement for this payout", 404)
_LONG = 100  # rows. A longer statement is rendered beforehand, so that it does not hold up other requests
# A statement is one file, so its style is inline. The policy allows that style by its hash, and nothing else.
_STYLE_HASH = b64encode(hashlib.sha256(statement_style().encode()).digest()).decode()
_POLICY = (
    f"default-src 'none'; style-src 'sha256-{_STYLE_HASH}'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_HEADERS = (("Content-Security-Policy", _POLICY), ("Referrer-Policy", "no-referrer"))


class StatementPages:
    """The constructor reads a complete payout, which takes long. It raises RefusedError.

    As with --statements, there are none unless the ledger's figures have the recorded hash."""

    def __init__(
        self, cluster: Asker, records: Records | None, web: WebSettings, payer: str, payout: PayoutDescription
    ) -> None:
        self._cluster = cluster
        self._payout = payout.name
        self._period = payout.period
        self._root = urlsplit(web.url or "").path
        self._statements: dict[str, Statement] = {}
        periods = LedgerClient(cluster).period.all_periods()
        period = next((period for period in periods if period.name == payout.period), None)
        if period is None:
            return
        plan, result = frozen_plan(payout), Settlement(cluster, period).recorded(payout)
        if record.sha256_of(record.encode(payout.name, PeriodInfo.of(period), plan, result)) != payout.sha256:
            return
        facts = Facts(
            cluster,
            payer,
            payout.name,
            PeriodInfo.of(period),
            plan,
            result,
            payout.sha256,
            payout.complete_at,
            web.contact,
        )
        if records is not None and facts.lacking():
            with suppress(ReportError):  # the statement then says which downtime is not itemized
                facts.complete(records)
        self._renderer = facts.renderer
        self._statements = {owner: facts.statement(owner) for owner in facts.payments}
        self._long = {
            owner: self._prepared(statement)
            for owner, statement in self._statements.items()
            if _is_long(statement)
        }

    def page(self, owner: str, *, as_file: bool = False) -> Page:
        """Return an owner's statement, with its payment as it is now. as_file: as a download."""
        if owner not in self._statements:
            return NO_STATEMENT

        statement = self._current(self._statements[owner])
        if as_file:
            name = f"statement-{self._period}.html"
            headers = (*_HEADERS, ("Content-Disposition", f'attachment; filename="{name}"'))
            return Page(200, HTML, self._renderer.render(statement).encode(), headers)

        if owner not in self._long:
            return self._render(statement)
        if self._long[owner][0] != _since_payout(statement):
            self._long[owner] = _since_payout(statement), self._render(statement)
        return self._long[owner][1]

    def _prepared(self, statement: Statement) -> tuple[object, Page]:
        statement = self._current(statement)
        return _since_payout(statement), self._render(statement)

    def _current(self, statement: Statement) -> Statement:
        money = LedgerClient(self._cluster).money
        payments = money.all_payments(payout=self._payout, owner=statement.payment.owner)
        return as_booked(self._cluster, statement, self._payout, payments[0] if payments else None)

    def _render(self, statement: Statement) -> Page:
        back = f"{self._root}/o/{quote(statement.payment.owner)}"  # url_for needs a request
        return Page(200, HTML, self._renderer.render(statement, back).encode(), _HEADERS)


def _since_payout(statement: Statement) -> object:
    """Return the facts of a statement that can still change."""
    return statement.payment, statement.returned_at, told(statement.outcomes, str)


def _is_long(statement: Statement) -> bool:
    tables = statement.lines, statement.back_pay, statement.changes, *statement.outages.values()
    return sum(map(len, tables)) > _LONG
