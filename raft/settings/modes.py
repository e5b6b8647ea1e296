"""A *mode* names the kind of program that runs a cluster, and holds its advice for error messages.

Nodes of different modes must never share data or connect to each other. A node with a user's StateMachine
therefore puts the prefix "machine:" before the cluster's name in identity.json, in snapshots and in
handshakes. The super node program uses the plain name. A configured `cluster.name` cannot contain a colon, so
the two names never match. Every release compares the cluster's name, so every release rejects the other mode.
"""

from __future__ import annotations

from typing import NamedTuple


class Mode(NamedTuple):
    """The values that differ between the modes, including the advice in messages for an operator."""

    prefix: str  # precedes the cluster's name in files and handshakes
    add: str  # how to add a member
    add_node: str  # how to add node {id}
    remove: str  # how to remove a member
    members: str  # how to list the members
    replace: str  # how to give node {id} a fresh copy of all data
    rejoin: str  # what to do with a managed node that was removed while it was unreachable
    copy_hint: str  # appended to the advice to stop a copy of a running node
    lost_majority: str  # what to do if most nodes have lost their data directories
    other_cluster: str  # what to do about a peer from another cluster of the same name
    # The members compare hashes of their replicated state (raft/worker/digests.py).
    diverged: str  # what to do if the hash of node {id} differs from that of a majority
    no_verdict: str  # how to continue with a chosen node's data if no majority has the same hash


_REPLACE_MEMBER = (
    "move its data directory away, call remove_member({id}) and add_member({id}, …) or use `super-raft "
    "members`, and start it"
)
_BACK_UP = "`super-raft backup FILE --from DIRECTORY`"
_FIND_CAUSE = (
    "check that all nodes run the same code, that apply() uses no clock, random number or order of a set, "
    "that query() changes nothing, and that restore() restores the whole state"
)

LIBRARY = Mode(
    prefix="machine:",
    add="add_member() or `super-raft members add`",
    add_node="add_member() or `super-raft members add {id} HOST:PORT`",
    remove="remove_member() or `super-raft members remove`",
    members="status().members or `super-raft members`",
    replace=f"{_REPLACE_MEMBER}. If the others have no majority, save their data with {_BACK_UP}",
    rejoin="stop it",
    copy_hint="",
    lost_majority=f"run {_BACK_UP} for a node that has kept its data, and then `super-raft restore FILE`",
    other_cluster="Correct the addresses, or stop the wrong cluster and keep its data",
    diverged=f"{_FIND_CAUSE}. Then {_REPLACE_MEMBER}",
    no_verdict=f"Stop all nodes, and correct the machine: {_FIND_CAUSE}. Run {_BACK_UP} for the chosen "
    "node. Then move all data directories away, run `super-raft restore FILE`, and start the nodes",
)


def is_library_cluster(stored_name: str) -> bool:
    """Return whether the cluster with this name in a file or a handshake replicates a user's StateMachine."""
    return stored_name.startswith(LIBRARY.prefix)


def configured_name(stored_name: str) -> str:
    """Return the `cluster.name` without the mode's prefix, for a name from a file or a handshake."""
    return stored_name.removeprefix(LIBRARY.prefix)


def describe_mode_mismatch(stored_name: str, own_name: str) -> str | None:
    """Return an error text's ending if the two cluster names have different modes, and otherwise None.

    The ending is "<the stored name's mode>, not to <this node's mode>". The caller puts it after a text that
    ends with "belongs to"."""
    if is_library_cluster(stored_name) == is_library_cluster(own_name):
        return None
    return f"{title_of(stored_name)}, not to {title_of(own_name)}"


def title_of(stored_name: str) -> str:
    """Return the name of the cluster's mode in messages."""
    return (
        "a program with its own StateMachine" if is_library_cluster(stored_name) else "the super node program"
    )


def how_to_replace(mode: Mode, node_id: int) -> str:
    """Return the advice for a node that has lost its votes and entries."""
    return "stop it, then " + mode.replace.replace("{id}", str(node_id))
