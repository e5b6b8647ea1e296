"""The nodes' site names, such as "Zürich 2".

A removed node keeps its name, because evidence refers to nodes by id. Its replacement may have the same name.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.site_replies import SiteNames
from super_node.ledger.state import Context, Ledger

MAX_SITE_CHARACTERS = 40
_LINE_BREAK_OR_DIRECTION = re.compile(r"[\u2028-\u202e\u2066-\u2069]")

_node = partial(handler, group="cluster")


def parse_site(raw: bytes) -> str:
    """Return a site name without surrounding spaces. Raises RefusedError."""
    name = arguments.label(raw, "the site name")
    if _LINE_BREAK_OR_DIRECTION.search(name):
        raise RefusedError("ERR the site name has control characters")
    if not 1 <= len(name) <= MAX_SITE_CHARACTERS:
        raise RefusedError(f"ERR the site name must have 1 to {MAX_SITE_CHARACTERS} characters")
    return name


NodeId = Annotated[int, arguments.integer_named("id", low=1)]
SiteName = Annotated[str, parse_site]


def set_site(ledger: Ledger, context: Context, node_id: int, name: str) -> None:
    """Give a node a name that `parse_site` has returned, and record a change in the audit trail."""
    before = ledger.sites.get(node_id)
    if name != before:
        ledger.sites[node_id] = name
        ledger.audit(
            context, AuditAction.SITE, {"node": node_id, "site": before}, {"node": node_id, "site": name}
        )


def site_of(ledger: Ledger, follower: str) -> str:
    """Return the site name of a member's follower, such as node-2; otherwise ""."""
    return next((site for node, site in ledger.sites.items() if arguments.member_name(node) == follower), "")


def recover(ledger: Ledger, entry: AuditEntry) -> None:
    """Repeat a change that was made after a backup."""
    new = msgspec.json.decode(entry.new)
    ledger.sites[new["node"]] = new["site"]


@_node("NODE SITE id name", WRITE, admin=True, help="Sets a node's site name")
def name_node(ledger: Ledger, context: Context, node_id: NodeId, name: SiteName) -> Reply:
    """A retry changes nothing."""
    if node_id not in ledger.sites and arguments.member_name(node_id) not in ledger.followers.by_id:
        raise RefusedError(f"ERR node {node_id} has never been a member: `status` lists the ids")
    set_site(ledger, context, node_id, name)
    return OK


@_node("NODE SITES", READ, as_json=True, help="Returns the nodes' site names as JSON")
def list_sites(ledger: Ledger, _context: Context) -> SiteNames:
    return SiteNames(sites=ledger.sites)
