"""Renders an owner's statement as one HTML page without scripts or external resources.

A page has only that owner's figures, the plan, and the two sums that set the price: all scores and all back
pay. The same facts always give the same page.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cache, lru_cache
from typing import NamedTuple

from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.interruptions import joined
from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.pay_history import Outcome
from super_node.ledger.money.payments import BackPay, Line, Payment
from super_node.pay.compute import PayoutResult
from super_node.pay.currency_units import display
from super_node.pay.explanation import Calculation, number
from super_node.pay.history_texts import told
from super_node.pay.plan import Plan
from super_node.pay.record import Anonymous, PeriodInfo
from super_node.pay.statement_style import TEMPLATE, statement_style
from super_node.runtime.bidi import isolated_html
from super_node.runtime.formatting import exact_duration
from super_node.runtime.titles import payout_title, period_title
from super_node.runtime.zones import zone_named

RECORD_FILE = "payout.json"
PREVIEW_FILE = "preview.json"
ANONYMOUS_FILE = "anonymous.json"


class Downtime(NamedTuple):
    """An outage, as far as it lies in the period and in one owner's time."""

    begins_at: int
    until: int
    reason: str


class Change(NamedTuple):
    """A change or correction. follower: "" for the owner itself. span: the time that it is about."""

    at: int
    follower: str
    text: str
    span: tuple[int, int] | None = None


class Movement(NamedTuple):
    """A change of an owner's balance since the previous payout. units: as journal.exact has them."""

    at: int
    text: str
    units: int


class Statement(NamedTuple):
    """The facts about one owner. outages: by follower.

    outcomes: what became of a payment that came back, or of the pay that the payout has held back."""

    payment: Payment
    lines: Sequence[Line]
    back_pay: Sequence[BackPay]
    outages: Mapping[str, Sequence[Downtime]]
    changes: Sequence[Change]
    movements: Sequence[Movement] = ()
    returned_at: int | None = None  # when its payment came back
    interruptions: Mapping[str, Sequence[tuple[int, int]]] = {}  # of the outages, by follower
    outcomes: Sequence[Outcome] = ()
    former_names: Mapping[str, str] = {}  # of the services that it no longer has, as of the transfer

    def unlisted_ms(self, line: Line) -> int:
        """Return how much of a line's downtime is not among the outages."""
        return line.down_ms - total_ms(self.outages.get(line.follower, ()))


class PayoutFacts(NamedTuple):
    """The facts that all statements share.

    names: the followers' display names by id. changes_from: earlier changes are no longer known."""

    payer: str
    name: str
    period: PeriodInfo
    plan: Plan
    result: PayoutResult
    sha256: str
    is_preview: bool
    names: Mapping[str, str]
    anonymous: Anonymous
    changes_from: int = 0
    contact: str | None = None


def total_ms(outages: Iterable[Downtime]) -> int:
    """Return the length of all these outages."""
    return sum(outage.until - outage.begins_at for outage in outages)


class Renderer:
    """Renders the statements of one payout with templates/statement.html."""

    def __init__(self, payout: PayoutFacts) -> None:
        # Here, because most commands render no statement.
        from jinja2 import Environment, FileSystemLoader, pass_context

        self._payout = payout
        self._plan = payout.plan
        self._zone = zone_named(payout.period.zone)
        calculation = Calculation(payout.plan, payout.period.length_ms, payout.result)
        self._calculation = calculation

        jinja = Environment(
            loader=FileSystemLoader(TEMPLATE.parent), autoescape=True, trim_blocks=True, auto_reload=False
        )
        jinja.globals.clear()  # every render would copy them
        jinja.filters.update(
            abbreviated=abbreviated,
            day=self._day,
            duration=exact_duration,
            explained=calculation.of,
            grouped="{:,}".format,
            money=lru_cache(maxsize=256)(self._money),
            name=pass_context(lambda page, follower: self._name(page["statement"], follower)),
            time=lru_cache(maxsize=256)(self._time),  # every statement has the period's times
            uptime=calculation.uptime,
            weight=lambda line: number(line.weight_ms, line.enrolled_ms, 2) if line.enrolled_ms else "–",
            sentence=calculation.sentence,
            period=cache(period_title),
            payout=cache(payout_title),
        )
        self._template = jinja.get_template(TEMPLATE.name)

    def render(self, statement: Statement, back: str = "") -> str:
        """Return the whole page. back: the URL of the owner's page, for a statement that a node serves."""
        payout = self._payout
        calculation = self._calculation
        payment = statement.payment
        lines = statement.lines
        page = self._template.render(
            style=statement_style(),
            back=back,
            kind="Preview of a statement" if payout.is_preview else "Statement",
            payout=payout,
            period=payout.period,
            statement=statement,
            payment=payment,
            lines=lines,
            story=told(statement.outcomes, self._day, of_return=statement.returned_at is not None),
            additions=self._additions(statement),
            cap=calculation.cap_sentence(payment, lines),
            terms=calculation.terms(lines),
            outages=[*_outages(statement)],
            anonymous_file=ANONYMOUS_FILE,
            anonymous_id=payout.anonymous.owners.get(payment.owner, "not listed"),
        )
        return page if back else isolated_html(page)  # a node isolates every page that it serves

    def _additions(self, statement: Statement) -> list[tuple[str, int | None, str]]:
        """Return the text, the moment and the amount of each row between the services and the payment."""
        payment = statement.payment
        earned = exact(payment.earned)
        back_pay = exact(payment.back_pay)
        beyond_lines = earned - sum(exact(line.amount) for line in statement.lines)
        before_payout = exact(payment.carried_in) - exact(payment.debt)
        opening = before_payout - sum(movement.units for movement in statement.movements)
        closing = before_payout + earned + back_pay - exact(payment.amount)

        rows: list[tuple[str, int | None, int]] = [
            ("Rounding" if beyond_lines > 0 else "Above the cap", None, beyond_lines),
            ("Back pay for excused outages in earlier periods", None, back_pay),
            ("Held back by earlier payouts" if opening > 0 else "Earlier negative balance", None, opening),
            *((movement.text, movement.at, movement.units) for movement in statement.movements),
            (
                "Held back for a later payout" if closing > 0 else "Left to deduct from a later payout",
                None,
                -closing,
            ),
        ]
        return [(text, at, as_decimal(units, self._plan.decimals)) for text, at, units in rows if units]

    def _name(self, statement: Statement, follower: str) -> str:
        return statement.former_names.get(follower) or self._payout.names.get(follower, follower)

    def _money(self, amount: str) -> str:
        return f"{display(amount).replace('-', '−')}\u00a0{self._plan.currency}"

    def _day(self, at_ms: int) -> str:
        return f"{self._local(at_ms):%-d %b %Y}"

    def _time(self, at_ms: int) -> str:
        return f"{self._local(at_ms):%-d %b %Y, %H:%M:%S %Z}"

    def _local(self, at_ms: int) -> datetime:
        return datetime.fromtimestamp(min(at_ms, LAST_MS) // 1000, self._zone)


def _outages(statement: Statement) -> Iterator[tuple[str, Downtime | None, int]]:
    """Yield each outage with its follower and its length. None stands for downtime that is not itemized."""
    for line in statement.lines:
        interruptions = statement.interruptions.get(line.follower, ())
        for parts in joined(statement.outages.get(line.follower, ()), interruptions):
            yield line.follower, parts[0]._replace(until=parts[-1].until), total_ms(parts)
        if unlisted_ms := statement.unlisted_ms(line):
            yield line.follower, None, unlisted_ms
