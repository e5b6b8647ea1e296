"""Looks up the fleet's names and groups, and a payout's plan and totals. All functions raise ClusterError."""

from __future__ import annotations

import msgspec

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.payments import Sums
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.pay.plan import Plan
from super_node.runtime.asking import Asker, ClusterError
from super_node.settings import PayoutSettings


def read_names(cluster: Asker) -> dict[str, str]:
    """Return the followers' display names by id."""
    return {follower.id: follower.name or follower.id for follower in LedgerClient(cluster).fleet.list_all()}


def read_groups(cluster: Asker) -> set[str]:
    """Return the groups that have a follower."""
    return {follower.group for follower in LedgerClient(cluster).fleet.list_all()}


def frozen_plan(payout: PayoutDescription) -> Plan:
    """Return the plan with which a period's payout began."""
    try:
        return msgspec.json.decode(payout.plan, type=Plan)
    except msgspec.MsgspecError as problem:
        raise ClusterError(f"payout {payout.name} has a plan that this release cannot read") from problem


def totals_of(payout: PayoutDescription) -> Sums | None:
    """Return the sums of a period's payout, once it is complete."""
    return msgspec.json.decode(payout.totals, type=Sums) if payout.totals else None


def recorded_details(export: ListedTransaction) -> PayoutSettings | None:
    """Return the settings that an export was made with, if they are valid."""
    try:
        return msgspec.json.decode(export.file.settings, type=PayoutSettings) if export.file else None
    except msgspec.MsgspecError:
        return None
