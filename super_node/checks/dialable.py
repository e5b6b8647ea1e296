"""Decides whether the nodes would dial the host of a new check, and dial it as it was meant."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress

from super_node.checks.guard import Address, Guard, address_of
from super_node.checks.host_names import ascii_host
from super_node.ledger.measurement.check_types import Endpoint


def why_not_dialed(endpoint: Endpoint, guard: Guard, resolved: Mapping[str, Sequence[Address]]) -> str | None:
    """Return why a check's host is unusable, and the fix. resolved: the known addresses by ASCII name."""
    try:
        host = ascii_host(endpoint.dialed_host)
    except ValueError:
        return "the host name is not valid: check its spelling"

    addresses = resolved.get(host, ())
    try:
        addresses = [address_of(host)]
    except ValueError:
        with suppress(OSError):
            socket.inet_aton(host)  # the resolver completes 10.1.5 to 10.1.0.5
            return "the host would be read as another address: write an IPv4 address as four decimal numbers"

    if not addresses or any(map(guard.allows, addresses)):  # as in a probe, one allowed address is enough
        return None
    address = "its address" if endpoint.has_secret_host else addresses[0]
    return (
        f"the nodes would never run this check, because checks.networks does not allow {address}: "
        "add the address or its network to checks.networks on every node, and restart the nodes"
    )
