"""Warnings for services that change their group. Neither an excuse nor planned maintenance follows them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.operations.fleet.maintenance import list_windows
from super_node.operations.fleet.roster import Roster
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.statement_facts import read_audit
from super_node.pay.history import Entry
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label, service_label


def lost_maintenance(cluster: Asker, roster: Roster, groups: Mapping[str, str | None]) -> Iterator[str]:
    """Yield the windows that services leave. groups: the new group by service; None for no change."""
    leaving: dict[str, list[str]] = defaultdict(list)
    for its_id, group in groups.items():
        service = roster.followers.get(its_id)
        if service and service.group and group not in (None, service.group):
            leaving[service.group].append(service.name)
    with suppress(NoPermissionError):
        for window in list_windows(cluster) if leaving else ():
            if names := leaving.get(window["group"]):
                yield (
                    f"the planned maintenance “{window['reason']}” of group {window['group']} no longer "
                    f"covers {some(names)}: plan it again if it should"
                )


def mismatched_excuses(
    entries: Sequence[Entry], groups: Mapping[str, str | None], span: tuple[int, int]
) -> Iterator[str]:
    """Yield the excuses that would have covered other services with the corrected groups.

    entries: the audit trail since the start of `span`. groups: as for `lost_maintenance`."""
    covered = {
        (it.new["id"], it.follower) for it in entries if it.action in ("excuse", AuditAction.EXCUSE_AGAIN)
    }
    withdrawn = {it.new["id"] for it in entries if it.action == AuditAction.WITHDRAW}
    for excuse in (it.new for it in entries if it.action == "correction"):
        its_id, group = excuse["id"], excuse["group"]
        if not group or its_id in withdrawn or excuse["until"] <= span[0] or span[1] <= excuse["from"]:
            continue
        subject = (
            f"the excuse “{excuse['reason']}” for group {group}, from {moment_label(excuse['from'])} "
            f"until {moment_label(excuse['until'])},"
        )
        joining = [it for it, new in groups.items() if new == group and (its_id, it) not in covered]
        leaving = [it for it, new in groups.items() if new not in (None, group) and (its_id, it) in covered]
        if joining:
            yield f"{subject} does not cover {some(joining, service_label)}: enter it again afterwards"
        if leaving:
            yield (
                f"{subject} still covers {some(leaving, service_label)}: if it should not, withdraw it and "
                "enter it again afterwards"
            )


def changed_members(cluster: Asker, roster: Roster, group: str | None, since_ms: int) -> Iterator[str]:
    """Yield how a group differs from what it was at the start of an excuse."""
    if group is None:
        return
    former: dict[str, str | None] = {}
    with suppress(NoPermissionError):
        entries, _ = read_audit(cluster, since_ms)
        for each in entries:
            if each.action == "group" and each.follower and each.at >= since_ms:
                former.setdefault(each.follower, each.old)
        free_in_steps(entries)
    group = roster.group(group)
    moved = [each for each in roster.followers.values() if each.id in former]
    if left := [each.name for each in moved if former[each.id] == group != each.group]:
        yield f"these services have left the group since, and need an excuse of their own: {some(left)}"
    if joined := [each.name for each in moved if former[each.id] != group == each.group]:
        yield f"these services have joined the group since, and are excused too: {some(joined)}"
