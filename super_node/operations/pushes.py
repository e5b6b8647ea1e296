"""Creates and changes a service's push token. All operations raise ClusterError."""

from __future__ import annotations

import secrets
import shlex
from collections.abc import Callable
from typing import NamedTuple

from super_node.ledger.measurement.pushes import EXCUSES, default_grace_s
from super_node.ledger.measurement.uptime_replies import PushState, PushStatus
from super_node.ledger.views.follower_replies import FollowerInfo
from super_node.ledger_client import LedgerClient
from super_node.operations.people import site_needs_ca, site_url
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import utc_minute
from super_node.security.rights import hash_of
from super_node.settings import Settings

CA_FILE = "super-node-ca.pem"  # cron runs a job in its user's home directory
CHECK_DECIDES = "This service has a health check. Its pushes count only after you remove its URL."
EXCUSE_SETUP = (
    "This service was down before it had a token. Its pushes end any ban after the cooldown, and "
    "REWARD ADJUST can refund penalties. To excuse the downtime, run:"
)
_STATES = {
    PushState.ON_TIME: "on time",
    PushState.OVERDUE: "overdue, or the last push had status=down",
    **EXCUSES,
    PushState.WAITING: "waiting for regular pushes",
}


class PushService(NamedTuple):
    """push: None if the service does not push. excuse: the command that EXCUSE_SETUP introduces, or ""."""

    name: str
    has_check: bool
    push: PushStatus | None
    excuse: str

    @property
    def has_token(self) -> bool:
        """Whether the cluster accepts a token for this service."""
        return self.push is not None and self.push.state != PushState.NO_TOKEN


class Issued(NamedTuple):
    """A new token. command: sends one push. cron: None if the period is shorter than cron's minute."""

    token: str
    urls: list[str]
    command: str
    cron: str | None
    ca_file: str | None

    def advice(self) -> str:
        """Return what to do with the cron line, or else with the command."""
        use = "Add this line with crontab -e" if self.cron else "Run this command once in each period"
        ca = f" Copy the cluster's ca.pem (security.tls.ca) to ~/{CA_FILE} there." if self.ca_file else ""
        return f"{use} on the service's machine.{ca} The token is secret, and cannot be shown again."


def as_typed(seconds: int) -> str:
    """Format a duration exactly, as in "90s" or "5m"."""
    if seconds % 3600 == 0:
        return f"{seconds // 3600}h"
    if seconds % 60 == 0:
        return f"{seconds // 60}m"
    return f"{seconds}s"


def describe_status(status: PushStatus, moment: Callable[[int], str] = utc_minute) -> str:
    """Return the schedule and the state as sentences."""
    schedule = f"every {as_typed(status.every_s)}, with a grace time of {as_typed(status.grace_s)}"
    sentences = [f"A push is expected {schedule}."]
    if status.pushed_at is not None:
        sentences.append(f"The last push arrived at {moment(status.pushed_at)}.")
    sentences.append(f"State: {_STATES[status.state]}.")
    return " ".join(sentences)


def read_service(cluster: Asker, follower: str) -> PushService:
    """Return a follower's name and the status of its pushes."""
    info = LedgerClient(cluster).follower.info(follower)
    return PushService(
        name=info.name or follower, has_check=info.check is not None, push=info.push, excuse=_excuse(info)
    )


def _excuse(info: FollowerInfo) -> str:
    """Return the command that excuses the time before the token, if the service has only ever been down."""
    push = info.push
    if push is None or push.state != PushState.WAITING:
        return ""
    if info.check or info.up_s or not info.down_s:
        return ""

    return (
        f"super-node fleet excuse setup-{push.issued_at} --follower={shlex.quote(info.id)} "
        f"--from {info.joined_at} --until {push.issued_at} --reason 'waiting for a push token'"
    )


def reschedule(cluster: Asker, follower: str, every_s: int | None, grace_s: int | None) -> None:
    """Change the values that are given, and keep the token."""
    if every_s or grace_s:
        LedgerClient(cluster).follower.push(follower, every_s=every_s, grace_s=grace_s)


def issue(
    cluster: Asker, settings: Settings, follower: str, every_s: int | None = None, grace_s: int | None = None
) -> Issued:
    """Create a token, which replaces the follower's former token."""
    token = secrets.token_hex(24)
    LedgerClient(cluster).follower.push(follower, token_hash=hash_of(token), every_s=every_s, grace_s=grace_s)
    if (status := read_service(cluster, follower).push) is None:
        raise ClusterError(f"another user has just revoked the token of {follower}: create it again")
    return instructions(settings, token, status.every_s, status.grace_s)


def instructions(settings: Settings, token: str, every_s: int, grace_s: int | None = None) -> Issued:
    """Return how to use a token. Without web.url the command tries each node, because any may be down."""
    sites = list(dict.fromkeys(site_url(settings, each) for each in settings.cluster.nodes))
    ca_file = CA_FILE if site_needs_ca(settings) else None
    urls = [f"{each}/push/{token}" for each in sites]
    curl = "curl -fsS -m 10 -o /dev/null" + (f" --cacert ~/{ca_file}" if ca_file else "")
    command = f"{curl} --retry 4 --retry-connrefused {shlex.quote(urls[0])}"
    if len(sites) > 1:
        command = f'for n in {shlex.join(sites)}; do {curl} --retry 1 "$n/push/{token}" && break; done'
    cron = _cron(command, every_s, grace_s or default_grace_s(every_s), int(token, 16) % 50)
    return Issued(token, urls, command, cron, ca_file)


def _cron(command: str, every_s: int, grace_s: int, delay_s: int) -> str | None:
    """Return a line that runs twice while a push is valid, so that one lost push costs nothing.

    It runs at least hourly, so daylight saving time cannot delay it. The delay keeps a fleet's jobs from
    arriving in the same second."""
    if every_s < 60:
        return None
    step = min(every_s, (every_s + grace_s) // 2) // 60
    minutes = "0" if step >= 60 else "*" if step < 2 else f"*/{min(step, 30)}"
    return f"{minutes} * * * * sleep {delay_s}; " + command.replace("%", r"\%")
