"""The section of the page for bench/cost.py."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from bench.cost import INTERVALS, NODE, PEER, WARM_UP
from bench.markdown import number, table
from bench.web_services import SITE_SIZE
from super_node.checks.curl import UNREAD_CHAINS

_COLUMNS = {
    "cpu_s": "CPU, s a minute",
    "memory_mib": "memory, MiB",
    "with_pages_mib": "after a page view",
    "stored_mb": "disk, MB a day",
}


def section(found: Mapping[str, Any], amounts: Mapping[str, Any]) -> list[str]:
    """Return the method, and a table for each installation."""
    interval_s = amounts["cost_interval_s"]
    return [
        "One node and Debian's Prometheus with blackbox_exporter run at the same time. Both send a "
        f"request to each service every {interval_s} s, and each service has its own address. They are "
        f"measured for {INTERVALS * interval_s} s, after {WARM_UP * interval_s:.0f} s. Memory is the "
        "proportional set size, including child processes. A node without `web.url` loads its pages at the "
        "first HTTP request.",
        "Each HTTPS probe makes a new connection with a full TLS 1.3 handshake, and verifies a P-256 "
        f"certificate for {SITE_SIZE} addresses under an RSA intermediate and root. A node also reads the "
        f"expiry dates in one of {UNREAD_CHAINS + 1} turns, which falls before the measurement.",
        "The node from `setup` runs in a container, with TLS, Caddy, mail and backups, and without MongoDB. "
        "An operator has logged in to it by mail. The other nodes have the default settings and write to "
        "MongoDB. Prometheus has no Alertmanager, Grafana or proxy.",
        *(table([name, *_COLUMNS.values()], _rows(systems)) for name, systems in found.items()),
        "The disk figures are extrapolated to a day, and precede compaction: a node later replaces its log "
        "with a snapshot, Prometheus compacts its log every two hours, and MongoDB's documents are counted "
        "uncompressed. [Capacity](operating/capacity.md) has the sizes over a year.",
    ]


def _rows(systems: Mapping[str, Mapping[str, float]]) -> Iterator[list[str]]:
    figures = {
        name: [each.get(key, each["memory_mib"]) for key in _COLUMNS] for name, each in systems.items()
    }
    for name, values in figures.items():
        yield [name, *map(number, values)]
    peer = figures.pop(PEER)
    together = [sum(column) for column in zip(*figures.values(), strict=True)]
    for name, values in ((NODE, figures[NODE]), (" and ".join(figures), together)):
        ratios = (f"**{ours / theirs:.2f}**" for ours, theirs in zip(values, peer, strict=True))
        yield [f"{name} ÷ that pair", *ratios]
