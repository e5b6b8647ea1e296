"""The files and the service of one machine of a managed cluster.

config.yaml  users.acl   the node reads them
setup.json               a Progress, which makes `setup` and `join` safe to repeat
certs/  data/            the node writes them; for a service, they are links into /var/lib/super-node

The node's data directory is created last. Until it exists, a repeated command starts over.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import yaml

from super_node.cli.certs import certify_client
from super_node.cli.deployment import UNIT
from super_node.cli.init.answers import ADMIN
from super_node.cli.options import PROGRESS_FILE
from super_node.cli.setup.errors import SetupError
from super_node.raft.security.authority import certify_node
from super_node.raft.storage import identity
from super_node.raft.storage.disk import Disk, ensure_directory
from super_node.runtime.private_files import write_private
from super_node.runtime.program import ROOT
from super_node.server import caddy_site
from super_node.settings import SERVICE_CONFIG, Settings, load_settings
from super_node.settings.managed import COPIED_FILES, MEMBERS_FILE, without_defaults

_SERVICE_USER = "super-node"
_OWN_VARIABLES = re.compile("SUPER_NODE_(STORAGE__DATA_DIR|CLUSTER__(NODES|MANAGED)|SECURITY__)")
_SCRIPT = "install.sh"
_HEADING = (
    "# Only the values that differ from the defaults. `super-node settings show` has the shared ones.\n"
)


class SetupProgress(msgspec.Struct, frozen=True):
    """The content of setup.json.

    backup: the files that `setup --restore` has read. token: the hash of the token of `join`. claim: see
    Application. replaces: the id of the lost node whose place this node takes."""

    node_id: int = 0
    is_finished: bool = False
    backup: str = ""
    token: str = ""
    claim: str = ""
    replaces: int = 0


class Installation:
    """directory: that of --dir; None for the systemd service. Methods raise SetupError and OSError."""

    def __init__(self, directory: Path | None) -> None:
        self.is_service = directory is None
        self.directory = (directory or SERVICE_CONFIG.parent).absolute()
        self.config = self.directory / SERVICE_CONFIG.name
        self.data = caddy_site.SYSTEM_DATA_DIR if self.is_service else self.directory / "data"
        self.certs = (caddy_site.SYSTEM_DATA_DIR if self.is_service else self.directory) / "certs"
        self._progress_file = self.directory / PROGRESS_FILE

    # --- What is there

    def progress(self) -> SetupProgress:
        """Return how far an earlier command came."""
        try:
            return msgspec.json.decode(self._progress_file.read_bytes(), type=SetupProgress)
        except FileNotFoundError:
            return SetupProgress()
        except ValueError as error:
            raise SetupError(f"{self._progress_file} is damaged: {error}") from None

    def has_node(self) -> bool:
        """Whether any node has data here."""
        unused = (identity.LOCK_NAME, f"{identity.NAME}.tmp")
        return any(file.name not in unused for each in self._node_directories() for file in each.iterdir())

    def _node_directories(self) -> list[Path]:
        return [each for each in self.data.glob("node-*") if re.fullmatch(r"node-\d+", each.name)]

    def settings(self) -> Settings:
        """Return the node's settings. Raises ConfigError."""
        return load_settings(self.config, find_files=True)

    def how_to_vacate(self) -> str:
        """Return how to make room for another node, without deleting anything."""
        if not self.is_service:
            return "stop the node, and use another --dir"
        # The data directory itself may be a mount point.
        paths = self._node_directories()
        ids = [each.name.removeprefix("node-") for each in paths]
        if not self._progress_file.exists() and self.directory.exists():
            paths.append(self.directory)
        steps = [f"sudo systemctl disable --now super-node@{each}" for each in ids]
        steps += [f"sudo mv {each} {each}.old-{_now()}" for each in paths]
        return f"run `{' && '.join(steps)}`"

    def check(self) -> None:
        """Refuse a machine that cannot run the node, or that has a cluster from another source."""
        for variable in filter(_OWN_VARIABLES.match, os.environ):
            raise SetupError(f"{variable} would override what this command sets up: unset it")
        if self.is_service:
            if not Path("/run/systemd/system").is_dir():
                raise SetupError("systemd does not run here: add --dir DIR to run the node in the foreground")
            if os.geteuid() != 0:
                raise SetupError("only root can install a service: use sudo, or add --dir DIR")
            _run("sh", str(ROOT / "deploy" / _SCRIPT), "--check")
        if self._progress_file.exists():
            return
        found = [each for each in (*self._own_files(), self.directory / "certs") if os.path.lexists(each)]
        if found or self.has_node():
            raise SetupError(
                f"{found[0] if found else self.data} exists, and a cluster is never overwritten. To convert "
                f"that cluster, make a backup. Then, on each machine, {self.how_to_vacate()}. Use "
                "`setup --restore` on the first machine, and `join` on the others"
            )

    def _own_files(self) -> list[Path]:
        return [self.config, *(self.directory / name for name in COPIED_FILES.values())]

    # --- Changes

    @contextmanager
    def creating(self, progress: SetupProgress) -> Iterator[None]:
        """Prepare for a new node, and keep a second command out until its data directory exists."""
        self.directory.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self.directory, os.O_RDONLY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            if self.has_node():
                raise SetupError(f"another command has just created a node in {self.directory}")
            self._set_aside()
            self.record(progress)
            yield
        finally:
            os.close(descriptor)

    def _set_aside(self) -> None:
        """Rename the files of an interrupted command, or of a node that has lost its data."""
        before = self.progress()
        if self.is_service and before.is_finished:
            _run("systemctl", "disable", "--now", f"super-node@{before.node_id}")
        for path in filter(os.path.lexists, (*self._own_files(), self.certs)):
            path.rename(f"{path}.old-{_now()}")
        (self.data / MEMBERS_FILE).unlink(missing_ok=True)
        (self.data / caddy_site.DIRECTORY / caddy_site.SITE_FILE).unlink(missing_ok=True)

    def record(self, progress: SetupProgress) -> None:
        """Save the progress."""
        write_private(self._progress_file, msgspec.json.encode(progress))

    def make_directories(self) -> None:
        """Create the directories for the data and the certificates."""
        ensure_directory(Disk(), self.data)
        ensure_directory(Disk(), self.certs)
        if self.is_service:
            self.directory.chmod(0o755)
            self.data.chmod(0o700)
            for name, target in (("data", self.data), ("certs", self.certs)):
                if not (self.directory / name).is_symlink():
                    (self.directory / name).symlink_to(target)

    def write(self, settings: Settings, files: Mapping[str, bytes]) -> None:
        """Write config.yaml and the COPIED_FILES, and certify new keys with the CA in `certs`."""
        (node,) = settings.cluster.nodes
        certify_node(self.certs, settings.cluster.name, node.id, node.host)
        certify_client(self.certs, settings.cluster.name, ADMIN, for_browsers=False)
        for path in self.certs.iterdir():
            with path.open("rb") as file:
                os.fsync(file.fileno())
        for key, content in files.items():
            write_private(self.directory / COPIED_FILES[key], content)
        text = yaml.safe_dump(without_defaults(settings), sort_keys=False, allow_unicode=True)
        write_private(self.config, (_HEADING + text).encode())
        for directory in (self.certs, self.directory):
            Disk().fsync_dir(directory)

    def start_service(self) -> None:
        """Start the node, now and at each boot."""
        progress = self.progress()
        if progress.is_finished:
            _run("systemctl", "enable", "--now", f"super-node@{progress.node_id}")
            return
        for name in (_SCRIPT, UNIT):
            shutil.copyfile(ROOT / "deploy" / name, self.directory / name)
        install = ("sh", str(self.directory / _SCRIPT), str(progress.node_id))
        _run(*install, "--no-start")  # creates the user
        for path in filter(Path.exists, self._own_files()):
            shutil.chown(path, group=_SERVICE_USER)
            path.chmod(0o640)
        _run(*install)


def _now() -> str:
    return f"{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}"


def _run(*command: str) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SetupError(done.stderr.strip() or f"`{' '.join(command)}` exited with code {done.returncode}")
