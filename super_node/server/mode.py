"""The product's mode (raft/settings/modes.py): the advice in the Raft's messages."""

from __future__ import annotations

from super_node.raft.settings.modes import Mode
from super_node.runtime.program import PROGRAM

PRODUCT = Mode(
    prefix="",
    add="RAFT ADD",
    add_node="RAFT ADD {id} ...",
    remove="RAFT REMOVE",
    members="RAFT MEMBERS",
    replace=f"type `{PROGRAM} replace --id {{id}}` on its machine",
    rejoin="stop it, or run `invite-node` on a member to let this machine join as a new node",
    copy_hint=f": `{PROGRAM} restore` creates a second cluster",
    lost_majority=f"`{PROGRAM} restore` the data directory of a node that has kept it, or else a backup",
    other_cluster="Correct the addresses; a node changes clusters with an empty data directory and RAFT ADD",
    diverged=f"`{PROGRAM} replace --id {{id}}` keeps it for analysis, and has the others give this node "
    "everything again",
    no_verdict="Stop all nodes, and move their data directories away. Type "
    f"`{PROGRAM} restore DIRECTORY` with the moved directory of the chosen node, and follow its steps",
)
