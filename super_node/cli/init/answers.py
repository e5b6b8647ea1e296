"""Turns the options and answers given to `init` into settings. Invalid input raises ValueError."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Sequence

from super_node.database.client import check_uri
from super_node.raft.settings import ConfigError, Member, TlsSettings
from super_node.raft.settings.conflicts import is_loopback
from super_node.settings import (
    DEMO_CLUSTER,
    ClusterSettings,
    DatabaseSettings,
    LoginSettings,
    SecuritySettings,
    Settings,
    settings_from,
)

ADMIN = "admin"
CLIENT_PORT = 7201
APART = 100  # raft_port is so much below client_port, http_port so much above
THIS_MACHINE = "127.0.0.1,127.0.0.1,127.0.0.1"
SECURITY = SecuritySettings(
    tls=TlsSettings(cert="certs/node-{id}.pem", key="certs/node-{id}.key", ca="certs/ca.pem"),
    client_tls=True,
    users_file="users.acl",
    login=LoginSettings(user=ADMIN),
)
DECLINED = ("no", "none", "none yet")
_LABEL = r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?"
_MONGODBS_OWN = ("admin", "local", "config")


def asked[Answer](question: str, meaning: Callable[[str], Answer]) -> Answer | None:
    """Asks until the answer can be used; None for an empty one. Raises EOFError."""
    while typed := input(f"{question}: ").strip():
        try:
            return meaning(typed)
        except ValueError as error:
            print(f"  {error}")
    return None


def in_url(host: str) -> str:
    """Return a host as it is written before a port."""
    return f"[{host}]" if ":" in host else host


def members(typed: str, port: int) -> tuple[Member, ...]:
    """The nodes for HOST[:PORT], with commas or spaces between. port: for clients, where none is named."""
    places = [_place(word) for word in re.split(r"[\s,;]+", typed) if word]
    if not places:
        raise ValueError("must list at least one host, as in 10.0.0.1,10.0.0.2,10.0.0.3")
    local = [host for host, _ in places if is_loopback(host)]
    if local and len(local) < len(places):
        raise ValueError(
            f"the other machines cannot reach {local[0]}: use a name or address of this machine that they "
            "can reach"
        )
    nodes: list[Member] = []
    for number, (host, own) in enumerate(places, 1):
        if not local and own is None and any(each.host == host for each in nodes):
            raise ValueError(
                f"{host} is listed twice. To run two nodes on one machine, where they fail together, give "
                f"each a port: {host}:{port},{host}:{port + 1}"
            )
        client = own if own is not None else port + (number - 1 if local else 0)
        if not 1024 + APART <= client <= 65535 - APART:
            raise ValueError(
                f"needs a port from {1024 + APART} to {65535 - APART}, got {client}: a node also uses the "
                f"ports {APART} below and above it"
            )
        for other in nodes:
            if other.host == host and abs(other.client_port - client) in (0, APART, 2 * APART):
                raise ValueError(
                    f"nodes {other.id} and {number} would share a port of {host}: each node uses its client "
                    f"port, and the ports {APART} below and above it"
                )
        nodes.append(Member(number, host, client - APART, client, client + APART))
    return _checked(nodes=nodes).nodes


def _place(word: str) -> tuple[str, int | None]:
    """The host as a certificate names it, and the port if there is one."""
    found = re.fullmatch(r"\[(.*)\](?::([0-9]{1,9}))?", word) or re.fullmatch(r"([^:]*):([0-9]{1,9})", word)
    host, port = found.groups() if found else (word, None)
    try:
        host = str(ipaddress.ip_address(host))
        fits = "%" not in host
    except ValueError:
        host = host.lower().removesuffix(".")
        labels = host.split(".")
        numbers = re.fullmatch("[0-9-]+", labels[-1])  # 10.0.0.256, 10.0.0.1-3
        fits = len(host) <= 253 and not numbers and all(re.fullmatch(_LABEL, x) for x in labels)
    if not fits:
        shown = "a value with @" if "@" in word else repr(word[:80])  # it may hold a password
        raise ValueError(
            f"{shown} is not a valid host: give a name or an address, as in db.example, 10.0.0.1, "
            "10.0.0.1:7201 or [fd00::1]:7201"
        )
    return host, None if port is None else int(port)


def cluster_name(typed: str) -> str:
    """The name, if a cluster can have it."""
    name = _checked(name=typed).name
    if name == DEMO_CLUSTER:
        raise ValueError(f"{name} is the name of the demo: choose another name")
    return name


def _checked(**cluster: object) -> ClusterSettings:
    try:
        return settings_from({"cluster": cluster}, check_security=False).cluster
    except ConfigError as error:
        raise ValueError(error.problem) from None


def database_uri(typed: str) -> str:
    """MongoDB's URI, for which HOST[:PORT] is enough. No error shows a password."""
    uri = typed.strip()
    if uri.lower() in DECLINED:
        return DatabaseSettings().uri
    scheme, separator, rest = uri.partition("://")
    uri = f"{scheme.lower()}://{rest}" if separator else f"mongodb://{uri}"
    try:
        if not uri.isprintable() or " " in uri:
            raise ValueError("has a space or an invisible character: in a password, a space is written %20")
        check_uri(uri)
    except ValueError as error:
        raise ValueError(str(error).removeprefix("database.uri: ")) from None
    return uri


def listen_address(nodes: Sequence[Member]) -> str | None:
    """Return cluster.listen. Beyond loopback, nodes listen on all addresses: a host may be on no interface,
    as in clouds and behind NAT, and Debian gives a machine's own name as 127.0.1.1."""
    if all(is_loopback(each.host) for each in nodes):
        return None
    return "::" if any(":" in each.host for each in nodes) else "0.0.0.0"


def new_settings(nodes: tuple[Member, ...], name: str, uri: str) -> Settings:
    """A protected cluster whose files lie beside its config.yaml."""
    return Settings(
        cluster=ClusterSettings(name=name, listen=listen_address(nodes), nodes=nodes),
        database=DatabaseSettings(uri=uri, name=_database_name(uri, name)),
        security=SECURITY,
    )


def _database_name(uri: str, cluster: str) -> str:
    """That which the URI names, where its user has its rights; else one after the cluster."""
    named = uri.partition("://")[2].partition("?")[0].partition("/")[2]
    if re.fullmatch(r"[A-Za-z0-9_-]{1,63}", named) and named not in _MONGODBS_OWN:
        return named
    name = re.sub("[.-]", "_", cluster)[:63]
    return f"{name}_ledger" if name in _MONGODBS_OWN else name
