"""The errors with which a node fails a request. The first word of an error is its code:

    CLUSTERDOWN, BUSY   nothing was executed, so a retry is safe
    INDETERMINATE       the commands may have been executed
    ERR                 a retry does not help

These texts are a part of the protocol between nodes. The leader sends them to a node that has forwarded a
request. That node recognizes some errors by their whole text, and may run an earlier release, so the texts
must not change.
"""

from __future__ import annotations

from .replies import Error

NO_LEADER = Error("CLUSTERDOWN no leader is known and none was elected in time; the command was not executed")
NOT_FOUNDED = Error(
    "CLUSTERDOWN no leader is known: a new cluster starts once all nodes in cluster.nodes are running; the "
    "command was not executed"
)
NEW_DIRECTORY = Error(
    "CLUSTERDOWN no leader is known, and this node cannot vote: its data directory is new, but the cluster "
    "is not. See its log; the command was not executed"
)
NOT_TAKEN = Error("CLUSTERDOWN the leader did not take the command in time; it was not executed")
NOT_APPLIED = Error(
    "CLUSTERDOWN this node still has to apply its log, ask another one; the command was not executed"
)
NOT_LEADER = Error("CLUSTERDOWN this node is not the leader any more; the command was not executed")
NOT_A_MEMBER = Error("CLUSTERDOWN this node is not a member of the cluster; the command was not executed")
NO_SPACE = Error(
    "CLUSTERDOWN the disk of the leader, or of a majority of the nodes, is full; the command was not executed"
)
DISPUTED = Error(
    "CLUSTERDOWN the nodes' states differ, and no majority agrees with this node yet: see its log; the "
    "command was not executed"
)
STOPPING = Error("CLUSTERDOWN this node is shutting down; the command was not executed")
# The rules version is the version of the state machine's behavior that all members apply (runtime/rules.py).
RULES_PENDING = Error(
    "CLUSTERDOWN the cluster is activating the rules version that this command requires; the command was not "
    "executed"
)
PAUSED = Error(
    "CLUSTERDOWN this node is paused for an upgrade: it resumes once a majority of the nodes runs its "
    "release. `status` lists the older nodes; the command was not executed"
)
BUSY = Error("BUSY too many requests are pending on this node; the command was not executed, try again")
INDETERMINATE = Error(
    "INDETERMINATE the leader was lost after it took the command; it may or may not have been executed"
)
UNKNOWN_COMMAND = Error(
    "ERR the cluster does not know a command yet that this node knows: update the nodes that run an older "
    "release, and start those that are down. Nothing was executed"
)
REPLY_TOO_LARGE = Error(
    "ERR the command was executed, but its answer is too large to pass on: ask the leader"
)
