"""How the harness itself reaches the nodes: as anyone, or, with --secure, by TLS and as an admin."""

from __future__ import annotations

import socket
import ssl
from pathlib import Path
from typing import Any

from super_node.remote.link import OPEN, login_options
from super_node.security.rights import hash_of
from super_node.settings import SecuritySettings
from tests.support.cluster import Cluster

FLEET, FLEET_SECRET = "fleet", "the-secret-of-the-followers-of-a-chaos-run"

options: dict[str, Any] = {}  # for redis-py
_context: ssl.SSLContext | None = None


def log_in(security: SecuritySettings = OPEN) -> None:
    """From now on, every connection of this process."""
    global _context
    options.clear()
    options.update(login_options(security))
    _context = None
    if security.client_tls:
        _context = ssl.create_default_context(cafile=options["ssl_ca_certs"])
        _context.load_cert_chain(options["ssl_certfile"], options["ssl_keyfile"])


def add_fleet_user(cluster: Cluster) -> tuple[str, ...]:
    """Add a user for the followers, because an admin may not report. Return its AUTH, or () without users."""
    if not cluster.security.users_file:
        return ()
    with Path(cluster.security.users_file).open("a") as file:
        file.write(f"user {FLEET} on #{hash_of(FLEET_SECRET)} ~follower:w* +@all\n")
    for node in cluster.alive():
        cluster.client(node).execute_command("ACL", "LOAD")
    return "AUTH", FLEET, FLEET_SECRET


def connect(address: tuple[str, int], timeout_s: float) -> socket.socket:
    """A connection that is ready for commands. Raises OSError."""
    sock = socket.create_connection(address, timeout_s)
    if _context is None:
        return sock
    try:
        return _context.wrap_socket(sock, server_hostname=address[0])
    except BaseException:
        sock.close()
        raise
