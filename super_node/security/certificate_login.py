"""Finds the user whom a client certificate logs in."""

from __future__ import annotations

from urllib.parse import unquote

from super_node.raft.security.certificates import client_name
from super_node.raft.security.tls import TlsSocket


def certified_user(sock: TlsSocket, cluster: str) -> str:
    """Return the user in the other side's certificate, or "" if there is none. Requires the handshake."""
    prefix = client_name(cluster, "")
    for name in sock.names():
        if name.startswith(prefix):
            return unquote(name.removeprefix(prefix))
    return ""
