"""Restores one saved state as a new cluster.

Every node in config.yaml gets a directory with a snapshot of that state. The cluster is new even if it keeps
the old name: it has a new random cluster id and new node identities. Its configuration lists these identities
from the start, so members of the old cluster are rejected and the restored nodes can vote immediately.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec

from super_node.database.documents import to_date
from super_node.ledger.enrollment.followers import MEMBER
from super_node.ledger.lineage import Lineage
from super_node.ledger.measurement import lockouts
from super_node.ledger.state import Actor, Context, Ledger
from super_node.machine.machine import Machine, activate_rules
from super_node.machine.revocations import after_restore
from super_node.raft.backup.directories import check_free, find_leftovers, new_directories
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.errors import CorruptLogError
from super_node.restore import directories
from super_node.restore.errors import RestoreError
from super_node.restore.from_mongodb.reading import OtherContinuationError
from super_node.restore.left_out import LeftOut, Unprojected, settle
from super_node.restore.newer_backups import Source, refuse_outdated
from super_node.restore.restored import Restored, RestoredNode
from super_node.restore.restored_settings import RestoredSettings, review_settings
from super_node.restore.roll_forward import DatabaseUse, RecoveredChanges, RollForwardError, roll_forward
from super_node.restore.saved_state import load_state, refuse_superseded
from super_node.restore.still_running import why_in_use
from super_node.restore.survivor import ReplayedLog, written_index
from super_node.restore.verification import LoadedFile
from super_node.runtime.progress import Advance, Stage
from super_node.runtime.rules import OLDEST_RUNNING
from super_node.settings import Settings


class _Recovered(NamedTuple):
    """The new cluster's state."""

    loaded: LoadedFile
    log: ReplayedLog | None
    backup_at: datetime
    later: RecoveredChanges | None
    settings: RestoredSettings
    former_lineage: Lineage
    left_out: LeftOut = LeftOut()


def restore(
    file: Path,
    settings: Settings,
    stage: Stage,
    advance: Advance,
    paid: Sequence[str] | None = None,
    *,
    encoding: str | None = None,
    is_drill: bool = False,
    overrule: bool = False,
    has_new_ca: bool = False,
) -> Restored:
    """Create the directories of all of the settings' nodes. Raises RestoreError; then nothing has changed.

    paid: the lists of payouts since the backup. None: take over neither them nor what MongoDB knows.
    encoding: that of the lists in CSV, unless it is UTF-8.
    is_drill: the new cluster must notify nobody. overrule: accept a state although newer books exist.
    has_new_ca: the self-reporting services cannot connect until they get new files."""
    data_dir = Path(settings.storage.data_dir)
    targets = _targets(file, settings, is_drill=is_drill)
    leftovers = find_leftovers(data_dir)
    loaded, log, backup_at, later, reviewed, former_lineage, left_out = _recover(
        file, settings, paid, stage, advance, encoding=encoding, is_drill=is_drill, overrule=overrule
    )

    header = loaded.header
    machine = loaded.machine
    predecessor = later.predecessor if later else ""
    if not (overrule or is_drill):
        # MongoDB may have supplied what a newer backup has.
        index = max(log.last_index if log else header.index, written_index(machine.ledger.outbox))
        refuse_outdated(Source(file, header, former_lineage, index, predecessor), settings, stage, advance)

    # Not earlier: the payment ids that the recovery rebuilds depend on the lost cluster's rules.
    if machine.rules < OLDEST_RUNNING:
        machine.applied_index += 1
        activate_rules(machine, OLDEST_RUNNING)

    backup_of = machine.cluster_name
    machine.cluster_name = settings.cluster.name
    configuration = directories.new_configuration(settings, predecessor)

    keys = len(machine.kv.values)
    users = len(machine.users.lines)
    followers = len(machine.ledger.followers.in_order)
    services = len([follower for follower in machine.ledger.followers.in_order if follower.kind != MEMBER])
    owners = len(machine.ledger.owners)
    addresses = len(machine.ledger.notices.addresses)
    push_tokens = tuple(sorted(machine.ledger.pushes.by_key.values()))
    locked_out = _lock_out(machine) if has_new_ca else ()

    with new_directories(Disk(), targets) as built:
        directories.build(built, settings, configuration, machine, stage, advance)
        del machine, loaded  # the check loads what was written, and memory may be short
        directories.check_built(built, stage, advance)

    nodes = (
        RestoredNode(server.id, str(targets[server.id]), server.identity) for server in configuration.servers
    )
    return Restored(
        file=str(file),
        cluster=settings.cluster.name,
        backup_of=backup_of,
        cluster_id=configuration.cluster_id,
        index=header.index,
        term=header.term,
        keys=keys,
        followers=followers,
        nodes=tuple(nodes),
        leftovers=leftovers,
        backup_at=backup_at,
        later=later,
        users=users,
        addresses=addresses,
        push_tokens=push_tokens,
        log=log,
        settings=reviewed,
        services=services,
        owners=owners,
        locked_out=locked_out,
        left_out=left_out,
    )


