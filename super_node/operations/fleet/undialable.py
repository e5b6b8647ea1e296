"""Warns of URLs that the nodes would not probe, or would probe at an unexpected address.

Names are resolved on this machine, which may get other addresses than the nodes do. `fleet test` asks the
nodes themselves.
"""

from __future__ import annotations

import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from super_node.checks.guard import Address, Guard, address_of, has_route
from super_node.checks.host_names import NO_SUCH_NAME, ascii_host, resolve
from super_node.ledger.measurement.check_types import Check
from super_node.runtime.wording import worded

LIMIT_S = 1.5  # for all lookups together
THREADS = 16
SHOWN = 5  # examples in a warning

Resolve = Callable[[str], list[str]]


def address_warnings(
    checks: Mapping[str, Check], networks: Iterable[str], resolve: Resolve = resolve, limit_s: float = LIMIT_S
) -> list[str]:
    """Return one warning for each cause, after at most limit_s of lookups. checks: by the follower's name."""
    hosts = [(name, each.dialed_host) for name, check in checks.items() for each in check.endpoints]
    encoded = {host: _encoded(host) for _, host in hosts}
    resolved = _addresses(dict.fromkeys(encoded.values()), resolve, limit_s)
    found = {host: resolved[each] for host, each in encoded.items() if each in resolved}
    guard = Guard(networks)
    # As in a probe, one allowed address is enough.
    refused = {host: each[0] for host, each in found.items() if each and not any(map(guard.allows, each))}
    forbidden = [name for name, host in hosts if host in refused]
    unknown = [name for name, host in hosts if found.get(host) == []]
    unchecked = [name for name, host in hosts if host not in found]
    warnings = []
    if forbidden:
        addresses = some(list(dict.fromkeys(map(str, refused.values()))))
        warnings.append(
            f"the nodes will not probe {some_services(forbidden)}: checks.networks in this configuration "
            f"does not allow {addresses}. Add the addresses or their network to checks.networks on every "
            "node, and restart the nodes"
        )
    if unknown:
        names = some([repr(host) for host, each in found.items() if not each])
        warnings.append(
            f"this machine cannot resolve the address of {some_services(unknown)}: "
            f"check the spelling of {names}"
        )
    if unchecked:
        warnings.append(
            f"checks.networks was not verified for {some_services(unchecked)}, because this machine's "
            f"resolver did not finish within {limit_s:g} s; " + _ask_the_nodes()
        )
    allowed = {host: list(filter(guard.allows, each)) for host, each in found.items()}
    return warnings + _beyond_this_machine(checks, allowed) + _unusual_addresses(encoded)


def _beyond_this_machine(checks: Mapping[str, Check], allowed: Mapping[str, list[Address]]) -> list[str]:
    """Warn of checks that need IPv6 or pings, which many machines lack. allowed: each host's addresses."""
    lacking: dict[str, list[str]] = {}
    for name, check in checks.items():
        for endpoint in check.endpoints:
            addresses = allowed.get(endpoint.dialed_host)
            if addresses and all(each.version == 6 and not has_route(each) for each in addresses):
                lacking.setdefault("has no IPv6 route", []).append(name)
            elif addresses and endpoint.target.scheme == "icmp" and not _may_ping():
                lacking.setdefault("does not allow this user to ping", []).append(name)
    return [
        f"this machine could not run a check of {some_services(names)}, because it {why}. "
        f"A check that the nodes cannot run does not count; {_ask_the_nodes()}"
        for why, names in lacking.items()
    ]


def _may_ping() -> bool:
    try:
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP).close()
    except OSError:
        return False
    return True


def _unusual_addresses(encoded: Mapping[str, str]) -> list[str]:
    """Warn of hosts such as 10.1.5, which the resolver completes. encoded: each host's ASCII form."""
    readings = []
    for host, each in encoded.items():
        with suppress(OSError):  # it is no IPv4 address
            if (address := socket.inet_ntoa(socket.inet_aton(each))) != host:
                readings.append(f"{host} as {address}")
    fix = "write an IPv4 address as four numbers without leading zeros"
    return [f"the nodes read {some(readings)}: {fix}"] if readings else []


def _ask_the_nodes() -> str:
    return worded("`fleet test NAME` asks the nodes", page="“Test” in a service's form asks the nodes")


def _encoded(host: str) -> str:
    """Return the host as a probe resolves it, or "" if it is invalid."""
    try:
        return ascii_host(host)
    except ValueError:
        return ""


def _addresses(hosts: Collection[str], resolve: Resolve, limit_s: float) -> dict[str, list[Address]]:
    """Return each host's addresses. A host whose lookup has failed or has not ended in time is left out."""
    found: dict[str, list[Address]] = {"": []}
    waiting: deque[str] = deque()
    for host in filter(None, hosts):
        try:
            found[host] = [address_of(host)]
        except ValueError:
            waiting.append(host)

    def look_up() -> None:
        with suppress(IndexError):  # no name is left
            while host := waiting.popleft():
                try:
                    found[host] = [address_of(each) for each in resolve(host)]
                except OSError as error:
                    if error.errno in NO_SUCH_NAME:
                        found[host] = []

    # A lookup cannot be canceled. The program would wait for a ThreadPoolExecutor's threads when it exits.
    threads = [threading.Thread(target=look_up, daemon=True) for _ in range(min(THREADS, len(waiting)))]
    deadline = time.monotonic() + limit_s
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(deadline - time.monotonic(), 0))
    waiting.clear()
    return found.copy()


def some_services(names: Sequence[str]) -> str:
    """Return the number of different services, with the first names."""
    names = list(dict.fromkeys(names))
    listed = some([repr(each) for each in names])
    return listed if len(names) == 1 else f"{len(names):,} services ({listed})"


def some(items: Sequence[str]) -> str:
    """Return the first items, and the number of the others."""
    return ", ".join(items[:SHOWN]) + (f" and {len(items) - SHOWN:,} more" if len(items) > SHOWN else "")
