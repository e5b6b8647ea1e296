"""Supervises the notifier, which sends notifications. A node runs a notifier if notify.embedded is set.

The notifier is a child process (notify/embedded.py), so neither its libraries nor a server that it contacts
can harm the node. The node executes the child's commands, so the child needs no login or certificate.

The active notifier holds a lease in the replicated state. A node runs its child only while no other notifier
is known to be working, so a standby costs no memory and no log entries.

A node that restarts without a quorum cannot apply its log, but it must still send alerts. It therefore caches
the mail server, the operators' addresses and the nodes' location names in notifier.json. The node uses
the cache until it has applied its log up to the index at which the cache was written. The cache also has
web.url, which decides whether the pages require a login (web/proxy.py).
"""

from __future__ import annotations

import logging
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import msgspec

from super_node.clients.asker import AskerFor
from super_node.commands import COMMANDS
from super_node.ledger.notification.leases import Lease
from super_node.machine.machine import Machine
from super_node.operations import notifications
from super_node.operations.notifications import Answer, Ask, LogLine, NodeView, NotifierSetup, Poll
from super_node.operations.sender import CANNOT_SEND
from super_node.raft.settings import Member
from super_node.raft.settings.environment import PREFIX
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.system.quiet_log import QuietLog
from super_node.runtime.asking import Asker, ClusterError
from super_node.security.permissions import User
from super_node.settings import Settings
from super_node.status import NodeStatus
from super_node.status.problems import Problem

log = logging.getLogger(__name__)

COMMAND = (sys.executable, "-P", "-m", "super_node.notify.embedded")
CACHE = "notifier.json"
POLL_S = 2.0  # how often the thread checks whether a child is needed
UNRENEWED_S = 10.0  # a lease that has not been renewed for this long is about to expire
HANGS_S = 30.0  # a child that sends no request for this long counts as hanging
# The longest pause before a failed child is restarted. It outlasts a lease, so that another node takes over.
MAX_BACKOFF_S = 120.0
RETRY_S = 3.0  # how long a command of the child is retried; longer than an election takes
STOP_S = 4.0  # how long a stopping child has to send the messages in flight, and to release the lease
_decode = msgspec.json.Decoder(Ask | LogLine | Poll).decode


class MailingNode(Protocol):
    """The part of ServerApplication that NotifierSupervisor, HeartbeatUrl and SuccessorWatch use."""

    member: Member
    machine: Machine
    saved_sites: dict[int, str]

    def current_settings(self) -> Settings: ...

    def status(self) -> NodeStatus: ...


class _Cached(msgspec.Struct):
    """The content of notifier.json."""

    index: int  # the node's applied index when the file was written
    setup: NotifierSetup
    sites: dict[int, str] = {}


