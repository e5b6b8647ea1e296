"""Asks whoever answers at an address whether it has this cluster's books. See ledger/lineage.py.

The reply proves that it knows the secret, so the connection needs no verified certificate: a restored cluster
has a new CA. The challenge is new each time, so a stranger cannot repeat an earlier reply.
"""

from __future__ import annotations

import hmac
import secrets
import socket
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

import msgspec

from super_node.ledger.lineage import Lineage
from super_node.security.unverified import unverified_context

PROOF_PATH = "/push/-/lineage"  # a proxy that lets pushes through lets this through too
TIMEOUT_S = 10.0
_MAX_REPLY_BYTES = 1024


class HangingHandshakeError(OSError):
    """The proxy may be asking an authority for a certificate, which is limited: see web/url_probe.py."""


class Relative(msgspec.Struct, frozen=True):
    """What a cluster says about itself. restored_at: see Lineage. proof: covers it all, and the challenge."""

    cluster_id: str
    restored_at: int
    proof: str = ""


def introduce(lineage: Lineage, cluster_id: str, challenge: str) -> Relative:
    """Return this cluster's reply to a challenge."""
    return _signed(Relative(cluster_id, lineage.restored_at), lineage.secret, challenge)


def _signed(relative: Relative, secret: str, challenge: str) -> Relative:
    message = msgspec.json.encode([challenge, relative.cluster_id, relative.restored_at])
    return msgspec.structs.replace(relative, proof=hmac.digest(secret.encode(), message, "sha256").hex())


def find_relative(url: str, secret: str) -> Relative | None:
    """Return the cluster at this URL if it proves that it knows the secret. Raises OSError."""
    challenge = secrets.token_hex(16)
    path = f"{PROOF_PATH}?challenge={challenge}"
    try:
        relative = msgspec.json.decode(fetch(url, path, TIMEOUT_S), type=Relative)
    except ValueError, RecursionError:
        return None
    expected = _signed(relative, secret, challenge).proof
    return relative if secret and hmac.compare_digest(relative.proof.encode(), expected.encode()) else None


def fetch(url: str, path: str, timeout_s: float) -> bytes:
    """Return the beginning of a page below the URL; nothing unless its status is 200. Raises OSError."""
    try:
        with closing(_connect(url, timeout_s)) as connection:
            connection.request("GET", urlsplit(url).path + path, headers={"User-Agent": "super-node"})
            with connection.getresponse() as response:
                return response.read(_MAX_REPLY_BYTES) if response.status == 200 else b""
    except HTTPException, ValueError:
        return b""


def _connect(url: str, timeout_s: float) -> HTTPConnection:
    parts = urlsplit(url)
    if parts.scheme != "https":
        return HTTPConnection(parts.netloc, timeout=timeout_s)

    context = unverified_context()
    connection = HTTPSConnection(parts.netloc, timeout=timeout_s, context=context)
    with socket.create_connection((connection.host, connection.port), timeout_s) as plain:
        try:
            connection.sock = context.wrap_socket(plain, server_hostname=connection.host)
        except TimeoutError:
            raise HangingHandshakeError from None
    return connection
