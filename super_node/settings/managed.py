"""The settings of a machine that `setup` or `join` has installed.

Its config.yaml lists only its own node. The node keeps the current members in MEMBERS_FILE, in its
storage.data_dir: a JSON array of objects like those of `cluster.nodes`.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from super_node.raft.settings import Member
from super_node.raft.settings.files import MAX_CONFIG_BYTES, read_limited
from super_node.runtime.program import PROGRAM
from super_node.settings.files import SERVICE_CONFIG
from super_node.settings.keys import Settings, in_file_order

MEMBERS_FILE = "members.json"
USERS_KEY = "security.users_file"
# The keys that name a file which a joining machine receives, and that file's name there.
COPIED_FILES = {USERS_KEY: "users.acl", "checks.ca": "checks-ca.pem"}


class ManagedMachine(NamedTuple):
    """What advice must know about a machine, so that its commands work as they are printed."""

    data_dir: Path
    has_database: bool = False

    @property
    def is_service(self) -> bool:
        """Whether systemd runs the node. Otherwise it was installed with --dir."""
        return self.data_dir.parent == SERVICE_CONFIG.parent

    def command(self, *words: str) -> str:
        """Return what a person types for a command that needs this machine's config.yaml."""
        if self.is_service:
            return shlex.join(("sudo", "super-node", *words))
        config = self.data_dir.parent / SERVICE_CONFIG.name
        return f"{PROGRAM} {shlex.join(('--config', str(config), *words))}"

    def install_command(self, *words: str) -> str:
        """Return what a person types for `setup` or `join` on a new machine like this one."""
        if self.is_service:
            return " ".join(("sudo", "super-node", *words))
        return " ".join((PROGRAM, *words, "--dir", "DIR"))


def managed_machine(settings: Settings) -> ManagedMachine | None:
    """Return the machine that these loaded settings describe; None unless it is managed."""
    if not settings.cluster.managed:
        return None
    return ManagedMachine(Path(settings.storage.data_dir), settings.database.enabled)


def completed(settings: Settings, directory: Path) -> Settings:
    """Return the settings with all members, and with paths that work from any directory."""

    def located(path: str | None) -> str | None:
        return path and str(directory / path)

    security, tls = settings.security, settings.security.tls
    tls = replace(tls, cert=located(tls.cert), key=located(tls.key), ca=located(tls.ca))
    data_dir = directory / settings.storage.data_dir
    members = {each.id: each for each in (*_known_members(data_dir), *settings.cluster.nodes)}
    return replace(
        settings,
        cluster=replace(settings.cluster, nodes=tuple(members[each] for each in sorted(members))),
        storage=replace(settings.storage, data_dir=str(data_dir)),
        security=replace(security, tls=tls, users_file=located(security.users_file)),
    )


def _known_members(data_dir: Path) -> list[Member]:
    try:
        return msgspec.json.decode(read_limited(data_dir / MEMBERS_FILE, MAX_CONFIG_BYTES), type=list[Member])
    except OSError, ValueError:  # the node writes the file again at its start
        return []


def without_defaults(settings: Settings) -> dict[str, Any]:
    """Return the values that differ from the defaults, shaped as config.yaml."""
    return in_file_order(_differences(settings, Settings()))


def _differences(section: msgspec.Struct, defaults: msgspec.Struct) -> dict[str, Any]:
    tree = {}
    for name, value in msgspec.structs.asdict(section).items():
        default = getattr(defaults, name)
        if value != default:
            is_section = isinstance(value, msgspec.Struct)
            tree[name] = _differences(value, default) if is_section else msgspec.to_builtins(value)
    return tree