class NotifierSupervisor:
    """Starts, serves and restarts the notifier process, on the notifier thread.

    `asker_for` opens a connection to this node as a given user. `problems` returns the cluster's problems,
    as far as this node can detect them."""

    def __init__(
        self,
        node: MailingNode,
        directory: Path,
        asker_for: AskerFor,
        problems: Callable[[], Iterable[Problem]],
    ) -> None:
        self._node = node
        self._asker_for = asker_for
        self._problems = problems

        self._file = directory / CACHE
        self._cached: _Cached | None = None
        with suppress(OSError, ValueError):
            self._cached = msgspec.json.decode(self._file.read_bytes(), type=_Cached)
            node.saved_sites = self._cached.sites

        self._lease: Lease | None = None  # the lease at the previous check
        self._renewed_at = 0.0  # the monotonic time at which this node last saw the lease change
        self._child: subprocess.Popen[bytes] | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="notifier", daemon=True)
        self._warnings = QuietLog(log, interval_s=600)

    def start(self) -> None:
        """Start the notifier thread. If that thread exits, the kernel terminates the child."""
        self._thread.start()

    def stop(self, wait_s: float = STOP_S) -> None:
        """Stop the child, and kill it if it has not exited after `wait_s`. This method is idempotent.

        Call this while the Raft loop is still running. The child needs a log entry to release its lease,
        which lets another notifier take over at once."""
        self._stopping.set()
        if (child := self._child) is not None:
            child.terminate()
            self._thread.join(wait_s)
            child.kill()

    def saved_web_url(self) -> str | None:
        """Return the cached web.url while the applied log is older than the cache. Any thread."""
        cached = self._cached
        if cached is None or self._node.machine.applied_index >= cached.index:
            return None
        return cached.setup.web_url

    def _run(self) -> None:
        """Run a child whenever one is needed, until the node stops. Back off after each failure."""
        pause_s = POLL_S
        while not self._stopping.wait(pause_s):
            began_at = time.monotonic()
            try:
                setup = self._setup()
                if self._is_enabled(setup) and self._is_needed(setup):
                    self._run_child()
                pause_s = POLL_S
            except Exception as error:  # noqa: BLE001  # a failing notifier must not stop the node
                ran_long = time.monotonic() - began_at > MAX_BACKOFF_S
                pause_s = POLL_S if ran_long else min(2 * pause_s, MAX_BACKOFF_S)
                if not self._stopping.is_set():
                    log.warning("the notifier has failed: %s. It restarts in %.0f s", error, pause_s)

    def _setup(self) -> NotifierSetup:
        """Return the notifier's newest setup, and update notifier.json if the file is outdated.

        The setup comes from the cache while the applied log is older than the cache."""
        machine = self._node.machine
        cached = self._cached
        if cached is not None and machine.applied_index < cached.index:
            return cached.setup

        settings = self._node.current_settings()
        operator_emails = machine.ledger.logins.operator_emails() if settings.notify.embedded else []
        setup = NotifierSetup.of(settings, self._node.member, operator_emails)
        sites = machine.ledger.sites.copy()

        if cached is None:
            is_outdated = settings.notify.embedded or settings.web.url is not None
        else:
            is_outdated = (cached.setup, cached.sites) != (setup, sites)
        if is_outdated:
            cached = _Cached(machine.applied_index, setup, sites)
            try:
                replace_file(Disk(), self._file, msgspec.json.encode(cached))
                self._cached = cached
            except (DiskFullError, StorageError) as error:
                self._warnings.warning("cache", "notifier", str(error))
        return setup

    def _is_enabled(self, setup: NotifierSetup) -> bool:
        """Return whether this node may run a notifier.

        A removed or rejected node runs no notifier, because the notifier would report a lost quorum
        forever."""
        status = self._node.status()
        is_member = status.role != "removed" and not status.refusal
        return setup.notify.embedded and is_member and not self._stopping.is_set()

    def _is_needed(self, setup: NotifierSetup) -> bool:
        """Return whether this node should run a notifier, because no other notifier is known to be working.

        A node without a quorum, or with a full disk, applies no entries, and so sees no renewals of the
        lease. After UNRENEWED_S, it runs its own notifier, which can then report the failure."""
        machine = self._node.machine
        now = time.monotonic()
        lease = machine.ledger.notices.lease
        rank = machine.ledger.notices.rank
        if lease != self._lease:
            self._lease = lease
            self._renewed_at = now

        if lease is None or lease.run == self._run_id or lease.until <= machine.at_ms:
            return True

        # `rank` describes the lease holder, and is at least CANNOT_SEND if the holder cannot send mail. This
        # node's notifier may then succeed, provided that it has a mail server.
        may_do_better = rank >= CANNOT_SEND and bool(setup.notify.mail_server)
        return may_do_better or now >= self._renewed_at + UNRENEWED_S

    @property
    def _run_id(self) -> str:
        """The name under which this node's child holds the lease.

        The name is the same after a restart, so a new child need not wait for the old lease to expire."""
        return f"node-{self._node.member.id}"

    def _run_child(self) -> None:
        """Start a child, and serve its requests until it exits.

        Raise OSError if the child cannot start, hangs or fails. A child that is no longer needed exits
        without an error."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith(PREFIX)}
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)

        parent_socket, child_socket = socket.socketpair()
        with parent_socket:
            with child_socket:
                child = subprocess.Popen(
                    [*COMMAND, str(os.getpid()), self._run_id, str(notifications.ALERT_AFTER_S)],
                    stdin=child_socket.fileno(),
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.PIPE,
                    env=environment,
                    process_group=0,  # a separate group, so that Ctrl-C reaches only the node
                )
                self._child = child

            try:
                with suppress(ConnectionError):
                    self._serve(parent_socket)
                child.wait(STOP_S)
            except TimeoutError, subprocess.TimeoutExpired:
                raise ChildProcessError("it hangs") from None
            finally:
                child.kill()
                _, stderr = child.communicate()
                self._child = None

        if child.returncode:
            last_line = stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise ChildProcessError(f"exit code {child.returncode} {last_line[:200]}".strip())

    def _serve(self, child: socket.socket) -> None:
        """Reply to the child's requests, which are one line of JSON each, until the child disconnects."""
        child.settimeout(HANGS_S)

        # The child may run the NOTICE commands, and the reads that it needs to report amounts of pay.
        notice_permissions = (
            f"+{command.shown_name}" for command in COMMANDS.values() if command.container == b"NOTICE"
        )
        pay_permissions = "+period|list +period|shares +period|page +plan|show +owner|list +reward|payouts"
        user = User(["embedded-notifier", "on", "~*", *notice_permissions, *pay_permissions.split()])

        with child.makefile("rb") as requests, self._asker_for(user, "notifier", RETRY_S) as cluster:
            for line in requests:
                child.sendall(msgspec.json.encode(self._reply(_decode(line), cluster)) + b"\n")

    def _reply(self, request: Ask | LogLine | Poll, cluster: Asker) -> Answer | NodeView:
        """Return the reply to one request, which polls the node's state, logs a line or runs a command."""
        if isinstance(request, Poll):
            setup = self._setup()
            return NodeView(setup, [*self._problems()], self._is_enabled(setup), self._is_needed(setup))

        if isinstance(request, LogLine):
            log.info("%s", request.line)
            return Answer()

        try:
            return Answer(cluster.ask(*request.command))
        except ClusterError as error:
            return Answer(error=str(error))
