"""Explains why services cannot be measured."""

from __future__ import annotations

import re

import msgspec

from super_node.ledger.measurement import unmeasured
from super_node.raft.text.formatting import counted

NEW_CA_FIX = (
    "Give each owner a new access file from `follower-access NAME --new-secret`. If the service pushes, give "
    "its owner the cluster's new ca.pem and a cron line from `fleet push NAME --replace`"
)

# Why services cannot be measured, and the fix.
_UNMEASURED = {
    unmeasured.FORBIDDEN: (
        "the nodes may not connect to the address",
        "Add its network to checks.networks on every node, or correct the URL",
    ),
    unmeasured.UNDIALABLE: (
        "the nodes have no route to the address, or no IPv6",
        "Check the nodes' network, or give the service an IPv4 address",
    ),
    unmeasured.UNUSABLE: ("the nodes cannot run the health check", "Their logs name the cause"),
    unmeasured.OFFLINE: (
        "the nodes' resolver or a part of their network is down",
        "Their logs name the cause",
    ),
    unmeasured.SECRETS: (
        "a restore lost the secrets of the health check",
        "Apply the fleet file again, or repeat FOLLOWER CHECK",
    ),
    unmeasured.TOKENS: (
        "a transfer or a restore has ended the push token or the access file",
        "Give the owner a new cron line from `fleet push NAME`, or a new file from `follower-access NAME`",
    ),
    unmeasured.NEW_CA: (
        unmeasured.LOCKED_OUT,
        f"{NEW_CA_FIX}. More services may follow once their pushes are due, so check `fleet list` again. "
        f"A silent service is down from {unmeasured.LOCKOUT_DAYS} days after the restore",
    ),
    unmeasured.INGRESS: (
        "pushes do not reach the cluster",
        "Check the reverse proxy, its certificate, DNS and the firewall. Every node must reach web.url, "
        "and each former URL that `settings show web.url` lists; the leader's log has its test results",
    ),
    unmeasured.DARK: (
        "the nodes reach no service, so either the fleet or their own network is down",
        "Check both. Set checks.reference so that the nodes can tell the difference",
    ),
    unmeasured.OVERLOADED: (
        "nodes are overloaded, or their results do not reach the leader",
        "After restarts or a restore, this ends within three turns. Otherwise check their load and their "
        "logs. Raising rewards.turn_every reduces the load. If the services respond slowly, raise "
        "checks.at_once. A service that is measured for less than payouts.min_measured_percent earns nothing",
    ),
    unmeasured.SPLIT: (
        "the nodes disagree, and there is no majority",
        "Check that all nodes are running. A service's page shows what each node saw",
    ),
}

# The fixes that a service's page offers, where those above need the command line.
FIXES_ON_A_PAGE = {
    unmeasured.SECRETS: "Open each service, choose “Edit the service”, and enter the secrets again",
    unmeasured.TOKENS: "Open each service, and give its owner a new token under “Push reports”. An access "
    "file comes from `follower-access NAME`",
}


def explain_unmeasured(cause: str) -> tuple[str, str]:
    """Return why services cannot be measured, and the fix. A newer node may report an unknown cause."""
    unknown = cause, "Upgrade this program for an explanation"
    return _UNMEASURED.get(cause.removeprefix(unmeasured.PARTLY), unknown)


class UnmeasuredServices(msgspec.Struct, frozen=True):
    """The number of `services` that this cause left unmeasured, out of all that were `probed`."""

    cause: str
    services: int
    probed: int

    @property
    def is_partial(self) -> bool:
        """Whether the cause affects only some of each service's checks."""
        return self.cause.startswith(unmeasured.PARTLY)

    def problem(self, why: str = "") -> str:
        """Return how many services cannot be measured, and why. why: replaces the cause's explanation."""
        why = why or explain_unmeasured(self.cause)[0]
        measured = "fully measured" if self.is_partial else "measured"
        return f"{counted(self.services, 'service')} cannot be {measured}: {why}"

    def sentence(self) -> str:
        """Return the problem and its fix."""
        return f"{self.problem()}. {explain_unmeasured(self.cause)[1]}"


def parse_unmeasured(field: str) -> list[UnmeasuredServices]:
    """Read the field `unmeasured` of a node's status."""
    found = re.findall(r"(\w+)=([0-9]{1,9})/([0-9]{1,9})", field)
    return [UnmeasuredServices(cause, int(services), int(probed)) for cause, services, probed in found]
