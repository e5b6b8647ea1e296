"""Explains to the operator why a node is unreachable, or why no leader can be elected."""

from __future__ import annotations

from collections.abc import Container

from super_node.operations.joining import unreachable_ports
from super_node.raft.core.configuration import Configuration
from super_node.raft.peers.reachability import addresses_of
from super_node.raft.settings import Member
from super_node.raft.system.sockets import is_own_address
from super_node.settings import ClusterSettings


def why_address_is_lost(cluster: ClusterSettings, me: Member) -> str | None:
    """Return advice if a managed node's `host` no longer leads to this machine, and otherwise None.

    A managed node is a node that `setup` or `join` has installed. Even the commands on its own machine
    connect to `host`. This function queries DNS, so the worker must not call it."""
    if not cluster.managed or any(map(is_own_address, addresses_of(me.host))):
        return None
    if not unreachable_ports(me):  # the address is not local, but NAT forwards it to this machine
        return None

    return (
        f"{me.host} does not lead to this machine, so commands and other nodes cannot reach this node. If "
        "the machine's address has changed, correct `host` in config.yaml, and restart the node"
    )


def why_no_election(
    configuration: Configuration, node_id: int, silent: Container[int], *, founded: bool
) -> str | None:
    """Return why no leader is elected although a majority of the voters runs, or None if no cause is known.

    A node with an empty disk may have forgotten its votes and its log. So once the cluster has had a leader
    (is *founded*), a node does not vote until a leader has recorded the node's *identity*, the random id of
    its data directory. See identity_allows_vote in raft/core/election.py.

    `silent` contains the peers that do not reply to pings. `founded` is whether a peer has reported that the
    cluster already exists."""
    voters = configuration.voters
    unreachable = [voter for voter in voters if voter in silent]
    running = [voter for voter in voters if voter not in silent]
    # The running voters that may not vote, because their identity is not recorded.
    unrecorded = [voter for voter in running if not configuration.identity_of(voter)]

    # Without any identity, this node has only the configuration from its config.yaml. It then cannot tell
    # which other nodes may vote.
    if not any(configuration.identity_of(voter) for voter in voters):
        unrecorded = [node_id] if founded else []

    # Give advice only if the running voters are a majority, but those that may vote are not.
    if not unreachable or not configuration.has_quorum(set(running)):
        return None
    if configuration.has_quorum(set(running) - set(unrecorded)):
        return None

    return (
        f"no leader can be elected: node {', '.join(map(str, unrecorded))} came after the cluster was "
        "founded, and votes only once a leader has taken it in: "
        f"start node {', '.join(map(str, unreachable))}"
    )
