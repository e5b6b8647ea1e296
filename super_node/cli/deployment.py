"""Facts about a deployment: machine directories, the systemd unit, file ownership and MongoDB's location."""

from __future__ import annotations

import os
from pathlib import Path

from super_node.cli.options import command_line
from super_node.raft.settings import ConfigError
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.settings.paths import has_files
from super_node.settings import SERVICE_CONFIG, Settings, is_loopback_uri

_UNIT_FOLDERS = (Path("/etc/systemd/system"), Path("/usr/lib/systemd/system"))
UNIT = "super-node@.service"


def machine_folder(node_id: int) -> str:
    """What `init` calls the folder for this node's machine."""
    return f"machine-{node_id}"


def install_line(node_id: int) -> str:
    """What a person types beside the machine's folder to make the node a service."""
    return f"sudo sh {machine_folder(node_id)}/install.sh {node_id}"


def service_of(config: Path, node_id: int) -> str | None:
    """The unit that runs this node with this config.yaml on this machine; None: it is started by hand."""
    installed = any((folder / UNIT).exists() for folder in _UNIT_FOLDERS)
    return f"super-node@{node_id}" if installed and config.resolve() == SERVICE_CONFIG.resolve() else None


def start_line(config: Path, node_id: int) -> str:
    """What a person types to start the node on this machine."""
    service = service_of(config, node_id)
    return f"sudo systemctl enable --now {service}" if service else command_line(config, "--id", str(node_id))


def give_to_node(path: Path, settings: Settings) -> None:
    """Gives a file or a directory that root has made to the user of the node: the owner of storage.data_dir.
    Follows no link, since that user may have made it. Raises OSError."""
    data_dir = Path(settings.storage.data_dir)
    if os.geteuid() != 0 or not data_dir.exists() or (owner := data_dir.stat()).st_uid == 0:
        return
    os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
    if path.is_dir():
        for _, folders, files, descriptor in os.fwalk(path):
            for name in (*folders, *files):
                os.chown(name, owner.st_uid, owner.st_gid, dir_fd=descriptor, follow_symlinks=False)


def require_managed_data(settings: Settings, node_id: int, config: Path) -> None:
    """Raise ConfigError if a managed node has lost its data. It would take itself for a new cluster."""
    directory = settings.storage.node_dir(node_id)
    if settings.cluster.managed and not has_files(directory):
        raise ConfigError(
            "storage.data_dir",
            f"{directory} is empty or unreadable, and a managed node never starts without its data. Mount "
            "its disk, or run `invite-node` on another machine and join again. If no other machine is left, "
            "use `setup --restore`",
            str(config),
        )


def require_known_members(settings: Settings, config: Path) -> None:
    """Raise ConfigError if a managed machine has lost the list of members together with its data."""
    if len(settings.cluster.nodes) == 1:
        require_managed_data(settings, settings.cluster.nodes[0].id, config)


def database_is_local(settings: Settings) -> bool:
    """Whether the nodes are on several machines, each of which takes database.uri for itself."""
    machines = {each.host for each in settings.cluster.nodes if not is_loopback(each.host)}
    return len(machines) > 1 and is_loopback_uri(settings.database.uri)
