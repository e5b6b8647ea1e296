"""Creates, changes and revokes a service's push token. All operations raise ClusterError."""

from __future__ import annotations

import secrets
import shlex
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from super_node.ledger.measurement.pushes import EXCUSES, NO_TOKEN, ON_TIME, OVERDUE, WAITING, default_grace_s
from super_node.operations.people import site_needs_ca, site_url
from super_node.runtime.asking import Asker, ClusterError, fields
from super_node.runtime.formatting import utc_minute
from super_node.security.users import hash_of
from super_node.settings import Settings

CA_FILE = "super-node-ca.pem"  # cron runs a job in its user's home directory
CHECK_DECIDES = "This service has a health check. Its pushes count only after you remove its URL."
EXCUSE_SETUP = (
    "This service was down before it had a token. Its pushes end any ban after the cooldown, and "
    "REWARD ADJUST can refund penalties. To excuse the downtime, run:"
)
_STATES = {
    ON_TIME: "on time",
    OVERDUE: "overdue, or the last push had status=down",
    **EXCUSES,
    WAITING: "waiting for regular pushes",
}


class Status(msgspec.Struct, frozen=True):
    """The field `push` of FOLLOWER INFO."""

    state: str
    every_s: int
    grace_s: int
    issued_at: int | None
    pushed_at: int | None

    def describe(self, moment: Callable[[int], str] = utc_minute) -> str:
        """Return the schedule and the state as sentences."""
        last = "" if self.pushed_at is None else f" The last push arrived at {moment(self.pushed_at)}."
        schedule = f"every {as_typed(self.every_s)}, with a grace time of {as_typed(self.grace_s)}"
        return f"A push is expected {schedule}.{last} State: {_STATES[self.state]}."


class Service(NamedTuple):
    """push: None if the service does not push. excuse: the command that EXCUSE_SETUP introduces, or ""."""

    name: str
    has_check: bool
    push: Status | None
    excuse: str

    @property
    def has_token(self) -> bool:
        """Whether the cluster accepts a token for this service."""
        return self.push is not None and self.push.state != NO_TOKEN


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
        ca = f" Copy the cluster's ca.pem to ~/{CA_FILE} there." if self.ca_file else ""
        return f"{use} on the service's machine.{ca} The token is secret, and cannot be shown again."


def as_typed(seconds: int) -> str:
    """Format a duration exactly, as in "90s" or "5m"."""
    size, unit = next(each for each in ((3600, "h"), (60, "m"), (1, "s")) if seconds % each[0] == 0)
    return f"{seconds // size}{unit}"


def read_service(cluster: Asker, follower: str) -> Service:
    """Return a follower's name and the status of its pushes."""
    info = fields(cluster.ask("FOLLOWER", "INFO", follower))
    push = msgspec.convert(fields(info["push"]), Status) if info.get("push") else None
    return Service(info.get("name", follower), bool(info.get("check")), push, _excuse(info, push))


def _excuse(info: dict[str, Any], push: Status | None) -> str:
    """Return the command that excuses the time before the token, if the service has only ever been down."""
    if not push or push.state != WAITING or info["check"] or float(info["up_s"]) or not float(info["down_s"]):
        return ""
    return (
        f"super-node fleet excuse setup-{push.issued_at} --follower={shlex.quote(info['node'])} "
        f"--from {info['joined_at']} --until {push.issued_at} --reason 'waiting for a push token'"
    )


def reschedule(cluster: Asker, follower: str, every_s: int | None, grace_s: int | None) -> None:
    """Change the values that are given, and keep the token."""
    if options := _options(every_s, grace_s):
        cluster.ask("FOLLOWER", "PUSH", follower, *options)


def _options(every_s: int | None, grace_s: int | None) -> list[str]:
    return ["EVERY", str(every_s)] * bool(every_s) + ["GRACE", str(grace_s)] * bool(grace_s)


def revoke(cluster: Asker, follower: str) -> None:
    """End a follower's push reports."""
    cluster.ask("FOLLOWER", "PUSH", follower, "OFF")


def issue(
    cluster: Asker, settings: Settings, follower: str, every_s: int | None = None, grace_s: int | None = None
) -> Issued:
    """Create a token, which replaces the follower's former token."""
    token = secrets.token_hex(24)
    cluster.ask("FOLLOWER", "PUSH", follower, "TOKEN", hash_of(token), *_options(every_s, grace_s))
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
