"""Names the planned maintenance that services leave together with their group."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress

from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import Roster
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import abridged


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
