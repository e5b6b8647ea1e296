"""Names what a correction overrides.

`entries` is always the audit trail since the correction's start, oldest first.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.correction_replies import audited_corrections
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations.fleet.roster import Roster
from super_node.operations.service_changes import corrected_value, old_and_new
from super_node.operations.service_history import term_change
from super_node.runtime.wording import abridged, moment_label, owner_label, service_label

_MAX_SHOWN = 10  # in a sentence

Span = tuple[int, int]
ValuesByService = Mapping[str, CorrectedValues]


def abbreviated(texts: Sequence[str]) -> str:
    """Return the first texts, and the number of the others."""
    shown = list(texts[:_MAX_SHOWN])
    if len(texts) > _MAX_SHOWN:
        shown.append(f"and {len(texts) - _MAX_SHOWN:,} more")
    return "; ".join(shown)


# --- What a correction overrides


def overridden(
    entries: Sequence[ListedAuditEntry], values: ValuesByService, span: Span, *, has_start: bool
) -> Iterator[str]:
    """Yield a warning with the changes and corrections that a correction overrides. Some may be right."""
    in_span = [entry for entry in entries if entry.follower in values and span[0] <= entry.at < span[1]]
    texts = [
        *_later_retirements(in_span, values),
        *_changed_values(in_span, values, has_start=has_start),
        *_earlier_corrections(entries, values, span),
    ]
    if texts:
        fix = "If one of them was right, choose a start after it, or use Undo on the page Corrections instead"
        yield f"the correction overrides these changes: {abbreviated(texts)}. {fix}"


def _later_retirements(entries: Sequence[ListedAuditEntry], values: ValuesByService) -> Iterator[str]:
    """A correction of the enrollment is meant for the first time in which the service was retired."""
    has_been_retired = set()
    for entry in entries:
        service = entry.follower or ""
        change = term_change(entry)
        if change is None or change.term != "enrolled" or not values[service].enrolled:
            continue
        if entry.action == AuditAction.RETIRE and service in has_been_retired:
            yield f"retirement of {service_label(service)} on {moment_label(entry.at)}"
        if entry.action != AuditAction.ADD:
            has_been_retired.add(service)


def _changed_values(
    entries: Sequence[ListedAuditEntry], values: ValuesByService, *, has_start: bool
) -> Iterator[str]:
    """A correction with a start is meant to undo the first act after it, if it has the old values."""
    changes = [entry for entry in entries if corrected_value(values[entry.follower or ""], entry) is not None]
    intended = set()
    for entry in changes if has_start else ():
        is_first = entry is changes[0] or 0 < entry.act == changes[0].act
        if is_first and corrected_value(values[entry.follower or ""], entry) == (entry.old or ""):
            intended.add(entry.serial)

    for entry in changes:
        if entry.serial not in intended:
            old, new = old_and_new(entry)
            service = service_label(entry.follower or "")
            yield f"{entry.action} of {service} from {old} to {new} on {moment_label(entry.at)}"


def _earlier_corrections(
    entries: Sequence[ListedAuditEntry], values: ValuesByService, span: Span
) -> Iterator[str]:
    by_service = audited_corrections(entry for entry in entries if entry.follower in values)
    for service, records in by_service.items():
        for record in records.values():
            overlaps = any(begin < span[1] and span[0] < end for begin, end in record.in_force)
            if overlaps and record.values and _contradicts(record.values, values[service]):
                old_values = record.values.in_words(owner_label)
                yield f"correction of {service_label(service)} to {old_values} on {moment_label(record.at)}"


def _contradicts(old: CorrectedValues, new: CorrectedValues) -> bool:
    pairs = ((old.weight, new.weight), (old.group, new.group), (old.owner, new.owner))
    return any(None not in pair and pair[0] != pair[1] for pair in pairs)


# --- First owners


def new_first_owners(roster: Roster, values: ValuesByService) -> Iterator[str]:
    """Yield a warning if a correction that holds from now on gives services their first owner."""
    with_new_owner = [roster.followers[service] for service, corrected in values.items() if corrected.owner]
    if names := [service.name for service in with_new_owner if not service.owner]:
        text = "whatever the start, the new owner gets all pay from the time without an owner"
        yield f"{text}: {abridged(names)}"


def ended_reports(roster: Roster, owners: Mapping[str, str | None]) -> Iterator[str]:
    """Yield a warning if services that report by themselves get these owners from now on."""
    names = []
    for service_id, owner in owners.items():
        service = roster.followers[service_id]
        if service.owner and owner not in (None, service.owner) and not (service.check or service.retired):
            names.append(service.name)
    if names:
        yield f"a transfer ends the push token and the access file, so create new ones for {abridged(names)}"
