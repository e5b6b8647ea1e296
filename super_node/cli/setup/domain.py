"""The site's public address: what was typed for it, where it leads, and whether it answers."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPException, HTTPSConnection
from ipaddress import ip_address
from itertools import product
from urllib.parse import urlsplit

import msgspec

from super_node.checks.host_names import ascii_host, resolve
from super_node.cli.init.answers import in_url
from super_node.cli.setup.errors import SetupError
from super_node.raft.system.sockets import is_own_address
from super_node.settings.keys import WebUrl

HTTPS_PATIENCE_S = 60.0


def site_url(typed: str) -> str:
    """Return web.url for a domain or a URL. Raises ValueError."""
    text = typed.strip()
    wrong = ValueError("must be a domain such as fleet.example.org, or its URL with https://")
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        host = in_url(ascii_host(parts.hostname or "").removesuffix("."))
        port = "" if parts.port in (None, 443) else f":{parts.port}"
        url: str = msgspec.convert(f"https://{host}{port}{parts.path.rstrip('/')}", WebUrl)
    except ValueError, msgspec.ValidationError:
        raise wrong from None
    if parts.scheme != "https" or "@" in parts.netloc or parts.query or parts.fragment or parts.port == 0:
        raise wrong
    return url


def check_name(url: str, *, is_served_here: bool) -> list[str]:
    """Return warnings about where the URL's name leads. Raises SetupError if the name cannot be right."""
    name = urlsplit(url).hostname or ""
    addresses = _addresses_of(name, "this machine" if is_served_here else "the machine that serves the pages")
    if not is_served_here:
        return []
    foreign = {address: source_for(address) for address in addresses if not is_own_address(address)}
    if len(foreign) < len(addresses):
        return [
            f"{name} also leads to {address}. Remove that DNS record unless it reaches this machine"
            for address in foreign
        ]
    for address, source in foreign.items():
        if source and not _may_be_forwarded(address, source):
            raise SetupError(
                f"{name} leads to {address}, but this machine is {source}. If your cluster runs there, use "
                "`invite-node` there instead of `setup` here. Otherwise, correct the DNS record. "
                "If a proxy there passes the requests on, add --own-proxy. If that address is forwarded "
                f"here, add the line `{source} {name}` to /etc/hosts"
            )
    return [
        f"{name} leads to {address}, which is not an address of this machine. "
        "HTTPS works only if its ports 80 and 443 are forwarded here"
        for address in foreign
    ]


def check_name_of_cluster(url: str, hosts: Sequence[str]) -> list[str]:
    """As check_name, for a name that may lead to any member. hosts: those of the members."""
    name = urlsplit(url).hostname or ""
    addresses = _addresses_of(name, "a machine of the cluster")
    members: set[str] = set()
    for host in hosts:
        with suppress(OSError):
            members.update(resolve(host))

    foreign = [address for address in addresses if address not in members and not is_own_address(address)]
    if len(foreign) < len(addresses):
        return [
            f"{name} also leads to {address}. Remove that DNS record unless it reaches the cluster"
            for address in foreign
        ]
    elsewhere = f"{name} leads to {', '.join(foreign)}, but the cluster's machines are {', '.join(hosts)}"
    if members and not any(_may_be_forwarded(*pair) for pair in product(foreign, members)):
        raise SetupError(f"{elsewhere}. Correct the name or its DNS record, unless your own proxy runs there")
    return [f"{elsewhere}. HTTPS works only if its ports 80 and 443 are forwarded to one of them"]


def _addresses_of(name: str, target: str) -> list[str]:
    """Raises SetupError. target: where the name should lead, in words."""
    try:
        return sorted(set(resolve(name)))
    except OSError as error:
        raise SetupError(
            f"{name} does not resolve ({error.strerror}). Check the spelling, or create a DNS record "
            f"(A or AAAA) with the public address of {target}"
        ) from None


def _may_be_forwarded(address: str, machine: str) -> bool:
    """NAT can explain only a public address in front of a private one."""
    return ip_address(address).is_global and not ip_address(machine).is_global


def source_for(host: str) -> str | None:
    """Return this machine's address on the route to a host; None without a route. Sends nothing."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 443, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as sock:
            sock.connect(address)
            return str(sock.getsockname()[0])
    except OSError:
        return None


def wait_for_https(url: str, patience_s: float = HTTPS_PATIENCE_S) -> str | None:
    """Wait until a node answers at the URL with a trusted certificate. Return a warning if none does.

    The first request makes Caddy obtain the certificate."""
    deadline_s = time.monotonic() + patience_s
    pause_s = 0.5
    while fault := _fault(url, max(deadline_s - time.monotonic(), 1)):
        if time.monotonic() + pause_s >= deadline_s:
            return (
                f"{url} does not answer yet: {fault}. Check the DNS record, open ports 80 and 443 in the "
                "firewall, and read the proxy's log: sudo journalctl -u caddy"
            )
        time.sleep(pause_s)
        pause_s *= 3  # each attempt may count against the authority's limit of failed validations
    return None


def _fault(url: str, timeout_s: float) -> str | None:
    parts = urlsplit(url)
    try:
        with closing(HTTPSConnection(parts.netloc, timeout=timeout_s)) as connection:
            connection.request("GET", f"{parts.path}/health/live")
            with connection.getresponse() as response:
                return None if response.status == 200 else f"HTTP status {response.status}"
    except ssl.SSLCertVerificationError as error:
        return f"its certificate is not accepted: {error.verify_message}"
    except (OSError, HTTPException) as error:
        return str(error)
