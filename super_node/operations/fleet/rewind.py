"""Rebuilds the sheet from before a wrong sheet, from the old values in the audit trail."""

from __future__ import annotations

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.operations.fleet.export import export_file
from super_node.operations.fleet.roster import read_roster
from super_node.operations.service_changes import ChangeBatch
from super_node.runtime.asking import Asker


def sheet_before(cluster: Asker, batch: ChangeBatch) -> bytes | None:
    """Return today's fleet as CSV, without the batch's changes. Raises ClusterError.

    Return None if only the right sheet can undo the batch, as after a changed health check or account."""
    roster = read_roster(cluster)
    services = dict(roster.followers)
    for entry in batch.entries:
        if entry.action == AuditAction.OWNER_ADD:  # an owner without a service earns nothing
            continue
        service = services.get(entry.follower or "")
        if service is None:
            return None

        match entry.action:
            case AuditAction.WEIGHT | AuditAction.NAME | AuditAction.OWNER if entry.old:
                services[service.id] = replace(service, **{entry.action.value: entry.old})
            case AuditAction.GROUP:
                services[service.id] = replace(service, group=entry.old or "")
            case AuditAction.RETIRE:
                services[service.id] = replace(service, retired=False)
            case AuditAction.ADD:
                services[service.id] = replace(service, retired=True)
            case AuditAction.ENROLL if entry.old == "retired":
                services[service.id] = replace(service, retired=True)
            case _:
                return None
    return export_file(replace(roster, followers=services), ".csv")
