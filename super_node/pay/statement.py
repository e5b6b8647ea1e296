"""Renders an owner's statement as one HTML page without scripts or external resources.

A page has only that owner's figures, the plan, and the two sums that set the price: all scores and all back
pay. The same facts always give the same page.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from functools import lru_cache
from html import escape
from typing import NamedTuple

from super_node.ledger.enrollment.owner_commands import abbreviated
from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.payments import LAST_MS, BackPay, Line, Payment
from super_node.pay.calculation import Calculation, number, seconds
from super_node.pay.compute import Result
from super_node.pay.money import display
from super_node.pay.plan import Plan
from super_node.pay.record import Anonymous, PeriodInfo
from super_node.runtime.zones import zone_named

RECORD_FILE, PREVIEW_FILE = "payout.json", "preview.json"
ANONYMOUS_FILE = "anonymous.json"

STYLE = """
@page { size: A4; margin: 16mm }
body { font: 15px/1.45 system-ui, sans-serif; color: #1a1a1a; background: #fff; max-width: 62rem;
  margin: 0 auto; padding: 1rem; overflow-wrap: break-word; font-variant-numeric: tabular-nums }
h1 { font-size: 1.6em; margin: .3em 0 }
h2 { font-size: 1.15em; margin: 1.7em 0 .4em; break-after: avoid }
dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: .15em 1.2em }
dt, small { color: #555 }
dd { margin: 0 }
small { font-size: .9em }
td small { display: block }
table { border-collapse: collapse; width: 100%; margin: .6em 0; font-size: .93em }
th, td { padding: .35em .5em; border-bottom: 1px solid #ccc; text-align: left; vertical-align: top }
th:first-child, td:first-child { padding-left: 0 }
th:last-child, td:last-child { padding-right: 0 }
thead th { border-color: #555 }
tr, footer { break-inside: avoid }
td:first-child, code { overflow-wrap: anywhere }
td:first-child { min-width: 8em }
.times :is(th, td) + *, .figures :is(th, td):last-child, .sums td + td { text-align: right }
.times td + td { white-space: nowrap }
.sums tr:last-child { font-weight: bold }
.amount, .preview { border: 1px solid #555; padding: .7em 1em }
.amount strong { font-size: 1.5em; display: block }
.preview { border: 3px dashed #a40000; color: #a40000; font-weight: bold }
@media screen and (max-width: 54rem) {
  thead { display: none }
  table:not(.sums) tr { display: block; border-bottom: 1px solid #ccc; padding: .5em 0 }
  table:not(.sums) td { display: block; border: 0; padding: .1em 0 .1em 7.5em; text-align: left }
  table:not(.sums) td:first-child { padding: 0; font-weight: bold }
  td + td[data-name]::before { content: attr(data-name); float: left; margin-left: -7.5em; color: #555 }
}
@media print { body { font-size: 9.5pt; padding: 0; max-width: none } .times { font-size: .82em } }
"""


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
    """The facts about one owner. outages: by follower."""

    payment: Payment
    lines: Sequence[Line]
    back_pay: Sequence[BackPay]
    outages: Mapping[str, Sequence[Downtime]]
    changes: Sequence[Change]
    movements: Sequence[Movement] = ()
    returned_at: int | None = None  # when its payment came back

    def unlisted_ms(self, line: Line) -> int:
        """Return how much of a line's downtime is not among the outages."""
        return line.down_ms - total_ms(self.outages.get(line.follower, ()))


class Payout(NamedTuple):
    """The facts that all statements share.

    names: the followers' display names by id. changes_from: earlier changes are no longer known."""

    payer: str
    name: str
    period: PeriodInfo
    plan: Plan
    result: Result
    sha256: str
    is_preview: bool
    names: Mapping[str, str]
    anonymous: Anonymous
    changes_from: int = 0


def total_ms(outages: Iterable[Downtime]) -> int:
    """Return the length of all these outages."""
    return sum(each.until - each.begins_at for each in outages)


class Renderer:
    """Renders the statements of one payout. Methods return HTML, and escape every text that they insert."""

    def __init__(self, payout: Payout) -> None:
        self._payout, self._plan, self._period = payout, payout.plan, payout.period
        self._zone = zone_named(payout.period.zone)
        self._time = lru_cache(maxsize=256)(self._format_time)  # every statement has the period's times
        self._calculation = Calculation(payout.plan, payout.period.length_ms, payout.result)

    def render(self, statement: Statement) -> str:
        """Return the whole page."""
        payout, payment = self._payout, statement.payment
        kind = "Preview of a statement" if payout.is_preview else "Statement"
        parts = (
            '<!DOCTYPE html>\n<html lang="en">\n<meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            f"<title>{kind} {escape(self._period.name)}: {escape(payment.name)}</title>",
            f"<style>{STYLE}</style>",
            f"<h1>{kind} for <bdi>{escape(payment.name)}</bdi></h1>",
            self._summary(payment),
            self._balance(statement),
            self._why_less(statement),
            self._services(statement.lines),
            "<h2>Calculation</h2>",
            self._earnings(statement.lines),
            self._back_pay(statement.back_pay),
            self._sums(statement),
            self._outages(statement),
            self._changes(statement.changes),
            self._footer(payment.owner),
        )
        return "\n".join(filter(None, parts)) + "\n</html>\n"

    def _summary(self, payment: Payment) -> str:
        payout, period = self._payout, self._period
        account = abbreviated(payment.account)
        if payment.account_changed_at is not None:
            account += f" (changed {self._time(payment.account_changed_at)})"
        facts = {
            "Payer": payout.payer,
            "Payout": payout.name,
            "Period": f"{period.name} ({period.zone})",
            "From": self._time(period.begins_at),
            "Until": self._time(period.until),
            "Owner id": payment.owner,
            "Account": account,
        }
        carried = f"{self._money(payment.carried)} is carried to the next payout, because"
        why = {
            "": "",
            "no account": f"{carried} the payer has no account for you.",
            "below minimum": f"{carried} it is below the minimum of {self._money(self._plan.minimum)}.",
        }[payment.held]
        preview = '<p class="preview">Preview: this is a dry run. Nothing is paid; figures may change.</p>\n'
        return (
            f"{preview * payout.is_preview}<dl>"
            + "".join(f"<dt>{name}</dt><dd>{escape(text)}</dd>" for name, text in facts.items())
            + f'</dl>\n<p class="amount">Amount <strong>{self._money(payment.amount)}</strong> {why}</p>'
        )

    def _balance(self, statement: Statement) -> str:
        payment, movements = statement.payment, statement.movements
        before = exact(payment.carried_in) - exact(payment.debt)
        earned, paid = exact(payment.earned) + exact(payment.back_pay), exact(payment.amount)
        rows = [
            ("Opening balance", before - sum(each.units for each in movements)),
            *(
                (f"{escape(each.text)} <small>{self._time(each.at)}</small>", each.units)
                for each in movements
            ),
            ("Earned" + ", with back pay" * bool(statement.back_pay), earned),
            ("Paid with this payout", -paid),
            ("Closing balance", before + earned - paid),
        ]
        html = self._sums_table((text, as_decimal(units, self._plan.decimals)) for text, units in rows)
        if statement.returned_at is not None:
            html += (
                f"<p>This payment came back on {self._time(statement.returned_at)}. The amount is added to "
                "your balance, and your next statement lists it.</p>"
            )
        return html

    def _why_less(self, statement: Statement) -> str:
        reasons = ((line.follower, self._calculation.why_less(line)) for line in statement.lines)
        sentences = [f"<bdi>{self._name(follower)}</bdi> {why}" for follower, why in reasons if why]
        if self._plan.cap and exact(self._calculation.capped(statement.payment, statement.lines)):
            sentences.append(f"One owner earns at most {self._money(self._plan.cap)} in a period.")
        return "\n".join(f"<p>{each}</p>" for each in sentences)

    def _services(self, lines: Sequence[Line]) -> str:
        if not lines:
            return "<h2>Services</h2>\n<p>You had no service in this period.</p>"
        head = (
            "Service",
            "Weight",
            "Enrolled",
            "Up",
            "Down",
            "Maintenance",
            "Unmeasured",
            "Uptime",
            "Points",
        )
        rows = []
        for line in lines:
            times = line.enrolled_ms, line.up_ms, line.down_ms, line.maintenance_ms, line.unmeasured_ms
            weight = number(line.weight_ms, line.enrolled_ms, 2) if line.enrolled_ms else "–"
            uptime = self._calculation.uptime(line)
            rows.append((self._name(line.follower), weight, *map(_clock, times), uptime, f"{line.points:,}"))
        return (
            f"<h2>Services</h2>\n{_table('times', head, rows)}\n<p><small>Times are h:mm:ss, and "
            "cover only the time in which the service was yours. The weight is an average over that time. "
            "Uptime = up ÷ (up + down), so maintenance and unmeasured time do not change it.</small></p>"
        )

    def _earnings(self, lines: Sequence[Line]) -> str:
        if not lines:
            return ""
        rows = []
        for line in lines:
            base, why_base, factor, why_factor, product = self._calculation.of(line)
            rows.append(
                (
                    self._name(line.follower),
                    f"{base} <small>{why_base}</small>",
                    f"{factor} <small>{why_factor}</small>",
                    f"{self._money(line.amount)} <small>{product}</small>",
                )
            )
        terms = self._calculation.terms(lines)._asdict().items()
        rules = "".join(
            f"<dt>{name.title()}</dt><dd>{escape(text, quote=False)}</dd>" for name, text in terms
        )
        return f"<p>Each service earns base × factor × price, rounded down.</p>\n<dl>{rules}</dl>\n" + _table(
            "figures", ("Service", "Base", "Factor", "Earned"), rows
        )

    def _back_pay(self, back_pay: Sequence[BackPay]) -> str:
        if not back_pay:
            return ""
        rows = [
            (
                self._name(each.follower),
                escape(each.period),
                *map(self._money, (each.due, each.paid, each.amount)),
            )
            for each in back_pay
        ]
        head = ("Service", "Period", "Due", "Counted before", "Back pay")
        return (
            "<p>Downtime in a period that was already paid has been excused. You get the difference under "
            f"that period's plan.</p>\n{_table('figures', head, rows)}"
        )

    def _sums(self, statement: Statement) -> str:
        return self._sums_table(self._calculation.sums(statement.payment, statement.lines))

    def _sums_table(self, rows: Iterable[tuple[str, str]]) -> str:
        cells = "".join(f"<tr><td>{name}</td><td>{self._money(amount)}</td></tr>\n" for name, amount in rows)
        return f'<table class="sums">\n{cells}</table>'

    def _outages(self, statement: Statement) -> str:
        rows = []
        for line in statement.lines:
            name = self._name(line.follower)
            for begins_at, until, reason in statement.outages.get(line.follower, ()):
                rows.append(
                    (
                        name,
                        self._time(begins_at),
                        self._time(until),
                        escape(reason),
                        _clock(until - begins_at),
                    )
                )
            if unlisted_ms := statement.unlisted_ms(line):
                why = "Not itemized: the records of this downtime were not available."
                rows.append((name, "–", "–", why, _clock(unlisted_ms)))
        table = _table("figures", ("Service", "From", "Until", "Reason", "Length"), rows)
        return f"<h2>Outages</h2>\n{table if rows else '<p>None.</p>'}"

    def _changes(self, changes: Sequence[Change]) -> str:
        rows = []
        for at, follower, text, span in changes:
            when = f" <small>from {self._time(span[0])} until {self._time(span[1])}</small>" if span else ""
            rows.append(
                (self._name(follower) if follower else "Your details", self._time(at), escape(text) + when)
            )
        html = _table("changes", ("About", "Time", "Change"), rows) if rows else "<p>None on record.</p>"
        if self._payout.changes_from:
            html += f"\n<p>Changes before {self._time(self._payout.changes_from)} were not available.</p>"
        return f"<h2>Changes and corrections</h2>\n{html}"

    def _footer(self, owner: str) -> str:
        payout = self._payout
        log = f"The cluster's log has the hash of the payer's own record: <code>{payout.sha256}</code>"
        if payout.is_preview:
            log = "A dry run is not recorded in the cluster's log."
        return (
            f"<footer><h2>How to verify</h2>\n<p>Ask the payer for the file <code>{ANONYMOUS_FILE}</code>, "
            f"in which you are <code>{payout.anonymous.owners.get(owner, 'not listed')}</code>, and run this "
            "command. It recomputes every amount offline, and compares the file's hash, which is the same on "
            f"all statements.</p>\n<p><code>super-node verify {ANONYMOUS_FILE} --sha256 "
            f"{payout.anonymous.sha256}</code></p>\n"
            f"<p><small>{log}</small></p></footer>"
        )

    def _name(self, follower: str) -> str:
        return escape(self._payout.names.get(follower, follower))

    def _money(self, amount: str) -> str:
        return f"{display(amount).replace('-', '−')}\u00a0{escape(self._plan.currency)}"

    def _format_time(self, at_ms: int) -> str:
        moment = datetime.fromtimestamp(min(at_ms, LAST_MS) // 1000, self._zone)
        return f"{moment:%Y-%m-%d %H:%M:%S %Z}"


def _table(kind: str, head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table of cells that are HTML. A narrow screen shows each cell with its `data-name`."""
    row = "<tr>" + "".join(f'<td data-name="{name}">{{}}</td>' for name in head) + "</tr>\n"
    names = "".join(f"<th>{name}</th>" for name in head)
    body = "".join(row.format(*cells) for cells in rows)
    return f'<table class="{kind}">\n<thead><tr>{names}</tr></thead>\n{body}</table>'


def _clock(ms: int) -> str:
    if 0 < ms < 1000:
        return seconds(ms)
    whole = (ms + 500) // 1000
    return f"{whole // 3600}:{whole // 60 % 60:02}:{whole % 60:02}"
