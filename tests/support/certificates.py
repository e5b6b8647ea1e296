"""A cluster's CA for tests, and whatever certificates one may show to a node."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path
from urllib.parse import quote

from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificates import Certificates, Files, client_name, node_name

CLUSTER = "test"


class Authority:
    """A CA in a directory of its own."""

    def __init__(self, directory: Path, cluster: str = CLUSTER) -> None:
        self.directory = directory
        self.cluster = cluster
        make_ca(directory, cluster)

    def files(self, file: str, uri: str, now: datetime | None = None) -> Files:
        """The files of a certificate for uri, made at the first call. now: when it was made."""
        if not (self.directory / f"{file}.pem").exists():
            make_certificate(self.directory, file, uri, ["127.0.0.1", "localhost"], now)
        return Files(*(self.directory / name for name in (f"{file}.pem", f"{file}.key", "ca.pem")))

    def node(self, node_id: int, *, migrating: bool = False) -> Certificates:
        """What node node_id has."""
        files = self.files(f"node-{node_id}", node_name(self.cluster, node_id))
        return Certificates(files, migrating=migrating)

    def client(self, name: str) -> Certificates:
        """What the client of that name has."""
        return Certificates(self.files(f"client-{quote(name, safe='')}", client_name(self.cluster, name)))
