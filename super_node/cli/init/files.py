"""Writes the files of `init`. It writes all of them or none, and never overwrites a file.

config.yaml  users.acl  certs/     for the operator, including ca.key and the keys of all nodes
dashboard-login.txt  fleet.csv     for the operator: a password for the browser, and a sample fleet file
machine-N/                         the first three, with only the keys of node N and of the operator,
                                   plus install.sh and super-node@.service
"""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec
import yaml

from super_node.cli.certs import certify_client, operator_user
from super_node.cli.deployment import UNIT, machine_folder
from super_node.cli.init.answers import ADMIN
from super_node.raft.security.authority import certify_node, is_for_host, make_ca
from super_node.raft.settings import Member
from super_node.remote.connection import client_files
from super_node.runtime.program import ROOT
from super_node.security.rights import hash_of
from super_node.settings import Settings, load_settings, redact_uri, shipped_file

CONFIG, FLEET, LOGIN = "config.yaml", "fleet.csv", "dashboard-login.txt"
VIEWER = "viewer"
_ALL_DEFAULTS = "# Every value below is also the default.\n"
_BY_INIT = "# `super-node init` has set cluster, database and security; the other values are the defaults.\n"
OPERATOR_ONLY = f"""\
# Users that can log in even without a quorum: one user per line, in Redis ACL syntax. Keep this file
# identical on all machines; a node reloads it on SIGHUP and ACL LOAD.
# Create all other users with `super-node cli ACL SETUSER …`, which applies to all nodes.

# Every client must log in.
user default off
# Has all permissions, and no password: certs/client-{ADMIN}.pem and its key log it in.
{operator_user(ADMIN)}
"""
_USERS = f"""{OPERATOR_ONLY}\
# May read the dashboard and the pages of services and owners. Its password is in {LOGIN}.
user {VIEWER} on #{{viewer_hash}} ~* +info +follower|list +follower|info +follower|audit +period|shares
"""
_SAMPLE_FLEET = """\
name,url,owner,email,account,weight,group,text
shop,http://127.0.0.1:8000/,Ann Meyer,ann@example.org,DE89 3704 0044 0532 0130 00,2,web,Welcome
Café Müller,tcp://127.0.0.1:8000,Bob Novak,bob@example.org,bob@example.org,1,gateways,
"""


def has_secret(uri: str) -> bool:
    """Whether MongoDB's URI has a login, or options, which may hold one."""
    return redact_uri(uri) != uri


