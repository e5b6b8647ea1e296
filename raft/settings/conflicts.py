"""Keys that must fit each other: the members' addresses, the timing, and TLS."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence

from .keys import ConfigError, Settings, TlsSettings

OR_INSECURE = "On a fully trusted network, you can set insecure: true instead"


def conflicts(settings: Settings, wrong: Sequence[str], check_security: bool) -> Iterator[ConfigError]:
    """Yield an error for each conflict between keys.

    `wrong` has the invalid keys. `settings` has their defaults, so they are not compared."""
    of_the_cluster = list(check_cluster(settings, wrong))
    yield from of_the_cluster
    if check_security and can_check_security(wrong, of_the_cluster):
        yield from check_tls_files(settings.security.tls, _make_certs(settings))
        yield from check_raft_ports_protected(settings)


def check_cluster(settings: Settings, wrong: Sequence[str]) -> Iterator[ConfigError]:
    """Check the members and the timing."""
    yield from _check_members(settings)
    if not any(key.startswith(("raft.election", "raft.heartbeat")) for key in wrong):
        yield from _check_timing(settings)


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


def can_check_security(wrong: Sequence[str], of_the_cluster: Sequence[ConfigError]) -> bool:
    """Return whether the keys of `security` are valid, and also the hosts, which decide what is required."""
    has_wrong_host = any(error.key.endswith(".host") for error in of_the_cluster)
    return not has_wrong_host and not any(key.startswith("security") for key in wrong)


def check_tls_files(tls: TlsSettings, fix: str) -> Iterator[ConfigError]:
    """Require all three files, or none."""
    files = {"cert": tls.cert, "key": tls.key, "ca": tls.ca}
    if any(files.values()) and not all(files.values()):
        missing = next(name for name, file in files.items() if not file)
        yield ConfigError(
            f"security.tls.{missing}", f"is missing: cert, key and ca must be set together; {fix}"
        )


def check_raft_ports_protected(settings: Settings) -> Iterator[ConfigError]:
    """Require TLS between the nodes if one of them is beyond loopback."""
    return check_protected(settings, {}, f"tls; {_make_certs(settings)}. {OR_INSECURE}")


def check_protected(
    settings: Settings, also_required: Mapping[str, object], fix: str
) -> Iterator[ConfigError]:
    """Beyond loopback, require either `insecure`, or TLS and a true value for each key in `also_required`."""
    if settings.security.insecure:
        return
    tls = settings.security.tls
    required = {"security.tls.cert": tls.cert, **also_required, "security.tls.migrating": not tls.migrating}
    lacking = [key for key, value in required.items() if not value]
    problem = "is true" if lacking == ["security.tls.migrating"] else "is missing"
    reached = {f"nodes[{n}].host": member.host for n, member in enumerate(settings.cluster.nodes)}
    for key, host in {**reached, "listen": settings.cluster.listen or "localhost"}.items():
        if lacking and not is_loopback(host):
            yield ConfigError(
                lacking[0],
                f"{problem}: cluster.{key} {host} is reachable from other machines, which requires {fix}",
            )
            return


def _make_certs(settings: Settings) -> str:
    return f"`{settings.program} certs init` and `certs node N` create the certificates"


def is_loopback(host: str) -> bool:
    """Whether `host` can only mean this machine; a name is never resolved to find out."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        name = host.lower().rstrip(".")
        return name == "localhost" or name.endswith(".localhost")
