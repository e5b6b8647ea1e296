"""Reads from a backup what `setup --restore` must know before it writes anything."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from super_node.database.stored_ledger import stored_ledger
from super_node.database.successors import are_related
from super_node.ledger.measurement.check_types import Check
from super_node.restore.errors import RestoreError
from super_node.restore.lost_config import LostConfig, read_lost_config
from super_node.restore.saved_state import load_state, refuse_superseded
from super_node.restore.still_running import old_configuration, why_in_use
from super_node.runtime.progress import Advance, Stage
from super_node.settings import Settings


class LostCluster(NamedTuple):
    """The cluster of a backup."""

    cluster_name: str
    cluster_id: str
    url: str | None
    has_database: bool
    sites: dict[int, str]
    config: LostConfig
    checks: dict[str, Check]  # by the service's name

    def node_id_for(self, site: str) -> int:
        """Return the site's former id, or else an unused id, so that old evidence keeps its sites."""
        former = [node_id for node_id, name in self.sites.items() if name == site]
        return max(former, default=max(self.sites, default=0) + 1)

    def find_database(self, settings: Settings, lost_name: str | None) -> tuple[str, int] | None:
        """Return the name of the database with this cluster's history, and its retention in days."""
        # The URI's database may be the one of the login, and not the one with the history.
        for name in filter(None, (lost_name, settings.database.name)):
            stored = stored_ledger(replace(settings.database, name=name), self.cluster_name)
            if stored.cluster_id and are_related(stored.cluster_id, self.cluster_id):
                return name, stored.retention_days
        return None


def inspect_backup(file: Path, stage: Stage, advance: Advance, *, overrule: bool) -> LostCluster:
    """Verify the backup, and that its cluster has stopped. Raises RestoreError."""
    loaded, _ = load_state(file, stage, advance)
    if not overrule:
        refuse_superseded(file, loaded)

    stage("checking that the old cluster has stopped", None)
    why = why_in_use(loaded)
    if why is not None:
        raise RestoreError(why)

    machine = loaded.machine
    ledger = machine.ledger
    return LostCluster(
        cluster_name=machine.cluster_name,
        cluster_id=old_configuration(loaded).cluster_id,
        url=ledger.settings.get("web.url"),
        has_database=not ledger.outbox.is_paused,
        sites=ledger.sites,
        config=read_lost_config(ledger),
        checks={
            terms.name or terms.node: terms.check for terms in ledger.terms.latest.values() if terms.check
        },
    )
