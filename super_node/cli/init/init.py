"""`super-node init`: generates the files of a new cluster, and a directory for each machine.

In a terminal it prompts for the settings, unless --hosts is given. `--machine N` writes one machine's
directory later, for an added node or a replacement machine.
"""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Callable
from pathlib import Path

import msgspec

from super_node.cli.deployment import database_is_local, install_line, machine_folder
from super_node.cli.init.answers import (
    ADMIN,
    APART,
    CLIENT_PORT,
    SECURITY,
    THIS_MACHINE,
    asked,
    cluster_name,
    database_uri,
    in_url,
    members,
    new_settings,
)
from super_node.cli.init.files import (
    CONFIG,
    FLEET,
    LOGIN,
    VIEWER,
    check_unused,
    has_secret,
    write_cluster,
    write_machine,
)
from super_node.cli.options import Between, add_json
from super_node.cli.output import ended_by_sigterm, failed, is_interactive, print_json
from super_node.raft.cli.options import config_file
from super_node.raft.settings import ConfigError, Member
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.settings.values import meant_path
from super_node.raft.text.quantities import MAX_NODE_ID
from super_node.runtime.program import INSTALLED, PROGRAM, START
from super_node.settings import Settings, load_settings, redact_uri

_URI_VARIABLE = "SUPER_NODE_DATABASE__URI"
_DEFAULTS = Settings()
# For lines that are typed in another folder.
_ANYWHERE = PROGRAM if INSTALLED and "/" not in PROGRAM else shlex.join(START)


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node init`."""
    parser.description = (
        "Generate config.yaml, certificates and users for a new cluster, and a directory to copy to "
        "each machine. In a terminal, init prompts for the settings unless --hosts or --json is given. "
        "It never overwrites a file."
    )
    parser.add_argument(
        "--hosts",
        nargs="+",
        action="extend",
        metavar="A,B,C",
        help="the machines that run the nodes, each as HOST or HOST:PORT (default: three nodes on this "
        "machine)",
    )
    parser.add_argument("--name", help=f"cluster name (default: {_DEFAULTS.cluster.name})")
    parser.add_argument(
        "--database",
        metavar="URI",
        help=f"MongoDB server, as HOST or mongodb://… (default: ${_URI_VARIABLE}; use that variable if the "
        "URI contains a password)",
    )
    parser.add_argument(
        "--port",
        type=Between(1024 + APART, 65535 - APART),
        help=f"client port; the Raft port is {APART} lower and the HTTP port {APART} higher (default: "
        f"{CLIENT_PORT})",
    )
    parser.add_argument(
        "--dir", type=meant_path, default=".", help="output directory (default: the current directory)"
    )
    parser.add_argument(
        "--machine",
        type=Between(1, MAX_NODE_ID),
        metavar="N",
        help="for an existing cluster: write only the directory machine-N, for a node that you added to "
        "config.yaml or for a replacement machine",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Writes the files and says what to type; 0, or 1 with one line on standard error. Raises ConfigError."""
    if options.config != config_file():
        raise ConfigError("--config", f"cannot be used with init, which writes {CONFIG} into --dir", "init")
    directory = Path(options.dir)
    if config_file() != Path(CONFIG) and config_file().resolve() != (directory / CONFIG).resolve():
        problem = f"names {config_file()}, which commands would read instead of the new {CONFIG}: unset it"
        raise ConfigError("SUPER_NODE_CONFIG", problem, "init")
    try:
        with ended_by_sigterm():
            if options.machine is None:
                _new_cluster(options, directory)
            else:
                _one_machine(options, directory)
    except FileExistsError as error:
        fix = "Move it away to create it again from the current files"
        if options.machine is None:
            fix = f"`{PROGRAM} init --dir NEW` creates another cluster in a new folder"
        return failed("init", f"{error}. {fix}")
    except OSError as error:
        return failed(
            "init", f"{error.filename or directory}: {error.strerror or error}. Nothing was written"
        )
    except ValueError as error:
        return failed("init", f"{error}. Nothing was written")
    except EOFError:
        return failed("init", "no answer. Nothing was written")
    return 0


# --- a new cluster


def _new_cluster(options: argparse.Namespace, directory: Path) -> None:
    check_unused(directory)
    settings, machines = _answers(options)
    written = write_cluster(directory, settings, machines=machines)
    nodes = settings.cluster.nodes
    notes = _notes(settings)
    if options.json:
        _print_json(directory, settings, nodes, notes, machines=machines)
        return
    where = "this folder" if directory == Path() else directory
    print(f"Wrote the files of the cluster {settings.cluster.name} to {where}: {', '.join(written)}")
    print("Keep the folder, and keep it private: certs/ca.key signs the cluster's certificates.")
    if directory != Path():
        print(f"\nRun the following commands in that folder:\n  cd {shlex.quote(str(directory.absolute()))}")
    if machines:
        _print_machines(nodes)
    else:
        print("\nStart the nodes, each in its own terminal:")
        print(*(f"  {_ANYWHERE} --id {each.id}" for each in nodes), sep="\n")
    print(
        f"\nThen, here:\n  {_ANYWHERE} status      # shows what is still missing\n"
        f"  {_ANYWHERE} cli PING    # any command, as the user {ADMIN}"
    )
    for note in notes:
        print(f"\nNote: {note}.")
    fleet = "is a sample: replace its rows with your services" if FLEET in written else "is your fleet file"
    print(
        f"\n{FLEET} {fleet}. Then:\n"
        f"  {_ANYWHERE} fleet apply {FLEET}\n"
        f"To do that and everything else in the browser:\n  {_ANYWHERE} login-link {ADMIN}\n"
        f"The dashboard is https://{in_url(nodes[0].host)}:{nodes[0].http_port}/. "
        f"To only read, log in as {VIEWER}; {LOGIN} has the password.\n"
        "Your browser will warn about the certificate, which is from the cluster's own CA."
    )


def _answers(options: argparse.Namespace) -> tuple[Settings, bool]:
    """The settings, and whether machines were named. Raises ConfigError, EOFError."""
    port = options.port or CLIENT_PORT
    nodes = name = uri = None
    if options.hosts is not None:
        nodes = _given("--hosts", ",".join(options.hosts), lambda typed: members(typed, port))
    if options.name is not None:
        name = _given("--name", options.name, cluster_name)
    if options.database is not None:
        uri = _given("--database", options.database, database_uri)
    elif os.environ.get(_URI_VARIABLE):
        uri = _given(_URI_VARIABLE, os.environ[_URI_VARIABLE], database_uri)
    if nodes is None and not options.json and is_interactive():
        print("Which machines run the nodes? Three survive the loss of one: 10.0.0.1, 10.0.0.2, 10.0.0.3")
        nodes = asked("Hosts [only this machine]", lambda typed: members(typed, port))
        if nodes is not None:
            name = name or asked(f"Name of the cluster [{_DEFAULTS.cluster.name}]", cluster_name)
            uri = uri or asked(
                "MongoDB server that all nodes can reach, as HOST or mongodb://… [none yet]", database_uri
            )
        print()
    machines = nodes is not None
    nodes = nodes or _given("--port", THIS_MACHINE, lambda typed: members(typed, port))
    return new_settings(nodes, name or _DEFAULTS.cluster.name, uri or _DEFAULTS.database.uri), machines


def _given[Answer](option: str, typed: str, meaning: Callable[[str], Answer]) -> Answer:
    try:
        return meaning(typed)
    except ValueError as error:
        raise ConfigError(option, str(error), "init") from None


def _notes(settings: Settings) -> list[str]:
    """What works, but may be meant otherwise."""
    notes, count, uri = [], len(settings.cluster.nodes), settings.database.uri
    if count < 3:
        notes.append(
            f"{'one node does' if count == 1 else 'two nodes do'} not survive the loss of a machine; three "
            "nodes do"
        )
    elif count % 2 == 0:
        notes.append(f"{count} nodes tolerate no more failures than {count - 1} nodes")
    if database_is_local(settings):
        notes.append(
            f"database.uri is {redact_uri(uri)}, so each leader would write to a MongoDB on its own "
            "machine.\n"
            "Payouts work without MongoDB. For `rewards`, set database.uri to a shared server in each "
            "config.yaml"
        )
    if has_secret(uri):
        notes.append(
            f"config.yaml contains the complete MongoDB URI ({redact_uri(uri)}), so only its owner can read "
            "it"
        )
    if "file=" in uri.lower():
        notes.append("each machine needs the files that MongoDB's URI names, readable by the user super-node")
    return notes


def _print_machines(nodes: tuple[Member, ...]) -> None:
    print(
        "\nInstall super-node on each machine, and copy its folder there:",
        *map(_copy_line, nodes),
        sep="\n  ",
    )
    print("Start each node there, as a service or by hand:", *map(_start_line, nodes), sep="\n  ")
    _print_ports(nodes)
    print(
        f"Later, `{PROGRAM} init --machine N` creates the folder for an additional or a replacement machine."
    )


def _copy_line(member: Member) -> str:
    return f"scp -r {machine_folder(member.id)} {shlex.quote(in_url(member.host) + ':')}"


def _start_line(member: Member) -> str:
    by_hand = f"cd {machine_folder(member.id)} && super-node --id {member.id}"
    return f"{install_line(member.id)}    # on {member.host}; by hand: {by_hand}"


def _print_ports(nodes: tuple[Member, ...]) -> None:
    if not is_loopback(nodes[0].host):
        raft, client, http = (
            ", ".join(map(str, sorted({getattr(each, port) for each in nodes})))
            for port in ("raft_port", "client_port", "http_port")
        )
        print(
            f"Open TCP port {raft} between the machines, {client} for followers and you, {http} for browsers."
        )


def _print_json(
    directory: Path, settings: Settings, nodes: tuple[Member, ...], notes: list[str], *, machines: bool
) -> None:
    directory = directory.absolute()
    listed = [
        msgspec.to_builtins(each) | {"folder": str(directory / machine_folder(each.id)) if machines else None}
        for each in nodes
    ]
    print_json(
        {
            "cluster": settings.cluster.name,
            "config": str(directory / CONFIG),
            "database": {"uri": redact_uri(settings.database.uri), "name": settings.database.name},
            "nodes": listed,
            "notes": [" ".join(note.split()) for note in notes],
        }
    )


# --- one machine more, or again


def _one_machine(options: argparse.Namespace, directory: Path) -> None:
    config, number = directory / CONFIG, options.machine
    for option in ("hosts", "name", "database", "port"):
        if getattr(options, option) is not None:
            raise ConfigError(f"--{option}", f"cannot be used with --machine, which reads {config}", "init")
    settings = load_settings(config, {})
    settings.cluster.require_all_ports(str(config))
    if all(each.id != number for each in settings.cluster.nodes):
        raise ConfigError(
            "cluster.nodes", f"has no node {number}: add a line for it there first", str(config)
        )
    security, member = settings.security, settings.member(number)
    if (security.tls, security.users_file) != (SECURITY.tls, SECURITY.users_file):
        problem = (
            f"uses different file names from init: run `{PROGRAM} certs node {number}`, and copy the files "
            "by hand"
        )
        raise ConfigError("security", problem, str(config))
    if len({is_loopback(each.host) for each in settings.cluster.nodes}) > 1:
        problem = (
            "mixes loopback addresses with others: give each machine an address that the others can reach"
        )
        raise ConfigError("cluster.nodes", problem, str(config))
    if ":" in member.host and settings.cluster.listen == "0.0.0.0":
        raise ConfigError(
            "cluster.listen", f'must be "::" for an IPv6 host such as {member.host}', str(config)
        )
    write_machine(directory, settings, member)
    if options.json:
        _print_json(directory, settings, (member,), [], machines=True)
        return
    folder, ports = machine_folder(number), f"{member.raft_port} {member.client_port} {member.http_port}"
    print(
        f"Wrote {directory / folder}. Install super-node on {member.host}, and copy the folder there:\n"
        f"  {_copy_line(member)}\n"
        f"\nFor a node that is new to the cluster:\n"
        f"  {_start_line(member)}\n"
        f"  {_ANYWHERE} cli RAFT ADD {number} {member.host} {ports} AUTO    # beside {config}\n"
        f"Copy config.yaml to the other machines too, so that `status` shows the node there.\n"
        f"\nFor a machine that replaces a lost one:\n"
        f"  {install_line(number)} --no-start    # prints the next step; by hand: "
        f"cd {folder} && super-node replace --id {number}\n"
    )
    _print_ports((member,))
