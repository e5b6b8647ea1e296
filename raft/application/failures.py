"""The errors with which a node fails a request. An error's class says whether a retry is safe.

The leader sends an error's text to the node that has forwarded the request, and the text's first word encodes
the class. That node recognizes some errors by their whole text, and may run an earlier release, so the texts
must not change. For a plain Error, whose first word is ERR, a retry does not help.
"""

from __future__ import annotations

from .replies import Error


class Unavailable(Error):
    """Nothing was executed, because there is no leader that can take the request. A retry is safe."""


class Busy(Error):
    """Nothing was executed, because too many requests are pending. A retry is safe."""


class Indeterminate(Error):
    """The commands may have been executed."""


class SessionRefused(Error):
    """This copy of a Forward has executed nothing, because its session cannot be used any more."""


_CLASSES: dict[str, type[Error]] = {
    "CLUSTERDOWN": Unavailable,
    "BUSY": Busy,
    "INDETERMINATE": Indeterminate,
    "SESSION": SessionRefused,
}


def decode_error(text: str) -> Error:
    """Return the error that another node has sent as this text."""
    return _CLASSES.get(text.partition(" ")[0], Error)(text)


NO_LEADER = Unavailable(
    "CLUSTERDOWN no leader is known and none was elected in time; the command was not executed"
)
NOT_FOUNDED = Unavailable(
    "CLUSTERDOWN no leader is known: a new cluster starts once all nodes in cluster.nodes are running; the "
    "command was not executed"
)
NEW_DIRECTORY = Unavailable(
    "CLUSTERDOWN no leader is known, and this node cannot vote: its data directory is new, but the cluster "
    "is not. See its log; the command was not executed"
)
NOT_TAKEN = Unavailable("CLUSTERDOWN the leader did not take the command in time; it was not executed")
NOT_APPLIED = Unavailable(
    "CLUSTERDOWN this node still has to apply its log, ask another one; the command was not executed"
)
NOT_LEADER = Unavailable("CLUSTERDOWN this node is not the leader any more; the command was not executed")
NOT_A_MEMBER = Unavailable(
    "CLUSTERDOWN this node is not a member of the cluster; the command was not executed"
)
NO_SPACE = Unavailable(
    "CLUSTERDOWN the disk of the leader, or of a majority of the nodes, is full; the command was not executed"
)
DISK_STALLED = Unavailable(
    "CLUSTERDOWN this node is waiting for its disk, ask another one; the command was not executed"
)
DISPUTED = Unavailable(
    "CLUSTERDOWN the nodes' states differ, and no majority agrees with this node yet: see its log; the "
    "command was not executed"
)
STOPPING = Unavailable("CLUSTERDOWN this node is shutting down; the command was not executed")
# The rules version is the version of the state machine's behavior that all members apply.
RULES_PENDING = Unavailable(
    "CLUSTERDOWN the cluster is activating the rules version that this command requires; the command was not "
    "executed"
)
PAUSED = Unavailable(
    "CLUSTERDOWN this node is paused for an upgrade: it resumes once a majority of the nodes runs its "
    "release. `status` lists the older nodes; the command was not executed"
)
BUSY = Busy("BUSY too many requests are pending on this node; the command was not executed, try again")
INDETERMINATE = Indeterminate(
    "INDETERMINATE the leader was lost after it took the command; it may or may not have been executed"
)
UNKNOWN_COMMAND = Error(
    "ERR the cluster does not know a command yet that this node knows: update the nodes that run an older "
    "release, and start those that are down. Nothing was executed"
)
REPLY_TOO_LARGE = Error(
    "ERR the command was executed, but its answer is too large to pass on: ask the leader"
)
