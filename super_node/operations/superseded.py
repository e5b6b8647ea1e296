"""The problem `superseded`, with the advice for each of its causes. See ledger/lineage.py."""

from __future__ import annotations

import shlex
import time
from collections.abc import Sequence
from pathlib import Path

from super_node.ledger.lineage import AT_WEB_URL, IN_MONGODB, Successor
from super_node.ledger.points.claims import PayoutRecord
from super_node.runtime.formatting import utc_minute
from super_node.runtime.program import PROGRAM
from super_node.settings import SERVICE_CONFIG, Settings
from super_node.settings.managed import managed_machine
from super_node.status.problems import Code, Problem

_NAMED_PAYOUTS = 3
_RETURNED = "This cluster has returned to an older state, and must be restored"


def restored_elsewhere(
    successor: Successor, since: int, settings: Settings, payouts: Sequence[PayoutRecord]
) -> Problem:
    """Return the problem of a cluster that has been restored elsewhere. payouts: its own."""
    machine = managed_machine(settings)
    hosts = ", ".join(dict.fromkeys(member.host for member in settings.cluster.nodes))
    places = {IN_MONGODB: "has taken over MongoDB", AT_WEB_URL: "answers at web.url"}
    place = places.get(successor.place, f"has made backups in {settings.backup_dir.resolve()}")
    detail = (
        f"a cluster that was restored from its books {place}. So the old cluster, on {hosts}, makes no more "
        "payouts, payment files, mails, heartbeats or backups. It deletes nothing"
    )

    steps = []
    if latest := _latest_payouts(payouts):
        steps.append(
            "First check that `payouts` on the restored cluster lists the latest payouts of this one: "
            f"{latest}. If one is missing, it would be paid again: see docs/operating/restore.md"
        )
    stop = "Stop any separate `notify`, and the node on each machine of this old cluster, for good"
    if machine is not None and machine.is_service:
        stop += ": `sudo systemctl disable --now super-node@N`, with the node's id for N"
    overrule = _command(settings, "cli", "NODE", "OVERRULE", successor.cluster_id)
    steps += [
        stop,
        "Do not point the domain back at it",
        "If the restored cluster is lost, as after a return of its machine to a snapshot, restore again: "
        "see docs/operating/restore.md",
        "Only if the restored cluster was a mistake and has paid nobody, stop that one instead, and run "
        f"`{overrule}` here",
    ]
    text = "This cluster is superseded, and must be stopped"
    return Problem(code=Code.SUPERSEDED, since=since, text=text, detail=detail, fix=". ".join(steps))


def _latest_payouts(payouts: Sequence[PayoutRecord]) -> str:
    standing = [payout for payout in payouts if payout.undone is None]
    standing.sort(key=lambda payout: payout.begun_at, reverse=True)
    latest = standing[:_NAMED_PAYOUTS]
    return ", ".join(f"{payout.name} ({utc_minute(payout.begun_at)})" for payout in latest)


def behind_database(
    history: Successor, since: int, settings: Settings, node_id: int, payouts: Sequence[str]
) -> Problem:
    """Return the problem of a cluster whose later history is in MongoDB.

    payouts: the cluster's payouts that MongoDB may lack."""
    written = utc_minute(history.restored_at or None)
    detail = (
        f"MongoDB has later changes of this cluster, until {written}, as after a return to a VM snapshot or "
        "to a copied data directory. The log lacks these changes, which may include payouts. So the "
        "cluster makes no more payouts, payment files, mails, heartbeats or backups"
    )

    otherwise = (
        "If a copy of this cluster runs elsewhere, stop that copy first. If that copy is the cluster to "
        "keep, or was already restored, stop these nodes for good instead"
    )
    if payouts:
        otherwise += (
            f", and deduct there with `money adjust` what these payouts have sent: {', '.join(payouts)}"
        )
    steps = [
        "Keep MongoDB as it is: a restore recovers the payouts from it",
        _how_to_restore(settings, node_id, since),
        otherwise,
    ]
    return Problem(
        code=Code.SUPERSEDED,
        subject=history.cluster_id,
        since=since,
        text=_RETURNED,
        detail=detail,
        fix=". ".join(steps),
    )


def behind_backup(backup: Successor, since: int, settings: Settings, node_id: int) -> Problem:
    """Return the problem of a cluster whose later history is in a backup."""
    file = settings.backup_dir.resolve() / backup.cluster_id
    detail = (
        f"the backup {file} of {utc_minute(backup.restored_at)} has later changes of this cluster, as after "
        "a return to a VM snapshot or to a copied data directory. The log lacks these changes, which may "
        "include payouts. So the cluster makes no more payouts, payment files, mails, heartbeats or backups"
    )
    steps = [
        _how_to_restore(settings, node_id, since, file),
        "If a copy of this cluster runs elsewhere and must stay, stop these nodes for good instead",
    ]
    return Problem(
        code=Code.SUPERSEDED,
        subject=backup.cluster_id,
        since=since,
        text=_RETURNED,
        detail=detail,
        fix=". ".join(steps),
    )


def _how_to_restore(settings: Settings, node_id: int, since: int, backup: Path | None = None) -> str:
    """Return the steps that restore the backup, or else the node's own data.

    A single machine keeps its configuration and its CA. Several machines from `setup` start with one."""
    machine = managed_machine(settings)
    is_service = machine is not None and machine.is_service
    is_single = len(settings.cluster.nodes) == 1
    data_dir = settings.storage.node_dir(node_id).resolve().parent  # a service reaches it through a link
    suffix = time.strftime("old-%Y%m%dT%H%M%SZ", time.gmtime(since // 1000))
    source = str(backup or data_dir / f"node-{node_id}.{suffix}")

    directory = str(data_dir / f"node-{node_id if is_single else 'N'}")
    move = shlex.join(("mv", directory, f"{directory}.{suffix}"))
    stop = "Stop the node" if is_single else "Stop every node"
    if is_service:
        move = f"sudo {move}"
        stop += f" with `sudo systemctl disable --now super-node@{node_id if is_single else 'N'}`"
    vacate = f"{stop}, and move its data aside with `{move}`"

    config = ("--config", str(SERVICE_CONFIG)) if is_service else ()  # `restore` never assumes that file
    restore = _command(settings, "restore", source, *config)
    if is_single:
        return f"{vacate}. Then run `{restore}`, and follow its report"

    vacate += f", with the node's id for N. Then, on the machine of node {node_id}"
    if machine is None:
        return f"{vacate}, run `{restore}`, and follow its report"
    database = "URI" if settings.database.enabled else "none"
    setup = machine.install_command("setup", "--restore", shlex.quote(source), "--database", database)
    if not settings.database.enabled:
        return f"{vacate}, run `{setup}`, and follow its report"
    return f"{vacate}, run `{setup}` with the database.uri of its config.yaml, and follow the report"


def _command(settings: Settings, *words: str) -> str:
    machine = managed_machine(settings)
    if machine is None:
        return f"{PROGRAM} {shlex.join(words)}"
    return machine.command(*words)