def _lock_out(machine: Machine) -> tuple[str, ...]:
    """Return the services that a new CA may lock out, and excuse them."""
    names = lockouts.affected_services(machine.ledger)
    machine.ledger.lockouts = dict.fromkeys(names, _now_ms(machine))
    return tuple(names)


def _now_ms(machine: Machine) -> int:
    return max(machine.at_ms, time.time_ns() // 1_000_000)


def _targets(file: Path, settings: Settings, *, is_drill: bool) -> dict[int, Path]:
    """Return the nodes' directories. Raises RestoreError if the settings do not allow this restore."""
    if is_drill and (settings.notify.embedded or settings.notify.heartbeat_url):
        raise RestoreError(
            "a drill must notify nobody: remove notify.embedded and notify.heartbeat_url from its "
            "config.yaml and environment"
        )
    targets = {member.id: settings.storage.node_dir(member.id) for member in settings.cluster.nodes}
    for directory in targets.values():
        check_free(directory, file)
    return targets


def _recover(
    file: Path,
    settings: Settings,
    paid: Sequence[str] | None,
    stage: Stage,
    advance: Advance,
    *,
    encoding: str | None,
    is_drill: bool,
    overrule: bool,
) -> _Recovered:
    """Return the latest state that MongoDB's history continues, rolled forward. Raises RestoreError."""
    loaded, log = load_state(file, stage, advance)
    if not (overrule or is_drill):
        refuse_superseded(file, loaded)

    needs_database = loaded.machine.ledger.lineage.is_behind and paid is not None and not overrule
    if not needs_database:
        with suppress(OtherContinuationError):
            return _continue(
                loaded, log, settings, paid, stage, advance, encoding=encoding, is_drill=is_drill
            )

    unprojected = Unprojected.of(loaded.machine.ledger)
    earlier_ends = _earlier_ends(loaded, log, is_behind=needs_database)
    del loaded  # memory may be short
    for upto in earlier_ends:
        with suppress(OtherContinuationError):
            loaded, log = _load_up_to(file, upto, stage, advance)
            recovered = _continue(
                loaded,
                log,
                settings,
                paid,
                stage,
                advance,
                encoding=encoding,
                is_drill=is_drill,
                left_out=unprojected.records,
            )
            if needs_database:
                _require_later_history(file, recovered.later)
            return recovered._replace(left_out=_settle(loaded.machine, unprojected))

    fix = (
        "Keep it and MongoDB, and restore the newest backup from before that return, or the data directory "
        "in the VM snapshot itself"
    )
    if unprojected.records:
        names = ", ".join(unprojected.records)
        fix += f". Then deduct with `money adjust` what these payouts have sent: {names}"
    raise RestoreError(
        f"{file}: was saved after the cluster had returned to an older state, so MongoDB's payouts cannot be "
        f"added to it. {fix}. Nothing was restored"
    )


def _earlier_ends(loaded: LoadedFile, log: ReplayedLog | None, *, is_behind: bool) -> list[int]:
    """Return the entries from which MongoDB's history may continue, the latest first.

    Another leader can only have replaced uncommitted entries. After a return to an older state, the two
    histories certainly share only what had reached MongoDB."""
    if log is None:
        return []
    written = written_index(loaded.machine.ledger.outbox)
    if is_behind or log.committed_index == written:
        return [written]
    return [log.committed_index, written]


def _settle(machine: Machine, unprojected: Unprojected) -> LeftOut:
    at_ms = _now_ms(machine)
    machine.applied_index += 1
    context = Context(machine.applied_index, machine.applied_term, at_ms, machine.rules, Actor("(restore)"))
    return settle(machine.ledger, context, unprojected)


def _load_up_to(
    directory: Path, upto: int, stage: Stage, advance: Advance
) -> tuple[LoadedFile, ReplayedLog | None]:
    """Raises OtherContinuationError if the log no longer reaches back that far."""
    try:
        return load_state(directory, stage, advance, upto)
    except RestoreError as error:
        if isinstance(error.__cause__, CorruptLogError):  # the same log was intact behind its last snapshot
            raise OtherContinuationError from error
        raise


def _require_later_history(file: Path, later: RecoveredChanges | None) -> None:
    if later is not None and later.warning is not None:
        raise RestoreError(
            f"{file}: lacks later changes, which MongoDB had and which may include payouts, but "
            f"{later.warning}. Restore again with that database. Only if it is lost, add --overrule, and "
            "--paid with the list of each later payout. Nothing was restored"
        )


def _continue(
    loaded: LoadedFile,
    log: ReplayedLog | None,
    settings: Settings,
    paid: Sequence[str] | None,
    stage: Stage,
    advance: Advance,
    *,
    encoding: str | None,
    is_drill: bool,
    left_out: Collection[str] = (),
) -> _Recovered:
    """Roll a state forward, and review its settings. Raises RestoreError and OtherContinuationError.

    left_out: the payouts in log entries that the restore leaves out."""
    backup_at = to_date(loaded.machine.at_ms)
    audited = loaded.machine.ledger.audit_trail.newest
    lineage = loaded.machine.ledger.lineage
    _take_over(loaded.machine.ledger, _now_ms(loaded.machine))
    try:
        later = None
        if paid is not None:
            later = roll_forward(loaded, settings, paid, stage, advance, left_out, encoding)
    except RollForwardError as error:
        raise RestoreError(f"{error}. Nothing was restored") from error
    after_restore(loaded.machine.directory(), audited)

    continues_database = later is not None and later.database == DatabaseUse.CONTINUED
    # With long intervals, MongoDB does not show that the old cluster runs. Its database would be taken away.
    if continues_database and (why := why_in_use(loaded)):
        raise RestoreError(f"{why}. Nothing was restored")

    reviewed = review_settings(
        loaded.machine, settings, audited, is_drill=is_drill, continues_database=continues_database
    )
    reviewed = msgspec.structs.replace(reviewed, was_superseded=lineage.successor is not None)
    if is_drill:  # without the secret, it can never pass for a successor
        loaded.machine.ledger.lineage = Lineage()
    return _Recovered(loaded, log, backup_at, later, reviewed, lineage)


def _take_over(ledger: Ledger, at_ms: int) -> None:
    """Make the state that of a successor, which has sent no alert yet (notify/marks.py).

    Otherwise it would report the old cluster's problems as resolved."""
    if ledger.lineage.secret:
        ledger.lineage = ledger.lineage.taken_over(at_ms)
    for name in list(ledger.notices.marks):
        if name.startswith(("troubles ", "reminded ")):
            del ledger.notices.marks[name]
