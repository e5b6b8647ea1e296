"""Keys that must fit each other: the members' addresses, the timing, the pay plan, the protection."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from urllib.parse import urlsplit

from super_node.runtime.program import PROGRAM
from super_node.runtime.zones import zone_named
from super_node.settings.amounts import budgets_of, steps_of
from super_node.settings.keys import A_NETWORK, PUBLIC, ConfigError, PayoutSettings, Settings, redact_uri

_MAKE_CERTS = (
    f"`{PROGRAM} init` creates the files of a new cluster. For an existing cluster, `{PROGRAM} certs init`, "
    "`certs node N` and `certs client NAME` create the certificates and print the settings to add"
)
_OR_INSECURE = "On a fully trusted network, you can set insecure: true instead"
_PROTECT = f"{_MAKE_CERTS}. {_OR_INSECURE}"
_PROTECT_NODES = f"`{PROGRAM} certs init` and `certs node N` create the certificates. {_OR_INSECURE}"


def conflicts(settings: Settings, wrong: Sequence[str], check_security: bool) -> Iterator[ConfigError]:
    """wrong: keys that were refused. Their defaults stand in `settings`, so nothing is compared with them."""
    of_members = [*_check_members(settings)]
    yield from of_members
    if any(error.key.endswith(".host") for error in of_members):
        check_security = False  # what it needs depends on the hosts
    if not any(key.startswith(("raft.election", "raft.heartbeat")) for key in wrong):
        yield from _check_timing(settings)
    yield from _check_networks(settings)
    yield from _check_zone(settings)
    yield from _check_steps(settings.payouts, "payouts.steps")
    for _, key, budget in budgets_of(settings.payouts):
        yield from _check_steps(budget, f"{key}.steps")
    yield from _check_web_url(settings)
    if check_security and not any(key.startswith("security") for key in wrong):
        yield from _check_security(settings)


def is_loopback(host: str) -> bool:
    """Whether `host` can only mean this machine; a name is never resolved to find out."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        name = host.lower().rstrip(".")
        return name == "localhost" or name.endswith(".localhost")


def is_loopback_uri(uri: str) -> bool:
    """Return whether all hosts of a MongoDB URI can only mean this machine."""
    servers = redact_uri(uri).partition("://")[2].rpartition("@")[2].partition("/")[0]
    return all(is_loopback(re.sub(r":[0-9]+\Z", "", each).strip("[]")) for each in servers.split(","))


def _check_members(settings: Settings) -> Iterator[ConfigError]:
    """Ids once each, no two ports of one host alike, and addresses that others can dial."""
    ids: dict[int, int] = {}
    ports: dict[tuple[str, int], str] = {}
    port_names = ["raft_port"]
    if not settings.cluster.has_only_raft_ports():
        port_names += ["client_port", "http_port"]

    for position, member in enumerate(settings.cluster.nodes):
        key = f"cluster.nodes[{position}]"
        if member.id in ids:
            yield ConfigError(
                f"{key}.id",
                f"must be unique, but nodes[{ids[member.id]}] also has the id {member.id}",
            )
        ids[member.id] = position
        yield from _check_host(member.host, f"{key}.host")
        host = "127.0.0.1" if member.host.lower() == "localhost" else member.host.lower()
        for name in port_names:
            port: int = getattr(member, name)
            taken = ports.setdefault((host, port), f"cluster.nodes[{position}].{name}")
            if taken != f"{key}.{name}":
                yield ConfigError(f"{key}.{name}", f"must be unique, but {taken} is also {port}")


def _check_host(host: str, key: str) -> Iterator[ConfigError]:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        if ":" in host:
            yield ConfigError(key, f"must be a host name or an IP address without a port, got {host!r}")
        return
    if address.is_unspecified or address.is_multicast:
        yield ConfigError(key, f"must be an address at which the other nodes can reach this node, got {host}")


def _check_timing(settings: Settings) -> Iterator[ConfigError]:
    """Raft's timing requirement (5.6): heartbeats well below the shortest election timeout."""
    low, high = settings.raft.election_timeout_ms
    if low >= high:
        yield ConfigError(
            "raft.election_timeout_ms",
            f"must be [shortest, longest] with shortest < longest, got [{low}, {high}]",
        )
    heartbeat = settings.raft.heartbeat_interval_ms
    if heartbeat * 2 >= low:
        yield ConfigError(
            "raft.heartbeat_interval_ms",
            f"must be less than half of the shortest election timeout ({low} ms), got {heartbeat}",
        )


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
    files = {"cert": tls.cert, "key": tls.key, "ca": tls.ca}
    if any(files.values()) and not all(files.values()):
        missing = next(name for name, file in files.items() if not file)
        yield ConfigError(
            f"security.tls.{missing}", f"is missing: cert, key and ca must be set together; {_MAKE_CERTS}"
        )
    if security.client_tls and not tls.cert:
        yield ConfigError("security.client_tls", f"requires security.tls.cert; {_MAKE_CERTS}")
    if security.login.secret and not security.login.user:
        yield ConfigError("security.login.user", "is missing: security.login.secret requires a user")
    if security.insecure:
        return
    if security.users_file and not tls.cert:
        yield ConfigError(
            "security.users_file",
            f"requires security.tls, because nodes trust the commands that other nodes forward; {_PROTECT}",
        )
    wanted: dict[str, object] = {
        "security.tls.cert": tls.cert,
        "security.client_tls": security.client_tls,
        "security.users_file": security.users_file,
        "security.tls.migrating": not tls.migrating,
    }
    fix = f"tls, client_tls and users_file; {_PROTECT}"
    if settings.cluster.has_only_raft_ports():
        del wanted["security.client_tls"], wanted["security.users_file"]
        fix = f"tls; {_PROTECT_NODES}"
    lacking = [key for key, value in wanted.items() if not value]
    problem = "is true" if lacking == ["security.tls.migrating"] else "is missing"
    reached = {f"nodes[{n}].host": member.host for n, member in enumerate(settings.cluster.nodes)}
    for key, host in {**reached, "listen": settings.cluster.listen or "localhost"}.items():
        if lacking and not is_loopback(host):
            yield ConfigError(
                lacking[0],
                f"{problem}: cluster.{key} {host} is reachable from other machines, which requires {fix}",
            )
            return
