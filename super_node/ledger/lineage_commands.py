"""Records and overrules a successor. See ledger/lineage.py."""

from __future__ import annotations

from functools import partial
from typing import Annotated

from msgspec.structs import replace

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.lineage import StoredHistory, Successor
from super_node.ledger.money import own_ids
from super_node.ledger.state import Context, Ledger

_ID_BYTES = 64

_lineage = partial(handler, kind=WRITE)


def _parse_successor_id(raw: bytes) -> str:
    return arguments.line(raw, "successor-id", _ID_BYTES)


SuccessorId = Annotated[str, _parse_successor_id]
SuccessorJson = Annotated[Successor, arguments.json_named("successor", Successor)]
HistoryJson = Annotated[StoredHistory, arguments.json_named("history", StoredHistory)]


@_lineage("~LINEAGE secret", group="internal", help="Sets the secret that a successor proves")
def set_secret(ledger: Ledger, _context: Context, raw_secret: bytes) -> Reply:
    """The first secret stays, because backups may have it."""
    if not ledger.lineage.secret:
        ledger.lineage = replace(ledger.lineage, secret=arguments.line(raw_secret, "secret", _ID_BYTES))
        own_ids.seed_new_cluster(ledger)
    return OK


@_lineage("~SUPERSEDED successor_json", group="internal", help="A node has found a successor")
def supersede(ledger: Ledger, context: Context, successor: SuccessorJson) -> Reply:
    _record_successor(ledger, context, successor)
    return OK


@_lineage(
    "~STORED history_json",
    group="internal",
    help="A node has read how far MongoDB has this cluster's history",
)
def compare_history(ledger: Ledger, context: Context, history: HistoryJson) -> Reply:
    """Only the ledger can compare exactly. A node may still be applying its log, or be a deposed leader.

    MongoDB has only committed entries, so in an unbroken history they all precede this entry."""
    if history.is_ahead_of(context.index - 1, ledger.outbox.projected_index):
        _record_successor(ledger, context, history.as_successor())
    return OK


def _record_successor(ledger: Ledger, context: Context, successor: Successor) -> None:
    lineage = ledger.lineage
    if lineage.successor is None and successor.cluster_id not in lineage.overruled:
        ledger.lineage = replace(lineage, successor=successor, superseded_at=context.at_ms)
        details = {"successor": successor.cluster_id, "place": successor.place}
        ledger.audit(context.by("(cluster)"), AuditAction.SUPERSEDED, None, details)


@_lineage(
    "NODE OVERRULE successor-id",
    group="cluster",
    admin=True,
    help="Lets a superseded cluster pay and notify again, instead of the cluster with this id",
)
def overrule(ledger: Ledger, context: Context, cluster_id: SuccessorId) -> Reply:
    """A retry changes nothing."""
    lineage = ledger.lineage
    if cluster_id in lineage.overruled:
        return OK
    if lineage.successor is None:
        raise RefusedError("ERR this cluster is not superseded")
    if cluster_id != lineage.successor.cluster_id:
        raise RefusedError("ERR the successor has another id, which `status` shows")

    ledger.lineage = replace(lineage.taken_over(context.at_ms), overruled=(*lineage.overruled, cluster_id))
    ledger.audit(context, AuditAction.OVERRULED, None, {"successor": cluster_id})
    return OK
