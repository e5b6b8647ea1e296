"""Groups the changes by what a person did at once: an excuse, a correction or a sheet.

People read these rows. Programs read the changes, which have one service each.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.payments import Share
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Author, Change, Row
from super_node.operations.payouts.changes.inputs import without_excused_time
from super_node.operations.payouts.changes.pricing import Pricing
from super_node.operations.payouts.changes.service_differences import Comparison, excused_in_words
from super_node.operations.payouts.changes.services import Fleet
from super_node.operations.payouts.concern import ConcernCode
from super_node.pay.currency_units import display, signed_money
from super_node.raft.text.formatting import counted, listed
from super_node.runtime.threads import free_in_steps

_OF_EXCUSES = (ConcernCode.EXCUSE, ConcernCode.BACK_PAY)
_NOUNS = {
    ConcernCode.WEIGHT: "weight",
    ConcernCode.GROUP: "group",
    ConcernCode.TRANSFER: "owner",
    ConcernCode.ENROLLMENT: "enrollment",
    ConcernCode.MEASUREMENT: "health check",
    ConcernCode.PAYEE: "payment detail",
}
_EFFECT = "its owners' pay changes by {}"
_NOT_EFFECTS = {
    ConcernCode.TRANSFER: "{} goes to other owners",
    ConcernCode.PAYEE: "{} goes to changed accounts",
    ConcernCode.MEASUREMENT: "{} depends on the changed checks",
}


class _Act(NamedTuple):
    """What identifies an act: its record's id, or the number of a sheet."""

    record_id: str = ""
    sheet: int = 0


def rows_by_act(baseline: Baseline, changes: Sequence[Change]) -> list[Row]:
    """Return one row for each act. A change with several causes, or with none, is a row by itself."""
    acts = _Acts(baseline)
    rows = []
    parts_by_act: dict[_Act, list[Change]] = defaultdict(list)
    for change in changes:
        for part in acts.by_excuse(change):
            if act := acts.cause_of(part):
                parts_by_act[act].append(part)
            else:
                rows.append(Row(part))

    for act, parts in parts_by_act.items():
        parts.sort(key=lambda part: part.size, reverse=True)
        rows.append(acts.row(act, parts) if len(parts) > 1 else Row(parts[0]))
    acts.close()
    return rows


