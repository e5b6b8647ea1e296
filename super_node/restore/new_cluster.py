"""Restores one saved state as a new cluster.

Every node in config.yaml gets a directory with a snapshot of that state. The cluster is new even if it keeps
the old name: it has a new random cluster id and new node identities. Its configuration lists these identities
from the start, so members of the old cluster are rejected and the restored nodes can vote immediately.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec

from super_node.database.documents import to_date
from super_node.ledger.enrollment.followers import MEMBER
from super_node.ledger.lineage import Lineage
from super_node.ledger.measurement import lockouts
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from super_node.machine.revocations import after_restore
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.restore import directories
from super_node.restore.errors import RestoreError
from super_node.restore.from_mongodb.reading import UncommittedTailError
from super_node.restore.restored import Restored, RestoredNode
from super_node.restore.restored_settings import RestoredSettings, review_settings
from super_node.restore.roll_forward import DatabaseUse, RecoveredChanges, RollForwardError, roll_forward
from super_node.restore.saved_state import load_state, refuse_superseded
from super_node.restore.still_running import why_in_use
from super_node.restore.survivor import ReplayedLog
from super_node.restore.verification import LoadedFile
from super_node.runtime.progress import Advance, Stage
from super_node.runtime.rules import Rules
from super_node.settings import Settings


class _Recovered(NamedTuple):
    """The new cluster's state."""

    loaded: LoadedFile
    log: ReplayedLog | None
    backup_at: datetime
    later: RecoveredChanges | None
    settings: RestoredSettings


def restore(
    file: Path,
    settings: Settings,
    stage: Stage,
    advance: Advance,
    paid: Sequence[str] | None = None,
    *,
    is_drill: bool = False,
    overrule: bool = False,
    has_new_ca: bool = False,
) -> Restored:
    """Create the directories of all of the settings' nodes. Raises RestoreError; then nothing has changed.

    paid: the lists of payouts since the backup. None: take over neither them nor what MongoDB knows.
    is_drill: the new cluster must notify nobody. overrule: accept the backup of a superseded cluster.
    has_new_ca: the self-reporting services cannot connect until they get new files."""
    data_dir = Path(settings.storage.data_dir)
    targets = _targets(file, settings, is_drill=is_drill)
    leftovers = tuple(sorted(str(path) for path in data_dir.glob(f"{directories.TEMPORARY}*")))
    loaded, log, backup_at, later, reviewed = _recover(
        file, settings, paid, stage, advance, is_drill=is_drill, overrule=overrule
    )

    header = loaded.header
    machine = loaded.machine
    backup_of = machine.cluster_name
    machine.cluster_name = settings.cluster.name
    configuration = directories.new_configuration(settings, later.predecessor if later else "")

    keys = len(machine.kv.values)
    users = len(machine.users.lines)
    followers = len(machine.ledger.followers.in_order)
    services = len([follower for follower in machine.ledger.followers.in_order if follower.kind != MEMBER])
    owners = len(machine.ledger.owners)
    addresses = len(machine.ledger.notices.addresses)
    push_tokens = tuple(sorted(machine.ledger.pushes.by_key.values()))
    locked_out = _lock_out(machine) if has_new_ca else ()
    has_lockouts = bool(machine.ledger.lockouts)

    try:
        with directories.scratch_directory(data_dir) as scratch:
            built = {node_id: scratch / f"node-{node_id}" for node_id in targets}
            directories.build(built, settings, configuration, machine, stage, advance)
            del machine, loaded  # the check loads what was written, and memory may be short
            directories.check_built(built, stage, advance)
            directories.move_into_place(built, targets)
    except DiskFullError as error:
        raise RestoreError(f"{error}; nothing was restored") from error
    except (StorageError, OSError) as error:
        raise RestoreError(f"{error}") from error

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
        excuses_locked_out=has_lockouts,
    )


def _lock_out(machine: Machine) -> tuple[str, ...]:
    """Return the services that a new CA may lock out, and excuse them if the backup's rules version can."""
    names = lockouts.affected_services(machine.ledger)
    if machine.rules >= Rules.LOCKOUTS:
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
        directories.check_free(directory, file)
    return targets


def _recover(
    file: Path,
    settings: Settings,
    paid: Sequence[str] | None,
    stage: Stage,
    advance: Advance,
    upto: int | None = None,
    *,
    is_drill: bool,
    overrule: bool,
) -> _Recovered:
    """Load the state, roll it forward, and review its settings. upto: see load_directory."""
    loaded, log = load_state(file, stage, advance, upto)
    if not (overrule or is_drill):
        refuse_superseded(file, loaded)
    backup_at = to_date(loaded.machine.at_ms)
    audited = loaded.machine.ledger.audit_trail.newest
    was_superseded = loaded.machine.ledger.lineage.successor is not None
    _take_over(loaded.machine.ledger, _now_ms(loaded.machine))
    try:
        later = None if paid is None else roll_forward(loaded, settings, paid, stage, advance)
    except UncommittedTailError:
        assert log is not None
        return _recover(
            file, settings, paid, stage, advance, log.committed_index, is_drill=is_drill, overrule=overrule
        )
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
    reviewed = msgspec.structs.replace(reviewed, was_superseded=was_superseded)
    if is_drill:  # without the secret, it can never pass for a successor
        loaded.machine.ledger.lineage = Lineage()
    return _Recovered(loaded, log, backup_at, later, reviewed)


def _take_over(ledger: Ledger, at_ms: int) -> None:
    """Make the state that of a successor, which has sent no alert yet (notify/marks.py).

    Otherwise it would report the old cluster's problems as resolved."""
    if ledger.lineage.secret:
        ledger.lineage = ledger.lineage.taken_over(at_ms)
    for name in list(ledger.notices.marks):
        if name.startswith(("troubles ", "reminded ")):
            del ledger.notices.marks[name]
