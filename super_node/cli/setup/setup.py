"""`super-node setup`: installs the first machine of a managed cluster, empty or from a backup.

It checks everything, writes the files and starts the node. first_start.py continues from there.
"""

from __future__ import annotations

import argparse
import os
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from msgspec.structs import replace

from super_node.cli.backup.restore import add_overrule
from super_node.cli.init.answers import new_settings
from super_node.cli.init.files import OPERATOR_ONLY
from super_node.cli.options import add_encoding
from super_node.cli.output import is_interactive, tell_step
from super_node.cli.replace import make_directory
from super_node.cli.setup import common, machine_checks
from super_node.cli.setup.answers import Answers, ask_for_missing, from_options
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.first_start import FirstStart
from super_node.cli.setup.from_backup import name_unknown_keys, read_backup, restore_node, with_lost_keys
from super_node.cli.setup.installation import Installation, SetupProgress
from super_node.operations.fleet.undialable import address_problems
from super_node.raft.security.authority import make_ca
from super_node.raft.settings import ConfigError
from super_node.raft.settings.environment import variable_of
from super_node.restore.inspection import LostCluster
from super_node.settings import DatabaseSettings, Settings, load_settings
from super_node.settings.managed import USERS_KEY
from super_node.settings.scopes import CA, CLUSTER_KEYS, value_of

