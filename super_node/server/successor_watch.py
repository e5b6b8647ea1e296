"""Searches for this cluster's successor at web.url and in MongoDB, and records the result in the Raft log.

A *successor* is a cluster that was restored from this cluster's data, and that replaces this cluster. The
*lineage* is the part of the replicated state (the ledger) by which the two clusters recognize each other. See
ledger/lineage.py. The successor serves the pages at the same public address, web.url, and writes to the same
MongoDB. Once it is found, this cluster stops paying, so that nobody is paid twice.

A node without a leader searches too. Otherwise it would take the old cluster for merely broken, and advise
the operator to restore it a second time. After a restart, a node without a leader cannot apply its log, so
web.url and the lineage are cached in lineage.json. The node uses the cache until it has applied its log up to
the index at which the cache was written.

The successor may also be this cluster's own *later history*: data in MongoDB or in a backup from log entries
that the nodes have lost, for example by returning to a VM snapshot. Those entries may have included payments.
So a node that has started accepts no payout until it has compared both with the log: see why_not_paying().

A node records a restored successor or a later backup with the internal command ~SUPERSEDED. For a suspected
later history in MongoDB, it proposes ~STORED with the log index that MongoDB has reached. Each node compares
that index with its own state when it applies the entry, so all nodes decide alike.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import as_completed
from contextlib import suppress
from pathlib import Path

import msgspec

from super_node.commands import Arguments, Error, RefusedError
from super_node.database import driver
from super_node.database.stored_ledger import StoredLedger, stored_ledger
from super_node.database.successors import succeeds
from super_node.ledger.lineage import (
    AT_WEB_URL,
    IN_MONGODB,
    LATER_BACKUP,
    LATER_HISTORY,
    Lineage,
    StoredHistory,
    Successor,
    refusal_for,
)
from super_node.ledger.projection import unprojected_payouts
from super_node.operations.lineage import HangingHandshakeError, find_relative
from super_node.operations.superseded import behind_backup, behind_database, restored_elsewhere
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.system.quiet_log import QuietLog
from super_node.runtime.asking import Asker
from super_node.runtime.rules import FIRST, Rules
from super_node.runtime.threads import DaemonThreads
from super_node.server.notifier import MailingNode
from super_node.status import why_no_quorum
from super_node.status.problems import Problem
from super_node.web.url_probe import LONGEST_PAUSE_S

log = logging.getLogger(__name__)

CACHE = "lineage.json"
POLL_S = 0.5
PAUSE_S = 20.0  # the time between two searches
COMPARE_PAUSE_S = 2.0  # the same while payouts wait for MongoDB
FIRST_SEARCH_S = 2.0  # how long an unresponsive server may delay a node's first election

_COMPARING = Error("BUSY the cluster is comparing MongoDB with its log. If this lasts, see `status`")
_OTHER_BOOKS = Error(
    "ERR MongoDB has books that this cluster has not recovered, so a payout in them could be made again. If "
    "this cluster was restored from those books, restore it again while MongoDB runs. Otherwise give every "
    "node a new database.name"
)


class _Facts(msgspec.Struct, frozen=True):
    """The state that a search needs. It is also the content of lineage.json."""

    index: int  # the applied index at which this state was read
    cluster_id: str
    url: str | None  # web.url
    has_database: bool  # whether the cluster has written to MongoDB
    lineage: Lineage
    rules: int = FIRST  # the rules version in force (runtime/rules.py)

    def is_successor(self, cluster_id: str) -> bool:
        """Return whether the id may be a successor's. The caller must check that the other cluster is newer.

        An empty id and this cluster's own id do not count. Neither does an *overruled* id, which the operator
        has declared not to be a successor."""
        return cluster_id not in ("", self.cluster_id, *self.lineage.overruled)


class SuccessorWatch:
    """Searches for a successor. The successor thread calls run() and step().

    Any thread may call the other public methods.

    The callbacks return what the leader's other threads have detected:

    - `is_answered_by_another` returns whether the latest test of web.url has reached another server.
    - `in_mongodb` returns the id of the successor that the projector (the thread that writes to MongoDB) has
      found, or "".
    - `later_history` returns how far MongoDB has this cluster's data, if the projector has found that to be
      ahead of the log, and otherwise None.
    - `later_backup` returns the backup that this node's backup thread has found to be ahead, or None.
    """

    def __init__(
        self,
        node: MailingNode,
        directory: Path,
        cluster: Asker,
        is_answered_by_another: Callable[[], bool],
        in_mongodb: Callable[[], str],
        later_history: Callable[[], StoredHistory | None],
        later_backup: Callable[[], Successor | None],
    ) -> None:
        self._node = node
        self._file = directory / CACHE
        self._cluster = cluster
        self._is_answered_by_another = is_answered_by_another
        self._in_mongodb = in_mongodb
        self._later_history = later_history
        self._later_backup = later_backup

        self._cached: _Facts | None = None
        with suppress(OSError, ValueError):
            self._cached = msgspec.json.decode(self._file.read_bytes(), type=_Facts)

        self._successor: Successor | None = None  # found by this node, but not yet recorded in the ledger
        self._history: StoredHistory | None = None  # the history that this node read while it had no leader
        # Whether the cluster had written to MongoDB before this start, and has not been compared with it yet.
        # Without the cache, only the replay of the log shows that.
        is_unknown = self._cached is None and node.status().last_log_index > node.machine.applied_index
        self._must_compare = is_unknown or self._facts().has_database
        self._stored: StoredLedger | None = None  # the result of the latest read
        self._has_searched = threading.Event()
        self._next_search_at = 0.0  # at web.url
        self._next_read_at = 0.0  # in MongoDB
        # After a TLS handshake with web.url has hung, a node without a leader does not retry until this time.
        # Each handshake may make the proxy request a certificate, which is rate limited (web/url_probe.py).
        self._next_handshake_at = 0.0
        self._warnings = QuietLog(log, interval_s=600)

    def run(self, stopping: threading.Event) -> None:
        """Search for a successor until the node stops."""
        while True:
            self.step(time.monotonic())
            self._has_searched.set()
            if stopping.wait(POLL_S):
                return

    def wait_for_first_search(self) -> None:
        """Block until the first search has finished, or for at most FIRST_SEARCH_S.

        This delays a starting node's first election. Otherwise a payout that is waiting for the node could
        run before the successor is found."""
        if self._facts().has_database:
            # Importing the MongoDB driver takes seconds on a booting machine, so it precedes the timed wait.
            with suppress(ImportError, OSError):  # the projector reports these errors
                driver.load()
        self._has_searched.wait(FIRST_SEARCH_S)

    def step(self, now: float) -> None:
        """Search for a successor if there is a reason to. Propose any result that the ledger lacks."""
        facts = self._facts()
        self._save(facts)
        if facts.lineage.successor is not None:
            self._successor = None
            return

        if self._successor is None or not facts.is_successor(self._successor.cluster_id):
            self._successor = self._search(facts, now)
            if self._successor is not None:
                log.error("%s", self._problem(self._successor, 0).sentence())

        if not why_no_quorum(self._node.status()):
            for command in self.due_commands():
                with suppress(RefusedError):  # the next step retries the command
                    self._cluster.ask(*(argument.decode() for argument in command))

    def due_commands(self) -> list[Arguments]:
        """Return the commands that record this node's search results in the Raft log.

        A new leader proposes these commands before any client's command."""
        facts = self._facts()
        successor = self._successor
        if successor is not None and facts.lineage.secret:
            if successor.place == LATER_BACKUP and facts.rules < Rules.LATER_BACKUPS:
                return []  # why_not_paying() refuses payouts until the upgrade is complete
            return [[b"~SUPERSEDED", msgspec.json.encode(successor)]]

        history = self._later_history() or self._history
        if history is None or not self._may_be_later(history, facts):
            return []

        return [[b"~STORED", msgspec.json.encode(history)]]

    def _may_be_later(self, history: StoredHistory, facts: _Facts) -> bool:
        """Return whether to report this history to the ledger, because it appears to be ahead of the log."""
        if facts.lineage.successor is not None:
            return False
        # A later history gets an id of its own, such as "history-812", so that the operator can overrule it.
        if not facts.is_successor(history.as_successor().cluster_id):
            return False

        machine = self._node.machine
        return history.is_ahead_of(machine.applied_index, machine.ledger.outbox.projected_index)

    def why_not_paying(self) -> Error | None:
        """Return the error for a command that pays, if a later history is possible but not in the ledger."""
        facts = self._facts()
        successor = facts.lineage.successor or self._successor or self._later_backup()
        if successor is not None and facts.is_successor(successor.cluster_id):
            # Once the ledger has the successor, it still replies to a repeat of what is already paid.
            return None if facts.lineage.successor else Error(refusal_for(successor))
        if self._must_compare and facts.has_database:
            return self._why_not_compared(facts)
        return None

    def _why_not_compared(self, facts: _Facts) -> Error | None:
        """Return None if the ledger has recorded as written all that MongoDB's checkpoint covers."""
        stored = self._stored
        if stored is None:
            return _COMPARING
        if not stored.is_read:
            status = self._node.status()
            return Error(
                f"ERR MongoDB has not answered since {status.label(status.node_id)} started, so a payout "
                "that only MongoDB has could be made again. Start MongoDB. If it is lost for good, run "
                "`settings set database.enabled false`"
            )
        if stored.history is None or stored.cluster_id in facts.lineage.overruled:
            return None

        is_recorded = stored.history.applied_index <= self._node.machine.ledger.outbox.projected_index
        if stored.cluster_id in ("", facts.cluster_id):
            # The leader's projector soon either records these entries, or finds a later history.
            is_overruled = not facts.is_successor(stored.history.as_successor().cluster_id)
            return None if is_recorded or is_overruled else _COMPARING
        return None if is_recorded and succeeds(facts.cluster_id, stored.cluster_id) else _OTHER_BOOKS

    def problems(self) -> list[Problem]:
        """Return the problem `superseded` if the ledger records a successor, or this node has found one."""
        lineage = self._facts().lineage
        successor = lineage.successor or self._successor
        if successor is None or successor.cluster_id in lineage.overruled:
            return []
        return [self._problem(successor, lineage.superseded_at)]

    def _problem(self, successor: Successor, since: int) -> Problem:
        ledger = self._node.machine.ledger
        settings = self._node.current_settings()
        node_id = self._node.status().node_id
        if successor.place == LATER_BACKUP:
            return behind_backup(successor, since, settings, node_id)
        if successor.place == LATER_HISTORY:
            return behind_database(successor, since, settings, node_id, unprojected_payouts(ledger))
        return restored_elsewhere(successor, since, settings, list(ledger.payout_records.values()))

    def _search(self, facts: _Facts, now: float) -> Successor | None:
        """Return a successor, or None if none is found or the next search is not due yet.

        The searches at web.url and in MongoDB run in parallel, and the first successor found is returned."""
        if facts.is_successor(cluster_id := self._in_mongodb()):
            return Successor(cluster_id, 0, IN_MONGODB)
        if backup := self._later_backup():
            return backup

        lacks_quorum = bool(why_no_quorum(self._node.status()))
        searches = []
        # With a quorum, the leader's threads already watch web.url and MongoDB (see the callbacks).
        may_be_at_url = self._is_answered_by_another() or (lacks_quorum and now >= self._next_handshake_at)
        if may_be_at_url and now >= self._next_search_at:
            self._next_search_at = now + PAUSE_S
            searches.append(DaemonThreads().submit(self._search_at_url, facts, now))

        if self._why_not_compared(facts) is None:
            self._must_compare = False
        if facts.has_database and (lacks_quorum or self._must_compare) and now >= self._next_read_at:
            self._next_read_at = now + (COMPARE_PAUSE_S if self._must_compare else PAUSE_S)
            searches.append(DaemonThreads().submit(self._search_in_mongodb, facts))

        for search in as_completed(searches):
            successor = search.result()
            if successor is not None:
                return successor
        return None

    def _search_at_url(self, facts: _Facts, now: float) -> Successor | None:
        """Return the cluster at web.url if it shares this cluster's secret and was restored later."""
        if not facts.url or not facts.lineage.secret:
            return None

        try:
            relative = find_relative(facts.url, facts.lineage.secret)
        except OSError as error:
            if isinstance(error, HangingHandshakeError):
                self._next_handshake_at = now + LONGEST_PAUSE_S
            return None

        if relative is None or not facts.is_successor(relative.cluster_id):
            return None
        if relative.restored_at <= facts.lineage.restored_at:
            return None
        return Successor(relative.cluster_id, relative.restored_at, AT_WEB_URL)

    def _search_in_mongodb(self, facts: _Facts) -> Successor | None:
        """Return the cluster that has written to MongoDB, if it was restored from this cluster.

        If MongoDB has this cluster's own history, keep that history for due_commands()."""
        settings = self._node.current_settings()
        stored = stored_ledger(settings.database, settings.cluster.name)
        if facts.is_successor(stored.cluster_id) and succeeds(stored.cluster_id, facts.cluster_id):
            return Successor(stored.cluster_id, 0, IN_MONGODB)

        if stored.cluster_id == facts.cluster_id:
            self._history = stored.history
        if stored.is_read or self._stored is None:
            self._stored = stored
        return None

    def _facts(self) -> _Facts:
        """Return the current state, or the cached state while the applied log is older than the cache."""
        machine = self._node.machine
        index = machine.applied_index
        cached = self._cached
        if cached is not None and index < cached.index:
            return cached

        settings = self._node.current_settings()
        ledger = machine.ledger
        has_database = settings.database.enabled and ledger.outbox.projected_index > 0
        cluster_id = self._node.status().cluster_id
        return _Facts(index, cluster_id, settings.web.url, has_database, ledger.lineage, machine.rules)

    def _save(self, facts: _Facts) -> None:
        """Write lineage.json if anything other than the index has changed."""
        if self._cached is None:
            is_outdated = bool(facts.url or facts.has_database or facts.lineage.successor)
        else:
            is_outdated = msgspec.structs.replace(self._cached, index=facts.index) != facts
        if not is_outdated:
            return

        try:
            replace_file(Disk(), self._file, msgspec.json.encode(facts))
            self._cached = facts
        except (DiskFullError, StorageError) as error:
            self._warnings.warning("cache", "lineage", str(error))
