"""Explains why other nodes cannot reach the address on which this node listens."""

from __future__ import annotations

import socket
from ipaddress import ip_address

from ..settings import ClusterSettings, Member


def why_unreachable(cluster: ClusterSettings, me: Member, listens_on: str) -> str | None:
    """Return why other nodes may not reach the IP address `listens_on`, or None if nothing is wrong.

    This function queries DNS, so the worker (the thread that runs the Raft loop) must not call it."""
    if ip_address(listens_on).is_unspecified:
        return None

    name = cluster.listen or me.host
    fix = f"set `cluster.listen: {'0.0.0.0' if '.' in listens_on else repr('::')}` in config.yaml"
    addresses = addresses_of(name)
    if addresses and listens_on not in addresses:
        return (
            f"{name} now resolves to {addresses[0]}, but this node listens on {listens_on}: "
            f"restart it; or {fix} first"
        )

    if not ip_address(listens_on).is_loopback:
        return None

    other_hosts = (member.host for member in cluster.nodes if member.host != me.host)
    # A loopback address is fine if all members run on this machine. 127.0.1.1 is a likely mistake even then,
    # because Debian and Ubuntu map a machine's own name to that address in /etc/hosts.
    is_debian_default = listens_on == "127.0.1.1" and name != "127.0.1.1"
    if any(is_debian_default or not _resolves_to_loopback(host) for host in other_hosts):
        where = listens_on if name == listens_on else f"{listens_on} (that is {name} here: see /etc/hosts)"
        return f"this node listens on {where}, where no other machine reaches it: {fix}, and restart it"
    return None


def addresses_of(host: str) -> list[str]:
    """Return the host's IP addresses, or an empty list if the host cannot be resolved."""
    try:
        records = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        return [str(socket_address[0]) for *_, socket_address in records]
    except OSError, UnicodeError:
        return []


def _resolves_to_loopback(host: str) -> bool:
    return any(ip_address(address).is_loopback for address in addresses_of(host))
