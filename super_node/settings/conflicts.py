"""Keys that must fit each other: the Raft's, the networks, the pay plan, and the clients' protection."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from urllib.parse import urlsplit

from super_node.raft.settings import ConfigError
from super_node.raft.settings.conflicts import (
    OR_INSECURE,
    can_check_security,
    check_cluster,
    check_protected,
    check_raft_ports_protected,
    check_tls_files,
    is_loopback,
)
from super_node.runtime.program import PROGRAM
from super_node.runtime.zones import zone_named
from super_node.settings.amounts import budgets_of, steps_of
from super_node.settings.keys import A_NETWORK, PUBLIC, PayoutSettings, Settings, redact_uri

_MAKE_CERTS = (
    f"`{PROGRAM} init` creates the files of a new cluster. For an existing cluster, `{PROGRAM} certs init`, "
    "`certs node N` and `certs client NAME` create the certificates and print the settings to add"
)
_PROTECT = f"{_MAKE_CERTS}. {OR_INSECURE}"


def conflicts(settings: Settings, wrong: Sequence[str], check_security: bool) -> Iterator[ConfigError]:
    """Yield an error for each conflict between keys.

    `wrong` has the invalid keys. `settings` has their defaults, so they are not compared."""
    of_the_cluster = list(check_cluster(settings, wrong))
    yield from of_the_cluster
    yield from _check_networks(settings)
    yield from _check_zone(settings)
    yield from _check_steps(settings.payouts, "payouts.steps")
    for _, key, budget in budgets_of(settings.payouts):
        yield from _check_steps(budget, f"{key}.steps")
    yield from _check_web_url(settings)
    if check_security and can_check_security(wrong, of_the_cluster):
        yield from _check_security(settings)


def is_loopback_uri(uri: str) -> bool:
    """Return whether all hosts of a MongoDB URI can only mean this machine."""
    servers = redact_uri(uri).partition("://")[2].rpartition("@")[2].partition("/")[0]
    return all(is_loopback(re.sub(r":[0-9]+\Z", "", each).strip("[]")) for each in servers.split(","))


def _check_networks(settings: Settings) -> Iterator[ConfigError]:
    """10.1.2.3/8 may mean one machine or millions, so it is refused."""
    for position, text in enumerate(settings.checks.networks):
        if text.lower() == PUBLIC:
            continue
        key = f"checks.networks[{position}]"
        try:
            typed = ipaddress.ip_interface(text)
        except ValueError:
            yield ConfigError(key, f"must be {A_NETWORK}, got {text!r}")
            continue
        if typed.ip != typed.network.network_address:
            yield ConfigError(
                key, f"must be the network {typed.network} or the address {typed.ip}, got {text}"
            )


def _check_zone(settings: Settings) -> Iterator[ConfigError]:
    try:
        zone_named(settings.payouts.timezone)
    except ValueError as problem:
        yield ConfigError("payouts.timezone", str(problem))


def _check_steps(payouts: PayoutSettings, key: str) -> Iterator[ConfigError]:
    """Steps map percentages to factors, and more uptime never earns less."""
    steps = steps_of(payouts)
    for uptime, factor in steps:
        if Decimal(uptime) > 100:
            yield ConfigError(key, f"uptimes must be percentages from 0 to 100, got {uptime}")
        if Decimal(factor) > 1:
            yield ConfigError(
                key, f"factors must be from 0 to 1, such as 0.8 for 80%, got {factor} at {uptime}"
            )
        if any(len(number.partition(".")[2]) > 18 for number in (uptime, factor)):
            yield ConfigError(key, f"numbers must have at most 18 decimals, got {uptime}: {factor}")
    for (lower, before), (uptime, factor) in pairwise(steps):
        if lower == uptime:
            yield ConfigError(key, f"has {uptime} twice: remove one")
        if Decimal(factor) < Decimal(before) <= 1:
            yield ConfigError(
                key,
                f"factors must not fall as uptime rises, got {before} at {lower} and {factor} at {uptime}",
            )


def _check_web_url(settings: Settings) -> Iterator[ConfigError]:
    """Check what the key's pattern cannot: the port's range, and an IPv6 address."""
    url = settings.web.url or ""
    try:
        is_valid = urlsplit(url).port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        yield ConfigError("web.url", f"must have a valid host and a port from 1 to 65535, got {url!r}")


def _check_security(settings: Settings) -> Iterator[ConfigError]:
    """Nothing beyond loopback without protection, and none that is only half there."""
    security, tls = settings.security, settings.security.tls
    yield from check_tls_files(tls, _MAKE_CERTS)
    if security.client_tls and not tls.cert:
        yield ConfigError("security.client_tls", f"requires security.tls.cert; {_MAKE_CERTS}")
    if security.login.secret and not security.login.user:
        yield ConfigError("security.login.user", "is missing: security.login.secret requires a user")
    if security.users_file and not tls.cert and not security.insecure:
        yield ConfigError(
            "security.users_file",
            f"requires security.tls, because nodes trust the commands that other nodes forward; {_PROTECT}",
        )

    if settings.cluster.has_only_raft_ports():
        yield from check_raft_ports_protected(settings)
    else:
        for_clients = {"security.client_tls": security.client_tls, "security.users_file": security.users_file}
        yield from check_protected(settings, for_clients, f"tls, client_tls and users_file; {_PROTECT}")
