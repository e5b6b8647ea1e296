"""The corrections and withdrawals that have changed a payout's period, and the maintenance that it pays."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.runtime.wording import abridged, moment_label, owner_label, service_label

_LONG_PERCENT = 10  # of a service's time; less maintenance is routine


def corrections_in(payout: PeriodPayout, entries: Sequence[ListedAuditEntry]) -> Iterator[Concern]:
    """Yield one concern for all services that got the same correction or withdrawal."""
    period = payout.period
    alike: dict[tuple[str, str], list[ListedAuditEntry]] = defaultdict(list)
    for entry in entries:
        if entry.action in (AuditAction.CORRECT, AuditAction.WITHDRAW) and entry.concerns(period):
            alike[entry.new["id"], _describe(entry)].append(entry)

    for (_, description), parts in alike.items():
        first = parts[0]
        services = [part.follower or "" for part in parts]
        text = f"for {abridged(services, service_label)}"
        if first.new["from"] > period.begins_at:
            text += f" since {moment_label(first.new['from'])}"
        text += f", {description} by {first.user} on {moment_label(first.at)}: {first.new['reason']}"

        owners = {part.owner for part in parts if part.owner}
        if new_owner := first.new.get("values", {}).get("owner"):
            owners.add(new_owner)
        yield Concern(ConcernCode.CORRECTION, text, sorted(owners), services=services)

    yield from _long_maintenance(payout)


def _describe(entry: ListedAuditEntry) -> str:
    if entry.action == AuditAction.WITHDRAW:
        return f"the {entry.new['kind']} was withdrawn"
    values = msgspec.convert(entry.new["values"], CorrectedValues)
    return f"the period was corrected ({values.in_words(owner_label)})"


def _long_maintenance(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the services with long maintenance. Nothing is measured during maintenance, so a long window
    would also pay a dead service, or keep a repaired service below a step."""
    if payout.plan.basis != "time":
        return
    for line in payout.result.lines:
        percent = 100 * (line.maintenance_ms - line.excused_ms) // (line.enrolled_ms or 1)
        if percent >= _LONG_PERCENT:
            effect = "earns nothing, and had" if line.factor == "0" else "is paid for"
            text = f"service {service_label(line.follower)} {effect} maintenance in {percent}% of its time"
            yield Concern(ConcernCode.MAINTENANCE, text, [line.owner] if line.owner else [])
