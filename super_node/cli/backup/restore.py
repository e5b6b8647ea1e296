"""`super-node restore FILE`: the options, and the next steps. The package restore/ does the work."""

from __future__ import annotations

import argparse
import logging
import shlex
from pathlib import Path

from super_node.cli.backup import report
from super_node.cli.deployment import give_to_node, service_of, start_line
from super_node.cli.options import add_encoding, add_json
from super_node.cli.output import ended_by_sigterm, failed, print_json, progress_bar
from super_node.raft.cli.options import add_config
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.settings.paths import check_data_dir
from super_node.raft.text.formatting import listed
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings, load_settings


def add_overrule(parser: argparse.ArgumentParser) -> None:
    """Add --overrule."""
    text = "restore this data although a newer backup or a successor has later changes, such as payouts"
    parser.add_argument("--overrule", action="store_true", help=text)


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node restore`."""
    parser.description = (
        "Create a data directory for every node in the configuration from a backup. The result is a new "
        "cluster, which rejects the nodes of the old cluster. Ledger changes made after the backup are "
        "recovered from MongoDB."
    )
    add_config(parser)
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="a backup, a stopped node's data directory, or a snapshot-….snap file",
    )
    add_json(parser)
    add_overrule(parser)
    add_encoding(parser, "the CSV files of --paid")
    later = parser.add_mutually_exclusive_group()
    later.add_argument(
        "--paid",
        action="append",
        default=[],
        metavar="[NAME=]FILE",
        help="the list of a payout that was paid after the backup, so that it is not paid again; may be "
        "repeated",
    )
    later.add_argument(
        "--backup-only",
        action="store_true",
        help="do not recover later changes from MongoDB",
    )
    later.add_argument(
        "--drill", action="store_true", help="as --backup-only, and turn off the nodes' mail and heartbeat"
    )


def run(options: argparse.Namespace) -> int:
    """Prints what was made and what to do next; 0, or 1 with one line on stderr. Raises ConfigError."""
    settings = load_settings(options.config)
    settings.cluster.require_all_ports(str(options.config))
    for member in settings.cluster.nodes:
        check_data_dir(settings, member.id)  # else the nodes might not find what is restored
    # The storage logs repairs, which reading a survivor's directory does not make.
    logging.getLogger("super_node.raft.storage").setLevel(logging.CRITICAL)
    paid = None if options.backup_only or options.drill else options.paid
    try:
        with ended_by_sigterm(), progress_bar() as (stage, advance):
            restored = restore(
                options.file,
                settings,
                stage,
                advance,
                paid,
                encoding=options.encoding,
                is_drill=options.drill,
                overrule=options.overrule,
            )
    except RestoreError as error:
        return failed("restore", error)
    _give_to_nodes(restored, settings)
    if restored.later is not None and restored.later.warning is not None:
        failed("restore", f"warning: {report.payout_warning(restored.later)}")
    if restored.settings.replaced:
        failed("restore", f"warning: {report.replacement_warning(restored)}")
    if options.json:
        for warning in report.doubt_warnings(restored.later) if restored.later else ():
            failed("restore", f"warning: {warning}")
        print_json(restored)
    else:
        report.print_report(restored, _next_steps(restored, settings, options.config, is_drill=options.drill))
    return 0


def _give_to_nodes(restored: Restored, settings: Settings) -> None:
    """The restore is complete, so a failure is only a warning."""
    for node in restored.nodes:
        try:
            give_to_node(Path(node.directory), settings)
        except OSError as error:
            fix = f"give {node.directory} to the node's user with `chown -R`"
            failed("restore", f"warning: {error}: {fix}")


def _next_steps(restored: Restored, settings: Settings, config: Path, *, is_drill: bool) -> list[str]:
    reviewed = restored.settings
    if is_drill:
        steps = ["Leave the real cluster running, and make sure that the drill's nodes have other addresses"]
    else:
        steps = ["Stop all nodes of the old cluster, and any separate `notify`. They would keep working"]
    steps += report.money_steps(restored, "move the new directories away")
    steps += report.config_steps(restored)
    if reviewed.unknown:
        steps.append(
            "The backup lacks these keys, so make sure that config.yaml has the lost cluster's values: "
            + ", ".join(reviewed.unknown)
        )
    if settings.database.enabled or not is_drill:
        steps.append(report.database_advice(restored, settings.database.name))

    directories = "".join(f"\n   node {node.id}: {node.directory}" for node in restored.nodes)
    is_own_machine = settings.cluster.managed and len(restored.nodes) == 1
    if is_own_machine or all(is_loopback(member.host) for member in settings.cluster.nodes):
        steps.append(f"Leave the new directories where they are:{directories}")
    else:
        steps.append(f"Move each directory to its node's host, and never use it on two hosts:{directories}")
    steps.append(_start_step(restored, config))
    if is_drill:
        return steps

    if reviewed.web_url:
        steps.append(f"Point {reviewed.web_url} at the new cluster, or run `settings set web.url URL`")
    steps += report.former_url_steps(restored)
    if settings.security.users_file:
        steps.append("If the users file and the CA are new, add your users again, and give clients the CA")
    return steps + report.repeat_steps(restored, config)


def _start_step(restored: Restored, config: Path) -> str:
    lines = [f"Start the nodes of the new cluster (cluster id {restored.cluster_id}):"]
    for node in restored.nodes:
        if service_of(config, node.id):
            lines.append(start_line(config, node.id))
        else:
            lines.append(f"{PROGRAM} --id {node.id} --config {shlex.quote(str(config))}")
    if sending := restored.settings.sending:
        lines.append(f"They use {listed(sending)} at once. For a silent drill, restore with --drill")
    if silenced := restored.settings.silenced:
        lines.append(f"Turned off, so that a drill notifies nobody: {listed(silenced)}")
    return "\n   ".join(lines)