CA_DAYS = 40_200  # proxies and followers have copies of the CA, which no node could renew
_CA_AGE = timedelta(days=3650)  # the CA must stay valid if a clock that was ahead is corrected
_ELSEWHERE = ("192.0.2.1", "2001:db8::1")  # documentation addresses, which take the default route


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node setup`."""
    parser.description = (
        "Install the first machine of a cluster, with HTTPS, users, mail, alerts and backups, and print a "
        "login link. In a terminal, setup prompts for the first four options. It is safe to repeat, and "
        "never overwrites a cluster. $SUPER_NODE_SETUP_MAIL is the default of --mail, which keeps a password "
        "off the command line; likewise for DOMAIN, EMAIL, DATABASE, NETWORKS, HOST and SITE."
    )
    for name, metavar, text in (
        ("domain", "NAME", "the DNS name of the pages (default: none, for a private network)"),
        ("email", "ADDRESS", "the operator's address, for login links and alerts"),
        ("mail", "URL", "the mail server, as mailtos://user:password@example.org?smtp=mail.example.org"),
        ("database", "URI", "a MongoDB that all machines can reach (default: none)"),
        ("networks", "A,B", "private networks that health checks may probe, such as 10.0.0.0/8"),
    ):
        common.add_answer(parser, name, metavar, text)
    parser.add_argument(
        "--restore",
        type=Path,
        metavar="FILE",
        help="bring a lost cluster back from a backup, or from a stopped node's data directory",
    )
    parser.add_argument(
        "--paid",
        action="append",
        default=[],
        metavar="[NAME=]FILE",
        help="with --restore: the list of a payout that was paid after the backup; may be repeated",
    )
    add_encoding(parser, "the CSV files of --paid")
    add_overrule(parser)
    common.add_machine_options(parser)


def run(options: argparse.Namespace) -> int:
    """Return the exit code; with --dir, when the node has stopped. Raises ConfigError."""
    if options.paid and not options.restore:
        raise ConfigError("--paid", "requires --restore", "setup")
    installation = Installation(options.dir)
    prepare = partial(_prepare, installation, from_options(options), options)
    return common.install_and_run("setup", installation, prepare)


def _prepare(installation: Installation, answers: Answers, options: argparse.Namespace) -> common.Finish:
    progress = installation.progress()
    source = " --paid ".join(map(str, (options.restore.resolve(), *options.paid))) if options.restore else ""
    _refuse_to_overwrite(installation, progress, source)
    is_terminal = is_interactive()
    if is_terminal and not progress.is_finished and not options.restore:
        ask_for_missing(answers)
    first_start = FirstStart(installation, answers, own_proxy=options.own_proxy)
    if installation.has_node():
        tell_step(f"node {progress.node_id} is already installed in {installation.directory}; its data stays")
        _warn_of_unsaved_variables(installation)
        return first_start.finish

    answers.site = answers.site or common.default_site()
    try:
        backup = read_backup(options.restore, overrule=options.overrule) if options.restore else None
        settings = _new_settings(answers, backup)
        if backup:
            settings = with_lost_keys(settings, backup, answers)
        _check(settings, answers, backup)
        first_start.check(
            answers.url or (backup and backup.url) or None, answers.mail, is_restore=bool(backup)
        )
        if backup:
            name_unknown_keys(backup, settings, answers, may_ask=is_terminal)
    except SetupError as error:
        raise SetupError(f"{error}. Nothing was changed") from None

    (node,) = settings.cluster.nodes
    with installation.creating(SetupProgress(node.id, backup=source)):
        installation.make_directories()
        make_ca(installation.certs, settings.cluster.name, datetime.now(UTC) - _CA_AGE, days=CA_DAYS)
        files = {USERS_KEY: OPERATOR_ONLY.encode()}
        if backup and backup.config.certificates():
            files[CA] = backup.config.certificates().encode()
        installation.write(settings, files)
        tell_step(f"the configuration, certificates and users are in {installation.directory}")
        if backup:
            restore_node(
                installation,
                options.restore,
                options.paid,
                backup,
                answers.url,
                encoding=options.encoding,
                overrule=options.overrule,
            )
            for warning in address_problems(backup.checks, settings.checks.networks).as_warnings():
                common.warn(warning)
        else:
            make_directory(installation.data / f"node-{node.id}", settings.cluster.name, node.id, [node])
    return first_start.finish


def _warn_of_unsaved_variables(installation: Installation) -> None:
    """Only the first run writes the environment's settings into config.yaml."""
    given = [key for key in CLUSTER_KEYS if variable_of(key) in os.environ]
    if not given:
        return
    saved = load_settings(installation.config, {}, find_files=True)
    current = installation.settings()
    for key in given:
        if value_of(saved, key) != value_of(current, key):
            common.warn(
                f"{variable_of(key)} is not saved: set {key} in {installation.config} on every machine, and "
                "restart each node"
            )


def _refuse_to_overwrite(installation: Installation, progress: SetupProgress, source: str) -> None:
    """source: what --restore names, or an empty text."""
    if not installation.has_node():
        if progress.is_finished and not source:
            raise SetupError(
                f"node {progress.node_id} was installed here, but its data is missing from "
                f"{installation.data}. Mount its disk, `join` the other machines again, or use --restore. "
                f"For a new, empty cluster, move {installation.directory} away first"
            )
        if (progress.backup or progress.token) and not source:
            command = f"setup --restore {progress.backup}" if progress.backup else "join"
            raise SetupError(
                f"`{command}` has not finished here: run that command again. For a new, empty cluster, move "
                f"{installation.directory} away first"
            )
    elif source and source != progress.backup:
        raise SetupError(
            f"node {progress.node_id} has data in {installation.data}, which --restore never overwrites. To "
            f"give that node up, {installation.how_to_vacate()}. FILE may also be its data directory"
        )
    elif progress.token and not progress.is_finished:
        raise SetupError("`join` was interrupted on this machine: run that command again")


def _new_settings(answers: Answers, backup: LostCluster | None) -> Settings:
    """Return the content of config.yaml. It includes the environment's settings, which a service lacks."""
    base = load_settings(os.devnull, check_security=False)
    node = answers.node or common.own_node(machine_checks.own_address(*_ELSEWHERE))
    name = base.cluster.name
    if backup:
        node = replace(node, id=backup.node_id_for(answers.site or ""))
        name = backup.cluster_name
    protected = new_settings((node,), name, answers.database or DatabaseSettings().uri)
    database = replace(base.database, uri=protected.database.uri, enabled=bool(answers.database))
    if answers.database and database.name == DatabaseSettings().name:
        database = replace(database, name=protected.database.name)
    return replace(
        base,
        cluster=replace(protected.cluster, managed=True),
        database=database,
        checks=replace(base.checks, networks=answers.networks or base.checks.networks),
        security=protected.security,
    )


def _check(settings: Settings, answers: Answers, backup: LostCluster | None) -> None:
    (node,) = settings.cluster.nodes
    if node.host != "localhost" and node.host == urlsplit(answers.url or "").hostname:
        common.warn("--host is the domain, so the domain cannot move to another machine while this one runs")
    machine_checks.check_ports(node)
    banner = os.urandom(16)
    with machine_checks.listening(node, banner):
        machine_checks.check_own_address(node, banner)
    had_database = backup is not None and backup.has_database
    if had_database and answers.database is None:
        raise SetupError(
            "MongoDB is enabled in the backup, and may have later changes: add --database URI, or "
            "--database none if it is lost or was never used"
        )
    if answers.database:
        machine_checks.check_database(settings.database, must_be_empty=not had_database)
