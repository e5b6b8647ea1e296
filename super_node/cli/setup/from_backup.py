"""The part of `setup --restore` that reads the backup. cli/backup/restore.py does the work."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import asdict

from super_node.cli.backup import restore
from super_node.cli.backup.restored_settings import RestoredSettings, describe_settings, replacement_warning
from super_node.cli.output import console, progress_bar
from super_node.cli.setup.common import warn
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.state import Ledger
from super_node.operations.joining import DIAL_S
from super_node.raft.core.configuration import (
    Configuration,
    ConfigurationFormatError,
    Server,
    decode_configuration,
)
from super_node.remote.connection import unverified_context
from super_node.runtime.formatting import listed
from super_node.runtime.threads import DaemonThreads
from super_node.settings import RewardSettings
from super_node.web.ingress_watch import TEST_PATH


class Backup(NamedTuple):
    """What `setup` must know before it writes anything."""

    cluster_name: str
    url: str | None
    has_database: bool
    sites: dict[int, str]
    rewards: RewardSettings
    checks: dict[str, Check]  # by the service's name

    def node_id_for(self, site: str) -> int:
        """Return the site's former id, or else an unused id, so that old evidence keeps its sites."""
        former = [node_id for node_id, name in self.sites.items() if name == site]
        return max(former, default=max(self.sites, default=0) + 1)


def read_backup(file: Path) -> Backup:
    """Verify the backup, and that its cluster has stopped. Raises SetupError."""
    try:
        with progress_bar() as (stage, advance):
            loaded, _ = restore.load_state(file, stage, advance)
    except restore.RestoreError as error:
        raise SetupError(str(error).replace(". Nothing was changed", "")) from None
    with suppress(ConfigurationFormatError):  # the restore decides whether it needs the configuration
        _require_stopped(decode_configuration(loaded.header.configuration))
    machine, ledger = loaded.machine, loaded.machine.ledger
    return Backup(
        cluster_name=machine.cluster_name,
        url=ledger.settings.get("web.url"),
        has_database=not ledger.outbox.is_paused,
        sites=ledger.sites,
        rewards=_rewards(ledger),
        checks={each.name or each.node: each.check for each in ledger.terms.latest.values() if each.check},
    )


def _require_stopped(old: Configuration) -> None:
    """Two clusters with the same books would both mail the owners, and could both pay them."""

    def has_quorum(server: Server) -> bool:
        connection = HTTPSConnection(
            server.host, server.http_port, timeout=DIAL_S, context=unverified_context()
        )
        with suppress(OSError, HTTPException, UnicodeError), closing(connection):
            connection.request("GET", TEST_PATH)
            return connection.getresponse().read(100) == old.cluster_id.encode()
        return False

    asked = {each: DaemonThreads().submit(has_quorum, each) for each in old.servers}
    if running := [each.host for each, reply in asked.items() if reply.result()]:
        raise SetupError(
            f"the backup's cluster still works on {listed(running)}: stop its nodes first. To replace one "
            "machine, use `invite-node`. To test a backup, use `init` and `restore --drill` elsewhere"
        )


def _rewards(ledger: Ledger) -> RewardSettings:
    """Return the `rewards` of the lost config.yaml, as its last leader logged them. They affect the pay."""
    values = {}
    for logged in filter(None, (ledger.policy, ledger.terms.away_rules)):
        values.update(asdict(logged))
    values.pop("outcomes", None)
    return RewardSettings(**values)


def _print_stage(what: str, _total: int | None) -> None:
    """A container's log has no progress bar, and the check of MongoDB can take minutes."""
    print(f"{what}…", file=sys.stderr, flush=True)


def restore_node(installation: Installation, file: Path, paid: Sequence[str]) -> None:
    """Create the node's data directory, and print what was recovered. Raises SetupError."""
    settings = installation.settings()
    try:
        with progress_bar() as (stage, advance):
            shown = stage if sys.stderr.isatty() else _print_stage
            restored = restore.restore(file, settings, shown, advance, paid)
    except restore.RestoreError as error:
        raise SetupError(str(error)) from None
    outdated = RestoredSettings(outdated=restored.settings.outdated)
    lines = [
        *restore.summary_lines(restored),
        *describe_settings(outdated),
        "",
        "Next:",
        "1. Stop the old machines, which would still send mail. Add new machines with `invite-node`.",
        *restore.further_steps(restored, settings, installation.config, 2),
    ]
    console().print("\n".join(lines))
    if restored.later and restored.later.warning:
        warn(
            f"the backup has every payout until {restored.backup_at:%Y-%m-%d %H:%M} UTC. If there was a "
            f"later payout that is not named above, restore again: {installation.how_to_vacate()}"
        )
    if restored.settings.replaced.keys() - {"database.enabled"}:  # that is what --database asks for
        warn(replacement_warning(restored.settings))
    if settings.database.enabled and restored.later and restored.later.database == "other":
        warn(restore.database_advice(restored, settings.database.name))
