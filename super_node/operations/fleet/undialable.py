"""Finds the checks that the nodes would not run.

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
from typing import NamedTuple

from super_node.checks.dialable import why_not_dialed
from super_node.checks.guard import Address, Guard, address_of, has_route
from super_node.checks.host_names import NO_SUCH_NAME, ascii_host, resolve
from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.runtime.wording import worded

LIMIT_S = 1.5  # for all lookups together
THREADS = 16
SHOWN = 5  # examples in a warning

Resolve = Callable[[str], list[str]]


class AddressProblems(NamedTuple):
    """refusals: by name, the position of each check that no node would run, and why.

    warnings: what only this machine has found, and the nodes may not."""

    refusals: dict[str, list[tuple[int, str]]]
    warnings: list[str]

    def as_warnings(self) -> list[str]:
        """Return all problems of checks that are stored already. Such a service is unmeasured."""
        if not self.refusals:
            return self.warnings
        _, first_refusal = next(iter(self.refusals.values()))[0]
        return [f"{some_services(list(self.refusals))} cannot be measured: {first_refusal}", *self.warnings]


def address_problems(
    checks: Mapping[str, Check], networks: Iterable[str], resolve: Resolve = resolve, limit_s: float = LIMIT_S
) -> AddressProblems:
    """Return the problems after at most limit_s of lookups. checks: by the service's name."""
    hosts = [_encoded(endpoint.dialed_host) for check in checks.values() for endpoint in check.endpoints]
    resolved = _addresses(dict.fromkeys(hosts), resolve, limit_s)
    guard = Guard(networks)

    refusals: dict[str, list[tuple[int, str]]] = {}
    names_by_obstacle: dict[str, list[str]] = {}
    for name, check in checks.items():
        for position, endpoint in enumerate(check.endpoints):
            addresses = resolved.get(_encoded(endpoint.dialed_host))
            if refusal := why_not_dialed(endpoint, guard, resolved):
                refusals.setdefault(name, []).append((position, refusal))
            elif addresses is not None and (obstacle := _local_obstacle(endpoint, addresses, guard)):
                names_by_obstacle.setdefault(obstacle, []).append(name)

    ask = worded("`fleet test NAME` asks the nodes", page="“Test” in a service's form asks the nodes")
    warnings = [
        f"this machine could not run a check of {some_services(names)}, because it {obstacle}; {ask}"
        for obstacle, names in names_by_obstacle.items()
    ]
    return AddressProblems(refusals, warnings)


def _local_obstacle(endpoint: Endpoint, addresses: Sequence[Address], guard: Guard) -> str | None:
    """Return why this machine could not run a check. Many machines lack IPv6 or pings."""
    if not addresses:
        return "cannot resolve the host name"
    if all(address.version == 6 and not has_route(address) for address in filter(guard.allows, addresses)):
        return "has no IPv6 route"
    if endpoint.target.scheme == "icmp" and not _may_ping():
        return "does not allow this user to ping"
    return None


def _may_ping() -> bool:
    try:
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP).close()
    except OSError:
        return False
    return True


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
