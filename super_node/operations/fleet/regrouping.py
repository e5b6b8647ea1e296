"""Warnings for services that change their group. Neither an excuse nor planned maintenance follows them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import Roster
from super_node.operations.payouts.money_list import abridged
from super_node.operations.payouts.statement_facts import read_audit
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label, service_label


def lost_maintenance(cluster: Asker, roster: Roster, groups: Mapping[str, str | None]) -> Iterator[str]:
    """Yield the windows that services leave. groups: the new group by service; None for no change."""
    leaving: dict[str, list[str]] = defaultdict(list)
    for service_id, group in groups.items():
        service = roster.followers.get(service_id)
        if service and service.group and group not in (None, service.group):
            leaving[service.group].append(service.name)
    if not leaving:
        return

    with suppress(NoPermissionError):
        for window in LedgerClient(cluster).fleet.windows():
            if window.group in leaving:
                yield (
                    f"the planned maintenance “{window.reason}” of group {window.group} no longer "
                    f"covers {abridged(leaving[window.group])}: plan it again if it should"
                )


def mismatched_excuses(
    entries: Sequence[ListedAuditEntry], groups: Mapping[str, str | None], span: tuple[int, int]
) -> Iterator[str]:
    """Yield the excuses that would have covered other services with the corrected groups.

    entries: the audit trail since the start of `span`. groups: as for `lost_maintenance`."""
    excuses = []
    covered = set()
    withdrawn = set()
    for entry in entries:
        match entry.action:
            case AuditAction.EXCUSE_BEGIN:
                excuses.append(entry.new)
            case AuditAction.EXCUSE | AuditAction.EXCUSE_AGAIN:
                covered.add((entry.new["id"], entry.follower))
            case AuditAction.WITHDRAW:
                withdrawn.add(entry.new["id"])

    for excuse in excuses:
        excuse_id = excuse["id"]
        group = excuse["group"]
        if not group or excuse_id in withdrawn or excuse["until"] <= span[0] or span[1] <= excuse["from"]:
            continue
        subject = (
            f"the excuse “{excuse['reason']}” for group {group}, from {moment_label(excuse['from'])} "
            f"until {moment_label(excuse['until'])},"
        )

        joining = []
        leaving = []
        for service, new_group in groups.items():
            is_covered = (excuse_id, service) in covered
            if new_group == group and not is_covered:
                joining.append(service)
            elif new_group not in (None, group) and is_covered:
                leaving.append(service)

        if joining:
            yield f"{subject} does not cover {abridged(joining, service_label)}: enter it again afterwards"
        if leaving:
            yield (
                f"{subject} still covers {abridged(leaving, service_label)}: if it should not, "
                "withdraw it and enter it again afterwards"
            )


def changed_members(cluster: Asker, roster: Roster, group: str | None, since_ms: int) -> Iterator[str]:
    """Yield how a group differs from what it was at the start of an excuse."""
    if group is None:
        return
    former: dict[str, str | None] = {}
    with suppress(NoPermissionError):
        entries, _ = read_audit(cluster, since_ms)
        for entry in entries:
            if entry.action == AuditAction.GROUP and entry.follower and entry.at >= since_ms:
                former.setdefault(entry.follower, entry.old)
        free_in_steps(entries)

    group = roster.group(group)
    moved = [service for service in roster.followers.values() if service.id in former]
    if left := [service.name for service in moved if former[service.id] == group != service.group]:
        yield f"these services have left the group since, and need an excuse of their own: {abridged(left)}"
    if joined := [service.name for service in moved if former[service.id] != group == service.group]:
        yield f"these services have joined the group since, and are excused too: {abridged(joined)}"