class _Acts:
    """An ordinary month reads nothing more for this."""

    def __init__(self, baseline: Baseline) -> None:
        self._baseline = baseline
        self._plan = baseline.payout.plan
        self._pricing = Pricing(baseline.payout)
        self._comparisons: dict[str, Comparison] = {}
        self._excused_ms: dict[str, dict[str, int]] = {}  # by service with several excuses, and by id

    @cached_property
    def _fleet(self) -> Fleet:
        return Fleet(self._baseline)

    def _comparison(self, service: str) -> Comparison:
        if service not in self._comparisons:
            self._comparisons[service] = self._fleet.comparison(service)
        return self._comparisons[service]

    def close(self) -> None:
        """Free the comparisons in steps, so that a node's other threads can run."""
        free_in_steps(self._comparisons)

    def cause_of(self, change: Change) -> _Act | None:
        """Return the act that alone has caused a change. An excuse that was undone is no cause."""
        authors = change.undoable_authors if change.code in _OF_EXCUSES else change.authors
        acts = set(map(self._act_of, authors))
        return acts.pop() if len(acts) == 1 else None

    def _act_of(self, author: Author) -> _Act | None:
        if author.record_id:
            return _Act(record_id=author.record_id)
        if not author.entry:
            return None
        sheet = self._baseline.trail.sheets.get(author.entry)
        return _Act(sheet=sheet) if sheet else None

    def by_excuse(self, change: Change) -> Iterator[Change]:
        """Yield a service's excused time once for each excuse, and any other change as it is."""
        authors = change.undoable_authors
        if change.code != ConcernCode.EXCUSE or not change.service or len(authors) < 2:
            yield change
            return

        lengths = self._baseline.trail.excused_ms(
            change.service,
            {author.record_id for author in authors},
            self._baseline.payout.period,
            self._comparison(change.service).now.total.excused_ms,
        )
        self._excused_ms[change.service] = lengths
        for author in authors:
            if length_ms := lengths[author.record_id]:
                part = replace(change, authors=[author])
                amount, addition = self._effect([part], author.record_id)
                yield replace(part, summary=excused_in_words(length_ms) + addition, amount=amount)

    def row(self, act: _Act, parts: Sequence[Change]) -> Row:
        """Return the row of an act. Its amount is its effect, or else the larger amount that it redirects."""
        effects = [part for part in parts if part.is_effect]
        amounts = {}
        summary = _in_words(act, parts)
        if effects:
            amounts[_EFFECT], addition = self._effect(effects, act.record_id)
            summary += addition
        for code, meaning in _NOT_EFFECTS.items():
            if of_kind := [part for part in parts if part.code == code and not part.is_effect]:
                amounts[meaning] = self._sum(of_kind)

        largest = max(amounts, key=lambda meaning: abs(exact(amounts[meaning])))
        for meaning, amount in amounts.items():
            if len(amounts) > 1 and exact(amount) and not meaning == largest == _EFFECT:
                summary += f"; {meaning.format(display(amount, self._plan.currency))}"

        author = next(author for author in parts[0].authors if self._act_of(author) == act)
        whole = Change(
            code=(effects or parts)[0].code,
            summary=summary,
            amount=amounts[largest],
            owners=sorted({owner for part in parts for owner in part.owners}),
            authors=[replace(author, serial=0)],
            is_whole_pay=largest != _EFFECT,
        )
        return Row(whole, parts, sheet=act.sheet)

    def _sum(self, parts: Sequence[Change]) -> str:
        """Each change of an owner's payment details has that owner's whole payment, which counts once."""
        amounts = {}
        for part in sorted(parts, key=lambda part: part.size):
            amounts[part.service, *part.owners] = abs(exact(part.amount))
        return as_decimal(sum(amounts.values()), self._plan.decimals)

    def _effect(self, parts: Sequence[Change], record_id: str) -> tuple[str, str]:
        """Return the effect of these changes together, and an addition to the text if something hides it."""
        back_pay = 0
        codes_by_service: dict[str, list[ConcernCode]] = defaultdict(list)
        for part in parts:
            if part.code == ConcernCode.BACK_PAY:
                back_pay += exact(part.amount)
            elif part.service:
                codes_by_service[part.service].append(part.code)

        lines: list[Share] = []
        instead: list[Share] = []
        without_any_excuse: list[Share] = []
        for service, codes in codes_by_service.items():
            comparison = self._comparison(service)
            shares = comparison.without(codes)
            lines += comparison.now.shares
            without_any_excuse += shares
            if length_ms := self._excused_ms.get(service, {}).get(record_id):
                shares = without_excused_time(comparison.now.shares, length_ms)
            instead += shares

        units, addition = self._pricing.joint_effect(lines, instead)
        if not (units or addition) and instead != without_any_excuse:  # either excuse may reach a step
            together, _ = self._pricing.joint_effect(lines, without_any_excuse)
            addition = self._pricing.addition(together, "together with the other excuses")
        decimals = self._plan.decimals
        return as_decimal(exact(signed_money(units, decimals)) + back_pay, decimals), addition


def _in_words(act: _Act, parts: Sequence[Change]) -> str:
    services = counted(len({part.service for part in parts if part.service}), "service")
    codes = {part.code for part in parts}
    if codes <= set(_OF_EXCUSES):
        return f"downtime of {services} excused{', with back pay' if ConcernCode.BACK_PAY in codes else ''}"

    nouns = Counter(_NOUNS.get(part.code, "other value") for part in parts)
    kinds = listed([counted(count, noun) for noun, count in nouns.most_common()])
    return f"a sheet changed {kinds}" if act.sheet else f"a correction of {services} changed {kinds}"
