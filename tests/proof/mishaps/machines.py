"""A machine for each node, and what an operator does there: edit config.yaml, read the log, type a command.

A machine is a directory with config.yaml, its own /etc/hosts, and `disk`, where an ext4 file system of its
own is mounted. The nodes speak TLS to each other; clients need neither TLS nor a login.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificates import node_name
from tests.proof.chaos.network import Namespaces, Network, namespaces_work, run
from tests.proof.chaos.nodes import ChaosCluster
from tests.support.cluster import ADDRESS, NAME, ROOT
from tests.support.waiting import eventually

PATIENCE_S = 45.0
DISK_BYTES = 48 << 20
NETWORK, DISKS = "network namespaces", "file systems of its own"
_TLS = {"cert": "node-{id}.pem", "key": "node-{id}.key", "ca": "ca.pem"}
_OWN_NAMES = 'for f in hosts nsswitch.conf; do mount --bind "$0/$f" "/etc/$f" || exit; done; exec "$@"'


def means() -> set[str]:
    """Which of NETWORK, DISKS and strace this process can use."""
    if not namespaces_work():
        return set()
    found = {NETWORK, "strace"} if shutil.which("strace") else {NETWORK}
    with tempfile.TemporaryDirectory() as directory:
        try:
            _mount_new_disk(Path(directory, "disk"))
        except RuntimeError, OSError:
            return found
        run("umount", f"{directory}/disk")
    return found | {DISKS}


def _mount_new_disk(place: Path) -> None:
    place.mkdir()
    image = place.with_suffix(".img")
    image.touch()
    os.truncate(image, DISK_BYTES)
    run("mkfs.ext4", "-q", "-m", "0", str(image))
    run("mount", "-o", "loop", str(image), str(place))


class Machines(ChaosCluster):
    """See above. named: the nodes that config.yaml has by name; typed: what was done as a log said."""

    def __init__(
        self, directory: Path, network: Network, mongo_port: int, *, disks: bool, lease_reads: bool
    ) -> None:
        super().__init__(
            directory, network, 3, disks=disks, clocks=True, mongo_port=mongo_port, power=True, secure=False,
            lease_reads=lease_reads,
        )  # fmt: skip
        self.named: set[int] = set()
        self.typed: list[str] = []
        self._old_log: dict[int, int] = {}
        self.certs = directory / "certs"
        make_ca(self.certs, NAME)
        for node in self.ids:
            self._install(node)

    # --- the machines -------------------------------------------------------------------------------------

    def home(self, node: int) -> Path:
        """The machine's directory; its name is the machine's."""
        return self.directory / f"machine-{node}"

    def data(self, node: int) -> Path:
        """See Cluster."""
        return self.home(node) / "disk" / f"node-{node}"

    def _install(self, node: int) -> None:
        self.home(node).mkdir()
        (self.home(node) / "certs").symlink_to(self.certs)
        (self.home(node) / "hosts").touch()
        (self.home(node) / "nsswitch.conf").write_text("hosts: files\n")
        (self.directory / f"node-{node}.log").touch()
        make_certificate(self.certs, f"node-{node}", node_name(NAME, node))
        self.configs[node] = self.home(node) / "config.yaml"
        self.configure(node)
        self.resolve(node)

    def _disk(self, node: int) -> None:
        place = self.data(node).parent
        if self.disks and place not in self._mounted:
            _mount_new_disk(place)
            self._mounted.append(place)

    def prepare(self, node: int) -> list[Any]:
        """See Cluster."""
        words = super().prepare(node)
        self._install(node)
        return words

    def prefix(self, node: int) -> list[str]:
        """See ChaosCluster."""
        if not isinstance(self.network, Namespaces):
            return []
        return [*super().prefix(node), "unshare", "--mount", "sh", "-c", _OWN_NAMES, str(self.home(node))]

    def move(self, node: int, **address: str | int) -> None:
        """The stopped node gets this host or these ports; without any, a free host. No file says so yet."""
        assert isinstance(self.network, Namespaces)
        self.addresses[node] = new = self.addresses[node] | (address or {"host": self.network.free_host()})
        self.network.move(node, new["host"], new["raft_port"])
        if node in self._clients:
            self._clients.pop(node).close()

    def resolve(self, node: int, hosts: dict[int, str] | None = None) -> None:
        """What the machines' names mean on this one from now on; default: their true addresses."""
        lines = [
            f"{host} {self.home(n).name}\n" for n, host in (self.hosts() if hosts is None else hosts).items()
        ]
        # The file is mounted, so it cannot be replaced; and a node must never find it truncated.
        with (self.home(node) / "hosts").open("r+") as file:
            file.write("".join(["127.0.0.1 localhost\n", *lines]).ljust(512, "\n"))

    def hosts(self) -> dict[int, str]:
        """The true addresses."""
        return {n: self.addresses[n]["host"] for n in self.ids}

    def listed(self) -> list[dict[str, Any]]:
        """cluster.nodes as it is true now."""
        return [
            self.addresses[n] | ({"host": self.home(n).name} if n in self.named else {}) for n in self.ids
        ]

    # --- the operator -------------------------------------------------------------------------------------

    def configure(self, *ids: int, **sections: dict[str, Any]) -> None:
        """Write a right config.yaml on these machines (default: all), with these keys on top."""
        for node in ids or self.ids:
            settings = yaml.safe_load(self.config.read_text())
            settings["cluster"]["nodes"] = self.listed()
            settings["storage"]["data_dir"] = str(self.data(node).parent)
            settings["security"]["tls"] = {key: str(self.certs / file) for key, file in _TLS.items()}
            for section, values in sections.items():
                settings[section].update(values)
            self.configs[node].write_text(yaml.safe_dump(settings))

    def shut_down(self, *ids: int) -> None:
        """SIGTERM for these nodes (default: all), and wait for their end."""
        self.look()
        self.watch.down.update(ids or self.ids)
        self.kill(*ids or self.ids, sig=signal.SIGTERM)

    def restart(self, *ids: int) -> None:
        """Stop these nodes (default: all), start them, and wait until they answer."""
        self.shut_down(*ids)
        self.start(*ids)
        self.ready(*ids)

    def skip_logs(self) -> None:
        """said() reads only what is logged from now on."""
        self._old_log = {n: len(self.log_of(n)) for n in self.ids}

    def said(self, pattern: str, *ids: int) -> re.Match[str]:
        """Wait until the log of one of these nodes says this."""

        def search() -> re.Match[str] | None:
            return re.search(pattern, "".join(self.log_of(n)[self._old_log.get(n, 0) :] for n in ids))

        found = eventually(search, f"the log of one of {ids} says {pattern!r}", PATIENCE_S)
        assert found is not None
        return found

    def type_in(self, node: int, command: str) -> str:
        """Type a command on the node's machine; what it prints. RuntimeError if it fails."""
        program, *words = shlex.split(command)
        self.typed.append(f"{program} {words[0]}")
        there = [*self.prefix(node), "env", "--chdir", str(self.home(node))]
        return run(*there, sys.executable, str(ROOT / program), *words)

    def replace_as_told(self, node: int) -> None:
        """Stop the node, type the command that its log names, and do what that prints."""
        command = self.said("then (?:type|run) `([^`]+)`", node)[1]
        self.shut_down(node)
        printed = self.type_in(node, command)
        assert f"super_node.py --id {node}" in printed, f"`{command}` does not say what to start: {printed}"
        self.start(node)
        self.wait_until_back()
        for old in self.data(node).parent.glob("*.replaced-*"):
            shutil.rmtree(old)

    def wait_until_back(self) -> None:
        """Until each node has all of them as voters at their true addresses, and has applied a new write."""
        wanted = [each | {"voter": 1} for each in self.listed()]

        def all_vote() -> bool:
            for n in self.ids:
                answer = self.client(n).execute_command("RAFT", "MEMBERS")
                members = [dict(zip(each[::2], each[1::2], strict=True)) for each in answer]
                found = [{key: each[key] for key in (*ADDRESS, "voter")} for each in members]
                assert found == wanted, f"node {n} has {found}"
            return True

        def level() -> bool:
            return all(int(self.info(n)["applied_index"]) >= goal for n in self.ids)

        eventually(all_vote, f"the members are {wanted}", PATIENCE_S)
        eventually(lambda: self.client(self.leader()).set("back", 1), "a write", PATIENCE_S)
        goal = max(int(self.info(n)["commit_index"]) for n in self.ids)
        eventually(level, f"all nodes apply entry {goal}", PATIENCE_S)
