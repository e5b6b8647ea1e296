"""Samples a node's metrics, and raises alerts for a lost quorum and for a service that is banned."""

from __future__ import annotations

import logging
import os
import time

from super_node.clients.server import ClientServer
from super_node.ledger.events import BanEvent
from super_node.operations.diagnosis import disk_full, expiring_certificates, states_differ
from super_node.raft.application.meter import SAMPLE_INTERVAL_S
from super_node.raft.worker.access import NodeAccess
from super_node.server.advice import why_no_election
from super_node.server.application import ServerApplication
from super_node.server.backups import AutomaticBackups
from super_node.server.heartbeat_url import HeartbeatUrl
from super_node.server.managed import ManagedFiles
from super_node.server.problems import ProblemList
from super_node.server.reload import CertificateWatch
from super_node.server.successor_watch import SuccessorWatch
from super_node.status import Figures, NodeStatus, why_no_quorum
from super_node.status.member_events import MemberEvents
from super_node.status.meter import BAN, NO_QUORUM, Meter
from super_node.status.problems import Problem
from super_node.web.ingress_watch import IngressWatch

log = logging.getLogger(__name__)

CERTIFICATE_CHECK_S = 60  # how often the certificate files are checked for expiry
MAX_EXPIRING_CERTIFICATES = 5  # only this many are reported, because every pong carries the node's problems


class Monitor:
    """Collects this node's metrics and problems, on the meter thread.

    It also keeps the files of server/managed.py up to date, so those writes do not block the Raft loop."""

    def __init__(
        self,
        raft: NodeAccess,
        application: ServerApplication,
        clients: ClientServer,
        certificate_watch: CertificateWatch,
        problems: ProblemList,
        ingress: IngressWatch,
        heartbeat: HeartbeatUrl,
        successors: SuccessorWatch,
        backups: AutomaticBackups,
        managed_files: ManagedFiles,
    ) -> None:
        self._raft = raft
        self._application = application
        self._meter = application.server_meter
        self._users = application.users
        self._clients = clients
        self._certificates = certificate_watch.certificates
        self._problems = problems
        self._certificate_watch = certificate_watch
        self._watches = ingress, heartbeat, successors, backups
        self._backups = backups
        self._managed_files = managed_files
        self._expiring_certificates: list[Problem] = []
        self._member_events = MemberEvents()
        self._next_certificate_check_s = 0.0
        self._samples_until_lost = 0  # after this many samples in a row without a quorum, an alert is raised
        self._samples_without_quorum = 0
        self._advice: str | None = None  # why no leader can be elected, as of the previous sample

    def measure(self) -> None:
        """Take one sample. The meter thread calls this every SAMPLE_INTERVAL_S seconds."""
        status = self._application.published_status()
        self._check_quorum(status)
        for event in self._member_events.since_last(status):
            self._meter.event(event)
        self._meter.look(time.monotonic(), self._sample(status))
        self._meter.problems = self._problems.current()
        self._managed_files.refresh(status)

    def _check_quorum(self, status: NodeStatus) -> None:
        """Raise an alert when the quorum is lost, and log a message when it is restored."""
        if not self._samples_without_quorum:
            # A quorum counts as lost once it has been missing for longer than an election takes.
            election_s = 2 * status.timing.request_deadline_ms / 1000
            self._samples_until_lost = 2 + int(election_s / SAMPLE_INTERVAL_S)

        meter = self._meter
        raft = self._raft
        limit = self._samples_until_lost
        reason = None if status.role == "removed" else why_no_quorum(status)
        if reason is None and self._samples_without_quorum >= limit:
            log.info("the quorum is restored: node %s leads term %d", status.leader_id, status.term)

        self._samples_without_quorum = 0 if reason is None else self._samples_without_quorum + 1
        if self._samples_without_quorum == limit:
            meter.alert(NO_QUORUM, f"no quorum: {reason}; writes are refused")

        advice = None
        # `refusal` is set if the other members reject this node, which then cannot judge their election.
        if self._samples_without_quorum >= limit and not status.refusal:
            advice = why_no_election(raft.configuration, raft.node_id, status.silent, founded=raft.is_founded)
        if advice is not None and advice != self._advice:
            meter.alert(NO_QUORUM, advice)
        self._advice = advice

    def _sample(self, status: NodeStatus) -> Figures:
        disk = os.statvfs(self._application.settings.storage.node_dir(self._raft.node_id))
        return Figures(
            clients=self._clients.connected,
            disk_free_bytes=disk.f_bavail * disk.f_frsize,
            applied_index=status.applied_index,
            certificate_expires=int(self._certificates.expires_s) if self._certificates else 0,
            users_digest=self._users.digest,
            newest_rules=status.newest_rules,
            database_state=status.database_state,
            backup_at=self._backups.newest.at_s if self._backups.newest else 0,
            problems=self._own_problems(status),
            problem_starts=tuple((problem.key, problem.since) for problem in self._meter.problems),
        )

    def _own_problems(self, status: NodeStatus) -> tuple[Problem, ...]:
        """Return the problems that only this node can detect. Its replies to pings carry them to peers."""
        if time.monotonic() >= self._next_certificate_check_s:
            self._next_certificate_check_s = time.monotonic() + CERTIFICATE_CHECK_S
            expiring = expiring_certificates(self._application.settings, time.time())
            self._expiring_certificates = expiring[:MAX_EXPIRING_CERTIFICATES]

        is_disk_full = self._raft.is_disk_nearly_full
        disk_problems = [disk_full(status.sites, status.node_id)] if is_disk_full else []
        state_problems = [states_differ(status.sites, status.node_id)] if status.disputed else []
        watch_problems = (problem for watch in self._watches for problem in watch.problems())
        caddy_problems = self._managed_files.problems(status)
        return (
            *state_problems,
            *disk_problems,
            *self._certificate_watch.problems(status.sites),
            *watch_problems,
            *caddy_problems,
            *self._expiring_certificates,
        )


def alert_ban(meter: Meter, ban: BanEvent) -> None:
    """Report the ban of a scored service in the node's log output, the metrics and the dashboard."""
    until = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(ban.until_ms // 1000))
    meter.alert_rate_limited(BAN, f"{ban.follower_id} is banned until {until} for {ban.cause}")
