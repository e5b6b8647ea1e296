"""The part of `setup --restore` that reads the backup, and brings the lost config.yaml back.

The package restore/ creates the data directory.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path

from super_node.cli.backup import report
from super_node.cli.output import ask_yes_or_no, progress_bar
from super_node.cli.setup.answers import Answers
from super_node.cli.setup.common import typed_here, warn
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation
from super_node.ledger.measurement import unmeasured
from super_node.operations.unmeasured import NEW_CA_FIX
from super_node.raft.settings.environment import variable_of
from super_node.raft.text.formatting import listed
from super_node.restore.errors import RestoreError
from super_node.restore.inspection import LostCluster, inspect_backup
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.restore.roll_forward import DatabaseUse
from super_node.settings import Settings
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


def read_backup(file: Path, *, overrule: bool = False) -> LostCluster:
    """Verify the backup, and that its cluster has stopped. Raises SetupError."""
    try:
        with progress_bar() as (stage, advance):
            return inspect_backup(file, stage, advance, overrule=overrule)
    except RestoreError as error:
        raise SetupError(str(error).replace(". Nothing was changed", "")) from None


def _is_given(key: str, answers: Answers) -> bool:
    """Whether an option or a variable sets the key, even if that is to its default."""
    return variable_of(key) in os.environ or (key == NETWORKS and answers.networks is not None)


def with_lost_keys(settings: Settings, backup: LostCluster, answers: Answers) -> Settings:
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

    database = backup.find_database(settings, lost_name)
    if database is None:
        return settings
    name, retention_days = database
    return _with_retention(with_keys(settings, {DATABASE_NAME: name}), retention_days)


def _with_retention(settings: Settings, stored_days: int) -> Settings:
    if stored_days <= settings.database.intervals_ttl_days:
        return settings
    # With --dir the node runs in this process, where the variable would override config.yaml.
    if os.environ.pop(variable_of(RETENTION), None) is not None:
        warn(f"{variable_of(RETENTION)} is ignored: a restore never shortens the retention")
    return with_keys(settings, {RETENTION: stored_days})


def name_unknown_keys(backup: LostCluster, settings: Settings, answers: Answers, *, may_ask: bool) -> None:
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
    installation: Installation,
    file: Path,
    paid: Sequence[str],
    backup: LostCluster,
    url: str | None,
    *,
    encoding: str | None,
    overrule: bool,
) -> None:
    """Create the node's data directory, and print what was recovered. url: of --domain. Raises SetupError."""
    settings = installation.settings()
    try:
        with progress_bar() as (stage, advance):
            shown = stage if sys.stderr.isatty() else _print_stage
            restored = restore(
                file, settings, shown, advance, paid, encoding=encoding, overrule=overrule, has_new_ca=True
            )
    except RestoreError as error:
        raise SetupError(str(error)) from None

    keys = [key for key in backup.config.values if key != CLUSTER_NAME and not is_default(settings, key)]
    in_config = [f"In config.yaml: {', '.join(keys)}"] if keys else []
    report.print_report(restored, _next_steps(restored, installation, settings, url), in_config)
    if restored.settings.replaced.keys() - {"database.enabled"}:  # that is what --database asks for
        warn(report.replacement_warning(restored))
    if settings.database.enabled and restored.later and restored.later.database == DatabaseUse.OTHER:
        warn(report.database_advice(restored, settings.database.name))


def _next_steps(
    restored: Restored, installation: Installation, settings: Settings, new_url: str | None
) -> list[str]:
    steps = []
    stop = "Stop the old machines' nodes and any separate `notify`, now or as soon as they come back"
    old_url = restored.settings.web_url
    if urls := [*dict.fromkeys(filter(None, (new_url, old_url)))]:
        set_url = typed_here(installation, "settings", "set", "web.url", "URL")
        steps.append(f"Point {listed(urls)} at this machine, or run `{set_url}`")
    steps += report.former_url_steps(restored)
    if old_url:
        stop += (
            ". They stop paying by themselves only if they find this cluster at their domain or in MongoDB"
        )
    elif not settings.database.enabled:
        stop += ". Without a domain or MongoDB they cannot find this cluster, and could pay a second time"
    steps.append(stop)
    steps += report.money_steps(restored, installation.how_to_vacate())
    if restored.locked_out:
        steps.append(_lockout_step(restored, installation.certs / "ca.pem"))
    steps += report.config_steps(restored)
    steps += report.repeat_steps(restored, installation.config)
    steps.append(
        f"Add machines with `{typed_here(installation, 'invite-node')}`. Give programs that connect to the "
        "nodes new access files, because the CA is new"
    )
    return steps


def _lockout_step(restored: Restored, ca_file: Path) -> str:
    names = ", ".join(restored.locked_out)
    return (
        f"The CA is new ({ca_file}), so these services cannot report unless they push through a reverse "
        f"proxy: {names}. {NEW_CA_FIX}. Until then they are unmeasured, for {unmeasured.LOCKOUT_DAYS} days "
        "at most"
    )
