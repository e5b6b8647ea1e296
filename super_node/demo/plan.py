"""What the demo is going to start: nodes, ports, rules, files. Decides, starts nothing."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from super_node.raft.settings import Member
from super_node.raft.system.sockets import try_port
from super_node.settings import DEMO_CLUSTER, Settings
from super_node.settings.keys import in_file_order

MARKER = ".super-node-demo"  # stands in a directory that the demo made, and may empty
QUICK_RULES = {"interval_ms": 2000, "away_notice_s": 0}
PAY_PLAN = {"currency": "EUR", "pool": "900", "steps": {"90": "0.5", "97": "0.75", "99": "1"}}
PAYER = {"payer_name": "Alder Valley Network", "payer_iban": "DE89370400440532013000"}
WEB = {"title": "Alder Valley Network", "contact": "operator@example.org", "public": True}


class DemoError(Exception):
    """The demo cannot start, or not go on; the text says why and what to do."""


def plan_members(count: int, base_port: int) -> tuple[Member, ...]:
    """Nodes 1 to count on 127.0.0.1: raft, client and HTTP ports at base_port + 0, 100, 200 + id."""
    return tuple(
        Member(
            id=number,
            host="127.0.0.1",
            raft_port=base_port + number,
            client_port=base_port + 100 + number,
            http_port=base_port + 200 + number,
        )
        for number in range(1, count + 1)
    )


def services_address(members: Sequence[Member]) -> tuple[str, int]:
    """Of the demo's web services: the port below the nodes' HTTP ports. Kept checks find it there again."""
    return members[0].host, members[0].http_port - 1


def plan_settings(
    base: Settings, members: Sequence[Member], data_dir: Path, environ: Mapping[str, str]
) -> dict[str, Any]:
    """The content of the demo's config.yaml: `base` with the demo's nodes, files and quick rules. The
    nodes may test services on this machine.

    A rule or web.url given in the environment stays, and so does a pay plan. `security`, `web` and the payer
    are those of another cluster, and are left out. So is database.uri: it may hold a password, and the nodes
    get it in their environment.
    """
    tree = in_file_order(msgspec.to_builtins(base))
    tree["cluster"] = {"name": DEMO_CLUSTER, "nodes": [msgspec.to_builtins(member) for member in members]}
    tree["storage"]["data_dir"] = str(data_dir.resolve() / "nodes")
    tree["checks"]["networks"] = [*base.checks.networks, services_address(members)[0]]
    for key, value in QUICK_RULES.items():
        if f"SUPER_NODE_REWARDS__{key.upper()}" not in environ:
            tree["rewards"][key] = value
    tree["web"] = WEB | {"url": base.web.url if "SUPER_NODE_WEB__URL" in environ else None}
    tree["payouts"] = {key: it for key, it in tree["payouts"].items() if not key.startswith("payer_")} | PAYER
    if base.payouts.currency is None:
        tree["payouts"] |= PAY_PLAN
    # The demo must not mail its invented owners, or use a real cluster's heartbeat and backups.
    del tree["database"]["uri"], tree["security"], tree["notify"], tree["backup"]
    return tree


def child_environment(environ: Mapping[str, str], database_uri: str) -> dict[str, str]:
    """The environment of the demo's nodes: their settings are in the file already, but for the database."""
    kept = {
        name: value
        for name, value in environ.items()
        if not (name.startswith("SUPER_NODE_") and "__" in name)
    }
    return kept | {"SUPER_NODE_DATABASE__URI": database_uri}


def ports_in_use(members: Sequence[Member]) -> list[str]:
    """What is taken of the ports that the demo will listen on, in words; empty when all are free."""
    host, port = services_address(members)
    taken = [] if port_free(host, port) else [f"{port} (web services)"]
    for member in members:
        uses = (("nodes", member.raft_port), ("clients", member.client_port), ("HTTP", member.http_port))
        taken += [
            f"{port} (node {member.id}, {use})" for use, port in uses if not port_free(member.host, port)
        ]
    return taken


def port_free(host: str, port: int) -> bool:
    """Whether a server could listen there now."""
    try:
        return try_port(host, port) == port
    except OSError:
        return False


def prepare_directory(data_dir: Path, keep: bool) -> None:
    """Makes the demo's directory, empty unless `keep`. Raises DemoError for one that holds something else."""
    if data_dir.exists() and not data_dir.is_dir():
        raise DemoError(f"{data_dir} is not a directory; choose another with --data-dir")
    if data_dir.is_dir() and any(data_dir.iterdir()):
        if not (data_dir / MARKER).exists():
            raise DemoError(
                f"{data_dir} contains files that no demo created; choose another directory with --data-dir"
            )
        if not keep:
            shutil.rmtree(data_dir)
    data_dir.mkdir(parents=True, exist_ok=True)
    (data_dir / MARKER).touch()
    (data_dir / "logs").mkdir(exist_ok=True)
