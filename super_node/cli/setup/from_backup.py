"""The part of `setup --restore` that reads the backup, and brings the lost config.yaml back.

cli/backup/restore.py creates the data directory.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from super_node.cli.backup import report, restore
from super_node.cli.backup.lost_config import LostConfig, read_lost_config
from super_node.cli.backup.restored import Restored
from super_node.cli.backup.still_running import old_configuration, why_in_use
from super_node.cli.output import ask_yes_or_no, progress_bar
from super_node.cli.setup.answers import Answers
from super_node.cli.setup.common import typed_here, warn
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation
from super_node.database.later import stored_ledger
from super_node.database.successors import are_related
from super_node.ledger.measurement.check_types import Check
from super_node.runtime.formatting import listed
from super_node.settings import Settings
from super_node.settings.loading import variable_of
from super_node.settings.managed import COPIED_FILES
from super_node.settings.scopes import (
    CA,
    CLUSTER_NAME,
    DATABASE_NAME,
    NETWORKS,
    RETENTION,
    cluster_keys_in_use,
    is_default,
    value_of,
    with_keys,
)
from super_node.settings.shared import to_json


class Backup(NamedTuple):
    """What `setup` must know before it writes anything."""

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


def read_backup(file: Path, *, overrule: bool = False) -> Backup:
    """Verify the backup, and that its cluster has stopped. Raises SetupError."""
    try:
        with progress_bar() as (stage, advance):
            loaded, _ = restore.load_state(file, stage, advance)
            if not overrule:
                restore.refuse_superseded(file, loaded)
            stage("checking that the old cluster has stopped", None)
            why = why_in_use(loaded)
    except restore.RestoreError as error:
        raise SetupError(str(error).replace(". Nothing was changed", "")) from None
    if why is not None:
        raise SetupError(why)
    machine, ledger = loaded.machine, loaded.machine.ledger
    return Backup(
        cluster_name=machine.cluster_name,
        cluster_id=old_configuration(loaded).cluster_id,
        url=ledger.settings.get("web.url"),
        has_database=not ledger.outbox.is_paused,
        sites=ledger.sites,
        config=read_lost_config(ledger),
        checks={each.name or each.node: each.check for each in ledger.terms.latest.values() if each.check},
    )


def _is_given(key: str, answers: Answers) -> bool:
    """Whether an option or a variable sets the key, even if that is to its default."""
    return variable_of(key) in os.environ or (key == NETWORKS and answers.networks is not None)


def with_lost_keys(settings: Settings, backup: Backup, answers: Answers) -> Settings:
    """Return the settings with the lost cluster's keys, except those that the operator has given."""
    lost = backup.config.usable()
    if backup.config.certificates():
        lost[CA] = COPIED_FILES[CA]
    values = {key: value for key, value in lost.items() if not _is_given(key, answers)}
    lost_name = values.pop(DATABASE_NAME, None)
    values.pop(CLUSTER_NAME, None)
    settings = with_keys(settings, values)
    if not settings.database.enabled:
        return settings

    # The URI's database may be the one of the login, and not the one with the history.
    for name in filter(None, (lost_name, settings.database.name)):
        stored = stored_ledger(replace(settings.database, name=name), backup.cluster_name)
        if stored.cluster_id and are_related(stored.cluster_id, backup.cluster_id):
            settings = with_keys(settings, {DATABASE_NAME: name})
            return _with_retention(settings, stored.retention_days)
    return settings


def _with_retention(settings: Settings, stored_days: int) -> Settings:
    if stored_days <= settings.database.intervals_ttl_days:
        return settings
    # With --dir the node runs in this process, where the variable would override config.yaml.
    if os.environ.pop(variable_of(RETENTION), None) is not None:
        warn(f"{variable_of(RETENTION)} is ignored: a restore never shortens the retention")
    return with_keys(settings, {RETENTION: stored_days})


def name_unknown_keys(backup: Backup, settings: Settings, answers: Answers, *, may_ask: bool) -> None:
    """Name the keys that a backup from before 0.12.0 lacks. Raises SetupError and EOFError."""
    in_use = cluster_keys_in_use(has_database=settings.database.enabled)
    unknown = [key for key in backup.config.unknown if key in in_use and not _is_given(key, answers)]
    if not unknown:
        return
    fix = "To change a key, edit config.yaml on this machine, and restart the node"
    if may_ask:
        fix = "To set a key, answer no, and put its variable before this command, after `sudo`"
    lines = [
        "the backup lacks these keys of config.yaml. If the lost cluster had other values, healthy services "
        f"may be fined or not measured. {fix}. The node starts with:"
    ]
    lines += [f"  {key}: {to_json(value_of(settings, key))}  ({variable_of(key)}=…)" for key in unknown]
    warn("\n".join(lines))
    if may_ask and not ask_yes_or_no("Continue with these values?"):
        raise SetupError("repeat this command with the variables that you need")


def _print_stage(what: str, _total: int | None) -> None:
    """A container's log has no progress bar, and the check of MongoDB can take minutes."""
    if "MongoDB" in what:
        print(f"{what}…", file=sys.stderr, flush=True)


def restore_node(
    installation: Installation, file: Path, paid: Sequence[str], backup: Backup, url: str | None
) -> None:
    """Create the node's data directory, and print what was recovered. url: of --domain. Raises SetupError."""
    settings = installation.settings()
    try:
        with progress_bar() as (stage, advance):
            shown = stage if sys.stderr.isatty() else _print_stage
            restored = restore.restore(file, settings, shown, advance, paid, overrule=True)
    except restore.RestoreError as error:
        raise SetupError(str(error)) from None

    keys = [key for key in backup.config.values if key != CLUSTER_NAME and not is_default(settings, key)]
    in_config = [f"In config.yaml: {', '.join(keys)}"] if keys else []
    report.print_report(restored, _next_steps(restored, installation, settings, url), in_config)
    if restored.settings.replaced.keys() - {"database.enabled"}:  # that is what --database asks for
        warn(report.replacement_warning(restored))
    if settings.database.enabled and restored.later and restored.later.database == "other":
        warn(report.database_advice(restored, settings.database.name))


def _next_steps(
    restored: Restored, installation: Installation, settings: Settings, new_url: str | None
) -> list[str]:
    steps = []
    stop = "Stop the old machines' nodes and any separate `notify`, now or as soon as they come back"
    old_url = restored.settings.web_url
    if urls := [*dict.fromkeys(filter(None, (new_url, old_url)))]:
        steps.append(f"Point {listed(urls)} at this machine")
    if old_url:
        stop += (
            ". They stop paying by themselves only if they find this cluster at their domain or in MongoDB"
        )
    elif not settings.database.enabled:
        stop += ". Without a domain or MongoDB they cannot find this cluster, and could pay a second time"
    steps.append(stop)
    steps += report.money_steps(restored, installation.how_to_vacate())
    steps += report.config_steps(restored)
    steps += report.repeat_steps(restored, installation.config)
    steps.append(
        f"Add machines with `{typed_here(installation, 'invite-node')}`. Give programs that connect to the "
        "nodes new access files, because the CA is new"
    )
    return steps
