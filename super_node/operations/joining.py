"""The token of `invite-node`, and the messages between `join` and the members' HTTPS ports.

1. GET /join returns a Greeting. The new machine trusts its CA only if the token pins it, and verifies all
   further connections with that CA.
2. POST /join/offer returns an Offer. Like the next three requests, it carries an Application.
3. POST /join/dial, on each member, returns the new machine's ports that this member cannot reach.
4. POST /join/database returns whether the member can read MongoDB. Only a machine that cannot read MongoDB
   asks.
5. POST /join uses the token up, and returns a Grant. The CA's key travels only in this reply.

A token is PREFIX and, in base32 without padding, the MessagePack array of Token followed by its CRC-32.
"""

from __future__ import annotations

import base64
import hashlib
import secrets
import socket
import time
import zlib
from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from super_node.ledger_client import LedgerClient
from super_node.raft.settings import Member
from super_node.raft.settings.keys import Host, Port
from super_node.runtime.asking import Asker
from super_node.runtime.threads import DaemonThreads
from super_node.security.rights import hash_of
from super_node.settings import DatabaseSettings

PREFIX = "sn1"
DIAL_S = 4.0
_PIN_BYTES = 20
_CHECKSUM_BYTES = 4
_MAX_ADDRESSES = 3


class Token(msgspec.Struct, frozen=True, array_like=True):
    """pin: see pin_of. addresses: the host and HTTP port of some members.

    expires_s: by the system clock, so that `join` refuses before it writes anything. The ledger enforces the
    expiry by log time, which stands still between entries."""

    secret: bytes
    pin: bytes
    addresses: Annotated[tuple[tuple[Host, Port], ...], Meta(min_length=1)]
    expires_s: int

    def text(self) -> str:
        """Return the token as one word that a double click selects."""
        packed = msgspec.msgpack.encode(self)
        checksum = zlib.crc32(packed).to_bytes(_CHECKSUM_BYTES)
        return PREFIX + base64.b32encode(packed + checksum).decode().rstrip("=").lower()


class Greeting(msgspec.Struct, frozen=True):
    """ca: the CA's certificate in DER. rules: the version that a new node must know."""

    ca: bytes
    time_s: float
    rules: int
    version: str


class JoinApplication(msgspec.Struct, frozen=True):
    """claim: a random text with which only this machine can repeat its request. banner: what it sends on
    its ports during the checks. The id of `node` has no meaning yet."""

    secret: bytes
    claim: Annotated[str, Meta(min_length=32)]
    banner: Annotated[bytes, Meta(min_length=16, max_length=16)]
    node: Member
    site: str


class Offer(msgspec.Struct, frozen=True):
    """The cluster as one member sees it. replaces: the lost node that the token names, or 0."""

    members: tuple[Member, ...]
    silent: tuple[int, ...]
    sites: dict[int, str]
    replaces: int
    web_url: str | None
    database: DatabaseSettings


class Grant(msgspec.Struct, frozen=True):
    """config: the member's own settings. files: the contents of the files that its settings name."""

    node_id: int
    config: dict[str, Any]
    ca: bytes
    ca_key: bytes
    files: dict[str, bytes]


def parse_token(typed: str) -> Token:
    """Return the token in a text, which a terminal or a mail may have wrapped. Raises ValueError."""
    text = "".join(typed.split()).lower()
    digits = text.removeprefix(PREFIX)
    with suppress(ValueError, RecursionError):
        data = base64.b32decode(digits + "=" * (-len(digits) % 8), casefold=True)
        token = msgspec.msgpack.decode(data[:-_CHECKSUM_BYTES], type=Token)
        if token.text() == text:
            return token
    raise ValueError("the token is incomplete or altered: copy the whole line that `invite-node` printed")


def pin_of(ca: bytes) -> bytes:
    """Return the fingerprint of a CA's certificate, given in DER."""
    return hashlib.sha256(ca).digest()[:_PIN_BYTES]


def invitation_key(secret: bytes, cluster_id: str) -> str:
    """Return what the log holds of a secret. A restore changes the cluster id, and so voids all tokens."""
    return hash_of(f"{cluster_id}:{secret.hex()}")


def invite(
    cluster: Asker, cluster_id: str, ca: bytes, members: Sequence[Member], valid_s: int, replaces: int
) -> Token:
    """Create a token that these members accept. Raises ClusterError."""
    addresses = tuple((member.host, member.http_port) for member in members[:_MAX_ADDRESSES])
    token = Token(secrets.token_bytes(16), pin_of(ca), addresses, int(time.time()) + valid_s)
    LedgerClient(cluster).node.invite(invitation_key(token.secret, cluster_id), valid_s, replaces)
    return token


def ports_of(node: Member) -> list[int]:
    """Return the ports that the other machines must reach."""
    return [node.raft_port, node.client_port, node.http_port]


def unreachable_ports(node: Member, banner: bytes = b"") -> list[int]:
    """Return the node's ports that do not accept a connection, or do not send the banner."""

    def is_reachable(port: int) -> bool:
        try:
            with socket.create_connection((node.host, port), DIAL_S) as sock, sock.makefile("rb") as stream:
                return stream.read(len(banner)) == banner
        except OSError, UnicodeError:
            return False

    dials = {port: DaemonThreads().submit(is_reachable, port) for port in ports_of(node)}
    return [port for port, dial in dials.items() if not dial.result()]