def config_text(settings: Settings) -> str:
    """The shipped config.yaml, comments and all, with these values."""
    values, shipped = (
        msgspec.to_builtins(settings),
        msgspec.to_builtins(load_settings(shipped_file(), {}, check_security=False)),
    )
    lines: list[str] = []
    keys: list[str] = []
    for line in shipped_file().read_text(encoding="utf-8").replace(_ALL_DEFAULTS, _BY_INIT).splitlines():
        if line.lstrip().startswith("- "):  # a shipped node
            continue
        lines.append(line)
        if found := re.match(r"( *)(\w+):", line):
            keys[len(found[1]) // 2 :] = [found[2]]
            value, before = values, shipped
            for key in keys:
                value, before = value.get(key), before.get(key)
            if keys == ["cluster", "nodes"]:
                lines += (f"{found[1]}  - {node_line(each)}" for each in settings.cluster.nodes)
            elif value != before and not isinstance(value, dict):
                lines[-1] = f"{found[0]} {_in_yaml(value)}"
    return "\n".join(lines) + "\n"


def node_line(member: Member) -> str:
    """A node as it stands in cluster.nodes."""
    pairs = (f"{key}: {_in_yaml(value)}" for key, value in msgspec.to_builtins(member).items())
    return f"{{{', '.join(pairs)}}}"


def _in_yaml(value: object) -> str:
    """A text stands in quotes unless every reader of YAML takes it for a text: y, no, 1e3 and 010 do."""
    plain = isinstance(value, str) and re.fullmatch(r"[A-Za-z][A-Za-z0-9_./-]+|[0-9]+(\.[0-9]+){3}", value)
    return (
        str(value) if plain and yaml.safe_load(str(value)) == value else json.dumps(value, ensure_ascii=False)
    )


def check_free(directory: Path, names: Sequence[str]) -> None:
    """Raises FileExistsError, whose text names what of these is in the directory."""
    there = [str(directory / name) for name in names if os.path.lexists(directory / name)]
    if there:
        verb = "is" if len(there) == 1 else "are"
        raise FileExistsError(f"{', '.join(there)} {verb} already there, and init never overwrites a file")


def check_unused(directory: Path) -> None:
    """Raises FileExistsError if the directory has files of a cluster, data of nodes too."""
    found = [
        path.relative_to(directory)
        for each in ("machine-[0-9]*", "data/node-*")
        for path in directory.glob(each)
    ]
    check_free(directory, [CONFIG, "users.acl", "certs", LOGIN, *sorted(map(str, found))])


def write_cluster(directory: Path, settings: Settings, *, machines: bool) -> list[str]:
    """Writes a new cluster's files; returns their names. machines: with a folder for each. A fleet file that
    is there already stays. Raises OSError."""
    nodes, password = settings.cluster.nodes, secrets.token_hex(16)
    extras = [LOGIN] if os.path.lexists(directory / FLEET) else [LOGIN, FLEET]
    folders = [machine_folder(each.id) for each in nodes if machines]
    with _all_or_none(directory, ["certs", "users.acl", *extras, *folders, CONFIG]) as draft:
        make_ca(draft / "certs", settings.cluster.name)
        certify_client(draft / "certs", settings.cluster.name, ADMIN)
        for name, text, mode in (
            (CONFIG, config_text(settings), 0o600 if has_secret(settings.database.uri) else 0o644),
            ("users.acl", _USERS.format(viewer_hash=hash_of(password)), 0o600),  # somebody may add a secret
            (LOGIN, f"user: {VIEWER}\npassword: {password}\n", 0o600),
            (FLEET, "\ufeff" + _SAMPLE_FLEET, 0o644),  # by the mark, Excel recognizes UTF-8
        ):
            (draft / name).touch(mode)
            (draft / name).write_text(text, encoding="utf-8")
        if load_settings(draft / CONFIG, {}) != settings:
            raise ValueError(f"{shipped_file()} was changed, and init copies it: restore the original file")
        for member in nodes:
            certify_node(draft / "certs", settings.cluster.name, member.id, member.host)
            if machines:
                _fill(draft / machine_folder(member.id), draft, _files_of(settings, member.id))
    return [CONFIG, "users.acl", "certs", *extras, *folders]


def write_machine(directory: Path, settings: Settings, member: Member) -> None:
    """Writes one machine's folder from the cluster's files in the directory, as they are now. A node without
    a certificate gets one first. Raises OSError, ValueError."""
    folder, files = machine_folder(member.id), _files_of(settings, member.id)
    certificate = directory / f"certs/node-{member.id}.pem"
    new = not certificate.exists()
    if not new and not is_for_host(certificate, member.host):
        raise ValueError(
            f"{certificate} has expired, or is not for {member.host}: move it and its key away so that init "
            "issues new ones"
        )
    with _all_or_none(directory, [folder]) as draft:
        if new:
            certify_node(certificate.parent, settings.cluster.name, member.id, member.host)
        try:
            _fill(draft / folder, directory, files)
        except BaseException:
            if new:
                certificate.unlink()
                certificate.with_suffix(".key").unlink()
            raise


def _files_of(settings: Settings, node_id: int) -> list[Path]:
    """What a node's machine needs. `status` and `replace` log in there as the operator."""
    own = [Path(f"certs/node-{node_id}.{kind}") for kind in ("pem", "key")]
    return [Path(CONFIG), Path("users.acl"), *own, *client_files(settings.security).values()]


def _fill(folder: Path, source: Path, files: Sequence[Path]) -> None:
    folder.mkdir(0o700)
    (folder / "certs").mkdir()
    for file in files:
        shutil.copy(source / file, folder / file)  # with its mode
    for name in ("install.sh", UNIT):
        shutil.copyfile(ROOT / "deploy" / name, folder / name)


@contextmanager
def _all_or_none(directory: Path, names: Sequence[str]) -> Iterator[Path]:
    """A private folder to make these files in. Then they move to the directory, in order."""
    check_free(directory, names)
    missing = [path for path in (directory, *directory.parents) if not path.exists()]
    moved: list[str] = []
    try:
        directory.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".init-", dir=directory) as temporary:
            draft = Path(temporary)
            yield draft
            try:
                for name in names:
                    check_free(directory, [name])
                    (draft / name).rename(directory / name)
                    moved.append(name)
            except BaseException:
                for name in moved:
                    (directory / name).rename(draft / name)
                raise
    except BaseException:
        for path in missing:
            with suppress(OSError):
                path.rmdir()
        raise
