"""A node runs in one of two *modes*: as the super node program, or as a library with a user's StateMachine.

Nodes of different modes must never share data or connect to each other. The library therefore puts the prefix
"machine:" before the cluster's name in identity.json, in snapshots and in handshakes. The program uses the
plain name. A configured `cluster.name` cannot contain a colon, so the names of the two modes never match.
Every release compares the cluster's name, so even a release that knows no modes rejects a library node.
"""

from __future__ import annotations

from typing import NamedTuple

from super_node.runtime.program import PROGRAM
from super_node.runtime.rules import NEWEST

from .version import FIRST_RULES


class Mode(NamedTuple):
    """The values that differ between the modes, including the advice in messages for an operator."""

    prefix: str  # precedes the cluster's name in files and handshakes; empty for the program
    title: str  # the mode's name in messages
    newest_rules: int  # the newest version of the state machine's behavior that this release supports
    add: str  # how to add a member
    remove: str  # how to remove a member
    members: str  # how to list the members
    replace: str  # how to give node {id} a fresh copy of all data
    lost_majority: str  # what to do if most nodes have lost their data directories
    other_cluster: str  # what to do about a peer from another cluster of the same name
    # The members compare hashes of their replicated state (raft/worker/digests.py).
    diverged: str  # what to do if the hash of node {id} differs from that of a majority
    no_verdict: str  # how to continue with a chosen node's data if no majority has the same hash


_REPLACE_MEMBER = (
    "move its data directory away, call remove_member({id}) and add_member({id}, …) on another node, and "
    "start it"
)
_HOW_TO_READ_OLD_DATA = "RaftNode.replay() reads it"
_FIND_CAUSE = (
    "check that all nodes run the same code, that apply() uses no clock, random number or order of a set, "
    "that query() changes nothing, and that restore() restores the whole state"
)

PRODUCT = Mode(
    prefix="",
    title="the super node program",
    newest_rules=NEWEST,
    add="RAFT ADD",
    remove="RAFT REMOVE",
    members="RAFT MEMBERS",
    replace=f"type `{PROGRAM} replace --id {{id}}` on its machine",
    lost_majority=f"`{PROGRAM} restore` the data directory of a node that has kept it, or else a backup",
    other_cluster="Correct the addresses; a node changes clusters with an empty data directory and RAFT ADD",
    diverged=f"`{PROGRAM} replace --id {{id}}` keeps it for analysis, and has the others give this node "
    "everything again",
    no_verdict="Stop all nodes, and move their data directories away. Type "
    f"`{PROGRAM} restore DIRECTORY` with the moved directory of the chosen node, and follow its steps",
)
LIBRARY = Mode(
    prefix="machine:",
    title="a program with its own StateMachine",
    newest_rules=FIRST_RULES,
    add="add_member()",
    remove="remove_member()",
    members="status().members",
    replace=f"{_REPLACE_MEMBER}. If the others have no majority, keep their data: {_HOW_TO_READ_OLD_DATA}",
    lost_majority=f"restore the state of a node that has kept its data: {_HOW_TO_READ_OLD_DATA}",
    other_cluster="Correct the addresses, or stop the wrong cluster and keep its data",
    diverged=f"{_FIND_CAUSE}. Then {_REPLACE_MEMBER}",
    no_verdict=f"Stop all nodes, and correct the machine: {_FIND_CAUSE}. Call RaftNode.replay() on the "
    "chosen node, and keep the machine's snapshot(). Then move all data directories away, start the nodes, "
    'and propose a command that loads that state: see "Back up and restore" in the guide',
)


def mode_of(stored_name: str) -> Mode:
    """Return the mode of the cluster that has this name in a file or a handshake."""
    return LIBRARY if stored_name.startswith(LIBRARY.prefix) else PRODUCT


def configured_name(stored_name: str) -> str:
    """Return the `cluster.name` without the mode's prefix, for a name from a file or a handshake."""
    return stored_name.removeprefix(LIBRARY.prefix)


def describe_mode_mismatch(stored_name: str, own_name: str) -> str | None:
    """Return an error text's ending if the two cluster names have different modes, and otherwise None.

    The ending is "<the stored name's mode>, not to <this node's mode>". The caller puts it after a text that
    ends with "belongs to"."""
    mode = mode_of(stored_name)
    own_mode = mode_of(own_name)
    if mode is own_mode:
        return None
    return f"{mode.title}, not to {own_mode.title}"


def how_to_replace(mode: Mode, node_id: int) -> str:
    """Return the advice for a node that has lost its votes and entries."""
    return "stop it, then " + mode.replace.replace("{id}", str(node_id))
