"""Finds the shared outages in a payout's period that nobody has excused. They are rows, but no changes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ShareOutage
from super_node.ledger.money.periods import PeriodState
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Change, Row
from super_node.operations.payouts.changes.inputs import by_service, owners_of
from super_node.operations.payouts.changes.pricing import Pricing
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.wide_outages import PastOutage, past_outages, without_downtime
from super_node.pay.currency_units import signed_money
from super_node.raft.text.formatting import short_duration
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label


def of_outages(baseline: Baseline) -> Iterator[Row]:
    """Yield a row for each shared outage that has cost its owners anything. Raises ClusterError."""
    payout = baseline.payout
    lines = by_service(line for line in payout.result.lines if line.down_ms)
    if len(lines) < 2 or payout.period.state == PeriodState.EXPIRED:
        return

    pricing = Pricing(payout)
    decimals = payout.plan.decimals
    for outage in _read(baseline):
        parts = []
        all_lines: list[Share] = []
        all_excused: list[Share] = []
        for service, by_owner in outage.down_ms.items():
            shares = lines[service]
            excused = [without_downtime(share, by_owner.get(share.owner, 0)) for share in shares]
            all_lines += shares
            all_excused += excused

            summary = f"down for {short_duration(sum(by_owner.values()) // 1000)}"
            amount = signed_money(pricing.loss(shares, excused), decimals)
            parts.append(Change(ConcernCode.EXCUSE, summary, amount, owners_of(shares), service))

        if loss := pricing.loss(all_lines, all_excused):
            whole = Change(
                ConcernCode.EXCUSE, _in_words(outage), signed_money(loss, decimals), owners_of(all_lines)
            )
            parts.sort(key=lambda part: part.size, reverse=True)
            yield Row(whole, parts, excuse_path=outage.path)
        free_in_steps(all_excused, outage.down_ms)


def _read(baseline: Baseline) -> Sequence[PastOutage]:
    """The ledger lists only the downtime that is not excused."""
    outages: list[ShareOutage] = []
    interruptions: dict[str, list[tuple[int, int]]] = {}
    groups = {}
    for page in baseline.scope.client.period.share_pages(
        baseline.payout.period.name, outages=True, full=True
    ):
        outages += page.outages
        interruptions |= page.interruptions
        for share in page.shares_with_corrections():
            if share.enrolled_ms:
                groups[share.follower] = share.group
    shared = past_outages(outages, interruptions, groups)
    free_in_steps(outages, interruptions)
    return shared


def _in_words(outage: PastOutage) -> str:
    length = short_duration((outage.until - outage.since) // 1000)
    return f"{outage.subject} were down for {length} from {moment_label(outage.since)}; not excused"
